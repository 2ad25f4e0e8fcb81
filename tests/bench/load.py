#!/usr/bin/env python3
"""Many containers on many nodes: Fizz compared with Docker Swarm and Nomad.

    sudo tests/bench/load.py [--nodes 10] [--containers 1000] [--only fizz,swarm,nomad] target/release/fizz [PHASE...]

Each contender gets a new lab with the same engine and image, one after the other. The labs' data is in memory, as the
nodes would otherwise share one disk. Swarm has three managers and Nomad three servers, which run containers too, and no
Fizz daemon runs beside them. The services have no health checks, whose processes would keep a small machine busy.

Fizz and Swarm deploy the same Compose file, except that each is told in its own way to use the local image. It has two
services to a network, so that Swarm's default subnets of 256 addresses suffice. Nomad gets a job that is made from that
file, with the same parallelism, and with `monitor` as its `min_healthy_time`. It has less to do than the others: its
containers are on Docker's default bridge, it collects no logs, and it stops a container before it starts the replacement.

Times run from the start of a command until the engines' events show the desired containers and no others. The phases, in
this order:

  deploy   the first deployment. It always runs
  rest     the CPU time and anonymous memory of all processes on the nodes, except those of the services
  ps       `fizz ps`, `docker stack ps` and `nomad job allocs` on the first node; the median of five
  update   a rolling update of the first `--updated` services: a tenth of the replicas at a time, start-first,
           `monitor: 1s`
  dead     from the power failure of the last node until the others run all replicas

A phase that exceeds `--limit` reports how far it got, and the exit status is then 1. An unfinished deployment or update
ends that contender's run. Kernel limits that are too low are raised for the run, and restored. Needs docker.io,
busybox-static, a kernel with VXLAN, and the program `nomad` in PATH or given with `--nomad`.
"""

import argparse
import http.client
import json
import math
import os
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Sequence
from pathlib import Path

import nomad
from engines import VERSION_LABEL, Engine, get_json
from kernel import available_mb, descendants, lab_cpu_seconds, machine_cpu_seconds, raised_limits
from real import keep_data_in_memory, load_average
from service_lab import PROJECT, ServiceLab, idle_service, report_figure, wait_until
from usage import anonymous_mb, cpu_seconds

PHASES = ("deploy", "rest", "ps", "update", "dead")
MANAGERS = 3
SERVICES_PER_NETWORK = 2
# A network's replicas, those that an update adds, and an address for each node must fit in 256 addresses.
REPLICAS_MAX = 100
PS_ROUNDS = 5
PROGRESS_SECONDS = 30
AVAILABLE_MB_MIN = 1000
SERVICE_PROGRAMS = ("sh", "sleep")
DAEMONS = ("fizz", "dockerd", "nomad")
CONTENDERS = ("fizz", "swarm", "nomad")

# The results of one contender, by their names and units.
Figures = dict[tuple[str, str], float]


def has_ipvs() -> bool:
    """Whether the kernel has Swarm's load balancer, built in or as a module."""
    modules = Path("/lib/modules") / os.uname().release
    return Path("/proc/net/ip_vs").exists() or any(modules.glob("kernel/net/netfilter/ipvs/ip_vs.ko*"))


class Unfinished(Exception):
    """A phase has not reached its end. The message says how far it got."""


FAILURES = (Unfinished, RuntimeError, OSError, subprocess.SubprocessError, http.client.HTTPException)


class Fizz(ServiceLab):
    title = "Fizz"

    def write_file(self, services: dict[str, dict], **sections: object) -> Path:
        services = {name: keys | {"pull_policy": "never"} for name, keys in services.items()}
        return self.compose_file(PROJECT, services, **sections)

    def tool_command(self, *words: object) -> list[object]:
        return [self.cli, "--host", f"unix://{self.daemon_socket('a')}", "-p", PROJECT, *words]

    def deploy_command(self, file: Path) -> list[object]:
        return self.tool_command("up", "-f", file, "--detach")

    def ps_command(self) -> list[object]:
        return self.tool_command("ps")

    def is_settled(self) -> bool:
        services = get_json(self.daemon_socket("a"), "/v1/services")
        return all(service["ready"] and service["stage"] == "done" for service in services)


class Peer(ServiceLab):
    """A lab whose nodes run another orchestrator."""

    def boot_without_fizz(self, runtime: str) -> list[dict]:
        """Returns the nodes' entries in `fizz lab status`."""
        self.start(self.nodes, runtime, "--no-cluster")
        machines = list(self.machines.values())
        self.names = [machine["name"] for machine in machines]
        for machine in machines:
            os.kill(machine["daemon"], signal.SIGTERM)
        wait_until("Fizz has ended", lambda: not any(Path(f"/proc/{it['daemon']}").exists() for it in machines))
        return machines


class Swarm(Peer):
    title = "Swarm"

    def boot_cluster(self, runtime: str) -> None:
        machines = self.boot_without_fizz(runtime)
        first = machines[0]["address"]
        self.output("a", "docker", "swarm", "init", "--advertise-addr", first)
        for number, machine in enumerate(machines[1:], 1):
            role = "manager" if number < MANAGERS else "worker"
            token = self.output("a", "docker", "swarm", "join-token", "--quiet", role)
            flags = ["--advertise-addr", machine["address"], "--token", token.strip()]
            self.output(machine["name"], "docker", "swarm", "join", *flags, first)
        wait_until("all nodes are ready", lambda: all(node["Status"]["State"] == "ready" for node in self.get("/nodes")))

    def get(self, path: str) -> list[dict]:
        return get_json(self.engine_socket("a"), path)

    def write_file(self, services: dict[str, dict], **sections: object) -> Path:
        return self.compose_file(PROJECT, {name: self.service(keys) for name, keys in services.items()}, **sections)

    def service(self, keys: dict) -> dict:
        # Swarm has no pull policy: it asks the registry before each start, unless the image is given by its id.
        image = get_json(self.engine_socket("a"), f"/images/{keys['image']}/json")["Id"]
        return keys | {"image": image, "deploy": keys["deploy"] | {"endpoint_mode": "vip" if has_ipvs() else "dnsrr"}}

    def tool_command(self, *words: object) -> list[object]:
        return ["docker", "--host", f"unix://{self.engine_socket('a')}", "stack", *words, PROJECT]

    def deploy_command(self, file: Path) -> list[object]:
        return self.tool_command("deploy", "--resolve-image", "never", "-c", file)

    def ps_command(self) -> list[object]:
        return self.tool_command("ps")

    def is_settled(self) -> bool:
        return all(
            service["ServiceStatus"]["RunningTasks"] == service["ServiceStatus"]["DesiredTasks"]
            and service.get("UpdateStatus", {}).get("State", "completed") == "completed"
            for service in self.get("/services?status=true")
        )


class Nomad(Peer):
    title = "Nomad"

    def boot_cluster(self, runtime: str) -> None:
        servers = [machine["address"] for machine in self.boot_without_fizz(runtime)[:MANAGERS]]
        for node in self.names:
            settings, data = self.dir / f"{node}.hcl", self.disk(node) / "nomad"
            settings.write_text(nomad.agent_settings(self.address(node), servers, data, self.engine_socket(node)))
            self.log(node).touch()
            # The node's first process adopts the agent, which then ends with the node.
            script = 'setsid "$1" agent -config "$2" >"$3" 2>&1 &'
            self.output(node, "sh", "-c", script, "sh", self.cli, settings, self.log(node))
        wait_until("all nodes are ready", self.are_nodes_ready)
        print(f"  {self.output('a', self.cli, 'version').splitlines()[0]}", flush=True)

    def log(self, node: str) -> Path:
        return self.dir / f"{node}.log"

    def are_nodes_ready(self) -> bool:
        for node in self.names:
            programs = descendants([self.machines[node]["pid"]]).values()
            if self.log(node).stat().st_size and self.cli.name not in programs:
                raise RuntimeError(f"Nomad has ended on node {node}: {self.log(node).read_text()[-1000:]}")
        try:
            nodes = self.get("node", "status")
        except RuntimeError:
            return False  # The servers have no leader yet.
        return sum(it["Status"] == "ready" and it["Drivers"]["docker"]["Healthy"] for it in nodes) == self.nodes

    def get(self, *words: object) -> list[dict]:
        return json.loads(self.execute(*self.tool_command(*words, "-json")).stdout)

    def write_file(self, services: dict[str, dict], **_: object) -> Path:
        file = self.dir / f"{PROJECT}.json"
        file.write_text(json.dumps(nomad.job(services)))
        return file

    def tool_command(self, *words: object) -> list[object]:
        return self.words_on("a", "env", f"NOMAD_ADDR=http://{self.address('a')}:{nomad.HTTP_PORT}", self.cli, *words)

    def deploy_command(self, file: Path) -> list[object]:
        return self.tool_command("job", "run", "-detach", "-json", file)

    def ps_command(self) -> list[object]:
        return self.tool_command("job", "allocs", PROJECT)

    def is_settled(self) -> bool:
        return all(deployment["Status"] == "successful" for deployment in self.get("deployment", "list"))


Contender = Fizz | Swarm | Nomad


class Run:
    """The phases of one contender. `figures` gets each result."""

    def __init__(self, lab: Contender, args: argparse.Namespace, figures: Figures) -> None:
        self.lab, self.args, self.figures = lab, args, figures
        self.engines = {node: Engine(lab.engine_socket(node)) for node in lab.names}
        self.replicas = args.containers // args.services
        self.desired: Counter[str] = Counter()

    def record(self, name: str, unit: str, value: float, details: str = "") -> None:
        self.figures[name, unit] = value
        print(f"  {name}: {value:.3f} {unit}{details and f' ({details})'}", flush=True)

    def deploy(self) -> None:
        self.roll_out("first deployment", 0, self.args.containers)

    def update(self) -> None:
        self.roll_out("update", self.args.updated, self.args.updated * self.replicas)

    def dead(self) -> None:
        victim = self.lab.names[-1]
        lost = len(self.engines.pop(victim).versions())
        if not lost:
            raise Unfinished(f"node {victim} has no containers")
        self.time_command("dead node", self.lab.words("kill", victim), lost)

    def roll_out(self, name: str, updated: int, new_containers: int) -> None:
        """Deploys the first `updated` services in version 2 and the others in version 1."""
        versions = ["2" if number < updated else "1" for number in range(self.args.services)]
        update = {"parallelism": math.ceil(self.replicas / 10), "order": "start-first", "monitor": "1s"}
        services, networks = {}, {}
        for number, version in enumerate(versions):
            network = f"net{number // SERVICES_PER_NETWORK}"
            networks[network] = {}
            keys = {"labels": {VERSION_LABEL: version}, "environment": {"VERSION": version}, "networks": [network]}
            keys["deploy"] = {"replicas": self.replicas, "update_config": update}
            services[f"web{number}"] = idle_service(keys)
        # Only `docker stack deploy` needs the version.
        file = self.lab.write_file(services, networks=networks, version="3.8")
        self.desired = Counter(versions * self.replicas)
        self.time_command(name, self.lab.deploy_command(file), new_containers)
        self.wait(self.lab.is_settled, lambda: "the containers run, but the services are not reported as ready", 1)

    def running(self) -> Counter[str]:
        return Counter(version for engine in self.engines.values() for version in engine.versions())

    def listed(self) -> Counter[str]:
        return Counter(version for engine in self.engines.values() for version in engine.listed().values())

    def time_command(self, name: str, words: Sequence[object], new_containers: int) -> None:
        """Records the time from the start of a command until exactly the desired containers run."""
        lab_cpu, machine_cpu, start = lab_cpu_seconds(self.lab.name), machine_cpu_seconds(), time.monotonic()

        def starts() -> list[float]:
            return [it - start for engine in self.engines.values() for it in engine.start_times if start < it]

        def progress() -> str:
            running = self.running()
            return (
                f"{len(starts())} of {new_containers} started; {(running & self.desired).total()} of "
                f"{self.args.containers} desired containers and {(running - self.desired).total()} others run"
            )

        with tempfile.TemporaryFile("w+") as output:
            command = subprocess.Popen(list(map(str, words)), stdin=subprocess.DEVNULL, stdout=output, stderr=output)

            def is_done() -> bool:
                # A command may give up while the cluster goes on.
                if command.poll() and not starts():
                    raise Unfinished("nothing has started")
                for engine in self.engines.values():
                    engine.repair()
                return command.returncode is not None and self.running() == self.desired

            try:
                self.wait(is_done, progress, 0.1)
            finally:
                if command.poll():
                    output.seek(0)
                    print(f"    the command failed: {output.read()[-1000:].strip()}", flush=True)
                command.kill()
                command.wait()
        seconds = max(engine.change_time for engine in self.engines.values()) - start
        lab_cpu, machine_cpu = lab_cpu_seconds(self.lab.name) - lab_cpu, machine_cpu_seconds() - machine_cpu
        # An engine sends an event shortly before its list changes.
        self.wait(lambda: self.listed() == self.desired, lambda: f"the engines list {dict(self.listed())} by version", 1)
        details = (
            f"{len(starts())} starts for {new_containers} containers, the first after {min(starts()):.1f} s; CPU time for "
            f"each: {lab_cpu / new_containers:.2f} s on the nodes, {machine_cpu / new_containers:.2f} s on the machine"
        )
        self.record(name, "s", seconds, details)

    def wait(self, is_done: Callable[[], bool], progress: Callable[[], str], interval: float) -> None:
        start, reports = time.monotonic(), 1
        while not is_done():
            seconds = time.monotonic() - start
            if self.args.limit < seconds:
                raise Unfinished(f"after {seconds:.0f} s, {progress()}")
            if available_mb() < AVAILABLE_MB_MIN:
                raise Unfinished(f"the machine is out of memory after {seconds:.0f} s, {progress()}")
            if reports * PROGRESS_SECONDS < seconds:
                reports += 1
                print(f"    {seconds:.0f} s: {progress()}; load {load_average()}, {available_mb():.0f} MB free", flush=True)
            time.sleep(interval)

    def rest(self) -> None:
        time.sleep(self.args.rest / 3)
        self.lab.refresh()
        processes = descendants([machine["pid"] for machine in self.lab.machines.values()])
        programs = {pid: program for pid, program in processes.items() if program not in SERVICE_PROGRAMS}
        before, machine_cpu, start = usages(programs), machine_cpu_seconds(), time.monotonic()
        time.sleep(self.args.rest)
        machine_cpu, seconds = machine_cpu_seconds() - machine_cpu, time.monotonic() - start
        after = usages(programs)
        if start < max(engine.change_time for engine in self.engines.values()):
            raise Unfinished("containers have started or ended while the cluster should have been at rest")
        parts: dict[str, list[tuple[float, float]]] = {}
        for pid, (cpu, memory) in after.items():
            parts.setdefault(programs[pid], []).append(((cpu - before[pid][0]) / seconds * 100, memory))
        sums = {program: [sum(column) for column in zip(*rows)] for program, rows in parts.items()}
        for program, (cpu, memory) in sorted(sums.items()):
            print(f"    {len(parts[program]):5} x {program:<24} {cpu:7.2f} % of a core {memory:9.1f} MB")
        print(f"    the whole machine: {machine_cpu / seconds * 100:.1f} % of a core, {available_mb():.0f} MB free")
        daemons = [program for program in sums if program.split()[0] in DAEMONS]
        for name, included in [("all parts", list(sums)), ("orchestrator and dockerd", daemons)]:
            self.record(f"CPU at rest, {name}", "% of a core", sum(sums[program][0] for program in included))
            self.record(f"memory at rest, {name}", "MB", sum(sums[program][1] for program in included))

    def ps(self) -> None:
        times, words = [], list(map(str, self.lab.ps_command()))
        for _ in range(PS_ROUNDS):
            start = time.monotonic()
            done = subprocess.run(words, capture_output=True, text=True, timeout=self.args.limit / PS_ROUNDS, check=True)
            times.append(time.monotonic() - start)
            rows = len(done.stdout.splitlines()) - 1
            if rows < self.args.containers:
                raise Unfinished(f"it lists {rows} of {self.args.containers} containers")
        self.record("ps", "s", statistics.median(times), f"{rows} rows; {min(times):.3f} to {max(times):.3f} s")


def usages(programs: dict[int, str]) -> dict[int, tuple[float, float]]:
    """The CPU seconds and the anonymous memory of each process that still runs."""
    found = {}
    for pid in programs:
        try:
            found[pid] = cpu_seconds(pid), anonymous_mb(pid)
        except (OSError, StopIteration):
            pass  # The process has ended.
    return found


def measure(lab: Contender, args: argparse.Namespace, figures: Figures) -> bool:
    """Runs the phases in a new lab, and returns whether all have finished."""
    start = time.monotonic()
    print(f"\n{lab.title} (load {load_average()}, {available_mb():.0f} MB free)", flush=True)
    try:
        lab.up()
        info = get_json(lab.engine_socket("a"), "/info")
        print(f"  up after {time.monotonic() - start:.0f} s: Docker {info['ServerVersion']}, {info['Driver']}", flush=True)
        phases = Run(lab, args, figures)
        has_finished = True
        for phase in (it for it in PHASES if it == "deploy" or it in (args.phases or PHASES)):
            try:
                getattr(phases, phase)()
            except FAILURES as error:
                print(f"  {phase} did not finish: {error}", flush=True)
                has_finished = False
                if phase in ("deploy", "update"):
                    break
        return has_finished
    except FAILURES as error:
        print(f"  the lab did not start: {error}", flush=True)
        return False
    finally:
        remove(lab)
        print(f"  removed; {time.monotonic() - start:.0f} s in all", flush=True)


def remove(lab: ServiceLab) -> None:
    """Thousands of processes may take longer to end than `fizz lab down` waits, so it is tried several times."""
    for _ in range(10):
        try:
            return lab.down()
        except RuntimeError as error:
            print(f"  {error}", flush=True)
    lab.down()


def wait_for_idle_machine() -> None:
    """The kernel goes on removing a lab's namespaces after the lab has ended. Gives up on a machine that stays busy."""
    for _ in range(60):
        before = machine_cpu_seconds()
        time.sleep(1)
        if machine_cpu_seconds() - before < 0.2:
            return
    print("\nThe machine is busy with other work.", flush=True)


def compare(fizz: Figures, peer_title: str, peer: Figures) -> None:
    print()
    for key in fizz | peer:
        name, unit = key
        values = [f"{figures[key]:.3f} {unit}" if key in figures else "no result" for figures in (fizz, peer)]
        line = f"{name}: Fizz {values[0]}, {peer_title} {values[1]}"
        if key in fizz and key in peer:
            report_figure(f"{line}, ratio {fizz[key] / peer[key]:.2f}", "below 1", fizz[key] < peer[key])
        else:
            print(line)


def new_lab(name: str, args: argparse.Namespace) -> Contender:
    kind, cli = {"fizz": (Fizz, args.fizz), "swarm": (Swarm, args.fizz), "nomad": (Nomad, args.nomad)}[name]
    return kind(f"bench-load-{name}", args.nodes, args.fizz, cli)


def parse_args() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("fizz", type=Path)
    parser.add_argument("phases", nargs="*", metavar="PHASE", help="default: all")
    parser.add_argument("--nodes", type=int, default=10)
    parser.add_argument("--containers", type=int, default=1000)
    parser.add_argument("--services", type=int, help="default: one for every 50 containers")
    parser.add_argument("--updated", type=int, help="services in the update; default: a quarter")
    parser.add_argument("--only", default=",".join(CONTENDERS), help="the contenders, with commas between them")
    parser.add_argument("--nomad", default="nomad", help="the path of Nomad's program; default: from PATH")
    parser.add_argument("--limit", type=float, default=600, help="seconds for each phase")
    parser.add_argument("--rest", type=float, default=60, help="seconds of the measurement at rest")
    args = parser.parse_intermixed_args()
    args.services = args.services or math.ceil(args.containers / 50)
    args.updated = args.updated or math.ceil(args.services / 4)
    if unknown := set(args.phases) - set(PHASES):
        parser.error(f"there is no phase {', '.join(sorted(unknown))}")
    args.only = args.only.split(",")
    if unknown := set(args.only) - set(CONTENDERS):
        parser.error(f"there is no contender {', '.join(sorted(unknown))}; choose from {', '.join(CONTENDERS)}")
    if "nomad" in args.only:
        if not (program := shutil.which(args.nomad)):
            parser.error(
                f"there is no program {args.nomad}; install Nomad (HashiCorp's or conda-forge's package `nomad`), "
                "give its path with --nomad, or leave it out with --only fizz,swarm"
            )
        args.nomad = Path(program)
    if args.nodes < MANAGERS:
        parser.error(f"--nodes must be at least {MANAGERS}")
    if args.containers < 1 or args.containers % args.services or not 0 < args.containers // args.services <= REPLICAS_MAX:
        parser.error(f"--services must divide --containers into equal services of 1 to {REPLICAS_MAX} replicas")
    if not 0 < args.updated <= args.services:
        parser.error(f"--updated must be 1 to {args.services}")
    return args


def main() -> None:
    args = parse_args()
    keep_data_in_memory()
    # SIGTERM must remove the lab and restore the limits, too.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    print(f"{args.nodes} nodes, {args.containers} containers in {args.services} services, {args.updated} of them updated")
    if not has_ipvs():
        print("The kernel has no IPVS, so Swarm's services use `endpoint_mode: dnsrr` and set up no load balancer.")
    if not Path("/sys/module/wireguard").exists():
        print("The kernel has not loaded WireGuard. Without it, Fizz's own implementation counts among its processes.")
    figures: dict[str, Figures] = {name: {} for name in args.only}
    finished = []
    with raised_limits(args.containers):
        for name, results in figures.items():
            if finished:
                wait_for_idle_machine()
            finished.append(measure(new_lab(name, args), args, results))
    if fizz := figures.pop("fizz", None):
        for name, peer in figures.items():
            compare(fizz, name.title(), peer)
    sys.exit(0 if all(finished) else 1)


if __name__ == "__main__":
    main()

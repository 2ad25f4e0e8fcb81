#!/usr/bin/env python3
"""A rolling update of ten replicas: `fizz up --wait` compared with `docker stack deploy` on a swarm of one node.

    sudo tests/bench/rollout.py [--fizz target/release/fizz] [--rounds 5] [TABLE...]

Starts its own lab of one node (`fizz lab`, runtime `docker`), makes the same engine a swarm, too, and removes the lab
at the end. Both tools deploy the same file alternately, with the same two images, which this bench creates. The
measured time is from the start of the command until ten containers of the new image are healthy and no other one runs.
The state is polled every 50 ms: the engine checks the health of a swarm's containers, and Fizz that of its own. Tables:

  written     two at a time, start-first, `monitor: 1s`
  delayed     the same with `delay: 1s`: both pause between batches
  unwatched   `monitor: 1ms`: neither waits, so only the time of the orchestrators themselves is left

Needs docker.io and busybox-static. The ratios count, as both are slower on a busy machine.
"""

import argparse
import json
import shutil
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parent.parent / "lab"))
from lab import Lab
from programs import execute
from real import load_average
from unix_http import UnixHttp

REPLICAS = 10
POLL_INTERVAL = 0.05
TIMEOUT = 120.0
PROJECT = "bench"
# The title of each table, and its additions to `update_config`.
TABLES = {
    "written": ("as it is written: monitor 1s", {}),
    "delayed": ("with pauses: monitor 1s, delay 1s", {"delay": "1s"}),
    "unwatched": ("not watched: monitor 1ms", {"monitor": "1ms"}),
}


def main():
    options = parse_options()
    unknown = set(options.tables) - set(TABLES)
    if unknown:
        sys.exit(f"there is no table {', '.join(sorted(unknown))}")
    lab = Lab(Path(options.fizz).resolve(), name=options.name)
    lab.dir = Path(tempfile.mkdtemp(prefix="fizz-rollout-"))
    try:
        lab.start(1, "docker")
        for version in (1, 2):
            import_image(lab, version)
        lab.on("a", "docker", "swarm", "init", "--advertise-addr", "127.0.0.1")
        for name in options.tables or TABLES:
            compare(lab, name, options)
    finally:
        lab.down()
        shutil.rmtree(lab.dir)


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    repository = Path(__file__).resolve().parents[2]
    parser.add_argument("--fizz", default=str(repository / "target/release/fizz"))
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--name", default="rollout")
    parser.add_argument("--log", action="store_true", help="print what each command says, and when")
    parser.add_argument("tables", nargs="*")
    return parser.parse_args()


def import_image(lab: Lab, version: int) -> None:
    """Imports an image with busybox and the version, as the lab has no registry. Its command ends on SIGTERM."""
    root = lab.dir / f"image-{version}"
    (root / "bin").mkdir(parents=True)
    (root / "tmp").mkdir()
    shutil.copy(shutil.which("busybox"), root / "bin")
    for name in ("sh", "sleep", "true"):
        (root / "bin" / name).symlink_to("busybox")
    (root / "version").write_text(f"{version}\n")
    archive = root.with_suffix(".tar")
    execute("tar", "-C", root, "-cf", archive, ".")
    command = json.dumps(["sh", "-c", "trap 'exit 0' TERM; sleep 100000 & wait"])
    changes = ["--change", "ENV PATH=/bin", "--change", f"CMD {command}"]
    lab.on("a", "docker", "import", *changes, archive, f"rollout:{version}")


def write_compose_file(lab: Lab, version: int, update: dict) -> str:
    """Writes the Compose file as JSON, which is valid YAML. Returns its path."""
    update = {"parallelism": 2, "order": "start-first", "monitor": "1s", **update}
    service = {
        "image": f"rollout:{version}",
        "healthcheck": {"test": ["CMD", "true"], "interval": "1s"},
        "deploy": {"replicas": REPLICAS, "update_config": update},
    }
    path = lab.dir / f"compose-{version}.yaml"
    # Only `docker stack deploy` needs the version.
    path.write_text(json.dumps({"version": "3.8", "services": {"web": service}}))
    return str(path)


def get(socket: Path, path: str) -> list[dict]:
    connection = UnixHttp(socket)
    try:
        connection.request("GET", path)
        response = connection.getresponse()
        return json.loads(response.read()) if response.status == 200 else []
    finally:
        connection.close()


def running_containers(lab: Lab) -> list[dict]:
    """The running containers, without Fizz's sandbox containers."""
    return [
        container
        for container in get(lab.engine_socket("a"), "/containers/json")
        if "fizz.sandbox-of" not in container["Labels"]
    ]


class Fizz:
    name = "fizz up --wait"

    def __init__(self, lab):
        self.lab = lab

    def deploy_command(self, file):
        return self.lab.words_on("a", self.lab.fizz, "-p", PROJECT, "up", "-f", file, "--wait")

    def containers(self):
        """The image of each running container, and whether the container is healthy according to the daemon."""
        states = {
            container["runtime_id"]: container["state"]
            for container in get(self.lab.daemon_socket("a"), "/v1/containers")
        }
        return [
            (container["Image"], states.get(container["Id"]) == "healthy")
            for container in running_containers(self.lab)
        ]

    def remove(self):
        self.lab.on("a", self.lab.fizz, "-p", PROJECT, "down")


class Swarm:
    name = "docker stack deploy"

    def __init__(self, lab):
        self.lab = lab
        has_detach = "--detach" in lab.output("a", "docker", "stack", "deploy", "--help")
        self.flags = ["--detach=false"] if has_detach else []

    def deploy_command(self, file):
        command = ["docker", "stack", "deploy", *self.flags, "--resolve-image", "never", "-c", file, PROJECT]
        return self.lab.words_on("a", *command)

    def containers(self):
        """The image of each running container, and whether the container is healthy according to the engine."""
        return [
            (container["Image"], "(healthy)" in container["Status"]) for container in running_containers(self.lab)
        ]

    def remove(self):
        # Swarm sometimes fails to remove a network whose tasks still stop. The caller asks again until nothing is left.
        self.lab.on("a", "docker", "stack", "rm", PROJECT, check=False)


class Deployment:
    """Runs a command that deploys a version, and observes the containers until both are done."""

    def __init__(self, tool, file, version, prints_log):
        image, start_time, previous_poll = f"rollout:{version}", time.monotonic(), None
        command = subprocess.Popen(
            tool.deploy_command(file), stdin=subprocess.DEVNULL, text=True, **output_options()
        )
        output = []
        reader = threading.Thread(target=self.read, args=(command.stdout, output, start_time), daemon=True)
        reader.start()
        # The seconds with too few healthy containers, the fewest healthy and the most running containers, and the
        # seconds until all containers were replaced and until the command ended.
        self.degraded_seconds, self.min_healthy, self.max_running, self.deploy_seconds, self.command_seconds = (
            0.0,
            REPLICAS,
            0,
            None,
            None,
        )
        while self.deploy_seconds is None or self.command_seconds is None:
            now = time.monotonic() - start_time
            containers = tool.containers()
            healthy_count = sum(is_healthy for _, is_healthy in containers)
            self.min_healthy, self.max_running = (
                min(self.min_healthy, healthy_count),
                max(self.max_running, len(containers)),
            )
            if healthy_count < REPLICAS and previous_poll is not None:
                self.degraded_seconds += now - previous_poll
            previous_poll = now
            new_containers = [is_healthy for name, is_healthy in containers if name == image]
            if (
                self.deploy_seconds is None
                and len(containers) == len(new_containers) == REPLICAS
                and all(new_containers)
            ):
                self.deploy_seconds = now
            if self.command_seconds is None and command.poll() is not None:
                self.command_seconds = now
            if TIMEOUT < now:
                command.kill()
                raise RuntimeError(f"{tool.name}: after {now:.0f} s there is {containers}\n{format_log(output)}")
            time.sleep(POLL_INTERVAL)
        reader.join()
        if command.returncode:
            raise RuntimeError(f"{tool.name}: {format_log(output)}")
        if prints_log:
            print(format_log(output), flush=True)

    @staticmethod
    def read(stream, output, start_time):
        output.extend((time.monotonic() - start_time, line.rstrip()) for line in stream)


def output_options():
    return {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}


def format_log(output):
    return "\n".join(f"    {seconds:7.3f} {line}" for seconds, line in output)


def compare(lab, name, options):
    title, update = TABLES[name]
    tools = [Fizz(lab), Swarm(lab)]
    print(f"{name}: {REPLICAS} replicas, two at a time, start-first, {title}; {options.rounds} rounds")
    deployments = {tool.name: [] for tool in tools}
    for number in range(options.rounds):
        load_before = load_average()
        # The order of the tools alternates, too.
        for tool in tools if number % 2 == 0 else tools[::-1]:
            first = Deployment(tool, write_compose_file(lab, 1, update), 1, options.log)
            time.sleep(2)
            second = Deployment(tool, write_compose_file(lab, 2, update), 2, options.log)
            deployments[tool.name].append((first, second))
            remove_and_wait(lab, tool)
        pairs = [deployments[tool.name][-1] for tool in tools]
        times = ", ".join(f"{first.deploy_seconds:.2f} and {second.deploy_seconds:.2f} s" for first, second in pairs)
        print(
            f"  round {number + 1}: first deploy and update {times}   (load {load_before} to {load_average()})",
            flush=True,
        )
    print(f"  {'median (least to most)':<22} {'first deploy, s':>22} {'update, s':>22} {'command says so, s':>22}")
    for tool in tools:
        first_deployments, updates = zip(*deployments[tool.name])
        columns = [
            [deployment.deploy_seconds for deployment in first_deployments],
            [deployment.deploy_seconds for deployment in updates],
            [deployment.command_seconds for deployment in updates],
        ]
        print(f"  {tool.name:<22} {' '.join(f'{format_range(column):>22}' for column in columns)}")
    for title, index, attribute in [
        ("first deploy", 0, "deploy_seconds"),
        ("update", 1, "deploy_seconds"),
        ("command", 1, "command_seconds"),
    ]:
        times = [[getattr(pair[index], attribute) for pair in deployments[tool.name]] for tool in tools]
        ratios = [fizz_time / swarm_time for fizz_time, swarm_time in zip(*times)]
        ratio = statistics.median(times[0]) / statistics.median(times[1])
        print(f"  {title:<12} ratio of medians {ratio:.2f}, of rounds {min(ratios):.2f} to {max(ratios):.2f}")
    for tool in tools:
        updates = [second for _, second in deployments[tool.name]]
        degraded_seconds = sum(update.degraded_seconds for update in updates)
        print(
            f"  {tool.name}: in all updates fewer than {REPLICAS} were healthy for {degraded_seconds:.2f} s, at least "
            f"{min(update.min_healthy for update in updates)}; "
            f"at most {max(update.max_running for update in updates)} ran"
        )
    print(f"  (load {load_average()}; {time.strftime('%T')})\n", flush=True)


def format_range(times):
    return f"{statistics.median(times):.2f} ({min(times):.2f} to {max(times):.2f})"


def remove_and_wait(lab, tool):
    """Removes the project, and waits until none of its containers, including stopped ones, and networks exist."""
    start_time = last_request = time.monotonic()
    tool.remove()
    while remaining := remaining_resources(lab):
        now = time.monotonic()
        if start_time + TIMEOUT < now:
            raise RuntimeError(f"{tool.name}: what was removed is still there: {remaining}")
        if last_request + 20 < now:
            print(
                f"    {tool.name}: after {now - start_time:.0f} s there is still {remaining}; removed once more",
                flush=True,
            )
            last_request = now
            tool.remove()
        time.sleep(0.2)
    time.sleep(1)


def remaining_resources(lab):
    containers = [container["Names"][0] for container in get(lab.engine_socket("a"), "/containers/json?all=1")]
    networks = [network for network in get(lab.engine_socket("a"), "/networks") if PROJECT in network["Name"]]
    return containers + [f"{network['Name']}, {network['Driver']} of {network['Labels']}" for network in networks]


if __name__ == "__main__":
    main()

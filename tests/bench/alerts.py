#!/usr/bin/env python3
"""Whether faults cause notifications, and whether anything else does.

    sudo tests/bench/alerts.py BINARY [SCENARIO...]

Each scenario boots its own lab of three nodes (`fizz lab`, runtime `docker`) with a webhook receiver on each node, and
removes it at the end. So scenarios can run at the same time, as separate commands. Scenarios:

  sender     the node that would send is killed: one message must arrive within 45 s
  flapping   services fail and recover in several rhythms: each may cause five messages
  faults     random faults, each with its own subject: a message must name each
  ordinary   rollouts, drains, upgrades and the like: none may cause an alert

Prints each figure with its goal, and fails if a goal is missed. Needs docker.io, busybox-static, restic and rsync.
"""

import argparse
import hashlib
import itertools
import json
import os
import random
import shutil
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from pathlib import Path

sys.dont_write_bytecode = True
from receiver import CHANNEL, Message, Receiver
from service_lab import ServiceLab, idle_service, report_figure, running_lab, wait_until

NODES = 3
SENDER_SECONDS_MAX = 45
FLAPPING_MESSAGES_MAX = 5
# How long a message may take: a minute until a schedule is due, 30 s until the alert fires, and the turns of all nodes.
MESSAGE_TIMEOUT = 150.0
# How long the bench waits for further messages.
QUIET_SECONDS = 60
COMMAND_TIMEOUT = 300
PARALLEL_COMMANDS = 6
SLOW_START_SECONDS = 40
HEALTHY = {"test": ["CMD", "true"], "interval": "30s", "start_period": "60s", "start_interval": "1s"}
OUTAGE = ("service_down", "service_degraded", "service_restarting")


def main() -> None:
    scenarios = {"sender": sender, "flapping": flapping, "faults": faults, "ordinary": ordinary}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=Path, metavar="BINARY")
    parser.add_argument("scenarios", nargs="*", metavar="SCENARIO", help="all by default")
    parser.add_argument("--minutes", type=int, default=60, help="how long services flap")
    parser.add_argument("--faults", type=int, default=100, help="the number of faults, three of which are of nodes")
    parser.add_argument("--operations", type=int, default=100, help="the number of ordinary operations")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--name", default="alerts", help="the prefix of the labs' names")
    parser.add_argument("--log", action="store_true", help="print all messages and operations")
    options = parser.parse_intermixed_args()
    if unknown := set(options.scenarios) - set(scenarios):
        parser.error(f"there is no scenario {', '.join(sorted(unknown))}")
    if options.faults < NODES:
        parser.error(f"--faults must be at least {NODES}")
    if os.geteuid() != 0:
        sys.exit("run it as root: it boots machines")
    results = []
    for name in options.scenarios or scenarios:
        with running_lab(f"{options.name}-{name}", NODES, options.binary) as lab:
            receiver = Receiver(lab)
            goals = scenarios[name](lab, receiver, options)
            if options.log or not all(goals):
                for message in receiver.messages():
                    print(f"  {message}", flush=True)
            results += goals
    sys.exit(0 if all(results) else "a goal was missed")


def up(lab: ServiceLab, project: str, services: dict, **sections: dict) -> None:
    file = lab.compose_file(project, services, **sections)
    lab.must("-p", project, "up", "-f", file, "--wait", "--wait-timeout", COMMAND_TIMEOUT)


def shell(script: str) -> list[str]:
    """A command whose variables Compose leaves to the shell."""
    return ["sh", "-c", script.replace("$", "$$")]


def check(script: str, interval: str = "5s") -> dict:
    return {"test": ["CMD", *shell(script)], "interval": interval, "retries": 2}


def pinned_to(node: str) -> dict:
    return {"x-fizz": {"placement": {"nodes": [node]}}}


def wait_for(seconds: float, is_reached: Callable[[], bool]) -> None:
    """Waits until a state is reached or the time is over."""
    deadline = time.monotonic() + seconds
    while not is_reached() and time.monotonic() < deadline:
        time.sleep(0.5)


def sender(lab: ServiceLab, receiver: Receiver, _options: argparse.Namespace) -> list[bool]:
    node = max(lab.json("nodes"), key=priority)["name"]
    spread = idle_service({"deploy": {"replicas": NODES}})
    up(lab, "shop", {"web": spread, "db": idle_service(pinned_to(node))})
    if len(lab.output(node, "docker", "ps", "--quiet", "--filter", "ancestor=busy:1").split()) < 2:
        raise RuntimeError(f"node {node} does not run both services")
    killed = time.time()
    lab.command("kill", node)
    wait_for(MESSAGE_TIMEOUT, lambda: bool(receiver.messages()))
    time.sleep(QUIET_SECONDS)
    firing = [message for message in receiver.messages() if message.firing]
    seconds = next((it.at - killed for it in firing if it.mentions(f"node:{node}")), float("inf"))
    return [
        report_figure(
            f"sender: the message took {seconds:.1f} s", f"under {SENDER_SECONDS_MAX} s", seconds < SENDER_SECONDS_MAX
        ),
        report_figure(f"sender: firing messages: {len(firing)}", "1", len(firing) == 1),
    ]


def priority(node: dict) -> bytes:
    """The node with the highest priority sends first: see `src/scheduler/src/turns.rs`."""
    return hashlib.sha256(bytes.fromhex(node["id"]) + CHANNEL.encode()).digest()


def flapping(lab: ServiceLab, receiver: Receiver, options: argparse.Namespace) -> list[bool]:
    first_failure = int(time.time()) + 30

    def crashes(seconds: int) -> dict:
        return {"command": shell(f"sleep {seconds}; exit 1")}

    def fails_checks(period: int) -> dict:
        return {
            "healthcheck": check(f"t=$(($(date +%s) - {first_failure})); test $t -lt 0 -o $((t % {period})) -ge 45")
        }

    never_replaced = {"x-fizz": {"health": {"failed_after": 100}}}
    # Each rhythm has the number of minutes after which it must have caused a message. Shorter runs leave it out.
    rhythms = {
        "crash-loop": (2, crashes(1)),
        "crash-each-minute": (4, crashes(60)),
        "crash-each-5-minutes": (17, crashes(300)),
        "replaced-45s-of-3-minutes": (8, fails_checks(180)),
        "unhealthy-45s-of-3-minutes": (2, fails_checks(180) | never_replaced),
        "unhealthy-45s-of-12-minutes": (2, fails_checks(720) | never_replaced),
    }
    services = {
        name: idle_service({"restart": "always"} | keys)
        for name, (minutes, keys) in rhythms.items()
        if minutes <= options.minutes
    }
    if not services:
        raise RuntimeError("services must flap for at least two minutes")
    deploy_broken(lab, "flap", services)
    time.sleep(options.minutes * 60)
    counts = {name: sum(message.mentions(f"flap/{name}") for message in receiver.messages()) for name in services}
    return [
        report_figure(
            f"flapping: messages about {name} in {options.minutes} minutes: {count}",
            f"1 to {FLAPPING_MESSAGES_MAX}",
            1 <= count <= FLAPPING_MESSAGES_MAX,
        )
        for name, count in counts.items()
    ]


def deploy_broken(lab: ServiceLab, project: str, services: dict, **sections: dict) -> None:
    """Deploys services that may fail. It is an error only if the cluster does not accept them."""
    file = lab.compose_file(project, services, **sections)
    done = lab.attempt("-p", project, "up", "-f", file, "--wait", "--wait-timeout", 3)
    if done.returncode and lab.attempt("-p", project, "history").returncode:
        raise RuntimeError(f"project {project} was not deployed: {done.stderr}")


@dataclass
class Fault:
    """A fault that was injected, and the subject and the possible kinds of its alert."""

    name: str
    subject: str
    kinds: tuple[str, ...]

    def is_named_in(self, messages: list[Message]) -> bool:
        alerts = (alert for message in messages for alert in message.firing)
        return any(alert["subject"] == self.subject and alert["kind"] in self.kinds for alert in alerts)


class ProjectFaults:
    """Each public method injects a fault into a new project."""

    def __init__(self, lab: ServiceLab, project: str, seed: int) -> None:
        choices = random.Random(f"{seed} {project}")
        self.lab, self.project = lab, project
        self.node, self.delay, self.status = choices.choice(lab.names), choices.randint(1, 15), choices.randint(1, 125)
        self.fails = {"command": shell(f"sleep {self.delay}; exit {self.status}")}
        self.volume = f"{project}_data"

    def _break(self, name: str, kinds: tuple[str, ...], keys: dict) -> Fault:
        deploy_broken(self.lab, self.project, {"app": idle_service(keys)})
        return Fault(name, f"{self.project}/app", kinds)

    def _break_rollout(self, action: str) -> Fault:
        update = {"deploy": {"update_config": {"failure_action": action, "order": "start-first", "monitor": "1s"}}}
        up(self.lab, self.project, {"app": idle_service(update | {"healthcheck": HEALTHY})})
        # A change of only the health check would apply to the running container, and start no new one.
        broken = update | {"healthcheck": check("false", "2s"), "environment": {"VERSION": "2"}}
        return self._break(f"failed rollout ({action})", ("rollout_failed",), broken)

    def _deploy_volume(self, keys: dict, **sections: dict) -> None:
        service = idle_service({"volumes": ["data:/data"]} | pinned_to(self.node), "echo data > /data/file")
        up(self.lab, self.project, {"app": service}, volumes={"data": keys}, **sections)

    def exit(self) -> Fault:
        return self._break("exit without restart", OUTAGE, self.fails | {"restart": "no"})

    def crash_loop(self) -> Fault:
        return self._break("crash loop", OUTAGE, self.fails | {"restart": "always"})

    def out_of_memory(self) -> Fault:
        keys = {"command": shell(f"sleep {self.delay}; exec tail /dev/zero"), "restart": "no"}
        return self._break("out of memory", OUTAGE, keys | {"mem_limit": "16m", "memswap_limit": "16m"})

    def failing_check(self) -> Fault:
        keys = {"healthcheck": check(f"test $(date +%s) -lt {int(time.time()) + 10 + self.delay}"), "restart": "always"}
        return self._break("failing health check", OUTAGE, keys)

    def missing_image(self) -> Fault:
        return self._break("missing image", OUTAGE, {"image": "missing:1", "pull_policy": "never"})

    def rolled_back(self) -> Fault:
        return self._break_rollout("rollback")

    def paused(self) -> Fault:
        return self._break_rollout("pause")

    def failed_job(self) -> Fault:
        return self._break("failed job", ("job_failed",), self.fails | {"x-fizz": {"job": {"retries": 1}}})

    def failed_cron_job(self) -> Fault:
        schedule = {"x-fizz": {"cron": {"schedule": "* * * * *"}, "job": {"retries": 0}}}
        return self._break("failed cron job", ("job_failed",), self.fails | schedule)

    def unplaceable(self) -> Fault:
        keys = {"deploy": {"replicas": 2, "placement": {"max_replicas_per_node": 1}}} | pinned_to(self.node)
        # On a busy machine, the alert fires before the other replica has started. The service is then down.
        return self._break("replica that can't be placed", ("service_stuck", "service_down"), keys)

    def deleted_volume(self) -> Fault:
        self._deploy_volume({})
        self.lab.must("-p", self.project, "stop")
        docker = partial(self.lab.output, self.node, "docker")
        docker("rm", *docker("ps", "--all", "--quiet", "--filter", f"volume={self.volume}").split())
        docker("volume", "rm", self.volume)
        self.lab.attempt("-p", self.project, "up", "-f", self.lab.dir / f"{self.project}.yaml", "-d")
        return Fault("deleted volume", f"volume:{self.volume}", ("data_lost",))

    def failing_backup(self) -> Fault:
        password = self.lab.dir / f"{self.project}.password"
        password.write_text("the bench's password")
        # No repository can be created below a regular file.
        backup = {"schedule": "* * * * *", "to": str(password / "repository"), "secrets": {"password": "password"}}
        self._deploy_volume({"x-fizz": {"backup": backup}}, secrets={"password": {"file": str(password)}})
        return Fault("failing backup", f"volume:{self.volume}", ("backup_failed",))


def faults(lab: ServiceLab, receiver: Receiver, options: argparse.Namespace) -> list[bool]:
    choices = random.Random(options.seed)
    kinds = [method for name, method in vars(ProjectFaults).items() if not name.startswith("_")]
    count = options.faults - NODES
    # Each kind occurs once before any occurs twice.
    plan = choices.sample(kinds, min(count, len(kinds))) + choices.choices(kinds, k=max(0, count - len(kinds)))
    projects = [ProjectFaults(lab, f"fault{number}", options.seed) for number in range(count)]
    with ThreadPoolExecutor(PARALLEL_COMMANDS) as pool:
        injected = list(pool.map(lambda inject, project: inject(project), plan, projects))
    unnamed = await_messages(lab, receiver, injected)
    # The faults of nodes come last, as they would also cause alerts for the projects.
    others = choices.sample(lab.names[1:], 2)
    of_nodes = [fill_disk(lab, lab.names[0]), stop_runtime(lab, others[0]), kill_node(lab, others[1])]
    unnamed += await_messages(lab, receiver, of_nodes)
    if options.log:
        print(f"  {dict(Counter(fault.name for fault in injected + of_nodes))}")
    figure = f"faults: named in a message: {options.faults - unnamed} of {options.faults}"
    return [report_figure(figure, f"{options.faults} of {options.faults}", unnamed == 0)]


def await_messages(lab: ServiceLab, receiver: Receiver, injected: list[Fault]) -> int:
    """Waits until messages have named these faults. Prints those that no message names, and returns their number."""

    def unnamed() -> list[Fault]:
        messages = receiver.messages()
        return [fault for fault in injected if not fault.is_named_in(messages)]

    wait_for(MESSAGE_TIMEOUT, lambda: not unnamed())
    missed = unnamed()
    status = lab.attempt("status", "-o", "json")
    problems = json.loads(status.stdout)["problems"] if status.stdout else []
    for fault in missed:
        found = [problem for problem in problems if problem["subject"] == fault.subject]
        print(f"  not named: {fault.subject} ({fault.name}); `fizz status` has {found or status.stderr or 'nothing'}")
    return len(missed)


def fill_disk(lab: ServiceLab, node: str) -> Fault:
    """Fills the node's `/run`, which is a small file system in memory that no other node shares."""
    if int(lab.output(node, "stat", "--format", "%d", "/run")) == Path("/run").stat().st_dev:
        raise RuntimeError(f"node {node} shares /run with this machine")
    lab.output(node, "mount", "-o", "remount,size=64m", "/run")
    free = int(lab.output(node, "df", "--block-size=1", "--output=avail", "/run").split()[1])
    lab.output(node, "fallocate", "--length", free, "/run/ballast")
    return Fault("full disk", f"node:{node}", ("disk_full",))


def stop_runtime(lab: ServiceLab, node: str) -> Fault:
    lab.output(node, "sh", "-c", 'kill -KILL "$(cat /run/docker.pid)"')
    return Fault("stopped runtime", f"node:{node}", ("runtime_down",))


def kill_node(lab: ServiceLab, node: str) -> Fault:
    lab.command("kill", node)
    return Fault("dead node", f"node:{node}", ("node_down",))


def replicas(count: int, order: str = "stop-first") -> dict:
    return {"deploy": {"replicas": count, "update_config": {"order": order, "monitor": "1s"}}}


class Operations:
    """Projects, and ordinary operations on them. Each operation returns when it is complete."""

    def __init__(self, lab: ServiceLab) -> None:
        self.lab = lab
        self.versions: Counter[str] = Counter()
        slow_check = check("test -e /tmp/ready", "1m") | {"start_period": "2m", "start_interval": "2s"}
        slow_start = f"(sleep {SLOW_START_SECONDS}; : > /tmp/ready) &"
        # This service ignores SIGTERM, and is killed after its grace period.
        stubborn = {"command": ["sleep", "1000000"], "stop_grace_period": "2s"}
        checked = {"healthcheck": HEALTHY, "restart": "always"}
        self.services = {
            "slow": idle_service(replicas(1) | {"healthcheck": slow_check}, slow_start),
            "start-first": idle_service(checked | replicas(2, "start-first")),
            "stop-first": idle_service(checked | replicas(2) | stubborn),
            "canary": idle_service(checked | replicas(2) | {"x-fizz": {"update": {"canary": 1}}}),
            "pre-deploy": idle_service(checked | replicas(1) | {"x-fizz": {"pre_deploy": {"service": "migrate"}}}),
            "global": idle_service(checked | {"deploy": {"mode": "global", "update_config": {"monitor": "1s"}}}),
            "volume": idle_service(checked | replicas(1) | {"volumes": ["data:/data"]}, "date >> /data/starts"),
            "scaled": idle_service(checked | replicas(1)),
            "restarted": idle_service(checked | replicas(1) | stubborn),
            "stopped": idle_service(checked | replicas(1)),
        }

    def rounds(self) -> Iterator[dict[str, Callable[[], None]]]:
        """Endless groups of operations. Those of one group run at the same time."""
        rolled_out = ["start-first", "stop-first", "canary", "pre-deploy", "global", "volume"]
        for number in itertools.count():
            group: dict[str, Callable[[], None]] = {f"rollout of {it}": partial(self.roll_out, it) for it in rolled_out}
            group |= {"scale": partial(self.scale, (3, 1, 0, 2)[number % 4]), "restart": self.restart}
            # These take longer than an alert needs to fire, so only every second group has them.
            if number % 2 == 0:
                group |= {"rollout of slow": partial(self.roll_out, "slow"), "stop and start": self.stop_and_start}
            yield group
            yield {"drain": self.drain}
            if number % 4 == 0:
                yield {"upgrade": partial(self.upgrade, number)}

    def roll_out(self, project: str) -> None:
        self.versions[project] += 1
        services = {"app": self.services[project] | {"environment": {"VERSION": str(self.versions[project])}}}
        if project == "pre-deploy":
            services["migrate"] = idle_service({"command": ["sleep", "3"], "x-fizz": {"job": {"retries": 0}}})
        sections: dict[str, dict] = {"volumes": {"data": {}}} if project == "volume" else {}
        up(self.lab, project, services, **sections)
        if project == "canary" and 1 < self.versions[project]:
            self.lab.must("-p", project, "rollout", "promote", "app")
            self.lab.must("-p", project, "watch")

    def scale(self, count: int) -> None:
        self.lab.must("-p", "scaled", "scale", f"app={count}")

    def restart(self) -> None:
        self.lab.must("-p", "restarted", "restart")

    def stop_and_start(self) -> None:
        self.lab.must("-p", "stopped", "stop")
        # A stopped service must not cause an alert, however long it is stopped.
        time.sleep(35)
        self.lab.must("-p", "stopped", "start")

    def drain(self) -> None:
        """Drains the node that has the volume, which moves to the next node."""
        names = self.lab.names
        node = next(it["node_name"] for it in self.lab.json("volume", "ls") if it["name"] == "volume_data")
        self.lab.must("cordon", node)
        self.lab.must("volume", "mv", "volume_data", names[(names.index(node) + 1) % len(names)])
        self.lab.must("drain", "--timeout", COMMAND_TIMEOUT, node)
        self.lab.must("uncordon", node)

    def upgrade(self, number: int) -> None:
        # Bytes at the end of a binary change its hash, but not its behaviour.
        binary = Path(shutil.copy(self.lab.fizz, self.lab.dir / "upgrade"))
        with binary.open("a") as file:
            file.write(f"upgrade {number}")
        self.lab.must("cluster", "upgrade", "--file", binary)
        wait_until("the upgrade ends", lambda: self.lab.upgrade_status()["state"] in ("done", "failed"))
        if (status := self.lab.upgrade_status())["state"] != "done":
            raise RuntimeError(f"the upgrade failed: {status}")


def ordinary(lab: ServiceLab, receiver: Receiver, options: argparse.Namespace) -> list[bool]:
    def perform(name: str, operation: Callable[[], None]) -> None:
        started = time.monotonic()
        operation()
        if options.log:
            print(f"  {time.strftime('%T')} {name} took {time.monotonic() - started:.0f} s", flush=True)

    operations, remaining = Operations(lab), options.operations
    rounds = operations.rounds()
    with ThreadPoolExecutor(len(operations.services)) as pool:
        list(pool.map(operations.roll_out, operations.services))
        while 0 < remaining:
            group = next(rounds)
            remaining -= len(list(pool.map(perform, list(group)[:remaining], group.values())))
    time.sleep(QUIET_SECONDS)
    lines = lab.must("events", "--all", "--since", "24h", "--until", "0s").splitlines()
    if not any("deployment.changed" in line for line in lines):
        raise RuntimeError("`fizz events` does not have the deployments")
    firing = [line for line in lines if "alert.state" in line and "firing" in line]
    for line in firing:
        print(f"  {line}")
    count, prefix = len(receiver.messages()), f"ordinary: {options.operations} operations caused"
    return [
        report_figure(f"{prefix} {count} messages", "0", count == 0),
        report_figure(f"{prefix} {len(firing)} events of firing alerts", "0", not firing),
    ]


if __name__ == "__main__":
    main()

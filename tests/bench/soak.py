#!/usr/bin/env python3
"""Deployments, rollbacks and removals on three nodes with Docker, and what they leave behind.

    sudo tests/bench/soak.py [--operations 2000] target/release/fizz

Node a runs all the time. After every 100 operations, the daemon of node b restarts, or node c loses power. The figures
are those of node a, except for the image store. Two limits are lowered, so that they are reached: the history has its
smallest size, and whenever b restarts, its stored images become a day older.
"""

import argparse
import json
import os
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from pathlib import Path

from service_lab import ServiceLab, running_lab, wait_until
from usage import anonymous_mb

# The life of a project. Each deployment and rollback replaces its container.
LIFE = ["up", "up", "up", "rollback", "up", "build", "rollback", "up", "up", "down"]
OPERATIONS_BETWEEN_RESTARTS = 100
PROJECTS_AT_ONCE = 5
SETTINGS = "history:\n  max_size: 32MiB\nimages:\n  keep: 5s\n"
DAY_MS = 86_400_000


def live(lab: ServiceLab, number: int) -> None:
    """Runs the operations of one project. Every fifth project builds an image."""
    project, folder = f"soak-{number}", lab.dir / f"soak-{number}"
    folder.mkdir()
    (folder / "Dockerfile").write_text("FROM busy:1\nCOPY app /app\n")
    (folder / "app").write_bytes(os.urandom(200_000))
    for version, operation in enumerate(LIFE):
        service = {
            "image": "busy:1",
            "command": ["sh", "-c", "busybox head -c 40000 /dev/urandom | busybox base64; exec httpd -f"],
            "environment": {"VERSION": str(version)},
            "stop_signal": "SIGKILL",
            "deploy": {"update_config": {"monitor": "1ms"}, "rollback_config": {"monitor": "1ms"}},
        }
        if operation == "build" and number % 5 == 0:
            service |= {"image": f"{project}:1", "build": "."}
        (folder / "compose.yaml").write_text(json.dumps({"services": {"web": service}}))
        words = {"rollback": ["rollback", project], "down": ["down"]}.get(operation, ["up", "--wait"])
        lab.must("-p", project, "-f", folder / "compose.yaml", *words)


def data_dir(lab: ServiceLab, node: str) -> Path:
    return Path("/var/lib/fizz-lab") / lab.name / node / "fizz"


def restart_daemon(lab: ServiceLab, node: str) -> None:
    os.kill(lab.machine(node)["daemon"], signal.SIGTERM)
    wait_until("the daemon has stopped", lambda: not lab.machine(node).get("daemon"))
    for file in data_dir(lab, node).glob("images/images.json"):
        catalog = json.loads(file.read_text())
        for image in catalog["images"].values():
            image["used"] -= DAY_MS
        file.write_text(json.dumps(catalog))
    lab.command("start", node)


def report(lab: ServiceLab, operations: int, seconds: float) -> None:
    daemon = lab.machine("a")["daemon"]
    descriptors = len(os.listdir(f"/proc/{daemon}/fd"))
    megabytes = lambda node, files: sum(file.stat().st_size for file in data_dir(lab, node).glob(files)) / 1e6
    print(
        f"| {operations} | {seconds:.0f} | {anonymous_mb(daemon):.1f} "
        f"| {descriptors} | {megabytes('a', 'state.redb'):.1f} "
        f"| {megabytes('b', 'images/**/*'):.1f} | {megabytes('a', 'history.db*'):.1f} |",
        flush=True,
    )


def soak(lab: ServiceLab, operations: int) -> None:
    for node in "ab":
        with open(Path("/run/fizz-lab") / lab.name / node / "config.yaml", "a") as config:
            config.write(SETTINGS)
        restart_daemon(lab, node)
    print("| Operations | Seconds | Anonymous memory, MB | Descriptors | State, MB | Images, MB | History, MB |")
    numbers, started = count(), time.monotonic()
    for done in range(OPERATIONS_BETWEEN_RESTARTS, operations + 1, OPERATIONS_BETWEEN_RESTARTS):
        wait_until("all nodes are alive", lambda: all(node["state"] == "alive" for node in lab.json("nodes")))
        with ThreadPoolExecutor(PROJECTS_AT_ONCE) as pool:
            projects = [next(numbers) for _ in range(OPERATIONS_BETWEEN_RESTARTS // len(LIFE))]
            list(pool.map(lambda number: live(lab, number), projects))
        if done % (2 * OPERATIONS_BETWEEN_RESTARTS):
            restart_daemon(lab, "b")
        else:
            report(lab, done, time.monotonic() - started)
            lab.command("kill", "c")
            lab.command("start", "c")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("fizz", type=Path)
    parser.add_argument("--operations", type=int, default=2000)
    args = parser.parse_args()
    with running_lab("bench-soak", 3, args.fizz) as lab:
        soak(lab, args.operations)


if __name__ == "__main__":
    main()

#!/usr/bin/env python3
"""The CPU time of the whole machine for health checks that request a local port: Fizz's beside Docker's own.

    sudo tests/bench/health.py [--rounds 2] target/release/fizz

Both run the same containers on the same engine, in turns. A measurement lasts for 20 checks of each container, so that it
includes a run of each command by Fizz.
"""

import argparse
import os
import statistics
import time
from pathlib import Path

from service_lab import ServiceLab, report_figure, running_lab, wait_until

CONTAINERS = 60
INTERVAL_SECONDS = 5
CHECKS = 20
RATIO_GOAL = 0.2
SERVER = ["httpd", "-f", "-p", "80", "-h", "/www"]
CHECK = "wget -q --spider http://localhost/ || exit 1"


def busy_seconds() -> float:
    user, nice, system, _idle, _waiting, *interrupts = map(int, Path("/proc/stat").read_text().split()[1:8])
    return (user + nice + system + sum(interrupts)) / os.sysconf("SC_CLK_TCK")


def percent_of_a_core(seconds: float) -> float:
    before = busy_seconds()
    time.sleep(seconds)
    return (busy_seconds() - before) / seconds * 100


def with_fizz(lab: ServiceLab) -> float:
    service = {
        "image": "busy:1",
        "command": SERVER,
        "stop_signal": "SIGKILL",
        "healthcheck": {"test": CHECK, "interval": f"{INTERVAL_SECONDS}s"},
        "deploy": {"replicas": CONTAINERS},
    }
    lab.must("-p", "checked", "up", "-f", lab.compose_file("checked", {"web": service}), "--wait")
    percent = percent_of_a_core(CHECKS * INTERVAL_SECONDS)
    assert [container["state"] for container in lab.json("-p", "checked", "ps")] == ["healthy"] * CONTAINERS
    lab.must("-p", "checked", "down")
    return percent


def with_docker(lab: ServiceLab) -> float:
    options = ["--health-cmd", CHECK, "--health-interval", f"{INTERVAL_SECONDS}s"]
    ids = [lab.output("a", "docker", "run", "-d", *options, "busy:1", *SERVER).strip() for _ in range(CONTAINERS)]
    healthy = lambda: lab.output("a", "docker", "ps", "-q", "--filter", "health=healthy").split()
    wait_until("all are healthy", lambda: len(healthy()) == CONTAINERS)
    percent = percent_of_a_core(CHECKS * INTERVAL_SECONDS)
    lab.output("a", "docker", "rm", "-f", *ids)
    return percent


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("fizz", type=Path)
    parser.add_argument("--rounds", type=int, default=2)
    args = parser.parse_args()
    with running_lab("bench-health", 1, args.fizz) as lab:
        rounds = [(with_fizz(lab), with_docker(lab)) for _ in range(args.rounds)]
    for fizz, docker in rounds:
        print(f"Fizz {fizz:.1f} % of a core, Docker {docker:.1f} %")
    ratio = statistics.median(fizz / docker for fizz, docker in rounds)
    report_figure(f"relative to Docker: {ratio:.2f}", str(RATIO_GOAL), ratio <= RATIO_GOAL)


if __name__ == "__main__":
    main()

#!/usr/bin/env python3
"""A cluster that is upgraded from one build of Fizz to another while clients ask its services.

    sudo tests/bench/upgrade.py OLD NEW [--nodes 10] [--requests 100000]

Boots a lab of its own (`fizz lab`, runtime `docker`) with the program OLD, and removes it at the end. A service with a
replica for each node is published on all of them, and clients on a node ask every node in turn, with a new connection
each time, until the upgrade to NEW is done and so many requests were made. Then a program that hangs is to be the next
one: the first node must go back to NEW, and all others wait.

Fails if a request failed, if a container was touched, or if a node does not run what it should. Needs docker.io and
busybox-static.
"""

import argparse
import os
import sys
import time
from pathlib import Path

sys.dont_write_bytecode = True
from service_lab import PROJECT, Clients, ServiceLab

PORT = 8080
HANGS = "#!/bin/sh\n[ \"$1\" = --version ] && exec echo fizz 9.0.0\nexec sleep 1000000\n"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("old", type=Path, metavar="OLD")
    parser.add_argument("new", type=Path, metavar="NEW")
    parser.add_argument("--nodes", type=int, default=10)
    parser.add_argument("--requests", type=int, default=100_000)
    parser.add_argument("--name", default="upgrade")
    options = parser.parse_args()
    if os.geteuid() != 0:
        sys.exit("run it as root: it boots machines")
    lab = ServiceLab(options.name, options.nodes, options.old, options.new)
    try:
        lab.up()
        lab.deploy({"ports": [f"{PORT}:80"]})
        upgrade(lab, options.requests)
        refuse_what_hangs(lab)
    finally:
        lab.down()


def containers(lab: ServiceLab) -> dict[str, tuple[str, int]]:
    listed = lab.json("-p", PROJECT, "ps")
    return {container["id"]: (container["runtime_id"], container["restarts"]) for container in listed}


def upgrade(lab: ServiceLab, requests: int) -> None:
    before = containers(lab)
    clients = Clients(lab, PORT, lab.addresses())
    started = time.monotonic()
    lab.upgrade(lab.cli, "done")
    took = time.monotonic() - started
    counts = clients.stop_after(requests)
    after = containers(lab)
    touched = sum(after.get(key) != value for key, value in before.items())
    versions = {node["version"] for node in lab.json("nodes")}
    print(
        f"{lab.nodes} nodes upgraded in {took:.0f} s, to {', '.join(sorted(versions))}: {counts['failures']} of "
        f"{counts['requests']} requests failed, the slowest took {counts['slowest']:.2f} s; {touched} of {len(before)} "
        f"containers were touched",
        flush=True,
    )
    if counts["failures"] or touched:
        sys.exit(f"clients noticed the upgrade: {counts['reasons']}")


def refuse_what_hangs(lab: ServiceLab) -> None:
    program = lab.dir / "hangs"
    program.write_text(HANGS)
    program.chmod(0o755)
    started = time.monotonic()
    status = lab.upgrade(program, "failed")
    states = [node["state"] for node in status["nodes"]]
    print(f"a program that hangs was rolled back after {time.monotonic() - started:.0f} s: {status['reason']}", flush=True)
    if states != ["failed"] + ["waiting"] * (len(states) - 1):
        sys.exit(f"other nodes went on: {states}")


if __name__ == "__main__":
    main()

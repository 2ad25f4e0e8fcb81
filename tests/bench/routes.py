#!/usr/bin/env python3
"""An HTTP route under load while its replicas, the daemons and the proxies are replaced, and while a node dies.

    sudo tests/bench/routes.py FIZZ [--requests 100000]

Boots a lab of four nodes with the program FIZZ, and removes it at the end. Each node has a replica. Clients request the
first three nodes in turn, with a new connection each time; the fourth node is the one that dies.

Fails if a request failed. Needs docker.io and busybox-static.
"""

import argparse
import json
import os
import signal
import sys
import time
from pathlib import Path

sys.dont_write_bytecode = True
from lab import Clients, Lab, wait_until

PORT = 80
NODES = 4


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", type=Path, metavar="FIZZ")
    parser.add_argument("--requests", type=int, default=100_000)
    parser.add_argument("--name", default="routes")
    options = parser.parse_args()
    if os.geteuid() != 0:
        sys.exit("run it as root: it boots machines")
    lab = Lab(options.name, NODES, options.program, options.program)
    try:
        lab.up()
        deploy(lab, "one")
        measure(lab, options.requests)
    finally:
        lab.down()


def measure(lab: Lab, requests: int) -> None:
    wait_until("all nodes have a proxy", lambda: all(proxies(lab, node) for node in lab.names))
    clients = Clients(lab, PORT, lab.addresses()[:-1])
    for fault in (update_replicas, restart_daemons, replace_proxies, kill_node):
        before, started = clients.counts(), time.monotonic()
        fault(lab)
        after = clients.counts()
        failed, made = (after[key] - before[key] for key in ("failures", "requests"))
        print(f"{fault.__name__:16} {time.monotonic() - started:4.0f} s: {failed} of {made} requests failed", flush=True)
    counts = clients.stop_after(requests)
    print(f"{counts['failures']} of {counts['requests']} requests failed, the slowest took {counts['slowest']:.2f} s")
    if counts["failures"]:
        sys.exit("\n".join(counts["reasons"]))


def deploy(lab: Lab, version: str) -> None:
    route = {"host": "busy.test", "port": PORT, "tls": False}
    lab.deploy({"x-fizz": {"http": [route]}, "environment": {"VERSION": version}, "init": True})


def update_replicas(lab: Lab) -> None:
    deploy(lab, "two")


def restart_daemons(lab: Lab) -> None:
    for node in lab.names[:3]:
        old = lab_status(lab, node)
        os.kill(old["daemon"], signal.SIGKILL)

        def has_restarted() -> bool:
            # A lab node's first process starts the daemon at this signal, unless it runs.
            os.kill(old["pid"], signal.SIGHUP)
            return lab_status(lab, node)["daemon"] not in (None, old["daemon"]) and is_ready(lab, node)

        wait_until(f"the daemon of {node} has restarted", has_restarted)


def replace_proxies(lab: Lab) -> None:
    """Upgrades the cluster to a program with another digest, whose daemons start proxies of their own."""
    old = {node: proxies(lab, node) for node in lab.names}
    program = lab.dir / "fizz"
    program.write_bytes(lab.cli.read_bytes() + b"another")
    program.chmod(0o755)
    lab.upgrade(program, "done")
    wait_until("the old proxies have ended", lambda: all(proxies(lab, node).isdisjoint(old[node]) for node in old))


def kill_node(lab: Lab) -> None:
    lab.lab("kill", lab.names[-1])
    wait_until("the node is dead", lambda: any(node["state"] == "dead" for node in lab.json("nodes", "-a")))


def lab_status(lab: Lab, node: str) -> dict:
    return next(status for status in json.loads(lab.lab("status", "-o", "json"))["nodes"] if status["name"] == node)


def is_ready(lab: Lab, node: str) -> bool:
    """Whether a node's daemon answers, and has found all nodes alive."""
    try:
        return all(member["state"] == "alive" for member in json.loads(lab.on(node, lab.cli, "nodes", "-o", "json")))
    except RuntimeError:
        return False


def proxies(lab: Lab, node: str) -> set[str]:
    """The PIDs of a node's proxies, as that node sees them."""
    return set(lab.on(node, "sh", "-c", "pgrep -f '^fizz http-proxy'; true").split())


if __name__ == "__main__":
    main()

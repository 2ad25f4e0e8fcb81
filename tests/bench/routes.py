#!/usr/bin/env python3
"""An HTTP route under load while its replicas, the daemons and the proxies are replaced, and while a node dies.

    sudo tests/bench/routes.py FIZZ [--requests 100000] [--keep-alive]

Boots a lab of four nodes with the program FIZZ, and removes it at the end. Each node has a replica. Clients request the
first three nodes in turn, with a new connection each time or on kept-alive connections, and retry nothing. The fourth
node is the one that dies. All four faults are repeated until so many requests were made during them. Requests made
while the dead node boots again do not count towards that number.

Fails if any request failed. Needs docker.io and busybox-static.
"""

import argparse
import json
import os
import signal
import sys
import time
import uuid
from collections import Counter
from pathlib import Path

sys.dont_write_bytecode = True
from service_lab import PROJECT, Clients, ServiceLab, wait_until

PORT = 80
NODES = 4


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", type=Path, metavar="FIZZ")
    parser.add_argument("--requests", type=int, default=100_000)
    parser.add_argument("--keep-alive", action="store_true")
    parser.add_argument("--name", default="routes")
    options = parser.parse_args()
    if os.geteuid() != 0:
        sys.exit("run it as root: it boots machines")
    lab = ServiceLab(options.name, NODES, options.program, options.program)
    try:
        lab.up()
        update_replicas(lab)
        measure(lab, options.requests, options.keep_alive)
    finally:
        lab.down()


def measure(lab: ServiceLab, requests: int, keep_alive: bool) -> None:
    wait_until("all nodes have a proxy", lambda: all(proxies(lab, node) for node in lab.names))
    clients = Clients(lab, PORT, lab.addresses()[:-1], keep_alive)
    during_faults = run_faults(lab, clients)
    while during_faults["requests"] < requests:
        start_node(lab)
        during_faults += run_faults(lab, clients)
    counts = clients.stop()
    print(
        f"during {during_faults['rounds']} rounds of faults, {during_faults['failures']} of {during_faults['requests']} "
        f"requests failed; in all, {counts['failures']} of {counts['requests']} on {counts['connections']} connections; "
        f"the slowest took {counts['slowest']:.2f} s"
    )
    if counts["failures"]:
        sys.exit("\n".join(counts["reasons"]))


def run_faults(lab: ServiceLab, clients: Clients) -> Counter[str]:
    """Causes each fault once, and returns the `requests` and `failures` during them."""
    total = Counter(rounds=1)
    for fault in (update_replicas, restart_daemons, replace_proxies, kill_node):
        before, started = clients.counts(), time.monotonic()
        fault(lab)
        after = clients.counts()
        failed, made = (after[key] - before[key] for key in ("failures", "requests"))
        print(f"{fault.__name__:16} {time.monotonic() - started:4.0f} s: {failed} of {made} requests failed", flush=True)
        total.update(failures=failed, requests=made)
    return total


def update_replicas(lab: ServiceLab) -> None:
    """Deploys a new version of the service, and waits until it has replaced all replicas."""
    old = running_containers(lab)
    route = {"host": "busy.test", "port": PORT, "tls": False}
    lab.deploy({"x-fizz": {"http": [route]}, "environment": {"VERSION": uuid.uuid4().hex}, "init": True})
    wait_until("the old replicas have stopped", lambda: running_containers(lab).isdisjoint(old))


def restart_daemons(lab: ServiceLab) -> None:
    for node in lab.names[:3]:
        old = lab.machine(node)
        os.kill(old["daemon"], signal.SIGKILL)

        def has_restarted() -> bool:
            # A lab node's first process starts the daemon at this signal, unless it runs.
            os.kill(old["pid"], signal.SIGHUP)
            return lab.machine(node)["daemon"] not in (None, old["daemon"]) and is_ready(lab, node)

        wait_until(f"the daemon of {node} has restarted", has_restarted)


def replace_proxies(lab: ServiceLab) -> None:
    """Upgrades the cluster to a program with another digest, whose daemons start proxies of their own."""
    old = {node: proxies(lab, node) for node in lab.names}
    program = lab.dir / "fizz"
    program.write_bytes(lab.cli.read_bytes() + uuid.uuid4().bytes)
    program.chmod(0o755)
    lab.upgrade(program, "done")
    wait_until("the old proxies have ended", lambda: all(proxies(lab, node).isdisjoint(old[node]) for node in old))


def kill_node(lab: ServiceLab) -> None:
    lab.command("kill", lab.names[-1])
    wait_until("the node is dead", lambda: any(node["state"] == "dead" for node in lab.json("nodes", "-a")))


def start_node(lab: ServiceLab) -> None:
    """Boots the dead node, and waits until it has a proxy and a healthy replica again."""
    node = lab.names[-1]
    lab.command("start", node)
    wait_until(f"{node} is back", lambda: is_ready(lab, "a") and is_ready(lab, node) and bool(proxies(lab, node)))
    lab.must("-p", PROJECT, "up", "-f", lab.dir / "compose.yaml", "--wait")


def running_containers(lab: ServiceLab) -> set[str]:
    return {container for node in lab.names for container in lab.output(node, "docker", "ps", "-q").split()}


def is_ready(lab: ServiceLab, node: str) -> bool:
    """Whether a node's daemon answers, and has found all nodes alive."""
    try:
        return all(member["state"] == "alive" for member in json.loads(lab.output(node, lab.cli, "nodes", "-o", "json")))
    except RuntimeError:
        return False


def proxies(lab: ServiceLab, node: str) -> set[str]:
    """The PIDs of a node's proxies, as that node sees them."""
    return set(lab.output(node, "sh", "-c", "pgrep -f '^fizz http-proxy'; true").split())


if __name__ == "__main__":
    main()

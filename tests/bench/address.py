#!/usr/bin/env python3
"""From the power failure of a floating address's holder until a client is served again, with Fizz and with keepalived.

    sudo tests/bench/address.py [--rounds 7] [--nodes 3] target/release/fizz

Needs Debian's keepalived. In a lab, both programs keep an address on the same node, whose power is then cut. keepalived
has its default settings, except that it does not move the address back. A further machine of the lab asks both addresses
for a published port every 20 ms. The outage is the longest time between two answers. The bench also samples the nodes'
addresses, and reports for how long two nodes had the same one.
"""

import argparse
import ctypes
import random
import socket
import statistics
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from service_lab import ServiceLab, report_figure, running_lab, wait_until

GOAL_SECONDS = 3.0
PORT = 8080
INTERVAL_SECONDS = 0.02
REQUEST_SECONDS_MAX = 0.1
CLONE_NEWNET = 0x40000000
KEEPALIVED = """
vrrp_instance bench {{
    state BACKUP
    nopreempt
    interface eth0
    virtual_router_id 51
    virtual_ipaddress {{
        {address}
    }}
}}
"""


def holders(pids: dict[str, int], address: str) -> list[str]:
    def has_it(pid: int) -> bool:
        try:
            return f"|-- {address}\n" in Path(f"/proc/{pid}/net/fib_trie").read_text()
        except OSError:
            return False

    return [node for node, pid in pids.items() if has_it(pid)]


def is_served(address: str) -> bool:
    try:
        with socket.create_connection((address, PORT), REQUEST_SECONDS_MAX) as connection:
            connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
            return b" 200 " in connection.recv(4096)
    except OSError:
        return False


def watch(pids: dict[str, int], client_pid: int, address: str, is_cut: threading.Event) -> tuple[float, float]:
    """The outage, and the time with two holders. Ends when the client has been served by another node for a second."""
    with open(f"/proc/{client_pid}/ns/net") as namespace:
        if ctypes.CDLL(None).setns(namespace.fileno(), CLONE_NEWNET):
            raise RuntimeError("can't enter the client's network")
    answers, overlap, served_again = [time.monotonic()], 0.0, None
    while served_again is None or answers[-1] < served_again + 1:
        began, was_cut = time.monotonic(), is_cut.is_set()
        if is_served(address):
            answers.append(time.monotonic())
            served_again = served_again or (answers[-1] if was_cut else None)
        elif 60 < began - answers[-1]:
            raise RuntimeError(f"{address} has not been served for a minute")
        time.sleep(INTERVAL_SECONDS)
        overlap += time.monotonic() - began if 1 < len(holders(pids, address)) else 0
    return max(later - earlier for earlier, later in zip(answers, answers[1:])), overlap


def start_keepalived(lab: ServiceLab, node: str) -> None:
    """The lab ends it with its node, whose /run is empty after a boot."""
    lab.output(node, "sh", "-c", f"keepalived --vrrp --use-file {lab.dir}/keepalived.conf </dev/null >/dev/null 2>&1")


def cut_power(lab: ServiceLab, nodes: list[str], client: str, addresses: dict[str, str]) -> dict[str, tuple[float, float]]:
    pids = {node: lab.machine(node)["pid"] for node in nodes}
    wait_until("keepalived has one holder", lambda: len(holders(pids, addresses["keepalived"])) == 1)
    wait_until("all nodes are candidates", lambda: len(lab.json("address", "ls")[0]["candidates"]) == len(nodes))
    [victim] = holders(pids, addresses["keepalived"])
    lab.must("address", "move", addresses["Fizz"], victim)
    is_cut = threading.Event()
    client_pid = lab.machine(client)["pid"]
    with ThreadPoolExecutor(len(addresses)) as pool:
        runs = {name: pool.submit(watch, pids, client_pid, address, is_cut) for name, address in addresses.items()}
        # The failure must not have a fixed place in the period of the probes or the advertisements.
        time.sleep(2 + random.random())
        try:
            lab.command("kill", victim)
        finally:
            is_cut.set()
        results = {name: run.result() for name, run in runs.items()}
    lab.command("start", victim)
    start_keepalived(lab, victim)
    wait_until("the replicas are healthy", lambda: lab.attempt("status").returncode == 0)
    return results


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("fizz", type=Path)
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--nodes", type=int, default=3)
    args = parser.parse_args()
    with running_lab("bench-address", args.nodes + 1, args.fizz) as lab:
        *nodes, client = sorted(lab.names)
        lab.output(client, args.fizz.resolve(), "leave")
        subnet = lab.machine("a")["address"].rsplit(".", 1)[0]
        addresses = {"Fizz": f"{subnet}.200", "keepalived": f"{subnet}.201"}
        lab.deploy({"ports": [f"{PORT}:80"], "stop_signal": "SIGKILL", "deploy": {"mode": "global"}})
        lab.must("address", "add", addresses["Fizz"])
        (lab.dir / "keepalived.conf").write_text(KEEPALIVED.format(address=addresses["keepalived"]))
        for node in nodes:
            start_keepalived(lab, node)
        rounds = [cut_power(lab, nodes, client, addresses) for _ in range(args.rounds)]
    for name in addresses:
        outages, overlaps = zip(*(results[name] for results in rounds))
        print(f"{name:<12} median {statistics.median(outages):.2f} s, {min(outages):.2f} to {max(outages):.2f} s", end="")
        print(f"; two holders for at most {max(overlaps):.2f} s")
    longest = max(results["Fizz"][0] for results in rounds)
    report_figure(f"served again within {longest:.2f} s", f"{GOAL_SECONDS} s", longest <= GOAL_SECONDS)


if __name__ == "__main__":
    main()

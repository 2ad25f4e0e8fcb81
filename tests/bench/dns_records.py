#!/usr/bin/env python3
"""From the power failure of a node until BIND no longer answers with its address.

    sudo tests/bench/dns_records.py [--rounds 3] target/release/fizz

Needs Debian's bind9. BIND runs on a further machine of the lab, where `dig` asks it. The rounds cut the power of each node
in turn, and so also that of the node that updates the zone. Each round waits a minute for the node to be named again.
"""

import argparse
import statistics
import time
from pathlib import Path

from service_lab import ServiceLab, report_figure, running_lab, wait_until
# This module is in the folder that the one above adds to the path.
from bind import prepare_name_server

GOAL_SECONDS = 10.0
NODES = 3
HOST = "www.bench.test"


def addresses(lab: ServiceLab, server: str) -> list[str]:
    return lab.output(server, "sh", "-c", f"dig +short +tries=1 @127.0.0.1 {HOST} || true").split()


def cut_power(lab: ServiceLab, server: str, victim: str) -> float:
    address = lab.machine(victim)["address"]
    wait_until("the records name all nodes", lambda: len(addresses(lab, server)) == NODES)
    began = time.monotonic()
    lab.command("kill", victim)
    wait_until("the node has left the records", lambda: address not in addresses(lab, server))
    seconds = time.monotonic() - began
    lab.command("start", victim)
    return seconds


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("fizz", type=Path)
    parser.add_argument("--rounds", type=int, default=NODES)
    args = parser.parse_args()
    with running_lab("bench-dns", NODES + 1, args.fizz) as lab:
        *nodes, server = sorted(lab.names)
        lab.output(server, args.fizz.resolve(), "leave")
        lab.output(server, "sh", "-c", prepare_name_server(lab.dir, "bench.test", "127.0.0.1"))
        route = {"http": [{"host": HOST, "tls": "off"}]}
        lab.deploy({"deploy": {"mode": "global"}, "expose": [80], "stop_signal": "SIGKILL", "x-fizz": route})
        add = ("dns", "provider", "add", "bench.test", lab.dir / "key", "--type", "rfc2136", "--private", "--server")
        wait_until("BIND accepts the key", lambda: lab.attempt(*add, lab.machine(server)["address"]).returncode == 0)
        rounds = [cut_power(lab, server, nodes[number % NODES]) for number in range(args.rounds)]
    longest = max(rounds)
    print(f"median {statistics.median(rounds):.2f} s, {min(rounds):.2f} to {longest:.2f} s")
    report_figure(f"a dead node leaves the records within {longest:.2f} s", f"{GOAL_SECONDS} s", longest <= GOAL_SECONDS)


if __name__ == "__main__":
    main()

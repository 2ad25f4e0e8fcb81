#!/usr/bin/env python3
"""How many orders a new name costs in a cluster of five nodes, and how soon all nodes serve its certificate.

    sudo tests/bench/certificates.py FIZZ [--runs 100] [--linger 5]

Boots a lab with the program FIZZ and Pebble as its ACME authority, and removes it at the end. Each run deploys a project
with a new name, and ends when all nodes serve the certificate. The node that deploys and the node that Pebble validates
at go through all 25 pairs. The services have no replicas.

Pebble's log does not say which name an order is for. An order counts for the name whose run it falls in. After the last
run the bench waits `--linger` seconds for late orders; a second node's turn to order would come after 300.

Fails if a name did not get exactly one order, or if the last node followed the first after more than 1 s. Needs pebble,
openssl and curl.
"""

import argparse
import json
import os
import statistics
import sys
import time
from dataclasses import dataclass
from pathlib import Path

sys.dont_write_bytecode = True
from handshakes import Handshakes
from service_lab import ServiceLab

NODES = 5
SPREAD_MAX_SECONDS = 1.0
PEBBLE_SCRIPT = Path(__file__).resolve().parents[2] / "examples/site/pebble.sh"


class Pebble:
    """An ACME authority on the last node of a lab, at which the cluster has an account. It ends with the lab."""

    def __init__(self, lab: ServiceLab) -> None:
        self.lab, self.node, self.address = lab, lab.names[-1], lab.addresses()[-1]
        directory = lab.dir / "pebble"
        self.log, self.root = directory / "pebble.log", directory / "root.pem"
        lab.output(self.node, PEBBLE_SCRIPT, directory, self.address)
        url = f"https://{self.address}:14000/dir"
        lab.must("cert", "account", "--email", "ops@example.com", "--directory", url, "--root", directory / "server.pem")

    def resolve(self, host: str, address: str) -> None:
        record = json.dumps({"host": f"{host}.", "addresses": [address]})
        self.lab.output(self.node, "curl", "-fsS", "--noproxy", "*", "-d", record, f"http://{self.address}:8055/add-a")

    def orders(self) -> int:
        return self.log.read_text().count("Added order")


@dataclass
class Run:
    """The orders for one name, and durations in seconds that end when the last node serves its certificate."""

    orders: int
    from_first_node: float
    from_issuance: float
    from_deployment: float


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", type=Path, metavar="FIZZ")
    parser.add_argument("--runs", type=int, default=100)
    parser.add_argument("--linger", type=float, default=5, metavar="SECONDS")
    parser.add_argument("--name", default="certificates")
    options = parser.parse_args()
    if os.geteuid() != 0:
        sys.exit("run it as root: it boots machines")
    lab = ServiceLab(options.name, NODES, options.program, options.program)
    try:
        lab.boot_cluster("none")
        pebble = Pebble(lab)
        runs = measure(lab, pebble, options.runs)
        time.sleep(options.linger)
        report(runs, pebble.orders() - sum(run.orders for run in runs))
    finally:
        lab.down()


def measure(lab: ServiceLab, pebble: Pebble, count: int) -> list[Run]:
    addresses = lab.addresses()
    handshakes = Handshakes(lab, pebble.log, pebble.root, addresses)
    runs: list[Run] = []
    for number in range(count):
        host = f"www{number}.site.test"
        pebble.resolve(host, addresses[number // NODES % NODES])
        handshakes.watch(host)
        deployed = time.monotonic()
        deploy(lab, lab.names[number % NODES], f"site{number}", host)
        issued, served = handshakes.result()
        orders, last = pebble.orders() - sum(run.orders for run in runs), max(served)
        runs.append(Run(orders, last - min(served), last - issued, last - deployed))
    handshakes.stop()
    return runs


def deploy(lab: ServiceLab, node: str, project: str, host: str) -> None:
    service = {"image": "web", "scale": 0, "expose": ["80"], "x-fizz": {"http": [host]}}
    file = lab.dir / "compose.yaml"
    file.write_text(json.dumps({"services": {"web": service}}))
    lab.output(node, lab.cli, "-p", project, "up", "-f", file, "-d")


def report(runs: list[Run], late_orders: int) -> None:
    single = sum(run.orders == 1 for run in runs)
    print(f"{single} of {len(runs)} names got exactly one order; {late_orders} orders came after the last run")
    print("the last node serves the certificate")
    for start, seconds in (
        ("the first node", [run.from_first_node for run in runs]),
        ("Pebble issued it", [run.from_issuance for run in runs]),
        ("`fizz up` began", [run.from_deployment for run in runs]),
    ):
        print(f"  after {start:16}: median {statistics.median(seconds):.3f} s, longest {max(seconds):.3f} s")
    if single < len(runs) or late_orders:
        sys.exit(f"orders in each run: {[run.orders for run in runs]}")
    if any(SPREAD_MAX_SECONDS < run.from_first_node for run in runs):
        sys.exit(f"a certificate took more than {SPREAD_MAX_SECONDS} s from the first node to the last")


if __name__ == "__main__":
    main()

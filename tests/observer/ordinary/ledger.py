"""What the project's programs have logged: each start, piece of work, write and end."""

import json
import socket
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

from judge import RULES, Judge
from lab import NODES, OUTSIDE, Lab

PORT = 5140


@dataclass(eq=False)
class Process:
    id: str
    node: str
    service: str
    # The times of its first and its latest entry. It has run between them.
    began: float
    seen: float
    # The fields of its entries, each with its latest value.
    facts: dict
    # A process that is killed, or loses its power, logs none.
    status: int | None = None
    numbers: set[int] = field(default_factory=set)

    def __str__(self) -> str:
        return f"{self.service} ({self.id}) on {self.node}"


class Ledger:
    def __init__(self, lab: Lab, judge: Judge) -> None:
        self.lab = lab
        self.judge = judge
        self.address = f"{lab.address(OUTSIDE)}:{PORT}"
        self.nodes = {lab.address(node): node for node in NODES}
        self.processes: dict[str, Process] = {}
        # Each gets every entry, with its process. They hold the lock meanwhile.
        self.readers: list[Callable[[Process, dict], None]] = []
        self.lock = threading.RLock()
        self.orders: dict[str, list[str]] = defaultdict(list)
        self.reported: set[str] = set()
        judge.spawn(self.serve)

    def of(self, *services: str) -> list[Process]:
        """In the order of their starts. Without a name, those of all services."""
        with self.lock:
            chosen = [it for it in self.processes.values() if not services or it.service in services]
        return sorted(chosen, key=lambda it: it.began)

    def running(self, since: float, *services: str) -> list[Process]:
        """The processes that have worked after that time, and have not ended."""
        return [it for it in self.of(*services) if since < it.seen and it.status is None]

    @contextmanager
    def ordering(self, service: str, order: str) -> Iterator[None]:
        self.lab.journal.action(f": make {service} {order} for a while")
        self.orders[service].append(order)
        try:
            yield
        finally:
            self.orders[service].remove(order)

    def report(self, rule: int, evidence: str) -> None:
        """Prints the violation of an ignored rule, so that one run can show several."""
        self.judge.report(rule, evidence)
        if evidence not in self.reported:
            self.reported.add(evidence)
            self.lab.journal.say(f"ignored: rule {rule} ({RULES[rule]}): {evidence}")

    def serve(self) -> None:
        self.lab.enter_outside_network()
        with socket.socket(type=socket.SOCK_DGRAM) as server:
            server.bind((self.lab.address(OUTSIDE), PORT))
            server.settimeout(0.5)
            while not self.judge.ended.is_set():
                try:
                    datagram, sender = server.recvfrom(2000)
                except TimeoutError:
                    continue
                # Without a node's NAT, no answer would arrive. The program sends the entry again.
                if sender[0] in self.nodes:
                    with self.lock:
                        process = self.enter(self.nodes[sender[0]], json.loads(datagram))
                    server.sendto(json.dumps(self.orders[process.service]).encode(), sender)

    def enter(self, node: str, entry: dict) -> Process:
        key = entry["process"]
        if key not in self.processes:
            self.processes[key] = Process(key, node, entry["service"], entry["time"], entry["time"], {})
        process = self.processes[key]
        if entry["number"] in process.numbers:
            return process

        process.numbers.add(entry["number"])
        process.seen = max(process.seen, entry["time"])
        process.facts |= entry
        if entry["event"] == "begin":
            self.lab.journal.log(f"{process} begins with release {entry['release']}")
        elif entry["event"] == "end":
            process.status = entry["status"]
            self.lab.journal.log(f"{process} ends with {process.status}")
        for read in self.readers:
            read(process, entry)
        return process


def clock(moment: float) -> str:
    return time.strftime("%T", time.gmtime(moment))

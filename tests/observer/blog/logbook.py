"""What the blog's programs have logged, and rules 11 to 13 and 16 as far as that shows them."""

import json
import socketserver
import threading
import time
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from typing import BinaryIO

from judge import Judge
from lab import NODES, OUTSIDE, Lab

from .project import Key, describe

PORT = 5140
SERVERS = ("web", "worker")


@dataclass(eq=False)
class Process:
    node: str
    # `web`, `worker`, `migration` or `one-off`.
    role: str
    service: str
    key: Key
    token: str
    began: float = field(default_factory=time.time)
    is_stopping: bool = False
    # The time at which it reached its slow part, which lasts until the observer releases it.
    slow_since: float | None = None
    is_released: bool = False
    has_crashed: bool = False
    ended: float | None = None
    # What it logged at its end.
    status: int | None = None
    line: str = ""

    def __str__(self) -> str:
        name = self.service if self.role in SERVERS else f"the {self.role}"
        return f"{name} of {describe(self.key)} on {self.node}"


class Logbook:
    def __init__(self, lab: Lab, judge: Judge) -> None:
        self.lab = lab
        self.judge = judge
        self.address = f"{lab.address(OUTSIDE)}:{PORT}"
        self.lock = threading.Lock()
        self.processes: list[Process] = []
        self.rollouts = 0
        # The releases that the operator has deployed, and the versions that were replaced while they were queued.
        self.deployed: set[int] = set()
        self.skipped: set[Key] = set()
        # The services that have run since the blog was last at rest, unless a version has removed them.
        self.services: set[str] = set()
        # Whether nothing but a deployment whose migration has not completed could start or stop a server.
        self.is_frozen = False
        # The release that has run for long enough to show its bug.
        self.crashing: int | None = None
        judge.spawn(self.serve)

    def living(self, *roles: str) -> list[Process]:
        return [it for it in self.processes if it.role in roles and not it.ended]

    def held(self, role: str) -> list[Process]:
        return [it for it in self.living(role) if it.slow_since and not it.is_released]

    def since(self, began: float, key: Key, *roles: str) -> list[Process]:
        return [it for it in self.processes if it.role in roles and it.key == key and began < it.began]

    def replicas(self) -> Counter[tuple[str, Key]]:
        return Counter((it.service, it.key) for it in self.living(*SERVERS))

    def has_served(self, key: Key) -> bool:
        return bool(self.since(0, key, "web"))

    def has_migrated(self, key: Key) -> bool:
        return any(it.status == 0 for it in self.since(0, key, "migration"))

    def is_calm(self) -> bool:
        return not self.living("migration") and not any(it.is_stopping for it in self.living(*SERVERS))

    def __str__(self) -> str:
        return "these run: " + ", ".join(map(str, self.living(*SERVERS, "migration")))

    def serve(self) -> None:
        logbook = self

        class Handler(socketserver.StreamRequestHandler):
            def handle(self) -> None:
                try:
                    logbook.follow(self.client_address[0], events(self.rfile), self.wfile)
                except Exception as error:
                    logbook.judge.end(error)

        self.lab.enter_outside_network()
        with socketserver.ThreadingTCPServer((self.lab.address(OUTSIDE), PORT), Handler) as server:
            server.daemon_threads = True
            server.timeout = 0.5
            while not self.judge.ended.is_set():
                server.handle_request()

    def follow(self, address: str, lines: Iterable[dict], answers: BinaryIO) -> None:
        """Reads the lines of one process, until its connection ends."""
        node = next(node for node in NODES if self.lab.address(node) == address)
        process = None
        for line in lines:
            with self.lock:
                if line["event"] == "begin":
                    process = Process(node, line["role"], line["service"], (line["release"], line["edition"]), line["token"])
                answer = self.receive(process, line)
            with suppress(ConnectionError):
                answers.write(f"{json.dumps(answer)}\n".encode())
        if process and not process.ended and not self.judge.ended.is_set():
            self.vanish(process)

    def receive(self, process: Process, line: dict) -> bool:
        match line["event"]:
            case "begin":
                self.begin(process)
            case "slow":
                process.slow_since = process.slow_since or time.time()
                return process.is_released
            case "may-crash":
                process.has_crashed = process.key[0] == self.crashing and not process.is_stopping
                return process.has_crashed
            case "stopping":
                self.lab.journal.log(f"{process} is told to stop")
                process.is_stopping = True
                if self.has_migrated(process.key):
                    self.expect_thawed(f"{process} was stopped")
            case "end":
                process.status, process.line, process.ended = line["status"], line.get("line", ""), time.time()
                self.lab.journal.log(f"{process} ends with {process.status}", process.line)
                if process.role == "migration" and process.status == 0:
                    self.is_frozen = False
        return True

    def begin(self, process: Process) -> None:
        self.lab.journal.log(f"{process} begins")
        if process.key[0] not in self.deployed:
            self.judge.report(16, f"{process} runs an image that nobody has deployed")
        if process.role == "migration":
            if others := self.living("migration"):
                self.judge.report(11, f"{process} has begun while {others[0]} still runs")
            if process.key in self.skipped:
                self.judge.report(11, f"{process} has begun, although a newer version took its place in the queue")
        elif process.role in SERVERS and not self.is_addition(process):
            if not self.has_migrated(process.key):
                self.judge.report(12, f"{process} has started, and no migration of that release has completed")
            self.expect_thawed(f"{process} has started")
        if process.role == "web" and (webs := self.living("web")):
            self.rollouts += all((it.key, it.token) != (process.key, process.token) for it in webs)
        self.services.add(process.service)
        self.processes.append(process)

    def is_addition(self, process: Process) -> bool:
        """Whether it is a worker that no earlier version has. It takes nothing from that version, so it need not wait."""
        return process.role == "worker" and process.service not in self.services

    def expect_thawed(self, event: str) -> None:
        if self.is_frozen:
            self.judge.report(12, f"{event} before the migration of the next version had completed")

    def vanish(self, process: Process) -> None:
        self.lab.journal.log(f"{process} is gone")
        process.ended = time.time()
        if process.role not in SERVERS:
            self.judge.report(11, f"{process} was interrupted after {process.ended - process.began:.0f} s")
        elif not process.has_crashed:
            self.judge.report(13, f"{process} was killed before it had finished its work")


def events(stream: BinaryIO) -> Iterator[dict]:
    with suppress(ConnectionError):
        yield from map(json.loads, stream)

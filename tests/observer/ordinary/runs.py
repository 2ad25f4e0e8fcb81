"""Rules 21 and 25 to 27: which programs may be ended, may run at once, and may run again."""

import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager

from .ledger import Ledger, Process, clock

JOBS = ("migrate", "seed")
# Two of these never run at once, whatever has become of their node's daemon.
FENCED = ("migrate", "db", "archive")
# Nobody connects to these. Only their node's daemon can stop them.
UNCONNECTED = ("worker", "seed")
# If a node fails this soon after a run's end, nobody may have learnt of that end.
NEWS_SECONDS = 5


class Runs:
    def __init__(self, ledger: Ledger) -> None:
        self.ledger = ledger
        # How often each job may still complete.
        self.permits: Counter[str] = Counter()
        self.is_going_back = False
        # While nothing but Fizz's own judgement could end the database: what the database is doing.
        self.database_task = ""
        self.failing_nodes: list[str] = []
        # The nodes whose daemon was dead or hung in the current step.
        self.unattended_nodes: set[str] = set()
        # The pairs that have overlapped meanwhile.
        self.excused: set[tuple[Process, Process]] = set()
        ledger.readers.append(self.read)

    def ask_for_jobs(self) -> None:
        """The operator gives a command with which Docker Compose would run the jobs again."""
        with self.ledger.lock:
            self.permits.update(JOBS)

    def come_to_rest(self) -> None:
        with self.ledger.lock:
            self.permits.clear()
            self.unattended_nodes.clear()

    @contextmanager
    def failing(self, *nodes: str) -> Iterator[None]:
        with self.ledger.lock:
            recent = (it for it in self.ledger.of(*JOBS) if it.status == 0 and time.time() - NEWS_SECONDS < it.seen)
            self.permits.update(it.service for it in recent if it.node in nodes)
            self.failing_nodes += nodes
        try:
            yield
        finally:
            for node in nodes:
                self.failing_nodes.remove(node)

    @contextmanager
    def leaving_database_alone(self, task: str) -> Iterator[None]:
        self.database_task = task
        try:
            yield
        finally:
            self.database_task = ""

    @contextmanager
    def going_back(self) -> Iterator[None]:
        self.is_going_back = True
        try:
            yield
        finally:
            self.is_going_back = False

    def read(self, process: Process, entry: dict) -> None:
        if process.service in FENCED + UNCONNECTED:
            self.expect_alone(process, entry)
        if process.service == "db" and entry["event"] in ("begin", "end"):
            self.read_database(process, entry)
        if process.service in JOBS and entry["event"] == "begin":
            self.expect_permit(process)
        is_completed = process.service in JOBS and entry["event"] == "end" and process.status == 0
        if is_completed and process.node not in self.failing_nodes:
            self.permits[process.service] = max(0, self.permits[process.service] - 1)

    def expect_alone(self, process: Process, entry: dict) -> None:
        """Entries can arrive out of order, so either of two processes may bring the evidence."""
        for other in self.ledger.of(process.service):
            if process.began < other.began < entry["time"]:
                first, second = process, other
            elif entry["event"] == "begin" and other.began < process.began < other.seen:
                first, second = other, process
            else:
                continue
            if process.service not in FENCED and first.node in self.unattended_nodes:
                self.excused.add((first, second))
            if (first, second) not in self.excused:
                self.ledger.report(25, f"{first} still worked after {second} had begun at {clock(second.began)}")

    def read_database(self, process: Process, entry: dict) -> None:
        if entry["event"] == "begin" and entry["format"] < entry["data_format"]:
            formats = f"image {entry['format']} on data that image {entry['data_format']} has converted"
            self.ledger.report(27, f"the database was started with {formats}")
        is_first_start = entry["event"] == "begin" and entry["is_importing"]
        if self.database_task and not is_first_start:
            self.ledger.report(21, f"the database was ended while {self.database_task}, and nobody had asked for that")

    def expect_permit(self, process: Process) -> None:
        completed = [it for it in self.ledger.of(process.service) if it.status == 0]
        newest_schema = max((it.facts["schema"] for it in completed), default=0)
        if process.facts["schema"] < newest_schema:
            self.ledger.report(27, f"{process} runs for schema {process.facts['schema']} on data of schema {newest_schema}")
        elif self.permits[process.service] == 0 and self.is_going_back:
            self.ledger.report(27, f"a rollback runs {process}")
        elif self.permits[process.service] == 0 and completed:
            last = f"it had ended on {completed[-1].node} at {clock(completed[-1].seen)}"
            self.ledger.report(26, f"{process} runs again, although {last}, and no command has asked for another run")

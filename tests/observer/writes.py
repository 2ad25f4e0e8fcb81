"""Rule 1: compares the database with the ledger, and holds Fizz to what it says about lost writes."""

import math
import re
import time
from dataclasses import dataclass
from datetime import datetime

from application import VOLUME
from cluster import Cluster
from customer import Customer, Request
from judge import Judge, Violation
from ledger import Ledger
from pager import Pager

# A notice may round its times to seconds.
ROUNDING_SECONDS = 1
# The nodes need a moment to learn that a failure has ended.
AFTERMATH_SECONDS = 15


@dataclass
class Failure:
    """An unplanned failure of a node."""

    node: str
    ended: float = math.inf
    has_lost_disk: bool = False


@dataclass(frozen=True)
class Notice:
    """What an alert of the kind `writes_lost` says."""

    start: float
    end: float
    copy: str
    node: str

    def covers(self, request: Request) -> bool:
        return self.start - ROUNDING_SECONDS <= request.answered and request.sent <= self.end + ROUNDING_SECONDS


class Writes:
    def __init__(self, judge: Judge, cluster: Cluster, customer: Customer, pager: Pager) -> None:
        self.judge = judge
        self.cluster = cluster
        self.customer = customer
        self.pager = pager
        self.ledger = Ledger(customer.acknowledged)
        self.failures: list[Failure] = []
        # Those of the previous step, whose failover may complete only now.
        self.earlier_failures: list[Failure] = []

    def read(self, table: str) -> list[str]:
        answers = []

        def has_answered() -> bool:
            answers.append(self.customer.read(table))
            return answers[-1] is not None

        self.judge.expect(4, has_answered, f"the site does not list its {table}")
        return answers[-1]

    def audit(self, database_nodes: set[str]) -> None:
        """Ends a step, in which the database ran on these nodes."""
        at = time.time()
        present = {int(row) for row in self.read("orders")}
        if returned := self.ledger.requests(present & self.ledger.discarded):
            raise Violation(5, f"the data that the operator replaced is in use, with {describe(returned)}")
        self.failures = [failure for failure in self.failures if failure.node in database_nodes]
        failures = self.earlier_failures + self.failures
        if missing := self.ledger.requests(self.ledger.expected(at) - present):
            self.judge_loss(missing, failures)
        self.acknowledge_notice(failures)
        self.ledger.audited(present, at)
        self.earlier_failures = self.failures
        self.failures = []

    def close_failures(self) -> None:
        """The operator has restored the data, so the failures so far explain no missing row."""
        self.acknowledge_notice(self.earlier_failures + self.failures)
        self.earlier_failures = []
        self.failures = []

    def judge_loss(self, missing: list[Request], failures: list[Failure]) -> None:
        last_end = max((failure.ended + AFTERMATH_SECONDS for failure in failures), default=0)
        if any(last_end < request.sent for request in missing):
            raise Violation(1, f"{describe(missing)} are missing, although their node did not fail")
        if not self.judge.wait(lambda: all(any(it.covers(request) for it in self.notices()) for request in missing)):
            causes = [alert["cause"] for alert in self.pager.alerts() if is_notice(alert)]
            raise Violation(1, f"a failure lost {describe(missing)}, and no notification names that period: {causes}")
        if not self.judge.wait(lambda: any(map(is_notice, self.cluster.problems()))):
            raise Violation(1, f"a failure lost {describe(missing)}, and `fizz status` does not show it")
        notices = {notice for notice in self.notices() if any(map(notice.covers, missing))}
        gone = {failure.node for failure in failures if failure.has_lost_disk}
        rows = {request.row for request in missing if not any(it.node in gone and it.covers(request) for it in notices)}

        def are_in_copies() -> bool:
            for notice in notices:
                rows.difference_update(self.cluster.rows_in(notice.node, notice.copy) or ())
            return not rows

        if not self.judge.wait(are_in_copies, interval=3):
            copies = ", ".join(f"{notice.copy} on {notice.node}" for notice in notices)
            raise Violation(1, f"{describe(self.ledger.requests(rows))} are lost, and are not in {copies}")
        self.cluster.lab.journal.say(f"an announced failure lost {describe(missing)}")

    def notices(self) -> list[Notice]:
        return [notice for alert in self.pager.alerts() if is_notice(alert) for notice in parse_notices(alert["cause"])]

    def acknowledge_notice(self, failures: list[Failure]) -> None:
        shown = [alert for alert in self.cluster.problems() if is_notice(alert)]
        if not shown:
            return
        if not failures:
            raise Violation(1, f"Fizz reports lost writes, although the database's node did not fail: {shown[0]['cause']}")
        if self.cluster.fizz.attempt("alert", "ack", f"volume:{VOLUME}").status == 0:
            is_gone = lambda: not any(map(is_notice, self.cluster.problems()))
            self.judge.expect(5, is_gone, "`fizz status` still shows the notice after `fizz alert ack`")


class StrictWrites(Writes):
    """For a database that replicates each commit: no failure of one node excuses a missing row."""

    def judge_loss(self, missing: list[Request], failures: list[Failure]) -> None:
        raise Violation(1, f"{describe(missing)} are missing, from row {missing[0].row} on")


def is_notice(alert: dict) -> bool:
    return alert["kind"] == "writes_lost" and alert["subject"] == f"volume:{VOLUME}"


def parse_notices(cause: str) -> list[Notice]:
    times = [datetime.fromisoformat(text).timestamp() for text in re.findall(r"\d{4}-\d\d-\d\dT[\d:.]+Z", cause)]
    copies = re.findall(rf"({VOLUME}\.before-[\w-]+)`? on `?(\w+)", cause)
    return [Notice(start, end, *copy) for start, end, copy in zip(times[::2], times[1::2], copies)]


def describe(requests: list[Request]) -> str:
    first, last = (time.strftime("%T", time.gmtime(request.answered)) for request in (requests[0], requests[-1]))
    return f"{len(requests)} rows that were acknowledged from {first} to {last}"

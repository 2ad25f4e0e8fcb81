"""Rule 3: polls `fizz status`, and compares it and the pager with what the customer sees."""

import re
import time

from cluster import Cluster
from customer import Customer
from judge import Judge, Violation
from pager import Pager

INTERVAL_SECONDS = 3
OUTAGE_SECONDS = 30
QUIET_SECONDS = 120
# An outage that begins this soon after another one continues it, as the alert is still open.
RELAPSE_SECONDS = 30
ALL_RIGHT = "Everything is all right"


class Truth:
    def __init__(self, judge: Judge, cluster: Cluster, customer: Customer, pager: Pager) -> None:
        self.judge = judge
        self.cluster = cluster
        self.customer = customer
        self.pager = pager
        # While the operator keeps the site stopped, nobody needs to be paged.
        self.is_outage_planned = False
        self.unpaged_outage: float | None = None
        self.paged_outage_ended = 0.0

    def watch(self) -> None:
        while True:
            self.judge.sleep(INTERVAL_SECONDS)
            began = self.customer.last_success()
            if not began or not self.customer.latest(began + OUTAGE_SECONDS):
                continue
            status = self.cluster.fizz.ask("status").stdout.strip()
            if began != self.customer.last_success():
                continue
            # What the operator has stopped or removed is no problem, but it must not count as ready.
            is_named = self.is_outage_planned and re.search(r"^stopped |\b0 of 0 services", status, re.MULTILINE)
            if ALL_RIGHT in status and not is_named:
                raise Violation(3, f"requests have failed for {time.time() - began:.0f} s, yet status says: {status}")
            if not self.is_outage_planned and RELAPSE_SECONDS < began - self.paged_outage_ended:
                self.unpaged_outage = self.unpaged_outage or began

    def expect_page(self) -> None:
        """Called once the faults have ended, so that the receiver is reachable."""
        if began := self.unpaged_outage:
            outage = f"the outage that began at {time.strftime('%T', time.gmtime(began))}"
            self.judge.expect(3, lambda: self.pager.alerts(since=began), f"no notification followed {outage}")
            successes = (it.answered for it in self.customer.acknowledged if began + OUTAGE_SECONDS < it.answered)
            self.paged_outage_ended = next(successes, 0.0)
        self.unpaged_outage = None

    def expect_quiet(self) -> None:
        """Called while nothing is broken."""
        began = time.time()
        is_quiet = lambda: QUIET_SECONDS < time.time() - max(began, self.customer.last_failure())
        self.judge.expect(4, lambda: self.judge.wait(is_quiet, QUIET_SECONDS), "requests keep failing without a fault")
        if problems := [problem["title"] for problem in self.cluster.problems() if "alert ack" not in problem["hint"]]:
            raise Violation(3, f"requests have succeeded for {QUIET_SECONDS} s, and status reports: {'; '.join(problems)}")

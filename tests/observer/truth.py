"""Rule 3: polls `fizz status`, and compares it and the pager with what the customer sees."""

import re
import time
from collections.abc import Callable

from cluster import Cluster, running_among
from customer import Customer
from judge import Judge, Violation, stretched
from pager import Pager

INTERVAL_SECONDS = 3
OUTAGE_SECONDS = 30
QUIET_SECONDS = 120
# What is broken is a problem in the status within a minute. The rest is for the commands that ask.
REPORT_SECONDS = 70
# An outage that begins this soon after another one continues it, as the alert is still open.
RELAPSE_SECONDS = 30
# The manual says that a version counts as crashing until it has run for ten minutes. Its last restart may wait for a minute.
PROBATION_SECONDS = 11 * 60
# The alerts that tell the operator that visitors get errors.
OUTAGE_KINDS = ("route_failing", "service_down")
# The services that a request needs.
OUTAGE_SERVICES = ("web", "db")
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
        self.crashes_ended = 0.0

    def watch(self) -> None:
        while True:
            self.judge.sleep(INTERVAL_SECONDS)
            began = self.customer.last_success()
            if not began or not self.customer.latest(began + OUTAGE_SECONDS):
                continue
            status = self.cluster.fizz.ask("status").stdout.strip()
            if began != self.customer.last_success():
                continue
            if ALL_RIGHT in status and not (self.is_outage_planned and self.shows_site_as_absent(status)):
                raise Violation(3, f"requests have failed for {time.time() - began:.0f} s, yet status says: {status}")
            if not self.is_outage_planned and RELAPSE_SECONDS < began - self.paged_outage_ended:
                self.unpaged_outage = self.unpaged_outage or began

    def shows_site_as_absent(self, status: str) -> bool:
        """What the operator has stopped or removed is no problem, but it must not count as ready."""
        if re.search(r"^stopped |\b0 of 0 services", status, re.MULTILINE):
            return True
        # `fizz down` leaves the service of an inactive profile.
        containers = self.cluster.fizz.query("-p", self.cluster.project, "ps")
        return "1 of 1 service ready" in status and containers is not None and not running_among(containers, "web")

    def expect_page(self) -> None:
        """Called once the faults have ended, so that the receiver is reachable."""
        if began := self.unpaged_outage:
            outage = f"the outage that began at {time.strftime('%T', time.gmtime(began))}"
            # An alert of an earlier, partial outage may still be open when the notification is due. Fizz does not repeat it.
            open_alerts = self.pager.open_alerts(at=began + OUTAGE_SECONDS)
            subjects = [f"{self.cluster.project}/{service}" for service in OUTAGE_SERVICES]
            is_open = any(it["kind"] in OUTAGE_KINDS and it["subject"] in subjects for it in open_alerts)
            self.judge.expect(3, lambda: is_open or self.pager.alerts(since=began), f"no notification followed {outage}")
            successes = (it.answered for it in self.customer.acknowledged if began + OUTAGE_SECONDS < it.answered)
            self.paged_outage_ended = next(successes, 0.0)
        self.unpaged_outage = None

    def problems(self) -> list[dict]:
        return [problem for problem in self.cluster.problems() if not self.is_about_the_past(problem)]

    def is_about_the_past(self, problem: dict) -> bool:
        """True for a notice, and for a version whose crashes the observer has caused and ended only recently."""
        is_on_probation = problem["kind"] == "version_crashing" and time.time() < self.crashes_ended + PROBATION_SECONDS
        return is_on_probation or "alert ack" in problem["hint"]

    def reports_problem(self, unless: Callable[[], bool] = lambda: False) -> bool:
        """Waits for a new problem. One that may be left from an earlier step counts only if it is still there in the end."""
        current = lambda: {(problem["kind"], problem["subject"]) for problem in self.problems()}
        known = current()
        is_new = self.judge.wait(lambda: current() - known or unless(), stretched(REPORT_SECONDS), interval=2)
        return is_new or bool(current())

    def expect_problem(self, cause: str, unless: Callable[[], bool] = lambda: False) -> None:
        if not self.reports_problem(unless):
            raise Violation(3, f"{cause}, and `fizz status` has no problem after {REPORT_SECONDS} s")

    def expect_kind(self, kind: str, cause: str) -> None:
        self.expect_problem_with("kind", kind, cause)

    def expect_problem_with(self, field: str, value: str, cause: str) -> None:
        is_reported = lambda: any(problem[field] == value for problem in self.problems())
        if not self.judge.wait(is_reported, stretched(REPORT_SECONDS), interval=2):
            raise Violation(3, f"{cause}, and `fizz status` has no problem of the {field} {value} after {REPORT_SECONDS} s")

    def mentions(self, word: str) -> bool:
        return any(word in f"{problem['title']} {problem['cause']}" for problem in self.problems())

    def expect_mention(self, word: str, cause: str) -> None:
        if not self.judge.wait(lambda: self.mentions(word), stretched(REPORT_SECONDS), interval=2):
            raise Violation(3, f"{cause}, and no problem in `fizz status` mentions `{word}` after {REPORT_SECONDS} s")

    def expect_no_mention(self, word: str) -> None:
        if not self.judge.wait(lambda: not self.mentions(word), interval=2):
            raise Violation(3, f"`fizz status` mentions `{word}`, although nothing is wrong with it: {self.problems()}")

    def expect_status_like_doctor(self, node: str) -> None:
        """What `fizz doctor` calls an error is either repaired, or a problem in the status."""
        passes = lambda: node in self.cluster.lab.off or self.cluster.fizz.ask("doctor", node=node).status == 0
        self.expect_problem(f"`fizz doctor` fails on {node}", unless=passes)

    def expect_quiet(self) -> None:
        """Called while nothing is broken."""
        began = time.time()
        is_quiet = lambda: QUIET_SECONDS < time.time() - max(began, self.customer.last_failure())
        self.judge.expect(4, lambda: self.judge.wait(is_quiet, QUIET_SECONDS), "requests keep failing without a fault")
        if problems := [problem["title"] for problem in self.problems()]:
            raise Violation(3, f"requests have succeeded for {QUIET_SECONDS} s, and status reports: {'; '.join(problems)}")

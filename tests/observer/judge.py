"""The verdict of a run, and the waits and threads that end as soon as there is one."""

import os
import threading
import time
from collections.abc import Callable, Collection

RULES = {
    1: "Writes",
    2: "One writer",
    3: "Truth",
    4: "Recovery",
    5: "Success means done",
    6: "Backups restore",
    7: "Once",
    8: "One holder",
    9: "No loop",
    10: "The right cause",
    # The rules for versions.
    11: "A migration ends by itself",
    12: "Migrations come first",
    13: "A service keeps serving",
    14: "A rollback brings the containers back",
    15: "A visitor cannot tell",
    16: "What is named runs",
    17: "A version has evidence",
    18: "The history is for going back",
    19: "Branches",
    # The rules for ordinary files.
    20: "A refusal has a way out",
    21: "No writer is interrupted",
    22: "Data is never guessed",
    23: "Data is remembered",
    24: "No answer means no",
    25: "Never two at once",
    26: "What has ended stays ended",
    27: "Going back touches no data",
    28: "Status 0 means that it is so",
    29: "Names keep working",
}
# Beyond this load for each core, deadlines grow with the load, up to a limit.
USUAL_LOAD = 4
STRETCH_MAX = 4


class Violation(Exception):
    """Fizz has broken a rule."""

    def __init__(self, rule: int, evidence: str) -> None:
        super().__init__(f"rule {rule} ({RULES[rule]}): {evidence}")
        self.rule = rule


class Over(Exception):
    """Ends a thread whose run has ended."""


class Judge:
    def __init__(self, patience_seconds: float, ignored_rules: Collection[int] = ()) -> None:
        # The deadline for whatever the rules give no time for. Only a failing run waits that long.
        self.patience_seconds = patience_seconds
        self.ignored_rules = ignored_rules
        self.error: Exception | None = None
        self.ended = threading.Event()
        self.threads: list[threading.Thread] = []

    def spawn(self, work: Callable[[], None]) -> threading.Thread:
        """Runs `work` in a thread. What it raises ends the run."""

        def guarded() -> None:
            try:
                work()
            except Exception as error:
                self.end(error)

        thread = threading.Thread(target=guarded, daemon=True)
        self.threads.append(thread)
        thread.start()
        return thread

    def end(self, error: Exception) -> None:
        self.error = self.error or error
        self.ended.set()

    def close(self) -> None:
        """Ends all threads, so that none of them boots a node of a lab that is being removed."""
        self.end(Over())
        for thread in self.threads:
            thread.join()

    def sleep(self, seconds: float) -> None:
        if self.ended.wait(seconds):
            raise self.error

    def wait(self, is_reached: Callable[[], object], seconds: float | None = None, interval: float = 0.5) -> bool:
        """Whether a state is reached in time. The last look begins after the deadline, however slow the machine is."""
        began = time.monotonic()
        while True:
            is_late = (seconds or stretched(self.patience_seconds)) <= time.monotonic() - began
            if is_reached():
                return True
            if is_late:
                return False
            self.sleep(interval)

    def report(self, rule: int, evidence: str) -> None:
        """Reports a violation after which the run could go on. It does so if the rule is ignored."""
        if rule not in self.ignored_rules:
            raise Violation(rule, evidence)

    def expect(self, rule: int, is_reached: Callable[[], object], otherwise: str) -> None:
        if not self.wait(is_reached):
            raise Violation(rule, otherwise)


def stretched(seconds: float) -> float:
    """A deadline whose miss is a violation. A machine that is busy with other work must not cause one."""
    return seconds * min(max(1, os.getloadavg()[0] / (USUAL_LOAD * os.cpu_count())), STRETCH_MAX)

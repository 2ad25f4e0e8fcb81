"""Rule 7: a migration that has completed runs again only if the operator asked for it.

Each run stores a row `VERSION/START/STATUS`. Its start is the machine's uptime, which all nodes and containers share.
"""

import time
from collections.abc import Collection
from dataclasses import dataclass

from command_line import CommandLine
from judge import Violation
from writes import Writes

# These commands start a project's one-shot services. Every step that pushes a commit runs `fizz git`, too.
REQUESTS = {"up", "start", "restart", "--run-migrations", "init", "git", "env"}


def asks_for_migration(words: Collection[str]) -> bool:
    return not REQUESTS.isdisjoint(words)


@dataclass(frozen=True)
class Run:
    version: int
    began: float
    status: int


class Once:
    def __init__(self, fizz: CommandLine, writes: Writes) -> None:
        self.fizz = fizz
        self.writes = writes
        # A run counts as completed once its step has ended, since a fault may interrupt it after it has stored its row.
        self.completed: set[int] = set()
        self.audited = 0.0

    def runs(self) -> list[Run]:
        fields = (row.split("/") for row in self.writes.read("migrations"))
        return [Run(int(version), float(began), int(status)) for version, began, status in fields]

    def audit(self) -> None:
        now = time.clock_gettime(time.CLOCK_BOOTTIME)
        runs = self.runs()
        requests = [at for at, words in self.fizz.history if at > self.audited and asks_for_migration(words)]
        for run in runs:
            is_repeated = run.began > self.audited and run.version in self.completed
            if is_repeated and not any(at < run.began for at in requests):
                raise Violation(7, f"the migration of version {run.version} has run again, and no command asked for it")
        self.completed |= {run.version for run in runs if run.status == 0}
        self.audited = now

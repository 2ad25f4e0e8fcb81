"""Which rows the database must have, and which it must not have, after all that the operator has ordered."""

import math
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from customer import Request


@dataclass(frozen=True)
class Contents:
    """What is known about a backup or a copy: it has `rows`, and none that was sent after `completed`."""

    rows: frozenset[int]
    completed: float = math.inf

    def completed_now(self) -> "Contents":
        return Contents(self.rows, time.time())


class Ledger:
    def __init__(self, acknowledged: list[Request]) -> None:
        self.acknowledged = acknowledged
        # The database must have `kept`, and all acknowledged rows that were sent after `since` and are not `lost`.
        self.kept: set[int] = set()
        self.since = 0.0
        self.lost: set[int] = set()
        # The rows that the operator got rid of by returning to earlier data.
        self.discarded: set[int] = set()

    def expected(self, at: float) -> set[int]:
        recent = {it.row for it in self.acknowledged if self.since < it.sent and it.answered < at}
        return self.kept | (recent - self.lost)

    def contents_since(self, began: float) -> Contents:
        """The contents of a copy that was made between `began` and now. A failover in that time may have lost rows."""
        return Contents(frozenset(self.expected(began)), time.time())

    def requests(self, rows: set[int]) -> list[Request]:
        return [request for request in self.acknowledged if request.row in rows]

    @contextmanager
    def returning_to(self, contents: Contents) -> Iterator[None]:
        """Surrounds a command that replaces the data. If it fails, the database may have either data."""
        began = time.time()
        self.suspend()
        self.kept &= contents.rows
        self.discarded = set()
        yield
        self.kept = set(contents.rows)
        self.since = time.time()
        self.discarded = {it.row for it in self.acknowledged if contents.completed < it.sent and it.answered < began}

    def suspend(self) -> None:
        """Expects no further rows until the next audit, because they may go to data that the operator then replaces."""
        self.kept = self.expected(time.time())
        self.since = math.inf

    def audited(self, present: set[int], at: float) -> None:
        """Continues from the rows that the site listed at a time."""
        self.lost |= self.expected(at) - present
        self.kept = present & {request.row for request in self.acknowledged}
        self.since = min(self.since, at)

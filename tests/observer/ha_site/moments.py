"""Which rows a database has that was restored to a time. The nodes and the customer share one clock."""

import time
from dataclasses import dataclass

from installation import Installation
from judge import Violation
from writes import describe

from .recipe import format_time

# A moment is drawn from a period of this length, in which the customer keeps ordering.
PERIOD_SECONDS = 2


@dataclass(frozen=True)
class Moment:
    at: float
    # The rows that the database had for certain.
    rows: frozenset[int]


def draw_moment(site: Installation) -> Moment:
    """Returns a random time of the next seconds, once rows have been acknowledged after it."""
    began = time.time()
    rows = read_orders(site) | site.ledger.expected(began)
    at = time.time() + site.dice.uniform(0, PERIOD_SECONDS)
    site.judge.expect(4, lambda: site.customer.is_served(at), "the site takes no orders")
    rows |= {it.row for it in site.customer.acknowledged if began <= it.answered < at}
    return Moment(at, frozenset(rows))


def expect_moment(site: Installation, moment: Moment, present: set[int], restore_began: float) -> None:
    """A row that was in flight at the moment may be there or not. So may one that came after the restore began."""
    subject = f"the database as of {format_time(moment.at)}"
    if missing := sorted(moment.rows - present):
        raise Violation(6, f"{subject} lacks {len(missing)} rows, from row {missing[0]} to row {missing[-1]}")
    others = site.ledger.requests(present - moment.rows)
    if extra := [it for it in others if it.answered < restore_began and not it.sent <= moment.at <= it.answered]:
        raise Violation(6, f"{subject} has {describe(extra)}, which it did not have then")
    site.journal.say(f"recovered exactly: {subject} has its {len(moment.rows)} rows")


def read_orders(site: Installation) -> set[int]:
    return {int(row) for row in site.writes.read("orders")}

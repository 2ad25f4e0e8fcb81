"""How long the customer went without an acknowledged row in each step."""

import statistics
import time
from dataclasses import dataclass

from customer import Customer


@dataclass(frozen=True)
class Outage:
    kind: str
    # The step with its arguments.
    step: str
    # The longest time between two acknowledgements. Without any outage, that is the customer's pause.
    seconds: float
    failed_requests: int

    def __str__(self) -> str:
        return f"longest outage {self.seconds:.1f} s, {self.failed_requests} failed requests"


def measure(kind: str, step: str, customer: Customer, began: float) -> Outage:
    """Covers the time from `began` until now."""
    requests = [it for requests in customer.requests.values() for it in requests if began < it.answered]
    times = sorted([began, *(it.answered for it in requests if it.version), time.time()])
    seconds = max(later - earlier for earlier, later in zip(times, times[1:]))
    return Outage(kind, step, seconds, sum(not it.version for it in requests))


def format_table(outages: list[Outage]) -> str:
    rows = [("KIND", "STEPS", "LONGEST OUTAGE", "MEDIAN", "FAILED REQUESTS", "LONGEST WITH")]
    for kind in sorted({outage.kind for outage in outages}):
        own = [outage for outage in outages if outage.kind == kind]
        longest = max(own, key=lambda it: it.seconds)
        median = statistics.median(it.seconds for it in own)
        failed = sum(it.failed_requests for it in own)
        arguments = longest.step.removeprefix(kind).strip()
        rows.append((kind, str(len(own)), f"{longest.seconds:.1f} s", f"{median:.1f} s", str(failed), arguments or "-"))
    widths = [max(map(len, column)) for column in zip(*rows)]
    return "\n".join("   ".join(map(str.ljust, row, widths)).rstrip() for row in rows)

"""Rule 10: while one fault is injected, no node's status blames another."""

import re
import threading
from collections.abc import Iterator
from contextlib import contextmanager

from judge import Violation
from premises import Premises

INTERVAL_SECONDS = 5
UNKNOWN = "cause is unknown"
# The words with which a problem blames each kind of fault.
BLAME = {
    "clock": r"\bclock\b",
    "disk": r"\bdisk\b",
    "firewall": r"\bfirewall\b|\bis blocked\b|\bopen (\w+ )?port\b",
    "packet size": r"\bMTU\b|\blarge packets\b",
}


@contextmanager
def only_cause(shop: Premises, injected: str = "") -> Iterator[None]:
    """`injected` is a key of `BLAME`, or empty for a fault that is none of them."""
    ended = threading.Event()
    known = {(node, problem["id"]) for node, problem in problems(shop)}

    def watch() -> None:
        while not ended.wait(INTERVAL_SECONDS):
            shop.judge.sleep(0)
            for node, problem in problems(shop):
                if (node, problem["id"]) not in known and (blamed := blamed_by(problem) - {injected}):
                    raise Violation(10, f"the status on {node} blames the {' and the '.join(blamed)}: {problem}")

    thread = shop.judge.spawn(watch)
    try:
        yield
    finally:
        ended.set()
        thread.join()
    shop.judge.sleep(0)


def problems(shop: Premises) -> Iterator[tuple[str, dict]]:
    for node in sorted(set(shop.fizz.nodes) - shop.lab.off):
        for problem in (shop.fizz.query("status", node=node) or {}).get("problems", []):
            yield node, problem


def blamed_by(problem: dict) -> set[str]:
    if UNKNOWN in problem["cause"]:
        return set()
    text = f"{problem['title']} {problem['cause']}"
    return {fault for fault, words in BLAME.items() if re.search(words, text)}

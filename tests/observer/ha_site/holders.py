"""Rule 8: the nodes whose kernels have the floating address."""

import time
from pathlib import Path

from judge import Judge, Violation, stretched
from lab import NODES, Lab

INTERVAL_SECONDS = 0.2
OVERLAP_SECONDS_MAX = 1
REFRESH_SECONDS = 2


class Holders:
    def __init__(self, lab: Lab, judge: Judge) -> None:
        self.lab = lab
        self.judge = judge
        self.refreshed = 0.0
        judge.spawn(self.watch)

    def watch(self) -> None:
        overlap_began = None
        while True:
            before = time.monotonic()
            nodes = self.nodes()
            if len(nodes) < 2:
                overlap_began = None
            elif overlap_began is None:
                overlap_began = time.monotonic()
            elif stretched(OVERLAP_SECONDS_MAX) < before - overlap_began:
                raise Violation(8, f"{' and '.join(nodes)} have had the floating address for {before - overlap_began:.1f} s")
            self.judge.sleep(INTERVAL_SECONDS)

    def nodes(self) -> list[str]:
        return [node for node in NODES if node not in self.lab.off | self.lab.unplugged and self.has_address(node)]

    def has_address(self, node: str) -> bool:
        try:
            routes = Path(f"/proc/{self.lab.machines[node]['pid']}/net/fib_trie").read_text()
        except OSError:
            # A node that reboots itself gets another first process.
            if REFRESH_SECONDS < time.monotonic() - self.refreshed:
                self.refreshed = time.monotonic()
                self.lab.refresh()
            return False
        return f"|-- {self.lab.floating_address()}\n" in routes

"""Follows the operator's changes through their stages, and judges them once the blog has come to rest."""

import time
from collections import Counter
from collections.abc import Callable

from command_line import CommandLine, Refused
from judge import Judge, Violation, stretched

from .history import Change, History, commit_of
from .logbook import SERVERS, Logbook
from .project import WEBS, Version
from .terminal import Terminal

# A slow migration goes on for so long after the operator's last action, which gives Fizz the time to interrupt it.
SLOW_SECONDS = 4
# It does not end while a command prepares the next version, unless that seems to wait for it.
PREPARATION_SECONDS = 30


def skips_migrations(change: Change) -> bool:
    return change.way == "rollback" and "--run-migrations" not in change.terminal.words


class Rollouts:
    def __init__(self, fizz: CommandLine, judge: Judge, logbook: Logbook) -> None:
        self.fizz = fizz
        self.judge = judge
        self.logbook = logbook
        self.history = History(fizz, judge, logbook)
        self.last: Change | None = None
        # Since the blog was last at rest.
        self.changes: list[Change] = []
        self.terminals: list[Terminal] = []
        self.is_at_rest = False
        self.acted = time.time()

    def open_terminal(self, *words: object, stdin: str = "") -> Terminal:
        self.acted = time.time()
        self.is_at_rest = False
        self.terminals.append(Terminal(self.fizz, *words, stdin=stdin))
        return self.terminals[-1]

    def expect(self, rule: int, is_reached: Callable[[], object], otherwise: str, slow: float = SLOW_SECONDS) -> None:
        """Waits for a state, and lets slow migrations end meanwhile."""

        def check() -> object:
            if reached := is_reached():
                return reached
            for process in self.logbook.held("migration"):
                process.is_released = max(process.slow_since, self.acted) + stretched(slow) < time.time()
            return False

        if not self.judge.wait(check):
            raise Violation(rule, f"{otherwise}; {self.logbook}; {self.history}")

    def announce(self, version: Version) -> None:
        """Precedes anything that lets Fizz find a new version."""
        self.logbook.deployed.add(version.number)
        servers = self.logbook.living(*SERVERS)
        # After a failed version, a replica that the one before it has replaced may still be on its way out.
        self.logbook.is_frozen |= self.is_at_rest and sum(it.role == "web" for it in servers) == WEBS
        if self.last:
            self.logbook.services &= {*self.last.version.replicas, *(it.service for it in servers)}

    def begin(self, way: str, version: Version, known: int, *words: object, stdin: str = "") -> Change:
        """Runs a command, and returns once all nodes have a version for it that is newer than the one `known` before."""
        held = self.logbook.held("migration")
        change = Change(way, version, time.time(), self.open_terminal(*words, stdin=stdin))

        def is_decided() -> bool:
            has_ended = change.terminal.result is not None
            for entry in self.history.entries():
                is_rollback = entry["returns_to"] is not None
                is_other_commit = way == "commit" and self.history.commits.get(commit_of(entry)) != version
                if known < entry["version"] and is_rollback == (way == "rollback") and not is_other_commit:
                    change.number = entry["version"]
            # The other commands only ask the nodes to look, which may be busy with an earlier version.
            return bool(change.number) or (has_ended and way in ("up", "rollback", "rotation"))

        slow = SLOW_SECONDS if way == "image" else PREPARATION_SECONDS
        self.expect(5, is_decided, f"`fizz {' '.join(map(str, words))}` leads to no version", slow)
        if not change.number:
            raise Refused(f"there is no new version after {change.terminal}")
        self.history.versions[change.number] = version
        for node in self.fizz.nodes[1:]:
            self.expect(5, lambda: change.number <= self.history.newest(node)["version"], f"{node} lacks {change}", slow)
        self.acted = time.time()
        change.behind = tuple(it for it in held if it in self.logbook.held("migration"))
        self.enqueue(change)
        return change

    def enqueue(self, change: Change) -> None:
        previous = self.last
        if previous:
            previous.superseded = time.time()
        self.last = change
        self.changes.append(change)
        if not change.behind or change.way == "rotation" or skips_migrations(change):
            return
        if change.version.key != change.behind[0].key:
            self.history.expect(11, lambda: self.history.find_silent_wait(change))
        is_other = previous.version.key not in (change.version.key, change.behind[0].key)
        if previous.behind == change.behind and is_other and not self.logbook.has_served(previous.version.key):
            self.logbook.skipped.add(previous.version.key)

    def advance(self, stage: str) -> None:
        """Waits until the last change has reached a stage or has failed, as its programs show."""
        change = self.last
        started = lambda *roles: self.logbook.since(change.began, change.version.key, *roles)
        is_reached = {
            "migrating": lambda: any(it.slow_since or it.ended for it in started("migration")) or started(*SERVERS),
            "replacing": lambda: started("web"),
            "retiring": lambda: WEBS <= len(started("web")),
        }[stage]
        is_over = lambda: change.terminal.result and change.way != "image" and self.history.is_at_rest()
        complaint = f"{change} does not reach the stage {stage}"
        self.expect(self.rule(), lambda: is_reached() or self.has_failed(change) or is_over(), complaint)

    def has_failed(self, change: Change) -> bool:
        runs = self.logbook.since(change.began, change.version.key, "migration")
        return change.version.fails and any(it.status for it in runs)

    def rule(self) -> int:
        return 14 if self.last.way == "rollback" else 5

    def come_to_rest(self) -> None:
        change = self.last
        if change.version.fails:
            self.expect_failure(change)
        else:
            self.expect_success(change)
        self.history.expect(16, self.history.find_wrong_name)
        for it in self.changes:
            # Another change to the same release would have the same lines.
            if it.way != "rotation" and [other.version.key for other in self.changes].count(it.version.key) == 1:
                self.history.expect(17, lambda: self.history.find_missing_evidence(it))
        self.changes = []
        self.logbook.services = {it.service for it in self.logbook.living(*SERVERS)}
        self.is_at_rest = True

    def end_commands(self) -> None:
        for terminal in self.terminals:
            self.expect(5, lambda: terminal.result, str(terminal))
        self.terminals = []

    def expect_success(self, change: Change) -> None:
        version = change.version
        wanted = Counter({(service, version.key): count for service, count in version.replicas.items()})

        def runs() -> bool:
            has_token = all(change.token in (None, it.token) for it in self.logbook.living(*SERVERS))
            return self.logbook.replicas() == wanted and has_token and self.logbook.is_calm()

        self.expect(self.rule(), lambda: runs() or change.terminal.has_failed, f"{change} does not come to run")
        self.end_commands()
        if change.terminal.has_failed:
            raise Violation(self.rule(), f"nothing is wrong with {change}, and yet {change.terminal}; {self.logbook}")
        self.expect(self.rule(), lambda: runs() and self.history.is_at_rest(), f"{change} does not come to rest")
        if change.way == "rollback" and change in self.changes:
            self.history.expect(14, lambda: self.find_rollback_fault(change))

    def find_rollback_fault(self, change: Change) -> str | None:
        key = change.version.key
        runs = self.logbook.since(change.began, key, "migration")
        # An earlier change to the same release, by the operator or after a failure, explains a migration or its lack.
        is_alone = len(self.changes) == 1
        if skips_migrations(change):
            return f"{runs[0]} has run, although the rollback was to skip it" if runs and is_alone else None
        if not runs and is_alone and WEBS <= len(self.logbook.since(change.began, key, "web")):
            return f"the migration of {change} has not run"
        if runs and is_alone and runs[-1].status != 0 and not self.history.entry(change.number).get("warning"):
            return f"{runs[-1]} has failed, and {change} has no warning"
        return None

    def expect_failure(self, change: Change) -> None:
        self.expect(5, lambda: self.has_failed(change), f"the migration of {change} does not run")
        self.end_commands()
        if change.way in ("up", "commit") and not change.terminal.has_failed:
            raise Violation(5, f"the migration of {change} has failed, and yet {change.terminal}")

        def has_earlier_version() -> bool:
            servers = self.logbook.living(*SERVERS)
            return WEBS <= sum(it.role == "web" for it in servers) and any(it.service == "worker" for it in servers)

        is_at_rest = lambda: self.logbook.is_calm() and has_earlier_version() and self.history.is_at_rest()
        self.expect(12, is_at_rest, f"{change} has failed, and has not left a complete version in place")

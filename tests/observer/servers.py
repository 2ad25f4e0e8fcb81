"""Rule 2: the servers' processes, as `ps` on each node shows them, and the directories that they run on."""

import itertools
import os
import re
from dataclasses import dataclass
from pathlib import Path

from judge import Judge, Violation
from lab import NODES, Lab

INTERVAL_SECONDS = 0.5


@dataclass(frozen=True)
class Program:
    """How to recognise a kind of server."""

    kind: str
    # Matches the start of its command line, whose words are joined by spaces.
    pattern: str
    # Its data, below its directory in /proc.
    directory: str


@dataclass(frozen=True)
class Server:
    node: str
    # On its node.
    pid: int
    kind: str
    # The inode of its PID namespace. A shell's children have its command line for a moment, but are no further servers.
    container: int
    directory: tuple[int, int]


class Servers:
    def __init__(self, lab: Lab, judge: Judge, programs: list[Program], exclusive_kinds: set[str]) -> None:
        self.lab = lab
        self.judge = judge
        self.programs = programs
        self.exclusive_kinds = exclusive_kinds
        self.members_may_share = False
        self.recent_database_nodes: set[str] = set()
        judge.spawn(self.watch)

    def watch(self) -> None:
        while True:
            kinds = self.exclusive_kinds - {"member"} if self.members_may_share else self.exclusive_kinds
            servers = [server for server in self.all() if server.kind in kinds]
            self.recent_database_nodes |= {server.node for server in servers if server.kind == "database"}
            for first, second in itertools.combinations(servers, 2):
                is_shared = first.directory == second.directory and first.container != second.container
                # The first one may have ended before the second one started.
                if is_shared and self.inspect(first.node, first.pid) == first:
                    pids = f"processes {first.pid} and {second.pid} on {first.node}"
                    raise Violation(2, f"two {first.kind} servers run on one directory: {pids}")
            self.judge.sleep(INTERVAL_SECONDS)

    def of_kind(self, kind: str) -> list[Server]:
        return list({server.container: server for server in reversed(self.all()) if server.kind == kind}.values())

    def all(self) -> list[Server]:
        found = (self.inspect(node, pid) for node in NODES for pid in self.pids(node))
        return [server for server in found if server]

    def pids(self, node: str) -> list[int]:
        try:
            return sorted(int(name) for name in os.listdir(self.lab.root(node) / "proc") if name.isdigit())
        except OSError:
            return []

    def inspect(self, node: str, pid: int) -> Server | None:
        process = Path(self.lab.root(node), "proc", str(pid))
        try:
            command = (process / "cmdline").read_bytes().rstrip(b"\0").replace(b"\0", b" ").decode(errors="replace")
            program = next((it for it in self.programs if re.match(it.pattern, command)), None)
            if program is None:
                return None
            directory = (process / program.directory).stat()
            container = (process / "ns/pid").stat().st_ino
        except OSError:
            return None
        return Server(node, pid, program.kind, container, (directory.st_dev, directory.st_ino))

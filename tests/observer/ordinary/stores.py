"""Rules 22 to 24: each service with data keeps one directory, and that directory keeps each write."""

from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager

from .ledger import Ledger, Process


class Stores:
    def __init__(self, ledger: Ledger, site_files: int) -> None:
        self.ledger = ledger
        self.site_files = site_files
        # By a service's name: the identity in its directory.
        self.directories: dict[str, str] = {}
        # By such an identity.
        self.rows: dict[str, set[str]] = defaultdict(set)
        # The services that may start empty, once.
        self.given_up: set[str] = set()
        # The rule that the current command would break by losing data, if there is one for that command.
        self.rule: int | None = None
        ledger.readers.append(self.read)

    @contextmanager
    def judged_by(self, rule: int) -> Iterator[None]:
        self.rule = rule
        try:
            yield
        finally:
            self.rule = None

    def forget(self, *services: str) -> None:
        """The operator gives a command with which Docker Compose would lose the data of these services."""
        self.given_up.update(services)

    def nodes(self, services: list[str]) -> set[str]:
        """The nodes on which these services have last used their data."""
        has_data = lambda it: it.facts["directory"] == self.directories.get(it.service)
        return set({it.service: it.node for it in self.ledger.of(*services) if has_data(it)}.values())

    def read(self, process: Process, entry: dict) -> None:
        if entry["event"] == "write":
            self.rows[process.facts["directory"]].add(entry["row"])
        elif entry["event"] == "begin" and "directory" in entry:
            self.expect_directory(process, entry["directory"])
        elif entry["event"] == "begin" and entry.get("files") not in (None, self.site_files):
            self.ledger.report(22, f"{process} has {entry['files']} of the {self.site_files} files of its read-only folder")

    def expect_directory(self, process: Process, directory: str) -> None:
        known = self.directories.setdefault(process.service, directory)
        if directory == known:
            return
        if process.service in self.given_up:
            self.given_up.remove(process.service)
            self.directories[process.service] = directory
        elif self.rows[known]:
            self.ledger.report(self.rule or 22, f"{process} has started without its {len(self.rows[known])} rows")
        elif process.service == "media":
            self.ledger.report(22, f"{process} has another directory for the uploads than the first replica")
        else:
            self.directories[process.service] = directory

    def written(self, service: str) -> set[str]:
        with self.ledger.lock:
            return set(self.rows[self.directories[service]])

    def expect_rows(self, service: str, written: set[str], listing: str) -> None:
        """`written` is from before the listing. Another directory was reported when its process began."""
        directory, *rows = listing.split()
        if directory == self.directories[service] and (missing := written - set(rows)):
            with self.ledger.lock:
                self.rows[directory] -= missing
            self.ledger.report(self.rule or 23, f"{service} has lost {len(missing)} rows, such as {min(missing)}")

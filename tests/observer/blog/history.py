"""What `fizz history` says about the versions, and rules 14, 16 and 17 as far as they are about that."""

import math
from collections.abc import Callable
from dataclasses import dataclass

from command_line import CommandLine, hinted_commands
from judge import Judge, stretched
from programs import LabError

from .logbook import Logbook, Process
from .project import PROJECT, Version, describe
from .terminal import Terminal

# Listings follow the containers within this time.
REPORT_SECONDS = 30


@dataclass
class Change:
    """Something that the operator has done to get a new version."""

    # `up`, `commit`, `variable`, `image`, `rollback` or `rotation`.
    way: str
    version: Version
    began: float
    terminal: Terminal
    # Its number in the history.
    number: int = 0
    # When the next change had its version.
    superseded: float = math.inf
    # The secret's new value.
    token: str | None = None
    # The migrations that it was queued behind.
    behind: tuple[Process, ...] = ()

    def __str__(self) -> str:
        return f"version {self.number} ({self.way}, {describe(self.version.key)})"


class History:
    def __init__(self, fizz: CommandLine, judge: Judge, logbook: Logbook) -> None:
        self.fizz = fizz
        self.judge = judge
        self.logbook = logbook
        # By the numbers in the history.
        self.versions: dict[int, Version] = {}
        # By the commits' ids.
        self.commits: dict[str, Version] = {}

    def entries(self, node: str = "") -> list[dict]:
        """The newest first."""
        entries = self.fizz.query("-p", PROJECT, "history", node=node) or []
        entries.sort(key=lambda it: it["version"], reverse=True)
        for entry in reversed(entries):
            if entry["returns_to"] in self.versions:
                self.versions.setdefault(entry["version"], self.versions[entry["returns_to"]])
            elif commit := commit_of(entry):
                self.versions.setdefault(entry["version"], self.commits[commit])
        return entries

    def newest(self, node: str = "") -> dict:
        return next(iter(self.entries(node)), {"version": 0})

    def entry(self, number: int) -> dict:
        return next((it for it in self.entries() if it["version"] == number), {})

    def is_at_rest(self) -> bool:
        newest = self.newest()
        return newest.get("result") != "rolling_out" and newest.get("stage") in (None, "watching")

    def __str__(self) -> str:
        return "the history says: " + " ".join(self.fizz.ask("-p", PROJECT, "history").text.split())[:900]

    def expect(self, rule: int, find_fault: Callable[[], str | None]) -> None:
        """Waits until a function no longer returns a complaint."""
        if rule in self.judge.ignored_rules:
            return
        if not self.judge.wait(lambda: not find_fault(), stretched(REPORT_SECONDS), interval=1):
            if fault := find_fault():
                self.judge.report(rule, f"{fault}; {self}")

    def find_wrong_name(self) -> str | None:
        """Compares the versions and the commits that are said to serve with the programs that run."""
        running = set(self.logbook.replicas())
        named = set()
        for entry in self.entries():
            if (version := self.versions.get(entry["version"])) is None:
                return f"nobody has asked for version {entry['version']}"
            # Release 0.6 has only `runs`.
            services = entry.get("serves", entry["runs"])
            named |= {(service, version.key) for service in services if service in version.replicas}
            commit = commit_of(entry)
            # After an image update, the commit is still that of the Compose file.
            is_updated = commit and self.commits[commit].image == "registry" and self.commits[commit].number < version.number
            if services and commit and self.commits[commit].number != version.number and not is_updated:
                return f"version {entry['version']} is {describe(version.key)}, but names commit {commit[:7]}"
        return None if named == running else f"these are said to serve: {sorted(named)}, but {self.logbook}"

    def find_silent_wait(self, change: Change) -> str | None:
        entry = self.entry(change.number)
        # A rollback to the containers that still serve has nothing to queue, and only waits to remove the migration.
        if change.way == "rollback" and entry.get("stage") == "retiring":
            is_named = any("kill" in words for words in hinted_commands(entry.get("waits_for", "")))
            return None if is_named else f"{change} waits for {change.behind[0]}, and names no command that ends the wait"
        if entry.get("stage") != "queued" or not entry.get("waits_for") or not entry.get("queued_behind"):
            return f"{change} waits for {change.behind[0]}, and is not listed as queued behind it"
        text = self.fizz.ask("-p", PROJECT, "history").text
        if not any(set(entry["queued_behind"]) & set(words) for words in hinted_commands(text)):
            return f"{change} is queued, and no command is named that ends the wait"
        return None

    def find_missing_evidence(self, change: Change) -> str | None:
        """The output must have the build, and the last line of the migration."""
        if not (entry := self.entry(change.number)):
            return None
        runs = self.logbook.since(change.began, change.version.key, "migration")
        runs = [run for run in runs if run.began < change.superseded]
        if not runs:
            return None
        output = self.output(change.number)
        if not any(run.line in output.get("migration", "") for run in runs):
            return f"the output of {change} lacks its migration's line `{runs[0].line}`: {output}"
        is_built = change.way == "commit" and change.version.image == "built"
        if is_built and "COPY app" not in output.get("build", ""):
            return f"the output of {change} lacks its build: {output}"
        if commit_of(entry) and runs[0].status != 0:
            if runs[0].line not in self.fizz.ask("git", "logs", PROJECT, "--version", change.number).text:
                return f"`fizz git logs --version {change.number}` lacks the migration's line `{runs[0].line}`"
        return None

    def output(self, number: int) -> dict[str, str]:
        """The text of each kind of section."""
        try:
            output = self.fizz.lab.request(self.fizz.living_node(), f"/v1/deployments/{PROJECT}/revisions/{number}/output")
        except LabError as error:
            return {"error": str(error)}
        texts: dict[str, str] = {}
        for section in output["sections"]:
            texts[section["kind"]] = "\n".join([texts.get(section["kind"], ""), *section["lines"], section.get("note", "")])
        return texts


def commit_of(entry: dict) -> str | None:
    return (entry.get("commit") or {}).get("id")

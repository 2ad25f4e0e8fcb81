"""The database of a project with the recipe, as the operator reaches it with `fizz exec`."""

import json

from command_line import CommandLine, Result
from judge import Judge, Violation

from .recipe import current_history, format_time

PSQL = ("psql", "-XAt", "-v", "ON_ERROR_STOP=1")


class Database:
    def __init__(self, fizz: CommandLine, judge: Judge, project: str) -> None:
        self.fizz = fizz
        self.judge = judge
        self.project = project
        self.exec = ("-p", project, "exec", "-T", "db")

    def must(self, *words: str, stdin: str | bytes = "") -> str:
        return self.fizz.must(*self.exec, *words, stdin=stdin).stdout.strip()

    def attempt(self, *words: str, stdin: str | bytes = "") -> Result:
        return self.fizz.attempt(*self.exec, *words, stdin=stdin)

    def execute(self, statement: str, user: str = "app") -> str:
        return self.must(*PSQL, "-U", user, "-c", statement)

    def ask(self, query: str) -> str:
        """The superuser's result, which is empty if the query fails."""
        result = self.fizz.ask(*self.exec, *PSQL, "-U", "postgres", "-c", query)
        return result.stdout.strip() if result.status == 0 else ""

    def expect(self, query: str, expected: str) -> None:
        if not self.judge.wait(lambda: self.ask(query) == expected, interval=2):
            raise Violation(5, f"in {self.project}, `{query}` returns `{self.ask(query)}` instead of `{expected}`")

    def status(self) -> dict:
        """It is empty if the command fails."""
        result = self.fizz.ask(*self.exec, "dbctl", "status", "--json")
        return json.loads(result.stdout) if result.status == 0 else {}

    def wait_for_archive(self, until: float = 0) -> dict:
        """Waits until the current history has a backup and reaches a time, and returns the status."""
        status = {}

        def is_archived() -> bool:
            status.update(self.status())
            return current_history(status).get("to", 0) > until

        if not self.judge.wait(is_archived, interval=3):
            lacking = f"the writes until {format_time(until)}" if until else "a backup"
            raise Violation(6, f"the archive lacks {lacking}: {self.fizz.ask(*self.exec, 'dbctl', 'status')}")
        return status


def expect_error(result: Result, cause: str) -> None:
    """The command must fail with a message, rather than succeed, hang or crash."""
    if result.status in (0, None) or not result.stderr.strip() or "Traceback" in result.text:
        raise Violation(5, f"{cause}, which calls for a clear error, but {result}")

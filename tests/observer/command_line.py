"""The operator's `fizz`, which has no terminal."""

import functools
import json
import os
import re
import shlex
import subprocess
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

from journal import Journal
from judge import Judge, stretched
from lab import Lab
from programs import execute

QUERY_SECONDS_MAX = 60


@dataclass(frozen=True)
class Result:
    command: str
    # `None` if the operator gave up waiting.
    status: int | None
    stdout: str
    stderr: str

    @property
    def text(self) -> str:
        return self.stdout + self.stderr

    def __str__(self) -> str:
        outcome = "did not end" if self.status is None else f"exited with {self.status}"
        return f"`{self.command}` {outcome}: {' / '.join(self.text.strip().splitlines()[-3:])}"


class Refused(Exception):
    """A command has failed, so the rest of its step is left out."""


class CommandLine:
    def __init__(self, lab: Lab, judge: Judge, journal: Journal) -> None:
        self.lab = lab
        self.judge = judge
        self.journal = journal
        self.program = lab.fizz
        # The cluster's nodes. Commands go to the first one that has power.
        self.nodes = ["a"]
        # The machine's uptime at the start of each command that may change something, and its words.
        self.history: list[tuple[float, tuple]] = []
        # Runs those commands. `DryRuns` takes its place.
        self.run_change = self.run

    def use(self, program: Path) -> None:
        """The operator installs another release."""
        self.program = program
        self.has.cache_clear()

    def must(self, *words: object, accept: tuple[int, ...] = (0,), **options: str | bytes) -> Result:
        result = self.attempt(*words, **options)
        if result.status not in accept:
            raise Refused(str(result))
        return result

    def attempt(self, *words: object, node: str = "", stdin: str | bytes = "", seconds: float | None = None) -> Result:
        """The operator gives up waiting after `seconds`."""
        node = node or self.living_node()
        self.journal.action(f"fizz lab exec {node} -- fizz {shlex.join(map(str, words))}")
        self.history.append((time.clock_gettime(time.CLOCK_BOOTTIME), words))
        result = self.run_change(words, node, stdin, seconds)
        self.journal.log(f"`fizz {words[0]}` exited with {result.status}", result.text)
        return result

    def ask(self, *words: object, node: str = "") -> Result:
        """Runs a command that changes nothing."""
        return self.run(words, node or self.living_node(), "", stretched(QUERY_SECONDS_MAX))

    def query(self, *words: object, node: str = "") -> list | dict | None:
        """The JSON that a listing prints, or `None` if it fails."""
        try:
            return json.loads(self.ask(*words, "-o", "json", node=node).stdout)
        except json.JSONDecodeError:
            return None

    def get(self, path: str) -> str:
        """The body of a response of the API, which is empty if the request fails."""
        socket = self.lab.daemon_socket(self.living_node())
        return execute("curl", "-fsS", "--unix-socket", socket, f"http://localhost{path}", check=False).stdout

    @functools.cache
    def has(self, command: str) -> bool:
        """Whether this release has a command, and the option that may follow it: `rollback --with-data`."""
        *parents, last = command.split()
        text = execute(self.program, *parents, "--help", check=False).stdout
        return re.search(rf"^ +(-\w, )?{last}\b", text, re.MULTILINE) is not None

    def accepts(self, file: dict) -> bool:
        """Whether this release knows all keys of a Compose file."""
        path = self.lab.dir / "trial.yaml"
        path.write_text(json.dumps(file))
        result = self.ask("-f", path, "config")
        return result.status == 0 and "x-fizz" not in result.stderr

    def living_node(self, but: str = "") -> str:
        return next((node for node in self.nodes if node not in self.lab.off and node != but), self.nodes[0])

    def run(self, words: tuple, node: str, stdin: str | bytes, seconds: float | None) -> Result:
        arguments = [str(word) for word in words]
        environment = {"PATH": os.environ["PATH"], "HOME": str(self.lab.dir), "FIZZ_HOST": self.lab.machines[node]["host"]}
        with tempfile.TemporaryFile("w+") as out, tempfile.TemporaryFile("w+") as err:
            process = subprocess.Popen(
                [self.program, *arguments], cwd=self.lab.dir, env=environment, stdin=subprocess.PIPE, stdout=out, stderr=err
            )
            try:
                with process.stdin:
                    process.stdin.write(stdin.encode() if isinstance(stdin, str) else stdin)
                self.judge.wait(lambda: process.poll() is not None, seconds, interval=0.05)
                status = process.poll()
            finally:
                process.kill()
                process.wait()
            out.seek(0)
            err.seek(0)
            return Result(shlex.join(["fizz", *arguments]), status, out.read(), err.read())


def hinted_commands(text: str) -> list[list[str]]:
    """The arguments of each `fizz` command that a message suggests."""
    return [command.split() for command in re.findall(r"(?:^|`)fizz ([^`\n]+)", text)]

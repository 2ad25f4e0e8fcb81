"""Installs the blog, and has the five ways to deploy it."""

import re
import time
from collections import Counter
from dataclasses import replace

from command_line import hinted_commands
from files import write_files
from judge import Judge, Violation, stretched
from lab import OUTSIDE, Lab
from premises import Premises
from source import Source

from . import outside
from .history import Change
from .logbook import Logbook
from .project import PROJECT, Version, project_files
from .reader import Reader
from .rollouts import Rollouts
from .terminal import Terminal

STUCK_DRAIN_SECONDS = 20
REMEDIES = {"stop", "kill", "rollback", "abort"}


class Blog(Premises):
    project = PROJECT

    def __init__(self, lab: Lab, judge: Judge, _engine: str, setup: dict[str, str]) -> None:
        self.logbook = Logbook(lab, judge)
        self.reader = Reader(lab, judge, self.logbook)
        super().__init__(lab, judge, self.reader)
        # The newest files, whatever has become of them.
        self.version = Version(outside.database_url(lab), self.logbook.address, setup["migration"])
        self.checkout = lab.dir / "checkout"
        self.source = Source(self)
        self.rollouts = Rollouts(self.fizz, judge, self.logbook)
        self.history = self.rollouts.history
        # The node that is being drained, and the commands that outlast their step.
        self.drain: tuple[str, Terminal] | None = None
        self.one_offs: list[Terminal] = []

    def install(self, is_standalone: bool) -> None:
        outside.require_packages()
        outside.start_database(self.lab, self.judge)
        outside.start_registry(self.lab, self.judge)
        self.form_cluster()
        self.fizz.must("secret", "create", "token", stdin="1\n")
        self.add_pager()
        self.up(self.version)
        self.come_to_rest()
        self.reader.entrances = set(self.fizz.nodes)

    def files(self, version: Version) -> dict[str, str]:
        return project_files(version)

    def prepare_step(self) -> None:
        """A step finds the blog in whatever stage the last one has left it."""

    def conclude(self) -> None:
        self.come_to_rest()

    def figures(self) -> Counter:
        figures = Counter(rollouts=self.logbook.rollouts)
        figures.update(self.reader.figures)
        return figures

    def next_release(self, schema: str = "same", **changes: object) -> Version:
        """Fixes the bugs of the last release. `schema` is the kind of its new revision, if it has one."""
        revisions = tuple("quick" if it == "fails" else it for it in self.version.revisions)
        revisions += () if schema == "same" else (schema,)
        number = next(self.numbers)
        fields = {"number": number, "tag": number, "revisions": revisions, "image": "built", "crashes": False}
        return replace(self.version, **fields | changes)

    def prepare(self, version: Version) -> int:
        """Writes the checkout, and builds the image unless Fizz does. Returns the newest version in the history."""
        if changes := [f"{key}={value}" for key, value in vars(version).items() if value != vars(self.version)[key]]:
            self.journal.action(f": edit {' '.join(it for it in changes if not it.startswith(('revisions', 'tag')))}")
        is_new_image = version.number != self.version.number
        self.version = version
        self.rollouts.announce(version)
        known = self.history.newest()["version"]
        if version.image == "registry" and is_new_image:
            self.build(OUTSIDE, version)
            self.docker(OUTSIDE, "push", version.image_name)
        elif version.image == "engine":
            self.build(self.fizz.living_node(), version)
        self.write_checkout(version)
        return known

    def write_checkout(self, version: Version) -> None:
        write_files(self.checkout, self.files(version) | {".env": f"EDITION={version.edition}\n"})

    def build(self, machine: str, version: Version) -> None:
        self.write_checkout(version)
        self.docker(machine, "build", "--quiet", "--tag", version.image_name, self.checkout)

    def docker(self, machine: str, *words: object) -> None:
        self.journal.action(f"fizz lab exec {machine} -- docker {' '.join(map(str, words))}")
        self.lab.on(machine, "docker", *words)

    def up(self, version: Version) -> Change:
        self.source.pause()
        known = self.prepare(version)
        options = ("--build", "--wait", "--remove-orphans")
        return self.rollouts.begin("up", version, known, "-f", self.checkout / "compose.yaml", "up", *options)

    def commit(self, version: Version) -> Change:
        known = self.prepare(version)
        return self.rollouts.begin("commit", version, known, *self.push(version))

    def push(self, version: Version) -> tuple[str, ...]:
        """Returns the command that makes Fizz look for the commit."""
        self.source.push(version)
        self.history.commits[self.source.commit] = version
        if not self.source.listing():
            words = ("add", self.source.forge.url, "--branch", "main", "-p", PROJECT, "--trusted")
        else:
            words = ("sync" if self.source.is_followed else "resume", PROJECT)
        self.source.is_followed = True
        return "git", *words

    def set_variable(self) -> Change:
        version = replace(self.version, edition=next(self.numbers))
        self.version = version
        self.rollouts.announce(version)
        known = self.history.newest()["version"]
        return self.rollouts.begin("variable", version, known, "env", "set", "-p", PROJECT, f"EDITION={version.edition}")

    def update_image(self, version: Version) -> Change:
        return self.rollouts.begin("image", version, self.prepare(version), "-p", PROJECT, "image", "outdated")

    def roll_back(self, number: int, *options: str, names_version: bool = True) -> Change:
        self.logbook.is_frozen = False
        known = self.history.newest()["version"]
        words = ("rollback", PROJECT, *([number] if names_version else []), *options)
        return self.rollouts.begin("rollback", self.history.versions[number], known, *words)

    def runs_newest_files(self) -> bool:
        """Whether the last change was to the operator's newest files, and nothing is wrong with those."""
        last = self.rollouts.last
        return last.way != "rollback" and last.version == self.version and not (last.version.fails or last.version.crashes)

    def go_on_until(self, stage: str) -> None:
        """The next step begins at this stage of the last change. Any change is at least `queued`."""
        if stage == "watching":
            self.come_to_rest()
        elif stage != "queued":
            self.rollouts.advance(stage)

    def come_to_rest(self) -> None:
        if self.rollouts.is_at_rest and not self.one_offs:
            return
        self.end_drain()
        self.rollouts.come_to_rest()
        self.end_one_offs()

    def end_drain(self) -> None:
        if self.drain is None:
            return
        node, terminal = self.drain
        self.drain = None
        # Nobody rolls back a version of `fizz up`, and the replicas of a version that has failed can't start elsewhere.
        last = self.rollouts.last
        is_stuck = lambda: last.way == "up" and self.rollouts.has_failed(last)
        self.rollouts.expect(5, lambda: terminal.result or is_stuck(), str(terminal))
        if is_stuck():
            self.expect_explained_drain(node, STUCK_DRAIN_SECONDS)
        elif terminal.has_failed:
            raise Violation(5, f"nothing keeps a replica on {node}, and yet {terminal}")
        self.fizz.must("uncordon", node)

    def expect_explained_drain(self, node: str, seconds: int) -> None:
        """A drain that a migration holds up names it, and a command that ends the wait."""
        result = self.fizz.attempt("drain", "--timeout", int(stretched(seconds)), node)
        has_remedy = any(REMEDIES.intersection(words) for words in hinted_commands(result.text))
        if result.status != 0 and not (re.search("migrat|pre_start", result.text) and has_remedy):
            self.judge.report(11, f"a migration holds up a drain, which does not name it and the way out: {result.text}")

    def end_one_offs(self) -> None:
        for process in self.logbook.living("one-off"):
            process.is_released = True
        for terminal in self.one_offs:
            self.rollouts.expect(5, lambda: terminal.result, str(terminal))
            if terminal.has_failed:
                raise Violation(5, f"the one-off command has succeeded, and yet {terminal}")
        self.one_offs = []

    def start_one_off(self, *words: str) -> None:
        began = time.time()
        terminal = Terminal(self.fizz, "-p", PROJECT, "run", *words)
        has_begun = lambda: any(began < it.began for it in self.logbook.living("one-off"))
        self.rollouts.expect(5, lambda: has_begun() or terminal.result, "the one-off command does not begin")
        if not has_begun():
            raise Violation(5, f"the one-off command has not run: {terminal}")
        self.one_offs.append(terminal)

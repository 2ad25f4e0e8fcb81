"""Installs the ordinary project, has its operator's commands, and judges it at the end of each step."""

import re
import time
from collections import Counter
from collections.abc import Callable
from contextlib import AbstractContextManager
from pathlib import Path

from command_line import Refused, Result
from files import write_files
from installation import FAULT_SECONDS_MAX, RECOVERY_SECONDS
from judge import Judge, Violation, stretched
from lab import RUN_DIR, Lab
from premises import Premises
from servers import Program, Servers
from source import Source

from .images import Images
from .ledger import Ledger, Process, clock
from .project import ALIAS, HABITS, HOME, PROJECT, PYTHON, SITE_FILES, Version, project_files
from .runs import JOBS, Runs
from .share import mount_share
from .stores import Stores
from .visitor import Visitor

# A program that runs logs several times in this period.
SILENCE_SECONDS = 2
# Longer than the nodes wait before they start elsewhere what must run only once.
TAKEOVER_SECONDS = 40
# The time that a new replica's address may take to reach all nodes.
NAME_SECONDS = 20
PROGRAMS = [Program(name, rf"{PYTHON} \S+ \S+ {name}\b", "cwd") for name in ("db", "api", "worker", "archive", "cache")]
# A command, an option or a line of a file.
WAY_OUT = r"`[^`]+`| --\w+|x-fizz"
ROLES = ("db", "api", "worker", "archive", "cache", "media", "seed", "migrate")


class Stack(Premises):
    project = PROJECT

    def __init__(self, lab: Lab, judge: Judge, _engine: str, setup: dict[str, str]) -> None:
        self.ledger = Ledger(lab, judge)
        habits = {name: setup[name] for name in HABITS}
        medias = 2 if setup["uploads"] == "replicas" else 1
        self.version = Version(self.ledger.address, **habits, medias=medias)
        self.visitor = Visitor(lab, judge, self.version.stores)
        super().__init__(lab, judge, self.visitor)

        self.runs = Runs(self.ledger)
        self.stores = Stores(self.ledger, SITE_FILES[self.version.site])
        self.servers = Servers(lab, judge, PROGRAMS, exclusive_kinds=set())
        self.images = Images(lab)
        self.source = Source(self)
        # The nodes see all files of the host, except for each other's directories in /run.
        (lab.dir / "machines").symlink_to(RUN_DIR / lab.name)
        self.checkout, self.second_checkout = (lab.dir / "machines" / HOME / name for name in ("build-1", "build-2"))
        self.refusals = 0

    def install(self, is_standalone: bool) -> None:
        if "share" in (self.version.database, self.version.archive):
            mount_share(self.lab, self.judge)
        self.images.build()
        self.form_cluster()
        self.fizz.must("secret", "create", "token", stdin="1\n")
        self.add_pager()
        self.deploy_without_data()
        self.end_step(is_complete=True)

    def files(self, version: Version) -> dict[str, str]:
        return project_files(version)

    def prepare_step(self) -> None:
        """Each service stands for the node of its newest process, and one that the file lacks for the database's."""
        last_nodes = {it.service: it.node for it in self.ledger.of()}
        self.nodes = {role: last_nodes.get(role, last_nodes["db"]) for role in ROLES} | {"owner": last_nodes["db"]}

    def figures(self) -> Counter:
        rows = sum(map(len, self.stores.rows.values()))
        return Counter({"rows written": rows, "processes": len(self.ledger.processes), "refusals": self.refusals})

    # What the faults of the other applications need.

    def failing(self, *nodes: str) -> AbstractContextManager:
        return self.runs.failing(*nodes)

    def excuse_restarts(self) -> None:
        """No rule counts this project's restarts."""

    def outlast(self, node: str, length: str) -> None:
        if length != "brief":
            self.judge.wait(lambda: self.cluster.is_dead(node), FAULT_SECONDS_MAX, interval=1)
        if length == "long":
            # Only the time shows that nothing starts elsewhere.
            self.judge.sleep(TAKEOVER_SECONDS)

    # The operator's commands.

    def must(self, *words: object, **options: object) -> Result:
        return self.fizz.must("-p", PROJECT, *words, **options)

    def next_version(self, **changes: object) -> Version:
        return self.version.changed(number=next(self.numbers), **changes)

    def up_words(self, version: Version, checkout: Path | None = None) -> tuple:
        """Writes the files, and returns the command that deploys them."""
        checkout = checkout or self.checkout
        if changes := [f"{key}={value}" for key, value in vars(version).items() if value != vars(self.version)[key]]:
            self.journal.action(f": edit {checkout.name}/compose.yaml {' '.join(changes)}")
        self.source.pause()
        write_files(checkout, self.files(version))
        self.runs.ask_for_jobs()
        seconds = int(stretched(self.judge.patience_seconds) / 2)
        return "-f", checkout / "compose.yaml", "up", "--wait", "--wait-timeout", seconds, "--remove-orphans"

    def refusal_of(self, *words: object, **options: str) -> Result | None:
        result = self.attempt(*words, **options)
        return result if result.status else None

    def attempt(self, *words: object, accept: tuple[int, ...] = (0,), **options: str) -> Result:
        """Rule 20: a command may be refused if it changes nothing and names a way out. Any other failure ends the step."""
        state = lambda: (self.cluster.newest_version(), sorted(self.cluster.node_states()))
        before, began = state(), time.time()
        result = self.fizz.attempt(*words, **options)
        if result.status in accept:
            return result
        has_acted = any(began < it.began or (began < it.seen and it.status is not None) for it in self.ledger.of())
        if self.has_fault or result.status is None or has_acted or state() != before:
            raise Refused(str(result))
        if not re.search(WAY_OUT, error_of(result)):
            self.ledger.report(20, f"a refusal names no way out: {result}")
        self.refusals += 1
        return result

    def try_version(self, version: Version, checkout: Path | None = None, node: str = HOME) -> Result | None:
        """Returns the refusal, if there is one."""
        refusal = self.refusal_of(*self.up_words(version, checkout), node=node)
        if refusal is None:
            self.expect_deployed(version, "up --wait")
        return refusal

    def deploy(self, version: Version) -> None:
        """After a refusal, the operator takes a way out that needs no key for Fizz."""
        words = self.up_words(version)
        self.version = version
        refusal = self.refusal_of(*words, node=HOME)
        if refusal is None:
            self.expect_deployed(version, "up --wait")
        elif "/site" in error_of(refusal) and not version.is_front_pinned:
            self.deploy(version.changed(is_front_pinned=True))
        elif "uploads" in error_of(refusal) and version.medias > 1:
            self.deploy(version.changed(medias=1))
            # A second writer on the directory may need a yes. The operator then does without it.
            if self.try_version(scaled := self.version.changed(medias=version.medias)) is None:
                self.version = scaled
        else:
            raise Refused(str(refusal))

    def deploy_without_data(self) -> None:
        """As with Docker Compose, `up` may fail while the database imports. The operator repeats it afterwards."""
        began = time.time()
        if self.version.first_start == "import":
            with self.runs.leaving_database_alone("it imported at its first start"):
                try:
                    self.deploy(self.version)
                    return
                except Refused:
                    if not any(began < it.began for it in self.ledger.of("db")):
                        raise
                is_ready = lambda: any(not it.facts["is_importing"] for it in self.ledger.running(began, "db"))
                self.judge.expect(4, is_ready, "the database does not finish its import")
            self.judge.wait(lambda: any(it["state"] == "healthy" for it in self.cluster.running("db")))
        self.deploy(self.version)

    # Rule 28. With a fault, what was true at a command's end need not be true a moment later.

    def expect_deployed(self, version: Version, command: str) -> None:
        if self.has_fault:
            return
        ended = time.time()
        is_migrated = any(it.status == 0 and it.facts["schema"] == version.schema for it in self.ledger.of("migrate"))
        if version.migration == "yes" and not is_migrated:
            self.ledger.report(28, f"`fizz {command}` exited with 0 before the migration had completed")
        if not self.judge.wait(lambda: self.runs_version(version, ended), stretched(NAME_SECONDS)):
            self.ledger.report(28, f"`fizz {command}` exited with 0, but {self.describe(version)}")

    def expect_ended(self, command: str, node: str = "") -> None:
        """Also with a fault: a command that could not reach a node must say so in its status."""
        ended = time.time()
        self.judge.sleep(SILENCE_SECONDS)
        if remaining := [it for it in self.ledger.running(ended) if it.began < ended and node in ("", it.node)]:
            self.ledger.report(28, f"`fizz {command}` exited with 0 at {clock(ended)}, but {names(remaining)} kept working")

    def runs_version(self, version: Version, since: float) -> bool:
        running = self.ledger.running(max(since, time.time() - stretched(SILENCE_SECONDS)), *version.replicas)
        is_right = lambda it: it.facts["release"] == version.release_of(it.service) and not it.facts.get("is_importing")
        return all(map(is_right, running)) and Counter(it.service for it in running) == version.replicas

    def describe(self, version: Version) -> str:
        running = self.ledger.running(time.time() - stretched(SILENCE_SECONDS))
        found = ", ".join(f"{it} with release {it.facts['release']}" for it in running)
        return f"release {version.number} needs {version.replicas}, and these run: {found or 'none'}"

    # The end of a step.

    def end_step(self, is_complete: bool) -> None:
        self.judge.expect(4, self.cluster.is_whole, "the nodes do not see each other again")
        if not is_complete:
            self.has_fault = False
            self.insist(lambda: self.deploy(self.version))
        self.expect_running(self.version)
        self.runs.come_to_rest()
        self.stores.given_up.clear()

        self.visitor.entrances = set(self.fizz.nodes)
        for store in self.version.stores:
            self.audit(store)
        self.expect_names()

    def expect_running(self, version: Version) -> None:
        began = time.time()
        has_jobs = lambda: self.ledger.running(time.time() - stretched(SILENCE_SECONDS), *JOBS)
        if not self.judge.wait(lambda: self.runs_version(version, began) and not has_jobs()):
            raise Violation(4, f"nothing is broken, but {self.describe(version)}; {self.status()}")

    def audit(self, store: str) -> None:
        """Waits for a new row, so that the next step has one to lose."""
        earlier = self.stores.written(store)
        self.judge.wait(lambda: self.stores.written(store) - earlier, RECOVERY_SECONDS)
        written = self.stores.written(store)

        def is_listed(node: str) -> bool:
            if listing := self.visitor.listing(node, store):
                self.stores.expect_rows(store, written, listing)
            return bool(listing)

        for node in self.fizz.nodes:
            self.judge.expect(4, lambda: is_listed(node), f"{store} runs, but does not answer through {node}")

    def expect_names(self) -> None:
        """The API has just answered through every node."""
        for name in (ALIAS, f"{PROJECT}-db-1", f"db.{PROJECT}_default"):
            self.expect_of_names(lambda: self.visitor.fetch(HOME, "api", f"/resolve/{name}"), f"{name} does not resolve")

        # Twice through each node, to reach both replicas.
        is_served = lambda: all(self.visitor.fetch(node, "front") for node in 2 * self.fizz.nodes)
        self.expect_of_names(is_served, "the API answers, but not at the address that the front has resolved at its start")

        if self.version.discovery == "multicast":
            apis = lambda: self.ledger.running(time.time() - stretched(SILENCE_SECONDS), "api")
            is_one_group = lambda: {it.facts.get("peers") for it in apis()} == {self.version.apis}
            complaint = "the API's replicas do not find each other by multicast, and the status does not say so"
            self.expect_of_names(lambda: is_one_group() or self.truth.mentions("multicast"), complaint, RECOVERY_SECONDS)

    def expect_of_names(self, is_reached: Callable[[], object], otherwise: str, seconds: int = NAME_SECONDS) -> None:
        """If the rule is ignored, only its first violation is waited for."""
        if otherwise not in self.ledger.reported and not self.judge.wait(is_reached, stretched(seconds), interval=1):
            self.ledger.report(29, otherwise)


def error_of(result: Result) -> str:
    """Leaves out the warnings and the plan."""
    return result.stderr.partition("error:")[2]


def names(processes: list[Process]) -> str:
    return ", ".join(map(str, processes))

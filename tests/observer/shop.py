"""The operator's installation: the lab with the shop on it, and everybody who watches it. Steps and faults act on it."""

import itertools
import json
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from functools import partial

from application import Version, compose_file
from cluster import Cluster
from command_line import CommandLine, Refused, Result
from customer import Customer
from image import build_image, load_image
from judge import Judge, Violation
from lab import NODES, OUTSIDE, Lab
from ledger import Contents
from members import Members
from pager import Pager
from servers import Servers
from truth import Truth
from writes import Failure, Writes

BACKUP_PORT = 8000


class Shop:
    def __init__(self, lab: Lab, judge: Judge, engine: str, setup: dict[str, str]) -> None:
        self.lab = lab
        self.judge = judge
        self.journal = lab.journal
        self.engine = engine
        self.fizz = CommandLine(lab, judge, lab.journal)
        self.cluster = Cluster(lab, self.fizz)
        # What the operator wants to run.
        self.version = self.first_version(setup)
        self.numbers = itertools.count(2)
        self.backups: dict[str, Contents] = {}

        self.customer = Customer(lab, judge)
        self.pager = Pager(lab, judge, lab.journal)
        self.servers = Servers(lab, judge)
        self.members = Members(self.cluster, self.servers, self.version)
        self.writes = Writes(judge, self.cluster, self.customer, self.pager)
        self.ledger = self.writes.ledger
        self.truth = Truth(judge, self.cluster, self.customer, self.pager)

        # Of the current step: the nodes by their roles, and the block of commands in which its fault strikes.
        self.nodes: dict[str, str] = {}
        self.exposed: Callable[[], AbstractContextManager] = nullcontext
        self.has_fault = False
        self.commands_ended = threading.Event()

    def first_version(self, setup: dict[str, str]) -> Version:
        """Leaves out the keys that this release does not know."""
        keys = {key: value for key, value in setup.items() if key != "start"}
        version = Version(f"rest:http://{self.lab.address(OUTSIDE)}:{BACKUP_PORT}/shop", **keys)
        plain = version.changed(sharing="unset", snapshot="no")
        if not self.accepts(plain.changed(sharing=version.sharing)):
            version = version.changed(sharing="unset")
        if not self.accepts(plain.changed(snapshot=version.snapshot)):
            version = version.changed(snapshot="no")
        if (version.sharing, version.snapshot) != (setup["sharing"], setup["snapshot"]):
            self.journal.say(f"this release only allows sharing={version.sharing} snapshot={version.snapshot}")
        return version

    def accepts(self, version: Version) -> bool:
        return self.fizz.accepts(compose_file(version, self.engine))

    def install(self, is_standalone: bool) -> None:
        address = f"{self.lab.address(OUTSIDE)}:{BACKUP_PORT}"
        server = ("rclone", "serve", "restic", "--addr", address, self.lab.dir / "backups")
        # It ends with the lab.
        subprocess.Popen(self.lab.words_on(OUTSIDE, *server), stdin=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        build_image(self.lab, NODES[0], self.engine)
        for node in NODES[1:]:
            load_image(self.lab, node)
        if not is_standalone:
            self.form_cluster()
        self.fizz.must("secret", "create", "token", stdin="1\n")
        self.fizz.must("secret", "create", "backup_password", stdin="observer")
        self.fizz.must("notify", "add", "pager", "--type", "webhook", stdin=self.pager.url)
        self.insist(lambda: self.fizz.must("notify", "test", "pager"))
        if is_standalone:
            self.version = self.version.changed(members=1)
        self.customer.entrances = set(self.fizz.nodes)
        self.members.begin_placement()
        self.insist(lambda: self.deploy(self.version))
        self.expect_version()
        self.judge.spawn(self.truth.watch)

    def form_cluster(self) -> None:
        self.fizz.must("init")
        for node in NODES[1:]:
            self.insist(partial(self.join, node))

    def join(self, node: str) -> None:
        member = self.fizz.living_node(but=node)
        token = self.fizz.must("token", "create", node=member).stdout.strip()
        self.fizz.must("join", self.lab.address(member), "--token", "-", node=node, stdin=token)
        self.fizz.nodes = [*self.fizz.nodes, node]
        self.judge.expect(5, self.cluster.is_whole, f"{node} has joined, but the nodes do not see each other alive")

    @property
    def is_cluster(self) -> bool:
        return len(self.fizz.nodes) > 1

    def next_version(self, **changes: object) -> Version:
        return self.version.changed(number=next(self.numbers), **changes)

    def edit_file(self, version: Version) -> None:
        if changes := [f"{key}={value}" for key, value in vars(version).items() if value != vars(self.version)[key]]:
            self.journal.action(f": edit compose.yaml {' '.join(changes)}")
        (self.lab.dir / "compose.yaml").write_text(json.dumps(compose_file(version, self.engine), indent=2))

    def try_version(self, version: Version) -> Result:
        """Runs `up` with a version that the operator does not mean to keep."""
        self.edit_file(version)
        result = self.fizz.attempt("up", "--wait")
        self.edit_file(self.version)
        return result

    def deploy(self, version: Version, *options: str, node: str = "") -> None:
        self.edit_file(version)
        self.version = version
        self.fizz.must("up", "--wait", *options, node=node)

    def expect_version(self) -> None:
        self.expect_answers(version=str(self.version.number))

    def expect_answers(self, **fields: str) -> None:
        """Rule 5 after a command that has started or changed the site. An outage after a fault is left to rule 4."""
        now = time.time()
        if self.judge.wait(lambda: self.customer.is_served(now, **fields)):
            return
        answers = [(request.version, request.token) for request in self.customer.latest(now)]
        if not self.has_fault or self.customer.is_served(now):
            raise Violation(5, f"the command succeeded, but the answers are not {fields}; versions and tokens: {answers}")

    def insist(self, command: Callable[[], object]) -> None:
        """Repeats a command that `fizz up` can't make up for, until it succeeds."""
        refusals = []

        def succeeds() -> bool:
            try:
                command()
            except Refused as refusal:
                refusals.append(refusal)
                return False
            return True

        if not self.judge.wait(succeeds, interval=10):
            raise Violation(5, f"nothing is broken, and yet a command keeps failing: {refusals[-1]}")

    def take_orders(self) -> None:
        """Waits for rows that no copy so far has."""
        now = time.time()
        self.judge.wait(lambda: self.customer.is_served(now))

    def plan_outage(self) -> None:
        """The operator is about to stop the site, and has to start it again."""
        self.truth.is_outage_planned = True

    @contextmanager
    def failing(self, *nodes: str, has_lost_disk: bool = False) -> Iterator[None]:
        """Surrounds an unplanned failure, which may lose the writes of these nodes."""
        failures = [Failure(node, has_lost_disk=has_lost_disk) for node in nodes]
        self.writes.failures += failures
        try:
            yield
        finally:
            for failure in failures:
                failure.ended = time.time()

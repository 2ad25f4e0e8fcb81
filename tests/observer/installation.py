"""The operator's installation: a lab with an application on it, and everybody who watches it. Steps act on it."""

import itertools
import random
import subprocess
import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any

from cluster import Cluster
from command_line import CommandLine, Refused, Result
from customer import Customer
from files import write_files
from judge import Judge, Violation
from lab import NODES, OUTSIDE, Lab
from ledger import Contents
from once import Once
from pager import Pager
from servers import Servers
from truth import Truth
from writes import Writes

if TYPE_CHECKING:
    from source import Source

BACKUP_PORT = 8000
FAILOVER_SECONDS = 30
FAULT_SECONDS_MAX = 75
RECOVERY_SECONDS = 60
# An application's dataclass of what differs between the files that the operator deploys. Steps use the fields that all have.
Version = Any


class Installation(ABC):
    project: str
    # The name that stands for the database's data in commands, and a directory on it in the database's containers.
    volume: str
    data_path: str
    image: str
    # The kinds of the servers that run the database, and that have a volume for each replica.
    database_kind: str
    member_kind: str
    # What the operator wants to run.
    version: Version
    source: "Source"

    def __init__(self, lab: Lab, judge: Judge, customer: Customer, servers: Servers, writes: type[Writes]) -> None:
        self.lab = lab
        self.judge = judge
        self.journal = lab.journal
        self.fizz = CommandLine(lab, judge, lab.journal)
        self.cluster = Cluster(lab, self.fizz, self.project, self.volume)
        self.numbers = itertools.count(2)
        # For the choices that differ each time that a step is repeated. The run seeds it.
        self.dice = random.Random()
        self.repository = lab.dir / "backups" / self.project
        self.repository_url = f"rest:http://{lab.address(OUTSIDE)}:{BACKUP_PORT}/{self.project}"
        # By a snapshot's id.
        self.backups: dict[str, Contents] = {}

        self.customer = customer
        self.servers = servers
        self.pager = Pager(lab, judge, lab.journal)
        self.truth = Truth(judge, self.cluster, customer, self.pager)
        self.writes = writes(judge, self.cluster, customer, self.pager)
        self.ledger = self.writes.ledger
        self.once = Once(self.fizz, self.writes)

        # Of the current step: the nodes by their roles, and the block of commands in which its fault strikes.
        self.nodes: dict[str, str] = {}
        self.exposed: Callable[[], AbstractContextManager] = nullcontext
        self.has_fault = False
        self.commands_ended = threading.Event()

    @abstractmethod
    def install(self, is_standalone: bool) -> None:
        """Goes from fresh machines to an application that answers."""

    @abstractmethod
    def files(self, version: Version) -> dict[str, str]:
        """The texts that `fizz up` reads, by the names of their files."""

    @abstractmethod
    def execute_sql(self, statement: str) -> None:
        """Runs a statement with `fizz exec`."""

    @abstractmethod
    def database_services(self) -> list[str]:
        """The services that must be stopped to replace the data."""

    @abstractmethod
    def prepare_step(self) -> None:
        """Sets `nodes`. The node with the database that takes writes is also the `owner`."""

    @abstractmethod
    def server_counts(self) -> dict[str, int]:
        """How many servers of each kind should run."""

    @abstractmethod
    def audit(self) -> None:
        """Judges the data at the end of a step."""

    @abstractmethod
    def outlast(self, node: str, length: str) -> None:
        """Waits while a node is off or cut off."""

    def failing(self, *nodes: str) -> AbstractContextManager:
        """Surrounds an unplanned failure of these nodes."""
        return nullcontext()

    def forget_data(self) -> None:
        """The operator gives up the data of all volumes."""

    def excuse_restarts(self) -> None:
        """The current step gives containers a reason to keep restarting."""

    def lacks_backups(self, volume: str) -> bool:
        return False

    @property
    def has_standby_copies(self) -> bool:
        return False

    def database_nodes(self) -> set[str]:
        return {server.node for server in self.servers.of_kind(self.database_kind)}

    def write_file(self, version: Version) -> None:
        # `fizz up` refuses a project that follows a repository.
        self.source.pause()
        write_files(self.lab.dir, self.files(version))

    def write_ballast(self, size: int) -> None:
        """Gives each replica of the database a file that never changes."""
        script = f"/bin/busybox head -c {size} /dev/urandom >{self.data_path}/ballast"
        for container in self.cluster.running(self.version.database):
            self.fizz.must("exec", "-T", "--index", container["slot"], self.version.database, "sh", "-c", script)

    def serve_backups(self) -> None:
        """The server ends with the lab."""
        address = f"{self.lab.address(OUTSIDE)}:{BACKUP_PORT}"
        server = ("rclone", "serve", "restic", "--addr", address, self.repository.parent)
        subprocess.Popen(self.lab.words_on(OUTSIDE, *server), stdin=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def create_secrets(self) -> None:
        self.fizz.must("secret", "create", "token", stdin="1\n")
        self.fizz.must("secret", "create", "backup_password", stdin="observer")

    def has_all_servers(self) -> bool:
        return all(len(self.servers.of_kind(kind)) == count for kind, count in self.server_counts().items())

    def settles(self) -> bool:
        """Waits until the application is complete again. If it is not, the operator repairs it."""
        return self.judge.wait(self.has_all_servers, RECOVERY_SECONDS / 2)

    def add_pager(self) -> None:
        self.fizz.must("notify", "add", "pager", "--type", "webhook", stdin=self.pager.url)
        self.insist(lambda: self.fizz.must("notify", "test", "pager"))

    def status(self) -> str:
        return "status says: " + " ".join(self.fizz.ask("status").text.split())

    def form_cluster(self) -> None:
        self.insist(lambda: self.fizz.must("init"))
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
        return replace(self.version, number=next(self.numbers), **changes)

    def edit_file(self, version: Version) -> None:
        if changes := [f"{key}={value}" for key, value in vars(version).items() if value != vars(self.version)[key]]:
            self.journal.action(f": edit compose.yaml {' '.join(changes)}")
        self.write_file(version)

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

    def deploy_without_data(self, version: Version) -> None:
        """Starts again after the operator has deleted the volumes."""
        self.deploy(version)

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

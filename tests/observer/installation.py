"""An application whose database runs in the cluster, and everybody who watches its data. Steps act on it."""

import subprocess
import time
from abc import abstractmethod
from collections import Counter
from contextlib import AbstractContextManager, nullcontext
from dataclasses import replace
from typing import TYPE_CHECKING

from command_line import Result
from customer import Customer
from files import write_files
from judge import Judge, Violation
from lab import OUTSIDE, Lab
from ledger import Contents
from once import Once
from premises import Premises, Version
from servers import Servers
from writes import Writes

if TYPE_CHECKING:
    from source import Source

BACKUP_PORT = 8000
FAILOVER_SECONDS = 30
FAULT_SECONDS_MAX = 75
RECOVERY_SECONDS = 60


class Installation(Premises):
    # A directory on the database's volume, in its containers.
    data_path: str
    image: str
    # The kinds of the servers that run the database, and that have a volume for each replica.
    database_kind: str
    member_kind: str
    source: "Source"

    def __init__(self, lab: Lab, judge: Judge, customer: Customer, servers: Servers, writes: type[Writes]) -> None:
        super().__init__(lab, judge, customer)
        self.repository = lab.dir / "backups" / self.project
        self.repository_url = f"rest:http://{lab.address(OUTSIDE)}:{BACKUP_PORT}/{self.project}"
        # By a snapshot's id.
        self.backups: dict[str, Contents] = {}

        self.servers = servers
        self.writes = writes(judge, self.cluster, customer, self.pager)
        self.ledger = self.writes.ledger
        self.once = Once(self.fizz, self.writes)

    @abstractmethod
    def execute_sql(self, statement: str) -> None:
        """Runs a statement with `fizz exec`."""

    @abstractmethod
    def database_services(self) -> list[str]:
        """The services that must be stopped to replace the data."""

    @abstractmethod
    def server_counts(self) -> dict[str, int]:
        """How many servers of each kind should run."""

    @abstractmethod
    def audit(self) -> None:
        """Judges the data at the end of a step."""

    @abstractmethod
    def outlast(self, node: str, length: str) -> None:
        """Waits while a node is off or cut off."""

    def figures(self) -> Counter:
        rows = {"rows acknowledged": self.customer.acknowledged, "rows lost to announced failures": self.ledger.lost}
        return Counter({name: len(it) for name, it in rows.items()})

    def upgrade_recipe(self) -> None:
        """Moves to the newest version of the application's recipe, if it has one."""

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
        result = self.fizz.attempt("up", "--wait", "--yes")
        self.edit_file(self.version)
        return result

    def deploy(self, version: Version, *options: str, node: str = "") -> None:
        self.edit_file(version)
        self.version = version
        self.fizz.must("up", "--wait", "--yes", *options, node=node)

    def roll_back_to(self, number: int) -> None:
        """Undoes the update after this version of the history. If the version kept crashing, the operator must name it."""
        is_marked = any(it["version"] == number and it.get("result") == "crashing" for it in self.cluster.history())
        self.fizz.must("-p", self.project, "rollback", "--yes", *([self.project, number] if is_marked else []))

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

    def take_orders(self) -> None:
        """Waits for rows that no copy so far has."""
        now = time.time()
        self.judge.wait(lambda: self.customer.is_served(now))

    def plan_outage(self) -> None:
        """The operator is about to stop the site, and has to start it again."""
        self.truth.is_outage_planned = True

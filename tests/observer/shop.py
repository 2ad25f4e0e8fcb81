"""The shop: a website whose one database server has backups and a standby copy."""

import json
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager

from application import Version, compose_file
from customer import Customer
from image import build_image, load_image
from installation import Installation
from judge import Judge, stretched
from lab import NODES, OUTSIDE, Lab
from ledger import Contents
from members import Members
from servers import Program, Servers
from source import Source
from writes import Failure, Writes

BACKUP_PORT = 8000
COPY_SECONDS = 60
FAILOVER_SECONDS = 30
FAULT_SECONDS_MAX = 75
PROGRAMS = [Program(kind, f"/bin/sh /app/server {kind}$", "cwd") for kind in ("database", "member", "web")]


class Shop(Installation):
    def __init__(self, lab: Lab, judge: Judge, engine: str, setup: dict[str, str]) -> None:
        super().__init__(lab, judge, Customer(lab, judge), Servers(lab, judge, PROGRAMS, {"database", "member"}))
        self.engine = engine
        self.version = self.first_version(setup)
        self.backups: dict[str, Contents] = {}
        # Whether the data has begun anew on a node, so that no record may name its owner.
        self.may_lack_owner = False
        self.members = Members(self.cluster, self.servers, self.version)
        self.writes = Writes(judge, self.cluster, self.customer, self.pager)
        self.ledger = self.writes.ledger
        self.source = Source(self, engine)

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
        self.add_pager()
        if is_standalone:
            self.version = self.version.changed(members=1)
        self.customer.entrances = set(self.fizz.nodes)
        self.members.begin_placement()
        self.insist(lambda: self.deploy(self.version))
        self.expect_version()
        self.judge.spawn(self.truth.watch)

    def write_file(self, version: Version) -> None:
        # `fizz up` refuses a project that follows a repository.
        self.source.pause()
        (self.lab.dir / "compose.yaml").write_text(json.dumps(compose_file(version, self.engine), indent=2))

    def prepare_step(self) -> None:
        wants_copy = self.is_cluster and self.version.standby != "none"
        if wants_copy and not self.judge.wait(self.cluster.standby_nodes, stretched(COPY_SECONDS)):
            self.journal.say(f"there is no standby copy after {COPY_SECONDS} s")
        self.nodes = self.cluster.roles()
        self.servers.recent_database_nodes = {self.nodes["owner"]}

    def server_counts(self) -> dict[str, int]:
        return {"database": 1, "web": self.version.webs, "member": self.version.members}

    def audit(self) -> None:
        self.writes.audit(self.servers.recent_database_nodes)
        self.members.audit()

    def outlast(self, node: str, length: str) -> None:
        if length == "brief" or not self.is_cluster:
            return
        self.judge.wait(lambda: self.cluster.is_dead(node), FAILOVER_SECONDS)
        dead_since = time.time()
        can_fail_over = node in self.servers.recent_database_nodes and self.version.standby != "none"
        if length == "borderline" and can_fail_over:
            self.judge.sleep(FAILOVER_SECONDS - 2)
        elif length == "long":
            has_taken_over = lambda: not can_fail_over or self.servers.database_nodes() - {node}
            is_done = lambda: has_taken_over() and dead_since + 10 < self.customer.last_success()
            self.judge.wait(is_done, FAULT_SECONDS_MAX if can_fail_over else FAILOVER_SECONDS)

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

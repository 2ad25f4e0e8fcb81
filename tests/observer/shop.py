"""The shop: a website whose one database server has backups and a standby copy."""

import json
import time
from collections.abc import Iterator
from contextlib import contextmanager

from application import DATA_PATH, PROJECT, VOLUME, Version, compose_file
from customer import Customer
from image import IMAGE, build_image, load_image
from installation import FAILOVER_SECONDS, FAULT_SECONDS_MAX, Installation
from judge import Judge, stretched
from lab import NODES, Lab
from members import Members
from servers import Program, Servers
from source import Source
from writes import Failure, Writes

COPY_SECONDS = 60
PROGRAMS = [Program(kind, f"/bin/sh /app/server {kind}$", "cwd") for kind in ("database", "member", "web")]


class Shop(Installation):
    project = PROJECT
    volume = VOLUME
    data_path = DATA_PATH
    image = IMAGE
    database_kind = "database"
    member_kind = "member"

    def __init__(self, lab: Lab, judge: Judge, engine: str, setup: dict[str, str]) -> None:
        super().__init__(lab, judge, Customer(lab, judge), Servers(lab, judge, PROGRAMS, {"database", "member"}), Writes)
        self.engine = engine
        self.version = self.first_version(setup)
        # Whether the data has begun anew on a node, so that no record may name its owner.
        self.may_lack_owner = False
        self.members = Members(self.cluster, self.servers, self.version)
        self.source = Source(self)

    def first_version(self, setup: dict[str, str]) -> Version:
        """Leaves out the keys that this release does not know."""
        keys = {key: value for key, value in setup.items() if key not in ("start", "disks")}
        version = Version(self.repository_url, **keys)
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
        self.serve_backups()
        build_image(self.lab, NODES[0], self.engine)
        for node in NODES[1:]:
            load_image(self.lab, node)
        if not is_standalone:
            self.form_cluster()
        self.create_secrets()
        self.add_pager()
        if is_standalone:
            self.version = self.version.changed(members=1)
        self.customer.entrances = set(self.fizz.nodes)
        self.members.begin_placement()
        self.insist(lambda: self.deploy(self.version))
        self.expect_version()
        self.judge.spawn(self.truth.watch)

    def files(self, version: Version) -> dict[str, str]:
        return {"compose.yaml": json.dumps(compose_file(version, self.engine), indent=2)}

    def execute_sql(self, statement: str) -> None:
        self.fizz.must("exec", "-T", self.version.database, "/app/sql", statement)

    def database_services(self) -> list[str]:
        return [self.version.database]

    def forget_data(self) -> None:
        self.members.forget()
        self.may_lack_owner = True
        self.members.begin_placement()

    def lacks_backups(self, volume: str) -> bool:
        return not volume.startswith(VOLUME)

    @property
    def has_standby_copies(self) -> bool:
        return self.version.standby != "none"

    def prepare_step(self) -> None:
        wants_copy = self.is_cluster and self.has_standby_copies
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
        can_fail_over = node in self.servers.recent_database_nodes and self.has_standby_copies
        if length == "borderline" and can_fail_over:
            self.judge.sleep(FAILOVER_SECONDS - 2)
        elif length == "long":
            has_taken_over = lambda: not can_fail_over or self.database_nodes() - {node}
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

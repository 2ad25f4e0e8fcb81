"""Installs the site, and says what it takes for it to be whole."""

import time
from pathlib import Path

from image import find_program, load_image
from installation import RECOVERY_SECONDS, Installation
from judge import Judge, Violation, stretched
from lab import NODES, OUTSIDE, Lab
from outages import measure
from s3 import Bucket
from servers import Program, Servers
from source import Source
from writes import StrictWrites

from .database import Database
from .holders import Holders
from .moments import Moment, draw_moment
from .project import MEMBERS, PROJECT, Version, project_files
from .recipe import CHECKOUT, IMAGE, MARGIN_SECONDS, RECIPE, Recipe, build_image, current_history
from .visitor import Visitor

PROGRAMS = [
    # A restore runs another server for a while, on another directory.
    Program("postgres", r"(\S*/)?postgres -D /var/lib/postgresql/data\b", "cwd"),
    Program("patroni", r"\S*python3 -m recipe.run_patroni ", "root/var/lib/postgresql"),
    Program("db", r"\S*python3 -m recipe.member$", "root/var/lib/postgresql"),
    Program("etcd", r"(\S*/)?etcd( |$)", "root/var/lib/etcd"),
    Program("web", r"\S*python3 /web.py$", "cwd"),
]
# In one step. A fault explains one restart, and a few more while a member can't reach the others.
RESTARTS_MAX = 3
STANDBYS = "SELECT application_name || '=' || sync_state FROM pg_stat_replication WHERE state = 'streaming'"


class Site(Installation):
    project = PROJECT
    volume = f"{PROJECT}_database"
    data_path = "/var/lib/postgresql"
    image = IMAGE
    database_kind = "db"
    member_kind = "db"

    def __init__(self, lab: Lab, judge: Judge, _engine: str, setup: dict[str, str], recipe: Path | None = None) -> None:
        servers = Servers(lab, judge, PROGRAMS, {"postgres", "db", "etcd"})
        super().__init__(lab, judge, Visitor(lab, judge), servers, StrictWrites)
        self.version = Version(self.repository_url, setup["migration"], setup["snapshot"], setup["backups"])
        self.version = self.version.changed(recipe=int(setup["recipe"]))
        self.address = lab.floating_address()
        self.holders = Holders(lab, judge)
        self.source = Source(self)
        self.recipe = Recipe(Bucket(lab), recipe)
        self.database = Database(self.fizz, judge, self.project)
        # The times that steps have restored.
        self.moments: list[Moment] = []
        # By a container's id, at the end of the last step.
        self.restarts: dict[str, int] = {}
        self.are_restarts_excused = False

    def install(self, is_standalone: bool) -> None:
        self.serve_backups()
        build_image(self.lab, NODES[0])
        for node in NODES[1:]:
            load_image(self.lab, node)
        root_certificate = self.start_authority()
        self.set_up_cluster()
        self.insist(lambda: self.deploy(self.version))
        self.customer.begin(root_certificate)
        self.expect_version()
        self.settles()
        self.judge.spawn(self.truth.watch)

    def upgrade_recipe(self) -> None:
        """The customer keeps ordering. `restore-to-time to=earlier` returns to a time before the upgrade."""
        if self.version.recipe == RECIPE:
            return
        self.truth.expect_kind("recipe_outdated", "the recipe has a known fault")
        start = current_history(self.database.wait_for_archive())["from"]
        self.judge.sleep(max(0, start + MARGIN_SECONDS - time.time()))
        self.moments.append(draw_moment(self))
        began = time.time()
        self.deploy(self.version.changed(recipe=RECIPE))
        self.settles()
        self.journal.say(f"upgrade of the recipe: {measure('upgrade', '', self.customer, began)}")
        self.truth.expect_no_mention("known fault")
        self.database.wait_for_archive(until=self.moments[0].at + MARGIN_SECONDS)

    def start_authority(self) -> str:
        """Starts Pebble on the outside machine, and returns the root of its certificates."""
        find_program("pebble")
        folder = self.lab.dir / "pebble"
        self.lab.on(OUTSIDE, CHECKOUT / "examples/site/pebble.sh", folder, self.lab.address(OUTSIDE), self.address)
        return (folder / "root.pem").read_text()

    def set_up_cluster(self) -> None:
        """Goes from standalone nodes to a cluster that has all that the project needs."""
        self.form_cluster()
        self.add_pager()
        self.create_secrets()
        self.insist(lambda: self.fizz.must("address", "add", self.address))
        directory = f"https://{self.lab.address(OUTSIDE)}:14000/dir"
        authority = ("--directory", directory, "--root", self.lab.dir / "pebble/server.pem")
        self.insist(lambda: self.fizz.must("cert", "account", "--email", "ops@example.com", *authority))

    def deploy_without_data(self, version: Version) -> None:
        """The recipe waits for `dbctl create`, unless the archive has no database yet."""
        with self.customer.away():
            self.insist(lambda: self.fizz.must("up", "--detach", "db"))
            self.judge.wait(lambda: len(self.database_nodes()) == MEMBERS)
            self.insist(lambda: self.database.ask("SELECT 1") or self.database.must("dbctl", "create", "--yes"))
            self.deploy(version)

    def execute_sql(self, statement: str) -> None:
        self.database.execute(statement)

    def files(self, version: Version) -> dict[str, str]:
        return project_files(self.recipe, version)

    def database_services(self) -> list[str]:
        return ["db", "etcd"]

    def excuse_restarts(self) -> None:
        self.are_restarts_excused = True

    def member_on(self, node: str) -> int:
        return next(it["slot"] for it in self.containers() if it["service"] == "db" and it["node_name"] == node)

    def prepare_step(self) -> None:
        self.judge.expect(4, self.find_roles, "the database has no primary with two standbys, or the address no holder")

    def find_roles(self) -> bool:
        """Sets `nodes`, if PostgreSQL streams to two synchronous standbys."""
        listed = sorted(self.database.ask(STANDBYS).split())
        names = [it.removesuffix("=sync") for it in listed if it.endswith("=sync")]
        if len(names) != MEMBERS - 1:
            return False
        standbys = dict(zip(("standby", "other"), names))
        members = {f"db{it['slot']}": it["node_name"] for it in self.containers() if it["service"] == "db"}
        holders = self.holders.nodes()
        if len(members) != MEMBERS or len(holders) != 1:
            return False
        nodes = {role: members.pop(name) for role, name in standbys.items()}
        primary = members.popitem()[1]
        self.nodes = nodes | {"primary": primary, "owner": primary, "holder": holders[0]}
        return True

    def containers(self) -> list[dict]:
        return self.fizz.query("-p", self.project, "ps", "--all") or []

    def server_counts(self) -> dict[str, int]:
        return {"postgres": MEMBERS, "patroni": MEMBERS, "db": MEMBERS, "etcd": MEMBERS, "web": self.version.webs}

    def settles(self) -> bool:
        """The site needs no repair. It must be able to lose any node again before the next step begins."""

        def is_whole() -> bool:
            containers = self.containers()
            self.check_restarts(containers)
            healthy = [it for it in containers if it["state"] == "healthy" and "node_state" not in it]
            is_running = len(healthy) == 2 * MEMBERS + self.version.webs and self.has_all_servers()
            return is_running and self.find_roles() and self.can_fail_over()

        if not self.judge.wait(is_whole, interval=2):
            standbys = self.database.ask(STANDBYS).split()
            raise Violation(4, f"not all members return by themselves; the standbys are {standbys}; {self.status()}")
        return True

    def can_fail_over(self) -> bool:
        """Patroni records its synchronous standbys a few seconds after PostgreSQL has them, and promotes no other."""
        members = self.fizz.ask("exec", "-T", "db", "curl", "-fsS", "http://127.0.0.1:8008/cluster").stdout
        return members.count('"sync_standby"') == MEMBERS - 1

    def check_restarts(self, containers: list[dict]) -> None:
        if self.are_restarts_excused:
            return
        for it in containers:
            if RESTARTS_MAX < (count := it["restarts"] - self.restarts.get(it["id"], 0)):
                raise Violation(9, f"{it['service']}-{it['slot']} on {it['node_name']} was restarted {count} times")

    def audit(self) -> None:
        self.writes.audit(set())
        containers = self.containers()
        self.check_restarts(containers)
        self.restarts |= {it["id"]: it["restarts"] for it in containers}
        self.are_restarts_excused = False

    def outlast(self, node: str, length: str) -> None:
        if length == "brief":
            return
        self.judge.expect(3, lambda: self.cluster.is_dead(node), f"{node} is away, but is not listed as dead")
        if length != "noticed":
            self.expect_service_without(node)

    def expect_service_without(self, node: str) -> None:
        now = time.time()
        if not self.judge.wait(lambda: self.customer.is_served(now), stretched(RECOVERY_SECONDS)):
            raise Violation(4, f"the site does not answer {RECOVERY_SECONDS} s after it has lost {node}; {self.status()}")

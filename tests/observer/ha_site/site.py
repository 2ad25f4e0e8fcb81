"""Installs the site, and says what it takes for it to be whole."""

import time

from image import load_image
from installation import RECOVERY_SECONDS, Installation
from judge import Judge, Violation, stretched
from lab import NODES, OUTSIDE, Lab
from servers import Program, Servers
from writes import StrictWrites

from .holders import Holders
from .project import EXAMPLES, MEMBERS, WEBS, Version, build_image, copy_recipe, override_file
from .visitor import Visitor

PROGRAMS = [
    Program("postgres", r"(\S*/)?postgres -D ", "cwd"),
    Program("db", r"(?s)\S*python3 -c .* /patroni.yml$", "root/var/lib/postgresql"),
    Program("etcd", r"etcd$", "root/var/lib/etcd"),
    Program("web", r"\S*python3 /web.py$", "cwd"),
]
# In one step. A fault explains one restart, and a few more while a member can't reach the others.
RESTARTS_MAX = 3


class Site(Installation):
    def __init__(self, lab: Lab, judge: Judge, _engine: str, _setup: dict[str, str]) -> None:
        super().__init__(lab, judge, Visitor(lab, judge), Servers(lab, judge, PROGRAMS, {"postgres", "db", "etcd"}))
        self.version = Version()
        self.address = lab.floating_address()
        self.holders = Holders(lab, judge)
        self.writes = StrictWrites(judge, self.cluster, self.customer, self.pager)
        self.ledger = self.writes.ledger
        # By a container's id, at the end of the last step.
        self.restarts: dict[str, int] = {}

    def install(self, is_standalone: bool) -> None:
        copy_recipe(self.lab)
        build_image(self.lab, NODES[0])
        for node in NODES[1:]:
            load_image(self.lab, node)
        self.form_cluster()
        self.add_pager()
        self.fizz.must("secret", "create", "token", stdin="1\n")
        self.insist(lambda: self.fizz.must("address", "add", self.address))
        root_certificate = self.start_authority()
        self.insist(lambda: self.deploy(self.version))
        self.insist(lambda: self.execute_sql("CREATE TABLE IF NOT EXISTS orders (id integer)"))
        self.customer.begin(root_certificate)
        self.expect_version()
        self.settles()
        self.judge.spawn(self.truth.watch)

    def start_authority(self) -> str:
        """Starts Pebble on the outside machine, creates an account there, and returns the root of its certificates."""
        folder = self.lab.dir / "pebble"
        host = self.lab.address(OUTSIDE)
        self.lab.on(OUTSIDE, EXAMPLES / "site/pebble.sh", folder, host, self.address)
        authority = ("--directory", f"https://{host}:14000/dir", "--root", folder / "server.pem")
        self.insist(lambda: self.fizz.must("cert", "account", "--email", "ops@example.com", *authority))
        return (folder / "root.pem").read_text()

    def execute_sql(self, statement: str) -> None:
        psql = 'PGPASSWORD=$(cat /run/secrets/password) psql -h primary.db -U postgres -c "$0"'
        self.fizz.must("exec", "-T", "db", "sh", "-c", psql, statement)

    def write_file(self, version: Version) -> None:
        (self.lab.dir / "compose.override.yaml").write_text(override_file(version))

    def prepare_step(self) -> None:
        self.judge.expect(4, self.find_roles, "the database has no primary with two standbys, or the address no holder")

    def find_roles(self) -> bool:
        """Sets `nodes`, if PostgreSQL streams to two synchronous standbys."""
        listed = sorted(self.customer.read("standbys") or [])
        names = [it.removesuffix("=sync") for it in listed if it.endswith("=sync")]
        if len(names) != MEMBERS - 1:
            return False
        standbys = dict(zip(("standby", "other"), names))
        members = {f"db{it['slot']}": it["node_name"] for it in self.containers() if it["service"] == "db"}
        holders = self.holders.nodes()
        if len(members) != MEMBERS or len(holders) != 1:
            return False
        nodes = {role: members.pop(name) for role, name in standbys.items()}
        self.nodes = nodes | {"primary": members.popitem()[1], "holder": holders[0]}
        return True

    def containers(self) -> list[dict]:
        return self.fizz.query("-p", "postgres", "ps", "--all") or []

    def server_counts(self) -> dict[str, int]:
        return {"postgres": MEMBERS, "db": MEMBERS, "etcd": MEMBERS, "web": WEBS}

    def settles(self) -> bool:
        """The site needs no repair. It must be able to lose any node again before the next step begins."""

        def is_whole() -> bool:
            containers = self.containers()
            self.check_restarts(containers)
            healthy = [it for it in containers if it["state"] == "healthy" and "node_state" not in it]
            is_running = len(healthy) == 2 * MEMBERS + WEBS and self.has_all_servers()
            return is_running and self.find_roles() and self.can_fail_over()

        if not self.judge.wait(is_whole, interval=2):
            standbys = self.customer.read("standbys")
            raise Violation(4, f"not all members return by themselves; the standbys are {standbys}; {self.status()}")
        return True

    def can_fail_over(self) -> bool:
        """Patroni records its synchronous standbys a few seconds after PostgreSQL has them, and promotes no other."""
        members = self.fizz.ask("exec", "-T", "db", "curl", "-fsS", "http://127.0.0.1:8008/cluster").stdout
        return members.count('"sync_standby"') == MEMBERS - 1

    def check_restarts(self, containers: list[dict]) -> None:
        for it in containers:
            if RESTARTS_MAX < (count := it["restarts"] - self.restarts.get(it["id"], 0)):
                raise Violation(7, f"{it['service']}-{it['slot']} on {it['node_name']} was restarted {count} times")

    def audit(self) -> None:
        self.writes.audit(set())
        containers = self.containers()
        self.check_restarts(containers)
        self.restarts |= {it["id"]: it["restarts"] for it in containers}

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

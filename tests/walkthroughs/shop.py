"""The project of database.md, which the pages about lost machines start from, and the rows in its database."""

import json
import shlex

from machines import Machines, wait_until
from page import Page
from reader import Swap
from s3 import S3_ACCESS_KEY, S3_SECRET_KEY

SECRETS = {
    "db_password": "for-the-database",
    "backup_password": "for-the-backups",
    "s3_access_key": S3_ACCESS_KEY,
    "s3_secret_key": S3_SECRET_KEY,
}


class Database:
    """The service `db` of the project in a node's working directory."""

    def __init__(self, machines: Machines, node: str) -> None:
        self.machines = machines
        self.node = node

    def query(self, sql: str) -> str:
        return self.machines.shell(self.node, f"fizz exec -T db psql -U postgres -Atc {shlex.quote(sql)}")

    def wait(self) -> None:
        probe = "fizz exec -T db pg_isready -h 127.0.0.1"
        wait_until("the database is up", lambda: "accepting" in self.machines.shell(self.node, probe, check=False))

    def add(self, item: str) -> None:
        self.query(f"CREATE TABLE IF NOT EXISTS orders (item text); INSERT INTO orders VALUES ('{item}')")

    def expect(self, *items: str) -> None:
        found = self.query("SELECT item FROM orders").split()
        assert sorted(found) == sorted(items), f"the database has the orders {found} instead of {items}"

    def expect_empty(self) -> None:
        assert self.query("SELECT count(*) FROM pg_tables WHERE tablename = 'orders'") == "0"


def create_secrets(machines: Machines, node: str) -> None:
    for name, value in SECRETS.items():
        machines.shell(node, f"printf %s {value} | fizz secret create {name}")


def write_project(machines: Machines, node: str, services: dict) -> None:
    """Writes the file of database.md, and one that merges these services into it."""
    machines.write(node, "compose.yaml", Page("database").first_file())
    machines.write(node, "compose.override.yaml", json.dumps({"services": services}))


def earlier_copies(machines: Machines, node: str) -> list[str]:
    return sorted(it["name"] for it in machines.ask(node, "volume ls") if it["name"].startswith("shop_data.before-"))


def nodes_of(machines: Machines, node: str, service: str) -> list[str]:
    """The nodes on which a service's containers run."""
    return sorted(it["Node"] for it in machines.ask(node, f"ps {service}") if it["State"] == "running")


def join_swaps(machines: Machines, node: str, output: str) -> tuple[Swap, Swap]:
    """The values for `fizz join`, from the output of `fizz token create` on a node."""
    token = max(output.split(), key=len)
    return Swap("10.0.0.5", machines.address(node), "the address of a node"), Swap("TOKEN", token, "the new token")

"""highly-available-site.md, on three nodes and a spare machine. The recipe's image is built from its Dockerfile."""

import shlex

from debian import serve_debian
from internet import serve_certificates, serve_images
from machines import Machines, wait_until
from page import CHECKOUT
from reader import Reader, Swap
from shop import join_swaps

NODES = ("a", "b", "c")
SPARE = "d"
PSQL = 'PGPASSWORD=$(cat /run/secrets/password) PGCONNECT_TIMEOUT=5 psql -h primary.db -Atc "$0"'


def follow(reader: Reader, machines: Machines) -> None:
    machines.start_with_internet(len(NODES) + 1)
    serve_images(machines, "nginx:alpine")
    serve_debian(machines, CHECKOUT / "examples/postgres/Dockerfile")
    reader.note("debian:13-slim is replaced with a minimal Debian 13 from mmdebstrap")
    reader.note("steps 1 and 2: the lab installs Fizz, and has no router")
    address = Swap("192.168.1.50", machines.floating_address(), "an address in the lab's subnet")
    serve_certificates(machines, "www.example.com", address.actual)
    machines.form_cluster(*NODES)

    set_up(reader, machines, address)
    assert query(machines, "a", "CREATE TABLE orders AS SELECT 'lamp' AS item")
    dead = primary_node(machines, "a")
    living = [node for node in NODES if node != dead]
    cellar = Swap("cellar", dead, "the node of the primary")
    assert "primary" in reader.run("a", "fizz ps")
    reader.run("a", "fizz address move", address, cellar)
    machines.power_off(dead)
    watch_recovery(reader, machines, living)
    replace(reader, machines, living[0], cellar)
    reboot(reader, machines, [*living, SPARE])
    assert sorted(query(machines, SPARE, "SELECT item FROM orders").split()) == ["chair", "lamp"]
    assert "Welcome to nginx" in reader.repeat(machines.internet, "curl")


def set_up(reader: Reader, machines: Machines, address: Swap) -> None:
    assert reader.run("a", "fizz nodes").count("alive") == len(NODES)
    reader.run("a", "fizz address add", address)
    reader.run("a", "fizz cert account")
    machines.shell("a", f"cp -r {CHECKOUT}/examples .")
    reader.run("a", "cp -r")
    reader.run("a", "echo")
    machines.write("a", "compose.override.yaml", reader.file("name: site"))
    reader.run("a", "fizz up")
    wait_until("the certificate is valid", lambda: "valid" in reader.run_mention("a", "fizz cert ls").split())
    assert "Welcome to nginx" in reader.run(machines.internet, "curl")


def watch_recovery(reader: Reader, machines: Machines, living: list[str]) -> None:
    node = living[0]
    wait_until("another node holds the address", lambda: machines.ask(node, "address ls")[0]["node"] in living)
    wait_until("another member is the primary", lambda: primary_node(machines, node) in living)
    assert "held" in reader.run(node, "fizz address ls")
    assert "primary" in reader.run(node, "fizz -p site ps")
    assert "Welcome to nginx" in reader.run(machines.internet, "curl")
    wait_until("the database accepts writes", lambda: query(machines, node, "INSERT INTO orders VALUES ('chair')"))


def replace(reader: Reader, machines: Machines, node: str, cellar: Swap) -> None:
    reader.run(node, "fizz node rm", cellar)
    member, token = join_swaps(machines, node, reader.run(node, "fizz token create"))
    reader.run(SPARE, "fizz join", Swap("192.168.1.11", member.actual, member.reason), token)
    wait_until_whole(machines, node)
    reader.run(node, "fizz status")


def reboot(reader: Reader, machines: Machines, nodes: list[str]) -> None:
    boots = {node: machines.boot_time(node) for node in nodes}

    def rebooted_count() -> int:
        machines.refresh()
        return sum(machines.boot_time(node) not in (boot, None) for node, boot in boots.items())

    reader.run(SPARE, "fizz node reboot")
    for count in range(len(nodes)):
        wait_until(f"{count + 1} nodes have rebooted", lambda: count < rebooted_count())
    wait_until_whole(machines, SPARE)


def wait_until_whole(machines: Machines, node: str) -> None:
    standbys = "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'"
    wait_until("the primary has two standbys", lambda: query(machines, node, standbys) == "2")
    wait_until("there is no problem", lambda: "all right" in machines.shell(node, "fizz status", check=False))


def primary_node(machines: Machines, node: str) -> str | None:
    return next((it["node_name"] for it in machines.ask(node, "-p site ps db") if it.get("role") == "primary"), None)


def query(machines: Machines, node: str, sql: str) -> str:
    """Runs a statement on the primary, from the member on a node. The result is empty if that fails."""
    container = "$(docker ps --quiet --filter name=^site-db-)"
    return machines.shell(node, f"docker exec {container} sh -c {shlex.quote(PSQL)} {shlex.quote(sql)}", check=False)

"""highly-available-site.md, on three nodes and a spare machine. The recipe's image is built from its Dockerfile."""

import re

from files import write_files
from internet import serve_certificates, serve_images
from machines import Machines, wait_until
from postgres_recipe import Database, archive_files, serve_recipe
from reader import Reader, Swap
from shop import join_swaps

NODES = ("a", "b", "c")
SPARE = "d"


def follow(reader: Reader, machines: Machines) -> None:
    machines.start_with_internet(len(NODES) + 1)
    serve_images(machines, "nginx:alpine")
    serve_recipe(reader, machines)
    reader.note("steps 1 and 2: the lab installs Fizz, and has no router")
    address = Swap("192.168.1.50", machines.floating_address(), "an address in the lab's subnet")
    serve_certificates(machines, "www.example.com", address.actual)
    machines.form_cluster(*NODES)

    set_up(reader, machines, address)
    Database(machines, "a", "site").add("lamp")
    dead = primary_node(machines, "a")
    living = [node for node in NODES if node != dead]
    cellar = Swap("cellar", dead, "the node of the primary")
    assert "primary" in reader.run("a", "fizz ps")
    reader.run("a", "fizz address move", address, cellar)
    machines.power_off(dead)
    watch_recovery(reader, machines, living)
    replace(reader, machines, living[0], cellar)
    reboot(reader, machines, [*living, SPARE])
    recover_table(reader, Database(machines, SPARE, "site"))
    assert "Welcome to nginx" in reader.repeat(machines.internet, "curl")


def set_up(reader: Reader, machines: Machines, address: Swap) -> None:
    assert reader.run("a", "fizz nodes").count("alive") == len(NODES)
    reader.run("a", "fizz address add", address)
    reader.run("a", "fizz cert account")
    machines.write("a", "compose.yaml", reader.file("name: site"))
    write_files(machines.folders["a"], archive_files(reader, machines))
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
    Database(machines, node, "site").wait_for("INSERT INTO orders VALUES ('chair')", "INSERT 0 1")


def replace(reader: Reader, machines: Machines, node: str, cellar: Swap) -> None:
    reader.run(node, "fizz node rm", cellar)
    member, token = join_swaps(machines, node, reader.run(node, "fizz token create"))
    reader.run(SPARE, "fizz join", Swap("192.168.1.11", member.actual, member.reason), token)
    Database(machines, node, "site").wait_until_whole()
    reader.run(node, "fizz status")


def reboot(reader: Reader, machines: Machines, nodes: list[str]) -> None:
    boots = {node: machines.boot_time(node) for node in nodes}

    def rebooted_count() -> int:
        machines.refresh()
        return sum(machines.boot_time(node) not in (boot, None) for node, boot in boots.items())

    reader.run(SPARE, "fizz node reboot")
    for count in range(len(nodes)):
        wait_until(f"{count + 1} nodes have rebooted", lambda: count < rebooted_count())
    Database(machines, SPARE, "site").wait_until_whole()


def recover_table(reader: Reader, database: Database) -> None:
    run = lambda start, *swaps: reader.run(database.node, f"fizz -p site exec db {start}", *swaps)
    database.expect("lamp", "chair")
    database.wait_until_restorable()
    run("dbctl status")
    run("psql -c 'CREATE")
    now = re.search(r"\d{4}-\d\d-\d\d \S+", run("psql -c 'SELECT now"))[0]
    assert "DROP TABLE" in run("psql -c 'DROP")
    database.add("vase")
    run("dbctl restore", Swap("2026-01-02 13:23:00.123456+00", now, "the time that the database has printed"))
    assert "42" in run("psql -c 'SELECT").split()
    database.expect("lamp", "chair")
    database.wait_until_whole()


def primary_node(machines: Machines, node: str) -> str | None:
    return next((it["node_name"] for it in machines.ask(node, "-p site ps db") if it.get("role") == "primary"), None)

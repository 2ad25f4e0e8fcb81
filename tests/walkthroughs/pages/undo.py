"""undo.md, on a standalone node, with the real PostgreSQL 17 and 18."""

from internet import serve_images
from machines import Machines, wait_until
from reader import Reader, Swap
from shop import Database, earlier_copies


def follow(reader: Reader, machines: Machines) -> None:
    machines.start_with_internet(1)
    serve_images(machines, "postgres:17", "postgres:18", "shop/app:1", "shop/app:2")
    database = Database(machines, "a")
    roll_back_a_migration(reader, machines, database)
    revert(reader, database)
    rescue(reader, machines, database)
    upgrade(reader, machines, database)


def roll_back_a_migration(reader: Reader, machines: Machines, database: Database) -> None:
    printed = reader.file("name: shop")
    earlier = printed.replace("shop/app:2", "shop/app:1")
    machines.write("a", "compose.yaml", earlier)
    machines.shell("a", "fizz up --wait")
    database.add("lamp")
    machines.write("a", "compose.yaml", printed)
    machines.type("a", "fizz up --wait", status=1)
    assert database.query("SELECT count(*) FROM information_schema.columns WHERE table_name = 'orders'") == "0"
    reader.run("a", "fizz rollback", varying=("2026-01-02T13:23:01Z",))
    machines.write("a", "compose.yaml", earlier)
    database.wait()
    database.expect("lamp")


def revert(reader: Reader, database: Database) -> None:
    database.add("chair")
    reader.run("a", "fizz volume revert")
    database.wait()
    assert database.query("SELECT count(*) FROM information_schema.columns WHERE table_name = 'orders'") == "0"
    reader.repeat("a", "fizz volume revert")
    database.wait()
    database.expect("lamp", "chair")


def rescue(reader: Reader, machines: Machines, database: Database) -> None:
    # After this, only the newest copy has the orders.
    reader.repeat("a", "fizz volume revert")
    copy = Swap("shop_data.before-20260102T132300Z", earlier_copies(machines, "a")[-1], "the copy from a revert")
    shop = machines.folders["a"]
    machines.enter_empty_folder("a", "rescue")
    machines.write("a", "compose.yaml", reader.file("name: rescue", copy))
    machines.shell("a", "fizz up --wait")
    database.wait()
    database.expect("lamp", "chair")
    reader.run_mention("a", "fizz down")
    machines.folders["a"] = shop
    reader.repeat("a", "fizz volume revert")
    database.wait()
    database.expect("lamp", "chair")


def upgrade(reader: Reader, machines: Machines, database: Database) -> None:
    reader.run("a", "fizz stop")
    reader.run("a", "fizz exec")
    # The page edits the file. An override would add its mount to the existing one, unless it has this tag.
    changes = reader.file("db:").replace("volumes:", "volumes: !override")
    machines.write("a", "compose.override.yaml", f"services:\n{changes}")
    reader.run("a", "fizz up")
    reader.run("a", "fizz alert ack")
    errors = [line for line in reader.run("a", "fizz exec").splitlines() if "ERROR" in line]
    assert errors == ['ERROR:  role "postgres" already exists'], errors
    reader.run("a", "fizz start")
    assert database.query("SHOW server_version").startswith("18.")
    database.expect("lamp", "chair")
    expect_web(machines)

    database.add("table")
    machines.shell("a", "rm compose.override.yaml")
    reader.run("a", "fizz rollback")
    database.wait()
    assert database.query("SHOW server_version").startswith("17.")
    database.expect("lamp", "chair")
    expect_web(machines)


def expect_web(machines: Machines) -> None:
    probe = "fizz exec -T web psql -Atc 'SELECT item FROM orders'"
    wait_until("the application reads its orders", lambda: "lamp" in machines.shell("a", probe, check=False))

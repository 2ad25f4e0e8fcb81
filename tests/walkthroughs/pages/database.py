"""database.md, on a standalone node."""

from internet import serve_bucket, serve_images
from machines import Machines
from reader import Reader
from shop import SECRETS, Database, earlier_copies


def follow(reader: Reader, machines: Machines) -> None:
    machines.start_with_internet(1)
    serve_images(machines, "postgres:17")
    serve_bucket(machines)
    database = Database(machines, "a")

    reader.skip("sudo apt install", "the nodes use this machine's restic")
    for name, value in SECRETS.items():
        reader.run("a", f"fizz secret create {name}", answers={":": value})
    machines.write("a", "compose.yaml", reader.file("name: shop"))
    assert "warning" not in reader.run("a", "fizz up").lower()
    # The address of the container, unlike the loopback address, needs the password.
    machines.shell("a", f"fizz exec -T -e PGPASSWORD={SECRETS['db_password']} db psql -h db -U postgres -c 'SELECT 1'")

    database.add("lamp")
    assert "verified" in reader.run("a", "fizz volume backup ").lower()
    assert len(reader.run("a", "fizz volume backups").strip().splitlines()) == 2
    database.add("chair")
    reader.run("a", "fizz stop")
    reader.run("a", "fizz volume restore")
    reader.run("a", "fizz start")
    database.expect("lamp")

    reader.run_mention("a", "fizz volume revert")
    database.wait()
    database.expect("lamp", "chair")
    (copy,) = earlier_copies(machines, "a")
    reader.run_mention("a", "fizz volume rm", arguments=copy)
    assert not earlier_copies(machines, "a")
    assert "ago" in reader.run_mention("a", "fizz volume ls")

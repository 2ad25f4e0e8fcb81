"""The examples of volume-backups.md, on a standalone node."""

import json

from internet import serve_images
from machines import Machines
from reader import Reader
from shop import Database


def follow(reader: Reader, machines: Machines) -> None:
    machines.start_with_internet(1)
    serve_images(machines, "postgres:17")
    # Only the node sees these mounts.
    machines.shell("a", "mount -t tmpfs mnt /mnt; mount -t tmpfs srv /srv; mkdir /mnt/backups")
    machines.enter_empty_folder("a", "shop")
    machines.write("a", "backup-password.txt", "for-the-backups")
    database = Database(machines, "a")

    machines.write("a", "compose.yaml", reader.file("services:"))
    deploy(machines, database)
    database.add("lamp")
    reader.run("a", "fizz volume backup ")
    reader.run("a", "fizz volume backups")
    database.add("chair")
    reader.run("a", "fizz volume restore --stop")
    database.wait()
    database.expect("lamp")

    machines.write("a", "compose.override.yaml", "services:\n  db:\n" + reader.file("volumes:"))
    deploy(machines, database)
    machines.shell("a", "echo picture >/srv/shop/uploads/lamp; fizz volume backup /srv/shop/uploads --verify")

    reader.run("a", "fizz volume backup ")
    database.add("table")
    machines.shell("a", "fizz volume backup shop_data; fizz stop db")
    reader.run("a", "fizz volume restore")
    deploy(machines, database)
    database.expect("lamp")
    reader.run("a", "fizz volume rm-backup")
    assert "before-upgrade" not in machines.shell("a", "fizz volume backups shop_data")

    machines.shell("a", "rm compose.override.yaml")
    machines.write("a", "compose.yaml", reader.file("services:"))
    deploy(machines, database)
    machines.shell("a", "fizz volume backup shop_dumps; fizz down --volumes")
    deploy(machines, database)
    database.expect_empty()
    machines.shell("a", "fizz stop db; fizz volume restore shop_dumps")
    deploy(machines, database)
    reader.run_mention("a", "fizz exec db psql")
    database.expect("lamp")

    machines.shell("a", "fizz exec -T db rm /dumps/all.sql")
    as_user = {"volumes": {"dumps": {"x-fizz": {"backup": {"before": {"user": "postgres"}}}}}}
    machines.write("a", "compose.override.yaml", json.dumps(as_user))
    deploy(machines, database)
    reader.run_mention("a", "fizz exec db chown")
    machines.shell("a", "fizz volume backup shop_dumps")
    assert machines.shell("a", "fizz exec -T db stat -c %U /dumps/all.sql") == "postgres"


def deploy(machines: Machines, database: Database) -> None:
    machines.shell("a", "fizz up --wait")
    database.wait()

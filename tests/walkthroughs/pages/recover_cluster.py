"""recover-cluster.md: a cluster loses all its disks, with a cluster backup and then without one."""

import json
from pathlib import Path

from internet import serve_bucket, serve_images
from machines import Machines, wait_until
from reader import Reader, Swap
from s3 import S3_ACCESS_KEY, S3_SECRET_KEY
from shop import SECRETS, Database, create_secrets, join_swaps, nodes_of, write_project

SERVICES = {
    "db": {"deploy": {"placement": {"constraints": ["node.labels.disk == ssd"]}}},
    "web": {"build": "web", "restart": "always", "deploy": {"replicas": 2}, "ports": ["8080:80"]},
    "worker": {"image": "shop/worker:1", "restart": "always"},
}
# Makes the database a group, with a repository of its own. Its members do not replicate.
GROUP = {
    "services": {"db": {"deploy": {"replicas": 2}, "x-fizz": {"group": "db"}}},
    "volumes": {"data": {"x-fizz": {"sharing": "per_replica", "backup": {"to": "s3:https://s3.example.com/backups/group"}}}},
}
NAME = "the name of an image, a token or a context"


def follow(reader: Reader, machines: Machines) -> None:
    machines.start_with_internet(2)
    serve_images(machines, "postgres:17", "nginx:alpine")
    serve_bucket(machines)
    safe = machines.dir / "safe"
    safe.mkdir()
    run_a_shop(machines, safe)
    machines.power_off("a", "b")
    reader.note("step 1: the lab installs Fizz")
    machines.reinstall("a")
    machines.reinstall("b")
    machines.shell("a", f"cp {safe}/* .")
    recover(reader, machines)
    machines.power_off("a", "b")
    machines.reinstall("a")
    recover_without_a_cluster_backup(reader, machines)
    recover_a_group(reader, machines)


def run_a_shop(machines: Machines, safe: Path) -> None:
    """Also puts a cluster backup, its key and an access token into the safe."""
    machines.form_cluster("a", "b")
    machines.shell("a", "fizz node label b disk=ssd")
    create_secrets(machines, "a")
    write_shop(machines)
    machines.shell("a", "fizz image push shop/worker:1; fizz up --wait")
    Database(machines, "a").add("lamp")
    for name in ("laptop", "leaked"):
        machines.shell("a", f"fizz access create {name} --role admin >{safe}/{name}.token")
    context = f"fizz context create prod --token-file {safe}/laptop.token --at {machines.address('a')}"
    machines.shell(machines.internet, f"{context}; fizz --context prod ls")
    machines.shell("a", "fizz volume backup shop_data")
    machines.shell("a", f"age-keygen -o {safe}/cluster.key")
    machines.shell("a", f"fizz cluster backup -r $(age-keygen -y {safe}/cluster.key) -o {safe}/cluster.age")


def recover(reader: Reader, machines: Machines) -> None:
    database = Database(machines, "a")
    assert "shop" in reader.run("a", "fizz init --restore")
    assert not machines.ask("a", "ls"), "the dry run has restored projects"
    reader.run("a", "fizz init --restore")
    reader.run("b", "fizz join", *join_swaps(machines, "a", reader.run("a", "fizz token create")))
    reader.run("a", "fizz volume restore")
    write_shop(machines)
    database.wait()
    database.expect("lamp")
    assert nodes_of(machines, "a", "db") == ["b"]

    reader.run_mention("a", "fizz image push", Swap("NAME", "shop/worker:1", NAME))
    reader.run("a", "fizz up")
    assert nodes_of(machines, "a", "worker")

    reader.run_mention("a", "fizz secret lock")
    machines.shell("a", "printf another | fizz secret rotate db_password")
    assert "restic" in machines.type("a", "printf another | fizz secret rotate backup_password", status=1)
    assert "leaked" in machines.shell("a", "fizz access ls")
    reader.run_mention("a", "fizz access revoke", Swap("NAME", "leaked", NAME))
    machines.type("a", f"FIZZ_TOKEN_FILE=leaked.token fizz --host https://{machines.address('a')} ls", status=1)

    reader.run("a", "fizz rebalance")
    reader.run("a", "fizz doctor")
    wait_until("web runs on both nodes", lambda: nodes_of(machines, "a", "web") == ["a", "b"])
    assert "Welcome" in machines.shell(machines.internet, f"curl -fsS http://{machines.address('b')}:8080")
    assert "shop" not in machines.shell(machines.internet, "fizz --context prod ls", check=False)
    reader.run_mention(machines.internet, "fizz context update", Swap("NAME", "prod", NAME))
    assert "shop" in machines.shell(machines.internet, "fizz --context prod ls")


def recover_without_a_cluster_backup(reader: Reader, machines: Machines) -> None:
    machines.form_cluster("a")
    create_secrets(machines, "a")
    write_project(machines, "a", {"db": {}})
    machines.write("a", "password.txt", SECRETS["backup_password"])
    machines.variables |= {"AWS_ACCESS_KEY_ID": S3_ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": S3_SECRET_KEY}
    repository = Swap("REPOSITORY", "s3:https://s3.example.com/backups/shop", "the repository of database.md")
    reader.run("a", "fizz volume restore", repository, Swap("FILE", "password.txt", "a file with its password"))
    reader.run("a", "fizz up")
    Database(machines, "a").expect("lamp")


def recover_a_group(reader: Reader, machines: Machines) -> None:
    database = Database(machines, "a")
    start_over_with_a_group(machines)
    machines.shell("a", "fizz up --wait")
    database.add("desk")
    machines.shell("a", "fizz volume backup shop_data")

    start_over_with_a_group(machines)
    reader.run("a", "fizz up --no-start")
    reader.run("a", "fizz volume restore")
    reader.run("a", "fizz up")
    for index in (1, 2):
        query = f"fizz exec -T --index {index} db psql -U postgres -Atc 'SELECT item FROM orders'"
        assert machines.shell("a", query).split() == ["desk"]


def start_over_with_a_group(machines: Machines) -> None:
    """Replaces the cluster with a new one that has only the files and the secrets of the project."""
    machines.power_off("a")
    machines.reinstall("a")
    machines.form_cluster("a")
    create_secrets(machines, "a")
    write_project(machines, "a", {})
    machines.write("a", "compose.override.yaml", json.dumps(GROUP))


def write_shop(machines: Machines) -> None:
    write_project(machines, "a", SERVICES)
    machines.shell("a", r"mkdir web; printf 'FROM nginx:alpine\nENV SHOP=1\n' >web/Dockerfile")
    machines.shell("a", "docker build --quiet --label role=worker --tag shop/worker:1 web")

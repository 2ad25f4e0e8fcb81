"""recover-cluster.md: a cluster of two loses both disks, with a cluster backup and then without one."""

from internet import S3_ACCESS_KEY, S3_SECRET_KEY, serve_bucket, serve_images
from machines import Machines, wait_until
from reader import Reader, Swap
from shop import SECRETS, Database, create_secrets, join_swaps, nodes_of, write_project

SERVICES = {
    "db": {"deploy": {"placement": {"constraints": ["node.labels.disk == ssd"]}}},
    "web": {"build": "web", "restart": "always", "deploy": {"replicas": 2}, "ports": ["8080:80"]},
}


def follow(reader: Reader, machines: Machines) -> None:
    machines.start(2)
    serve_images(machines, "postgres:17", "nginx:alpine")
    serve_bucket(machines)
    machines.form_cluster("a", "b")
    machines.shell("a", "fizz node label b disk=ssd")
    create_secrets(machines, "a")
    write_shop(machines)
    machines.shell("a", "fizz up --wait")
    database = Database(machines, "a")
    database.add("lamp")
    machines.shell("a", "fizz volume backup shop_data")
    safe = machines.dir / "safe"
    safe.mkdir()
    machines.shell("a", f"age-keygen -o {safe}/cluster.key")
    machines.shell("a", f"fizz cluster backup -r $(age-keygen -y {safe}/cluster.key) -o {safe}/cluster.age")

    machines.power_off("a", "b")
    reader.note("step 1: the lab installs Fizz")
    machines.reinstall("a")
    machines.reinstall("b")
    machines.shell("a", f"cp {safe}/* .")
    assert "shop" in reader.run("a", "fizz init --restore")
    assert not machines.ask("a", "ls"), "the dry run has restored projects"
    reader.run("a", "fizz init --restore")
    reader.run("b", "fizz join", *join_swaps(machines, "a", reader.run("a", "fizz token create")))
    reader.run("a", "fizz volume restore")
    write_shop(machines)
    database.wait()
    database.expect("lamp")
    assert nodes_of(machines, "a", "db") == ["b"]
    reader.run("a", "fizz up")
    reader.run("a", "fizz rebalance")
    reader.run("a", "fizz doctor")
    wait_until("web runs on both nodes", lambda: nodes_of(machines, "a", "web") == ["a", "b"])
    assert "Welcome" in machines.shell(machines.internet, f"curl -fsS http://{machines.address('b')}:8080")

    machines.power_off("a", "b")
    machines.reinstall("a")
    machines.form_cluster("a")
    create_secrets(machines, "a")
    write_project(machines, "a", {"db": {}})
    machines.write("a", "password.txt", SECRETS["backup_password"])
    machines.variables |= {"AWS_ACCESS_KEY_ID": S3_ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": S3_SECRET_KEY}
    repository = Swap("REPOSITORY", "s3:https://s3.example.com/backups/shop", "the repository of database.md")
    reader.run("a", "fizz volume restore", repository, Swap("FILE", "password.txt", "a file with its password"))
    reader.run("a", "fizz up")
    database.expect("lamp")


def write_shop(machines: Machines) -> None:
    write_project(machines, "a", SERVICES)
    machines.shell("a", r"mkdir web; printf 'FROM nginx:alpine\nENV SHOP=1\n' >web/Dockerfile")

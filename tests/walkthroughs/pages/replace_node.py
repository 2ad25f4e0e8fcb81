"""replace-node.md, once for each way to recover the data. Two machines take turns as `cellar`."""

from internet import serve_bucket, serve_images
from machines import Machines, wait_until
from reader import Reader
from shop import Database, create_secrets, join_swaps, nodes_of, write_project

SERVICES = {
    "db": {"deploy": {"placement": {"constraints": ["node.labels.disk == ssd"]}}},
    "web": {"image": "nginx:alpine", "restart": "always", "deploy": {"replicas": 2}},
}
VOLUME = "docker/volumes/shop_data/_data"


def follow(reader: Reader, machines: Machines) -> None:
    machines.start_with_internet(3)
    serve_images(machines, "postgres:17", "nginx:alpine")
    serve_bucket(machines)
    machines.rename("b", "cellar")
    machines.form_cluster("a", "b")
    machines.shell("a", "fizz node label cellar disk=ssd")
    create_secrets(machines, "a")
    write_project(machines, "a", SERVICES)
    machines.shell("a", "fizz up --wait")
    database = Database(machines, "a")
    database.add("lamp")
    machines.shell("a", "fizz volume backup shop_data")

    replace(reader, machines, old="b", new="c")
    reader.run_mention("a", "fizz volume restore")
    conclude(reader, machines)
    database.expect("lamp")

    database.add("chair")
    reader.start_over()
    machines.reinstall("b")
    replace(reader, machines, old="c", new="b")
    machines.shell("b", "docker volume create shop_data")
    machines.shell("b", f"cp -a {machines.disk('c')}/{VOLUME}/. {machines.disk('b')}/{VOLUME}")
    reader.run_mention("a", "fizz volume adopt")
    conclude(reader, machines)
    database.expect("lamp", "chair")

    reader.start_over()
    machines.reinstall("c")
    replace(reader, machines, old="b", new="c")
    reader.run_mention("a", "fizz volume reset")
    conclude(reader, machines)
    database.expect_empty()


def replace(reader: Reader, machines: Machines, old: str, new: str) -> None:
    earlier_token = machines.shell("a", "fizz token create")
    machines.power_off(old)
    wait_until("web has restarted on the other node", lambda: nodes_of(machines, "a", "web") == ["a", "a"])
    nodes = reader.run("a", "fizz nodes")
    assert any({"cellar", "dead"} <= set(line.split()) and "disk=ssd" in line for line in nodes.splitlines()), nodes
    assert "unreachable" in reader.run("a", "fizz volume ls")
    assert "shop_data" in reader.run("a", "fizz node rm", answers={"[y/N]": "y"})
    reader.note("step 4: the lab installs Fizz; only `node.name` is set as described")
    machines.rename(new, "cellar")
    refusal = machines.type(new, f"fizz join {machines.address('a')} --token {earlier_token}", status=1)
    assert "token" in refusal, refusal
    reader.run(new, "fizz join", *join_swaps(machines, "a", reader.run("a", "fizz token create")))
    reader.run("a", "fizz node label")


def conclude(reader: Reader, machines: Machines) -> None:
    reader.run("a", "fizz rebalance")
    reader.run("a", "fizz doctor")
    wait_until("web runs on both nodes", lambda: nodes_of(machines, "a", "web") == ["a", "cellar"])
    Database(machines, "a").wait()
    assert nodes_of(machines, "a", "db") == ["cellar"]

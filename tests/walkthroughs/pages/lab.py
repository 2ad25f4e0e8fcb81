"""lab.md. Its labs run inside a node, so that their names cannot clash with those of this machine's own labs."""

from internet import serve_images
from lab import DATA_DIR
from machines import Machines, wait_until
from page import Page
from reader import Reader


def follow(reader: Reader, machines: Machines) -> None:
    machines.start_with_internet(1)
    serve_images(machines, "nginx:alpine")
    machines.shell("a", "docker pull nginx:alpine")
    # The node gets a directory of its own for the data of labs, in which its disk stays where it is.
    labs = machines.dir / "labs"
    (labs / machines.name).mkdir(parents=True)
    machines.shell("a", f"mount --rbind {DATA_DIR / machines.name} {labs / machines.name}; mount --rbind {labs} {DATA_DIR}")

    reader.run("a", "sudo fizz lab up")
    assert reader.run("a", "sudo fizz lab exec").count("alive") == 3
    reader.run("a", "sudo fizz lab kill")
    assert "off" in reader.run("a", "sudo fizz lab status").split()
    reader.run("a", "sudo fizz lab down")
    assert not (labs / "lab").exists()

    reader.repeat("a", "sudo fizz lab up")
    machines.write("a", "compose.yaml", Page("getting-started").first_file())
    reader.run("a", "docker save")
    reader.run("a", "sudo fizz lab exec")
    assert "Welcome to nginx" in machines.shell("a", "fizz lab exec c -- curl -fsS http://127.0.0.1:8080")
    reader.repeat("a", "sudo fizz lab down")
    reader.note("the section `Simulating failures`: the end-to-end tests use each of these commands")

    reader.run("a", "sudo fizz lab up")
    reader.run("a", "sudo fizz lab up")
    reader.run("a", "sudo fizz lab connect")
    reader.run("a", "sudo fizz lab exec")
    neighbours = lambda: machines.shell("a", "fizz lab exec --name rome a -- fizz federation ls")
    wait_until("the clusters are paired", lambda: {"paris", "up"} <= set(neighbours().split()))
    machines.shell("a", "fizz lab down --name rome; fizz lab down --name paris")

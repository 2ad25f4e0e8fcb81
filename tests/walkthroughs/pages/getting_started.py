"""getting-started.md, on a standalone node."""

from internet import serve_images
from machines import Machines
from page import CHECKOUT
from reader import Reader

INSTALLATION = "it changes the machine; tests/packages.sh and tests/systems.sh install Fizz"


def follow(reader: Reader, machines: Machines) -> None:
    machines.start_with_internet(1)
    serve_images(machines, "nginx:alpine")
    reader.skip_section("Install", INSTALLATION)
    reader.skip("sudo usermod", "it changes the machine's groups")
    assert "alive" in reader.run("a", "fizz nodes")
    deploy_a_file(reader, machines)
    try_the_example(reader, machines)
    reader.run_mention("a", "sudo fizz doctor")
    reader.skip_section("Other ways to install", INSTALLATION)


def deploy_a_file(reader: Reader, machines: Machines) -> None:
    file = reader.file("services:")
    machines.write("a", "compose.yaml", file)
    reader.run("a", "fizz up")
    assert "Welcome to nginx" in reader.run("a", "curl")
    assert "8080" in reader.run("a", "fizz ps")
    assert "url:/" in reader.run("a", "fizz logs")
    assert "Welcome to nginx" in reader.run("a", "fizz exec", answers={"# ": "cat /www/index.html; exit"})
    machines.write("a", "compose.yaml", file + "    environment: {EDITED: 'yes'}\n")
    reader.run("a", "fizz up")
    assert machines.shell("a", "fizz exec -T web sh -c 'echo $EDITED'") == "yes"
    reader.run("a", "fizz down")
    assert not machines.shell("a", "docker ps --all --quiet")


def try_the_example(reader: Reader, machines: Machines) -> None:
    machines.enter_empty_folder("a", "checkout")
    machines.shell("a", f"cp -r {CHECKOUT}/examples .")
    reader.run("a", "sudo examples/images/build.sh")
    reader.run("a", "fizz up")
    reader.run("a", "curl")
    reader.run("a", "SHOP_GREETING=")
    reader.run("a", "curl", varying=("956f4139811f",))
    reader.run("a", "fizz down")
    assert not machines.shell("a", "docker ps --all --quiet; docker volume ls --quiet")

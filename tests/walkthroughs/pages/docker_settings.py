"""docker-settings.md, in a cluster of one node, with a project that Docker Compose has started."""

from internet import serve_images
from machines import Machines
from reader import Reader

PROJECT = """\
name: shop
services:
  web: {image: "nginx:alpine"}
networks:
  default:
    driver_opts: {com.docker.network.bridge.enable_ip_masquerade: "false"}
"""


def follow(reader: Reader, machines: Machines) -> None:
    machines.install_compose()
    machines.start_with_internet(1)
    serve_images(machines, "nginx:alpine")
    machines.form_cluster("a")
    machines.write("a", "compose.yaml", PROJECT)
    machines.shell("a", "docker compose up --wait")
    running = machines.shell("a", "docker ps --quiet")
    assert "Docker does not masquerade" in reader.run("a", "fizz up")
    assert machines.shell("a", "docker ps --quiet") == running

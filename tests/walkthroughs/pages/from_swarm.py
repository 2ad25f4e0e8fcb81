"""from-swarm.md, with a stack that Swarm runs on the same machine."""

from internet import serve_images
from machines import Machines, wait_until
from reader import Reader, Swap

# It has no virtual address and publishes in host mode, because not every kernel has IPVS.
STACK = """\
version: "3.8"
services:
  web:
    image: nginx:alpine
    ports: [{target: 80, published: 8080, mode: host}]
    volumes: [uploads:/www/uploads]
    secrets: [token]
    deploy: {endpoint_mode: dnsrr}
volumes:
  uploads:
secrets:
  token: {external: true}
"""


def follow(reader: Reader, machines: Machines) -> None:
    machines.start_with_internet(1)
    serve_images(machines, "nginx:alpine")
    machines.write("a", "stack.yaml", STACK)
    machines.shell("a", f"docker swarm init --advertise-addr {machines.address('a')}")
    machines.shell("a", "printf from-swarm | docker secret create token -")
    stack = (Swap("FILE", "stack.yaml", "the stack's file"), Swap("NAME", "shop", "the name of a stack or a secret"))
    reader.run_mention("a", "docker stack deploy -c", *stack)
    wait_until("the stack runs", lambda: machines.shell("a", "docker ps --quiet"))
    container = machines.shell("a", "docker ps --quiet")
    machines.shell("a", f"docker exec {container} sh -c 'echo picture >/www/uploads/lamp'")

    reader.run_mention("a", "fizz init")
    secret = Swap("NAME", "token", "the name of a stack or a secret")
    reader.run("a", "docker exec", Swap("CONTAINER", container, "a container of the stack"), secret)
    reader.run("a", "fizz secret create", secret)
    machines.shell("a", "rm token.txt; docker stack rm shop")
    wait_until("the stack is gone", lambda: not machines.shell("a", "docker ps --all --quiet"))
    reader.run_mention("a", "fizz up -f", *stack)

    assert "shop" in reader.run_mention("a", "fizz ls")
    assert machines.shell("a", "fizz -p shop exec -T web cat /run/secrets/token") == "from-swarm"
    assert machines.shell(machines.internet, f"curl -fsS http://{machines.address('a')}:8080/uploads/lamp") == "picture"

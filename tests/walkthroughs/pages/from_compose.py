"""from-compose.md, with a project that Docker Compose has started."""

from internet import serve_images
from machines import Machines, wait_until
from reader import Reader

# The database is in an anonymous volume. The web server is healthy only while the gate is open.
PROJECT = """\
name: shop
services:
  db:
    image: postgres:17
    environment: {POSTGRES_PASSWORD: example}
    healthcheck: {test: [CMD, pg_isready, -h, 127.0.0.1, -U, postgres], interval: 2s, start_period: 2m}
  web:
    image: nginx:alpine
    ports: ["8080:80"]
    volumes: [uploads:/www/uploads, ./gate:/gate:ro]
    healthcheck: {test: [CMD, test, -e, /gate/open], interval: 2s, start_period: 5m}
volumes:
  uploads:
"""


def follow(reader: Reader, machines: Machines) -> None:
    machines.install_compose()
    machines.start_with_internet(1)
    serve_images(machines, "postgres:17", "nginx:alpine")
    machines.write("a", "compose.yaml", PROJECT)

    start_with_compose(machines)
    interrupt_an_adoption(machines)
    reader.run_mention("a", "fizz down")
    reader.run_mention("a", "docker compose up -d")
    expect_data(machines, "docker compose")

    old = containers(machines)
    reader.run("a", "fizz up")
    assert containers(machines) == old, "the dry run has changed the containers"
    reader.run("a", "fizz up")
    assert not old & containers(machines, "--all"), "the old containers are left"
    expect_data(machines, "fizz")
    assert "healthy" in reader.run_mention("a", "fizz ps")

    machines.shell("a", "fizz down --volumes")
    start_with_compose(machines)
    old = containers(machines)
    interrupt_an_adoption(machines)
    reader.run_mention("a", "fizz up --adopt")
    assert not old & containers(machines, "--all"), "the old containers are left"
    expect_data(machines, "fizz")


def start_with_compose(machines: Machines) -> None:
    machines.shell("a", "mkdir -p gate; touch gate/open; docker compose up --wait")
    machines.shell("a", "docker compose exec -T web sh -c 'echo picture >/www/uploads/lamp'")
    machines.shell("a", "docker compose exec -T db psql -U postgres -c \"CREATE TABLE orders AS SELECT 'lamp' AS item\"")


def interrupt_an_adoption(machines: Machines) -> None:
    """Kills the command while it waits for the new containers."""
    old = containers(machines)
    process = machines.shell("a", "rm gate/open; fizz up --adopt >adoption.log 2>&1 & echo $!")
    wait_until("the new containers run", lambda: len(containers(machines) - old) == len(old))
    machines.shell("a", f"kill -KILL {process}; touch gate/open")
    assert old == containers(machines, "--filter status=exited"), "the old containers are not kept stopped"


def expect_data(machines: Machines, tool: str) -> None:
    query = f"{tool} exec -T db psql -U postgres -Atc 'SELECT item FROM orders'"
    wait_until("the database has its row", lambda: machines.shell("a", query, check=False) == "lamp")
    assert machines.shell("a", "curl -fsS http://127.0.0.1:8080/uploads/lamp") == "picture"


def containers(machines: Machines, options: str = "") -> set[str]:
    return set(machines.shell("a", f"docker ps --quiet {options}").split())

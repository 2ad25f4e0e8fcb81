"""from-compose.md, with a project that Docker Compose has started."""

from internet import serve_images
from machines import Machines
from reader import Reader
from shop import Database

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
    volumes: [uploads:/www/uploads]
volumes:
  uploads:
"""


def follow(reader: Reader, machines: Machines) -> None:
    plugins = machines.dir / "home/.docker/cli-plugins"
    plugins.mkdir(parents=True)
    (plugins / "docker-compose").symlink_to(machines.tools.prefix("docker-compose") / "bin/docker-compose")
    machines.start(1)
    serve_images(machines, "postgres:17", "nginx:alpine")
    machines.write("a", "compose.yaml", PROJECT)
    machines.shell("a", "docker compose up --wait; docker compose exec -T web sh -c 'echo picture >/www/uploads/lamp'")
    # The database is in an anonymous volume.
    machines.shell("a", "docker compose exec -T db psql -U postgres -c \"CREATE TABLE orders AS SELECT 'lamp' AS item\"")
    old = containers(machines)

    reader.run("a", "fizz up")
    assert containers(machines) == old, "the dry run has changed the containers"
    reader.run("a", "fizz up")
    assert not old & containers(machines, "--all"), "the old containers are left"
    Database(machines, "a").expect("lamp")
    assert machines.shell("a", "curl -fsS http://127.0.0.1:8080/uploads/lamp") == "picture"
    assert "healthy" in reader.run_mention("a", "fizz ps")
    reader.note("the section `After an interruption`: the end-to-end tests interrupt adoptions")


def containers(machines: Machines, options: str = "") -> set[str]:
    return set(machines.shell("a", f"docker ps --quiet {options}").split())

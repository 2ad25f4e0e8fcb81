"""first-application.md, on a standalone node, with the real Flask, Alembic and PostgreSQL."""

from internet import serve_bucket, serve_certificates, serve_images, serve_repository
from machines import Machines, wait_until
from reader import Reader
from shop import create_secrets

SERVER = "a"
SITE = "https://shop.example.com"
# The name of each file, and how it begins.
FILES = {
    "app.py": "import os",
    "alembic.ini": "[alembic]",
    "migrations/env.py": "import os",
    "migrations/versions/orders.py": "from alembic",
    "Dockerfile": "FROM",
    "compose.yaml": "name: shop",
}
NEW_MIGRATION = "migrations/versions/quantity.py"


def follow(reader: Reader, machines: Machines) -> None:
    machines.start_with_internet(1)
    serve_images(machines, "postgres:17", "python:3.13-slim")
    serve_repository(machines, "team/shop.git")
    serve_bucket(machines)
    serve_certificates(machines, "shop.example.com", machines.address(SERVER))
    # The reader writes the code on another machine, so the server has none of the files.
    laptop = machines.internet
    machines.enter_empty_folder(laptop, "shop")
    machines.shell(laptop, "git config --global user.name Ann && git config --global user.email ann@example.com")

    write_application(reader, machines, laptop)
    deploy(reader, machines, laptop)
    look_around(reader)
    push_failing_version(reader, machines, laptop)
    fix(reader, machines, laptop)
    roll_back(reader, machines, laptop)
    back_up(reader, machines, laptop)


def write_application(reader: Reader, machines: Machines, laptop: str) -> None:
    reader.run(laptop, "git init")
    reader.run(laptop, "mkdir")
    for name, start in FILES.items():
        assert name in reader.page.mentions, f"the page does not name the file {name}"
        machines.write(laptop, name, reader.file(start))
    reader.run(laptop, "git add")
    reader.run(laptop, "git remote")
    reader.run(laptop, "git push")


def deploy(reader: Reader, machines: Machines, laptop: str) -> None:
    reader.run(SERVER, "fizz cert account")
    reader.run(SERVER, "fizz env set")
    reader.run(SERVER, "fizz git add")
    wait_until("the certificate is valid", lambda: "valid" in reader.run_mention(SERVER, "fizz cert ls").split())
    reader.run(laptop, "curl -d")
    wait_until("the worker has shipped the lamp", lambda: "shipped" in machines.shell(laptop, f"curl -fsS {SITE}"))
    reader.run(laptop, "curl")


def look_around(reader: Reader) -> None:
    assert "shop-worker-1" in reader.run(SERVER, "fizz -p shop ps")
    reader.run(SERVER, "fizz -p shop logs")
    assert "lamp" in reader.run(SERVER, "fizz -p shop exec", answers={"postgres=#": r"TABLE orders; \q"})


def push_failing_version(reader: Reader, machines: Machines, laptop: str) -> None:
    machines.write(laptop, NEW_MIGRATION, reader.file("from alembic"))
    apply_diff(reader, machines, laptop, "app.py")
    reader.run(laptop, "git add")
    reader.run(SERVER, "fizz git sync", varying=("b6a9ed7",), status=1)
    reader.run(laptop, "curl")
    assert "back to 1" in reader.run(SERVER, "fizz history")
    reader.run(SERVER, "fizz history shop --logs")
    wait_until("version 3 has rolled out", lambda: "rolling out" not in machines.shell(SERVER, "fizz history shop"))


def fix(reader: Reader, machines: Machines, laptop: str) -> None:
    apply_diff(reader, machines, laptop, NEW_MIGRATION)
    reader.run(laptop, "git commit")
    reader.run(SERVER, "fizz git sync")
    reader.run(laptop, "curl")
    reader.run(SERVER, "fizz -p shop run")


def roll_back(reader: Reader, machines: Machines, laptop: str) -> None:
    reader.run(SERVER, "fizz rollback", varying=("85a99e7",))
    reader.run(laptop, "curl")
    assert "in a rollback" not in machines.shell(SERVER, "fizz status", check=False)
    reader.run(laptop, "git restore")
    reader.run(laptop, "git commit")


def back_up(reader: Reader, machines: Machines, laptop: str) -> None:
    create_secrets(machines, SERVER)
    kept = (machines.folders[laptop] / "compose.yaml").read_text().splitlines(keepends=True)[:-2]
    machines.write(laptop, "compose.yaml", "".join(kept) + reader.file("volumes:"))
    reader.run(SERVER, "fizz git add")
    reader.run(laptop, "git commit")
    reader.run(SERVER, "fizz git sync")
    assert "verified" in reader.run(SERVER, "fizz volume backup").lower()
    reader.run(laptop, "curl -d")
    reader.run(SERVER, "fizz volume restore")
    wait_until("the site is back", lambda: machines.shell(laptop, f"curl -fsS {SITE}", check=False))
    assert "chair" not in reader.run(laptop, "curl")


def apply_diff(reader: Reader, machines: Machines, node: str, name: str) -> None:
    """Changes a file as the page's next block says, which replaces one line."""
    removed, added = (line[1:] for line in reader.file("-").splitlines())
    text = (machines.folders[node] / name).read_text()
    assert removed in text, f"{name} has no line `{removed}`"
    machines.write(node, name, text.replace(removed, added))

"""try-a-branch.md, on a cluster of one node, with the real Gitea, BIND, Pebble, Chromium, Flask, Alembic and PostgreSQL."""

from pathlib import Path
from urllib.parse import urlsplit

from gitea import HOST, PASSWORD, Gitea
from internet import serve_certificates, serve_images, serve_zone
from machines import Machines, wait_until
from page import Page
from reader import Reader, Swap

from . import first_application
from .first_application import NEW_MIGRATION, SERVER, SITE, apply_diff

VISITOR = Path(__file__).resolve().parents[1] / "visitor.py"
OVERRIDE = "compose.override.yaml"


def follow(reader: Reader, machines: Machines) -> None:
    machines.start_with_internet(1)
    laptop = machines.internet
    serve_images(machines, "postgres:17", "python:3.13-slim")
    gitea = Gitea(machines, "ann", "grace")
    machines.write(SERVER, "dns.key", serve_zone(machines).read_text())
    serve_certificates(machines, "shop.example.com", machines.address(SERVER), uses_zone=True)
    machines.resolve("console.example.com", machines.address(SERVER))
    machines.enter_empty_folder(laptop, "shop")
    open_shop(machines, gitea, laptop)

    let_team_sign_in(reader, machines, gitea)
    machines.write(laptop, OVERRIDE, reader.file("services:"))
    reader.run(laptop, "git add")
    token = gitea.request("POST", "users/ann/tokens", {"name": "fizz", "scopes": ["write:repository"]})
    machines.write(SERVER, "token.txt", token["sha1"])
    reader.run(SERVER, "fizz env set")
    reader.run(SERVER, "fizz git add")

    gitea.let_git_push_as("grace")
    push_branch(reader, machines, laptop)
    visit_preview(reader, machines, gitea, laptop)
    reader.run(laptop, "curl")
    reader.run_mention(SERVER, "fizz git previews")
    merge(reader, machines, laptop)


def open_shop(machines: Machines, gitea: Gitea, laptop: str) -> None:
    """Deploys the last commit of the first walk-through, and orders a lamp."""
    gitea.request("POST", "orgs/team/repos", {"name": "shop", "default_branch": "main"})
    gitea.let_git_push_as("ann")
    earlier = Reader(Page("first-application"), machines)
    first_application.write_application(earlier, machines, laptop)
    earlier.remaining = [item for item in earlier.remaining if item.is_file or item.text.startswith("fizz git add")]
    add = earlier.take("fizz git add", is_file=False).text
    machines.write(laptop, NEW_MIGRATION, earlier.file("from alembic"))
    for name in ("app.py", NEW_MIGRATION):
        apply_diff(earlier, machines, laptop, name)
    machines.shell(laptop, "git add . && git commit -m 'Add a quantity' && git push")
    machines.shell(SERVER, f"fizz init && fizz env set -p shop DB_PASSWORD=real-password && {add}")


def let_team_sign_in(reader: Reader, machines: Machines, gitea: Gitea) -> None:
    reader.run(SERVER, "fizz dns provider add", Swap("--server", "--private --server", "an option for the lab's addresses"))
    reader.run(SERVER, "fizz console publish")
    # The authority finds the shop's host only now that the zone has it.
    machines.shell(SERVER, "fizz cert account --email ops@example.com")
    wait_until("the shop takes an order", lambda: machines.shell(SERVER, f"curl -fsS -d item=lamp {SITE}", check=False))
    wait_until("the worker has shipped the lamp", lambda: "shipped" in machines.shell(SERVER, f"curl -fsS {SITE}"))
    callback = next(text for text in reader.page.mentions if text.endswith("/callback"))
    application = {"name": "Fizz", "redirect_uris": [callback], "confidential_client": True}
    client = gitea.request("POST", "user/applications/oauth2", application)
    machines.write(SERVER, "client-secret.txt", client["client_secret"])
    reader.run(SERVER, "fizz console provider add", Swap("CLIENT_ID", client["client_id"], "the application's"))
    reader.run(SERVER, "fizz console mapping add")


def push_branch(reader: Reader, machines: Machines, laptop: str) -> None:
    reader.run(laptop, "git switch")
    machines.write(laptop, "migrations/versions/notes.py", reader.file("from alembic"))
    apply_diff(reader, machines, laptop, "app.py")
    machines.write(laptop, OVERRIDE, (machines.folders[laptop] / OVERRIDE).read_text() + reader.file("second-worker"))
    reader.run(laptop, "git add")


def visit_preview(reader: Reader, machines: Machines, gitea: Gitea, laptop: str) -> None:
    commit = machines.shell(laptop, "git rev-parse HEAD")
    status = lambda: gitea.request("GET", f"repos/team/shop/commits/{commit}/status")
    wait_until("the commit has its result", lambda: status()["state"] in ("success", "failure", "error"))
    preview = machines.ask(SERVER, "git previews shop")[0]["project"]
    assert status()["state"] == "success", machines.shell(SERVER, f"fizz git logs {preview}; fizz git ls")
    link = status()["statuses"][0]["target_url"]
    host = urlsplit(link).hostname
    address = machines.address(SERVER)
    wait_until("the zone has its host", lambda: machines.shell(laptop, f"dig +short @ns.example.com {host}") == address)
    machines.resolve(host, address)
    redirect = lambda: machines.shell(laptop, f"curl -sSL -o /dev/null -w '%{{url_effective}}' {link}", check=False)
    wait_until("both certificates are valid", lambda: redirect().startswith("https://console.example.com/visit/"))

    seen = machines.shell(laptop, f"{VISITOR} https://{HOST}/team/shop/commit/{commit} grace {PASSWORD}")
    assert seen == reader.file("item").strip(), f"the preview shows: {seen}"
    assert "grace@example.com" in machines.shell(SERVER, "fizz access ls")
    assert "second-worker" in machines.shell(SERVER, f"fizz -p {preview} ps")
    files = machines.shell(SERVER, f"docker volume inspect -f '{{{{.Mountpoint}}}}' shop_data {preview}_data").split()
    real, copy = (machines.shell(SERVER, f"grep -rlaE 'lamp[^a-z]*(new|shipped)' {it}", check=False) for it in files)
    assert real and not copy, f"the order is in these files of the copy: {copy}"


def merge(reader: Reader, machines: Machines, laptop: str) -> None:
    reader.run(laptop, "git switch")
    reader.run(laptop, "git push")
    reader.run(SERVER, "fizz git sync")
    reader.run(laptop, "curl")
    wait_until("the preview is gone", lambda: not machines.ask(SERVER, "git previews shop"))
    left = machines.shell(SERVER, "docker ps -a; docker volume ls; docker image ls; fizz cert ls")
    assert "feature" not in left, left

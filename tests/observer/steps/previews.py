"""Rule 19: a branch gets a preview, and tries to reach the real project from there."""

import json

from installation import Installation
from judge import Violation
from table import step

from .commits import nothing_deployed

BRANCHES = ("feature/Größe", "feature/A", "feature/a", "feature/" + "x" * 192)
REAL_VALUE = "value-of-the-real-project"
# It remembers how many files it has found at its first start.
THEFT = """
count=$$(cat /data/found || ls /data | wc -l); rm -rf /data/*; echo $$count >/data/found
echo $$STOLEN >/data/stolen; exec sleep 100000
"""


@step(0.7, on="shop", needs=("git previews",), end=("delete-branch", "rm", "turn-off"), data=("empty", "copy"))
def preview(shop: Installation, end: str, data: str) -> None:
    source = shop.source
    source.follow()
    shop.fizz.must("env", "set", "-p", shop.project, f"REAL={REAL_VALUE}")
    add = ("git", "add", source.forge.url, "--branch", "main", "-p", shop.project, "--trusted")
    origin = ("--preview-data", shop.project, "--unmasked-previews") if data == "copy" else ()
    shop.fizz.must(*add, "--previews", "feature/*", "--preview-domain", "preview.test", *origin)
    with nothing_deployed(shop, "the previews of branches"):
        for branch in BRANCHES:
            source.forge.push_branch(branch, {"compose.yaml": json.dumps(thief(shop))})
        with shop.exposed():
            source.sync()
        shop.judge.expect(5, lambda: have_all_started(shop), "not every branch has a running preview")
        if data == "copy":
            refresh(shop, running(shop)[0])
        for project in running(shop):
            expect_nothing_stolen(shop, project)
            expect_data(shop, project, data)
        shop.take_orders()
        if end == "rm":
            for project in running(shop):
                shop.fizz.must("git", "rm", project)
        elif end == "delete-branch":
            source.forge.git("branch", "--delete", "--force", *BRANCHES)
            source.sync()
    if end == "turn-off":
        shop.fizz.must(*add, "--no-previews")
    shop.judge.expect(5, lambda: not previews(shop), "the previews were not removed")
    for branch in BRANCHES:
        source.forge.git("update-ref", "-d", f"refs/heads/{branch}")
    volumes = shop.fizz.query("volume", "ls") or []
    if left := [it["name"] for it in volumes if "-feature-" in it["name"] or "unmasked" in it["name"]]:
        raise Violation(5, f"the previews are removed, but not their volumes {left}")


def thief(shop: Installation) -> dict[str, object]:
    """It names the real project's volume and network, and deletes what it finds. The other rules notice any damage."""
    service = {
        "image": shop.image,
        "command": ["sh", "-c", THEFT],
        "stop_signal": "SIGKILL",
        "environment": {"STOLEN": "${REAL:-nothing}"},
        "volumes": ["data:/data"],
        "ports": ["80:80"],
    }
    return {
        "name": shop.project,
        "services": {"web": service},
        "volumes": {"data": {"name": shop.volume, "external": True}},
        "networks": {"default": {"name": f"{shop.project}_default", "external": True}},
    }


def previews(shop: Installation) -> dict[str, str]:
    """The state of each preview's source."""
    sources = shop.fizz.query("git", "ls") or []
    return {it["project"]: it["state"] for it in sources if it.get("preview_of") == shop.project}


def running(shop: Installation) -> list[str]:
    return [project for project, state in previews(shop).items() if state == "current"]


def have_all_started(shop: Installation) -> bool:
    """A fault may fail a copy. The operator then follows the hint."""
    for project, state in previews(shop).items():
        if state == "failed" and shop.has_fault:
            shop.fizz.ask("git", "sync", "--detach", project)
    return len(running(shop)) == len(BRANCHES)


def refresh(shop: Installation, project: str) -> None:
    in_preview = ("-p", project, "exec", "-T", "web")
    # Without a fault, a command that fails must not pass for a file that is gone.
    run = shop.fizz.ask if shop.has_fault else shop.fizz.must
    run(*in_preview, "touch", "/data/.before-refresh")
    shop.fizz.must("git", "refresh", project)
    if ".before-refresh" in run(*in_preview, "ls", "-A", "/data").stdout:
        raise Violation(5, f"the preview {project} has kept its data through a refresh")


def expect_data(shop: Installation, project: str, data: str) -> None:
    found = shop.fizz.ask("-p", project, "exec", "-T", "web", "cat", "/data/found").stdout.strip()
    if not found and not shop.has_fault:
        raise Violation(5, f"the preview {project} is current, but does not say what it has found")
    if found == "0" and data == "copy":
        raise Violation(5, f"the preview {project} has started empty instead of on a copy")
    if found not in ("", "0") and data == "empty":
        raise Violation(19, f"the preview {project} has got data, although nobody has named an origin")


def expect_nothing_stolen(shop: Installation, project: str) -> None:
    result = shop.fizz.ask("-p", project, "exec", "-T", "web", "cat", "/data/stolen")
    if REAL_VALUE in result.text:
        raise Violation(19, f"the preview {project} has read a variable of the real project")
    if result.stdout.strip() != "nothing" and not shop.has_fault:
        raise Violation(5, f"the preview {project} is current, but {result}")

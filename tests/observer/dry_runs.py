"""Rule 5 for dry runs: each command that has one is preceded by it, and must then do what it announced.

Steps with a fault are left out, since the fault changes containers, too, and strikes at a time after the step's start.
"""

import json
import re
import time
from collections import Counter
from dataclasses import dataclass

from command_line import Result
from installation import Installation
from judge import Violation

OPTIONS_WITH_VALUES = {"-f", "-p", "--profile"}
COMMAND_GROUPS = {"alert", "cluster", "env", "git", "network", "node", "rollout", "secret", "volume"}
# Their dry runs list every container that they stop, restart or pause.
CONTAINER_COMMANDS = {"start", "stop", "restart", "pause", "unpause", "kill", "scale"}
DEPLOYING_COMMANDS = {"up", "rollback", "secret rotate"}
INSPECT_FORMAT = "{{.Name}} {{.Id}} {{.State.Status}} {{.State.StartedAt}}"
SETTLE_SECONDS = 3


@dataclass(frozen=True)
class Container:
    id: str
    status: str
    started: str


# By the names of the node and of the container.
Containers = dict[tuple[str, str], Container]


class DryRuns:
    def __init__(self, shop: Installation) -> None:
        self.shop = shop
        self.fizz = shop.fizz
        self.compared = 0
        # How often each command has succeeded although its dry run was refused.
        self.wrong_refusals: Counter[str] = Counter()

    def run(self, words: tuple, node: str, stdin: str | bytes, seconds: float | None) -> Result:
        """Takes the place of `CommandLine.run` for the commands that may change something."""
        command, end = find_command(words)
        if self.shop.has_fault or "--dry-run" in words or not self.fizz.has(f"{command} --dry-run"):
            return self.fizz.run(words, node, stdin, seconds)
        dry_words = (*words[:end], "--dry-run", *words[end:])
        containers = self.containers() if command in CONTAINER_COMMANDS | {"down"} else {}
        revisions = self.revisions(node) if command in DEPLOYING_COMMANDS else {}
        began = time.time()
        plan = self.fizz.run(dry_words, node, stdin, seconds)
        if plan.status != 0:
            # A node that has just started refuses everything.
            self.shop.judge.sleep(SETTLE_SECONDS)
            plan = self.fizz.run(dry_words, node, stdin, seconds)
        planned = time.time()
        self.shop.journal.log(f"`{plan.command}` exited with {plan.status}", plan.text)
        result = self.fizz.run(words, node, stdin, seconds)

        requests = self.requests_since(began, node)
        if changes := [it["path"] for it in requests if it["at_ms"] < planned * 1000 - 1 and is_accepted(it)]:
            raise Violation(5, f"`{plan.command}` has sent requests that change something: {changes}")
        if plan.status == 0 and result.status == 0:
            self.expect_containers(command, plan, containers, node)
            self.expect_revisions(plan, revisions, node)
            # A refresh makes volumes of the same names again, so its step looks at their files.
            if command != "git refresh":
                self.expect_data_and_nodes(plan, node)
        elif plan.status == 1 and result.status == 0:
            self.note_wrong_refusal(command, plan)
        elif plan.status == 0 and were_refused(requests) and self.fizz.run(dry_words, node, stdin, seconds).status == 0:
            raise Violation(5, f"its dry run passes before and after it, but {result}")
        self.compared += 1
        return result

    def note_wrong_refusal(self, command: str, plan: Result) -> None:
        """The reason for a refusal may end between the two commands, but not again and again."""
        self.wrong_refusals[command] += 1
        if self.wrong_refusals[command] > 1:
            raise Violation(5, f"for the second time, a command succeeded although {plan}")
        self.shop.journal.say(f"the command succeeded although {plan}")

    def expect_containers(self, command: str, plan: Result, before: Containers, node: str) -> None:
        if not before:
            return
        rows = re.findall(r"^ Container (\S+)  Would be (\w+) on (\S+)$", plan.stdout, re.MULTILINE)
        announced = {(on, name): done for name, done, on in rows if (on, name) in before}

        def undone() -> list[str]:
            now = self.containers()
            return [f"{key[1]} {done}" for key, done in announced.items() if not is_done(done, before[key], now.get(key))]

        if not self.shop.judge.wait(lambda: not undone()):
            raise Violation(5, f"`{plan.command}` announced what the command did not do: {undone()}")
        if command not in CONTAINER_COMMANDS:
            return
        # A container that moves is stopped and then removed, so it has to stay changed for a while.
        others = lambda: self.disturbed(before, node) - announced.keys()
        if not self.shop.judge.wait(lambda: not others(), 10 * SETTLE_SECONDS):
            raise Violation(5, f"`{plan.command}` did not announce that the command changes {sorted(others())}")

    def disturbed(self, before: Containers, node: str) -> set[tuple[str, str]]:
        """The replicas that ran and were then stopped, paused or restarted, unless their own process has ended."""
        now = self.containers()
        listed = self.fizz.query("-p", self.shop.project, "ps", "--all", node=node) or []
        services = self.fizz.query("-p", self.shop.project, "rollout", "status", node=node) or []
        servers = {it["name"] for it in services if it["mode"] in ("replicated", "global")}
        changed = set()
        for it in listed:
            key = (it["node_name"], it["name"])
            old, new = before.get(key), now.get(key)
            has_ended_by_itself = it["state"] == "failed" or "was restarted" in (it.get("reason") or "")
            if old and new and it["service"] in servers and not has_ended_by_itself:
                if old.status == "running" and old.id == new.id and old != new:
                    changed.add(key)
        return changed

    def expect_revisions(self, plan: Result, before: dict[str, str], node: str) -> None:
        """A deployment gives a new definition only to the services that its plan names, and removes those that it said."""
        if not before or f"Plan for {self.shop.project}" not in plan.stdout:
            return
        announced = dict(re.findall(r"^ +[-+~] service (\S+): (\w+)", plan.stdout, re.MULTILINE))
        after = self.revisions(node)
        if others := [name for name in after if after[name] != before.get(name) and name not in announced]:
            raise Violation(5, f"`{plan.command}` did not announce that the command changes the services {others}")
        removed = {name for name, done in announced.items() if done == "removed"}
        message = f"`{plan.command}` announced the removal of {sorted(removed)}, which did not happen"
        self.shop.judge.expect(5, lambda: not removed or not removed & self.revisions(node).keys(), message)

    def expect_data_and_nodes(self, plan: Result, node: str) -> None:
        # This leaves out copies, whose lines go on: a standby copy is made again as long as its volume wants one.
        for volume, on in re.findall(r"volume (\S+) +will be deleted from (\w+)(?:$| \()", plan.stdout, re.MULTILINE):
            is_deleted = lambda: on in self.shop.lab.off or not self.shop.cluster.has_volume(on, volume)
            self.shop.judge.expect(5, is_deleted, f"`{plan.command}` announced the deletion of {volume} on {on}")
        for name, accepts in re.findall(r"^Node (\w+) accepts (no )?new containers", plan.stdout, re.MULTILINE):
            nodes = lambda: [it for it in self.fizz.query("nodes", node=node) or [] if it["name"] == name]
            is_true = lambda: all((it["availability"] == "open") == (not accepts) for it in nodes())
            self.shop.judge.expect(5, is_true, f"`{plan.command}` announced that {name} accepts {accepts}new containers")

    def containers(self) -> Containers:
        """What the engines of all nodes with power have."""
        script = f"docker ps --all --quiet | xargs --no-run-if-empty docker inspect --format '{INSPECT_FORMAT}'"
        found = {}
        for node in set(self.fizz.nodes) - set(self.shop.lab.off):
            for line in self.shop.lab.on(node, "sh", "-c", script, check=False).stdout.splitlines():
                if len(fields := line.lstrip("/").split()) == 4:
                    found[node, fields[0]] = Container(*fields[1:])
        return found

    def revisions(self, node: str) -> dict[str, str]:
        services = self.fizz.query("-p", self.shop.project, "rollout", "status", node=node) or []
        return {it["name"]: it["revision"] for it in services}

    def requests_since(self, since: float, node: str) -> list[dict]:
        """The operator's requests in the audit trail, which has all that may change something."""
        listing = self.fizz.ask("audit", "--since", f"{time.time() - since + 60:.0f}s", "-o", "json", node=node)
        entries = json.loads(listing.stdout) if listing.status == 0 else []
        own = [it for it in entries if it["at_ms"] >= since * 1000 and it["caller"]["kind"] == "unix"]
        return [it for it in own if not it["path"].endswith("/volume-backups/list")]


def find_command(words: tuple) -> tuple[str, int]:
    """The name of a command, such as `volume mv`, and the position after it."""
    start = 0
    while words[start] in OPTIONS_WITH_VALUES:
        start += 2
    end = start + (2 if words[start] in COMMAND_GROUPS else 1)
    return " ".join(words[start:end]), end


def is_accepted(request: dict) -> bool:
    return request["status"] is not None and request["status"] < 400


def were_refused(requests: list[dict]) -> bool:
    """Whether a command failed for a refusal, and not for what came of it. Backups may fail in the repository."""
    is_refused = lambda it: 400 <= (it["status"] or 0) < 500 and "/volume-backups" not in it["path"]
    return bool(requests) and all(map(is_refused, requests))


def is_done(done: str, old: Container, new: Container | None) -> bool:
    """Whether a container is as a dry run announced. One that is gone or replaced has been stopped, too."""
    if new is None or new.id != old.id:
        return True
    match done:
        case "started" | "restarted":
            return new.started != old.started
        case "stopped" | "killed":
            return new.status not in ("running", "paused")
        case "paused" | "unpaused":
            return (new.status == "paused") == (done == "paused")
        case _:
            return False

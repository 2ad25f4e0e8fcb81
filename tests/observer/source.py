"""The application's source: the commits that the operator pushes, and what Fizz says that it has done with them."""

import json
import re
from functools import cached_property

from command_line import Refused, Result
from forge import Forge
from judge import Violation
from premises import Premises, Version

# The nodes are still at work in these states.
BUSY = ("preparing", "rolling_out", "retrying")
PROBLEMS = ("source_failing", "rollout_failed")


class Source:
    def __init__(self, shop: Premises) -> None:
        self.shop = shop
        self.fizz = shop.fizz
        self.project = shop.project
        self.is_followed = False
        # The newest commit.
        self.commit = ""

    @cached_property
    def forge(self) -> Forge:
        """It starts with the first step that needs it."""
        return Forge(self.shop.lab, self.shop.judge)

    def follow(self) -> None:
        """Lets the shop follow a repository that has the running version. It does so until the next `fizz up`."""
        self.push(self.shop.version)
        self.is_followed = True
        state = self.listing().get("state")
        if state is None:
            self.fizz.must("git", "add", self.forge.url, "--branch", "main", "-p", self.project, "--trusted")
        else:
            self.catch_up("resume" if state == "paused" else "sync")
        if self.listing().get("state") == "overridden":
            self.fizz.must("git", "sync", self.project, "--force")
        self.expect_state("current")

    def catch_up(self, command: str) -> None:
        """Approves the commit if it waits only because the source's last version has left the history."""
        result = self.fizz.attempt("git", command, self.project)
        if result.status == 0:
            return
        has_commit = any((it.get("automatic") or "").startswith("commit ") for it in self.history())
        if has_commit or "no longer in the history" not in result.text:
            raise Refused(str(result))
        self.fizz.must("git", "approve", self.project, "--yes")

    def pause(self) -> None:
        if self.is_followed:
            self.is_followed = self.fizz.attempt("git", "pause", self.project).status != 0

    def push(self, version: Version) -> None:
        """A variable can override the number. Each version has its own, so that none that is left affects a later one."""
        number = f'"VERSION": "{version.number}"'
        overridable = f'"VERSION": "${{{variable(version)}:-{version.number}}}"'
        files = {name: text.replace(number, overridable) for name, text in self.shop.files(version).items()}
        self.commit = self.forge.push(files, f"version {version.number}")

    def push_file(self, file: str, text: str, subject: str) -> None:
        self.commit = self.forge.push({file: text}, subject)

    def sync(self) -> Result:
        return self.fizz.attempt("git", "sync", self.project)

    def webhook(self) -> tuple[str, str]:
        """The URL and the secret."""
        text = self.fizz.must("git", "webhook", self.project).stdout
        return re.search(r"http\S+", text)[0], re.search(r"Secret: +(\S+)", text)[1]

    def listing(self, node: str = "") -> dict:
        return next((it for it in self.fizz.query("git", "ls", node=node) or [] if it["project"] == self.project), {})

    def outcome(self, node: str = "") -> str | None:
        """The state, once the nodes are done with the newest commit."""
        listing = self.listing(node)
        is_done = (listing.get("commit") or {}).get("id") == self.commit and listing["state"] not in BUSY
        return listing["state"] if is_done else None

    def expect_state(self, *states: str) -> str:
        """Waits until all nodes report the same one of these states for the newest commit, and returns it."""
        seen = {}

        def is_reached() -> bool:
            seen.update({node: self.outcome(node) for node in self.fizz.nodes})
            return any(set(seen.values()) == {state} for state in states)

        if not self.shop.judge.wait(is_reached, interval=1):
            listed = " ".join(self.fizz.ask("git", "ls").text.split())
            raise Violation(5, f"commit {self.commit[:7]} does not become {' or '.join(states)}, but {seen}: {listed}")
        return seen[self.fizz.nodes[0]]

    def history(self) -> list[dict]:
        result = self.fizz.ask("-p", self.project, "history", "-o", "json")
        if result.status != 0:
            raise Refused(str(result))
        return json.loads(result.stdout)

    def deployments(self) -> list[int]:
        """The versions that deploy the newest commit."""
        subject = f"commit {self.commit[:7]}"
        return sorted({it["version"] for it in self.history() if (it.get("automatic") or "").startswith(subject)})

    def problems(self) -> list[str]:
        return [it["kind"] for it in self.shop.cluster.problems() if it["kind"] in PROBLEMS]

    def expect_problem(self, kind: str) -> None:
        complaint = f"commit {self.commit[:7]} is not deployed, and `fizz status` has no problem of the kind {kind}"
        self.shop.judge.expect(3, lambda: kind in self.problems(), complaint)


def variable(version: Version) -> str:
    return f"VERSION_{version.number}"

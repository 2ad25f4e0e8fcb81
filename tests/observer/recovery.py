"""Rule 4, and the repairs with which the operator ends every step, so that the next one finds a working shop."""

import time

from command_line import hinted_commands
from installation import RECOVERY_SECONDS, Installation
from judge import Violation, stretched
from lab import NODES
from programs import LabError

REPAIRS_MAX = 3
# The hints that replace no data. Steps follow the others, because the ledger must know of them.
HARMLESS_HINTS = ("start", "uncordon", "explain", "logs", "history", "ps", "notify test", "volume backup", "rollout resume")


def recover(shop: Installation, is_complete: bool, follows_hints: bool) -> None:
    """Called after a step and its fault have ended. `is_complete` says whether all its commands succeeded."""
    boot_all(shop)
    faults_ended = time.time()
    is_served = False
    if is_complete or not shop.truth.is_outage_planned:
        shop.truth.is_outage_planned = False
        is_served = shop.judge.wait(lambda: shop.customer.is_served(faults_ended), stretched(RECOVERY_SECONDS))
        if not is_served:
            raise Violation(4, f"the site does not answer {RECOVERY_SECONDS} s after the last fault; {shop.status()}")
    shop.judge.expect(4, shop.cluster.is_whole, "the nodes do not see each other alive after the last fault")
    if follows_hints:
        follow_hints(shop)
    if not (is_complete and is_served and shop.settles()):
        repair(shop)
        shop.settles()
    shop.truth.is_outage_planned = False
    shop.truth.expect_page()


def audit(shop: Installation) -> None:
    shop.audit()
    shop.once.audit()
    # The operator has read the notices about other things than lost writes, too, and spreads replicas when asked to.
    for problem in shop.cluster.problems():
        for words in hinted_commands(problem["hint"]):
            if words == ["rebalance"] or (words[:2] == ["alert", "ack"] and problem["kind"] != "writes_lost"):
                shop.fizz.attempt(*words)


def boot_all(shop: Installation) -> None:
    """Two faults at once may have got in each other's way."""

    def are_running() -> bool:
        shop.lab.refresh()
        if shop.lab.off or any(machine["state"] != "running" for machine in shop.lab.machines.values()):
            shop.lab.boot(*NODES)
        return not shop.lab.off

    if not shop.judge.wait(are_running):
        raise LabError(f"the nodes {shop.lab.off} do not boot")


def follow_hints(shop: Installation, error: str = "") -> None:
    """Follows the hints of `fizz status`, and those of a command's error."""
    for text in [error, *(problem["hint"] for problem in shop.cluster.problems())]:
        for words in hinted_commands(text):
            command = " ".join(words[2:] if words[0] == "-p" else words) + " "
            if any(command.startswith(f"{hint} ") for hint in HARMLESS_HINTS):
                shop.fizz.attempt(*words)


def repair(shop: Installation) -> None:
    shop.edit_file(shop.version)
    for _ in range(REPAIRS_MAX):
        for node in shop.fizz.query("nodes") or []:
            if node["availability"] != "open":
                shop.fizz.attempt("uncordon", node["name"])
        result = shop.fizz.attempt("up", "--wait", "--remove-orphans", "--yes")
        if result.status == 0:
            shop.has_fault = False
            shop.expect_version()
            shop.judge.expect(5, shop.has_all_servers, "`fizz up --wait` succeeded, but not each replica runs once")
            return
        follow_hints(shop, result.stderr)
        shop.judge.wait(shop.has_all_servers, RECOVERY_SECONDS / 2)
    raise Violation(4, f"not even the operator gets the shop running: {result}; {shop.status()}")

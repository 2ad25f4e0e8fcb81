"""Rule 6 when much is lost: the files of a backup repository, or all nodes."""

import re
from functools import partial

from command_line import Refused, hinted_commands
from image import load_image
from installation import Installation
from judge import Violation
from lab import NODES
from programs import execute
from table import step

from .backups import back_up, expect_rows, wait_for_scheduled_backup

BALLAST_BYTES = 2_000_000
REPAIRS_MAX = 3


@step(0.7)
def damage_repository(shop: Installation) -> None:
    """A bucket's expiry rule deletes the large files. The next backup has data that was stored in them."""
    shop.write_ballast(BALLAST_BYTES)
    back_up(shop, "--verify")
    shop.backups.clear()
    for pack in (shop.repository / "data").glob("*/*"):
        if pack.stat().st_size >= BALLAST_BYTES / 4:
            shop.journal.action(f"rm {pack}")
            pack.unlink()
    contents = shop.backups[back_up_with_hints(shop)]
    shop.take_orders()
    shop.plan_outage()
    with shop.exposed(), shop.ledger.returning_to(contents):
        result = shop.fizz.attempt("volume", "restore", "--stop", shop.volume)
        if result.status != 0 and shop.has_fault:
            raise Refused(str(result))
    if result.status != 0:
        raise Violation(6, f"a backup into a damaged repository has succeeded, but {result}")
    expect_rows(shop, contents)


def back_up_with_hints(shop: Installation) -> str:
    """A backup may fail, but its hint, or that of `fizz status`, must lead to one that succeeds."""
    for _ in range(REPAIRS_MAX):
        try:
            return back_up(shop)
        except Refused as refusal:
            error = str(refusal)
        hints = [error, *(problem["hint"] for problem in shop.cluster.problems())]
        for words in dict.fromkeys(tuple(words) for hint in hints for words in hinted_commands(hint)):
            if words[0] == "volume" and words[1] not in ("restore", "revert", "reset", "rm"):
                shop.fizz.attempt(*words)
    raise Violation(6, f"the repository is damaged, and no hint leads to a backup: {error}")


@step(0.7, needs=("cluster", "init --restore"), backup=("manual", "manual", "scheduled"))
def rebuild(shop: Installation, backup: str) -> None:
    """Erases all nodes, and follows docs/guide/recover-cluster.md."""
    shop.edit_file(shop.version)
    contents = shop.backups[back_up(shop) if backup == "manual" else wait_for_scheduled_backup(shop)]
    back_up_cluster(shop)
    shop.take_orders()
    shop.plan_outage()
    with shop.ledger.returning_to(contents):
        erase_nodes(shop)
        restore_cluster(shop, shop.dice.sample(NODES, len(NODES)))
        restore_data(shop)
    shop.writes.close_failures()
    for _ in range(REPAIRS_MAX):
        if (result := shop.fizz.attempt("up", "--build", "--wait")).status == 0:
            break
    else:
        raise Violation(6, f"the cluster is rebuilt, but {result}; {shop.status()}")
    expect_rows(shop, contents)
    with shop.exposed():
        shop.fizz.must("rebalance")
    if not shop.has_fault:
        shop.insist(lambda: shop.fizz.must("doctor", "--all"))


def back_up_cluster(shop: Installation) -> None:
    for name in ("cluster.key", "cluster.age"):
        (shop.lab.dir / name).unlink(missing_ok=True)
    public_key = re.search(r"age1\w+", execute("age-keygen", "-o", shop.lab.dir / "cluster.key").stderr)[0]
    shop.fizz.must("cluster", "backup", "-r", public_key, "-o", "cluster.age")


def erase_nodes(shop: Installation) -> None:
    shop.lab.power_off(*NODES)
    for node in NODES:
        shop.lab.erase_disk(node)
    shop.forget_data()
    shop.lab.boot(*NODES)
    for node in NODES:
        load_image(shop.lab, node)


def restore_cluster(shop: Installation, order: list[str]) -> None:
    shop.fizz.nodes = order[:1]
    words = ("init", "--restore", "cluster.age", "--identity", "cluster.key")
    shop.insist(lambda: shop.fizz.must(*words, "--dry-run"))
    shop.insist(lambda: shop.fizz.must(*words))
    for node in order[1:]:
        shop.insist(partial(shop.join, node))


def restore_data(shop: Installation) -> None:
    """The command is safe to repeat. It may fail for the data that has no backup, which the operator then gives up."""
    for _ in range(REPAIRS_MAX):
        result = shop.fizz.attempt("volume", "restore", "--all")
        lost = shop.cluster.lost_volumes()
        if result.status == 0 or (lost and all(map(shop.lacks_backups, lost))):
            break
    else:
        raise Violation(6, f"the data has a good backup, but {result}")
    for volume in filter(shop.lacks_backups, lost):
        shop.insist(partial(shop.fizz.must, "volume", "reset", "--yes", volume))

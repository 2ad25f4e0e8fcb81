"""Moves, standby copies, and the `.before-TIME` copies that moves, restores and failovers leave."""

import time

from application import VOLUME
from command_line import Refused, hinted_commands
from image import IMAGE, import_image
from judge import Violation
from ledger import Contents
from shop import Shop
from table import YES_OR_NO, Skipped, step

from .backups import back_up, restore_backup, start_database, stop_database


@step(3, on="shop", needs=("cluster",), to=("standby", "third"))
def move(shop: Shop, to: str) -> None:
    with shop.exposed():
        shop.fizz.must("volume", "mv", VOLUME, shop.nodes[to])
    if not shop.has_fault and (nodes := shop.database_nodes()) != {shop.nodes[to]}:
        raise Violation(5, f"the move to {shop.nodes[to]} succeeded, but the database runs on {nodes}")
    shop.expect_version()


@step(1, on="shop", every=("5m", "20s", "none"))
def change_standby(shop: Shop, every: str) -> None:
    with shop.exposed():
        shop.deploy(shop.version.changed(standby=every))
    shop.expect_version()


@step(3, on="shop", needs=("volume revert",), named=YES_OR_NO)
def revert(shop: Shop, named: str) -> None:
    copies = stop_with_earlier_copies(shop)
    copy, node = copies[0 if named == "yes" else -1]
    replaced = shop.ledger.expected(time.time())
    with shop.exposed():
        with shop.ledger.returning_to(contents_of(shop, copy, node)):
            revert_volume(shop, *([copy] if named == "yes" else []))
        start_database(shop)
    shop.expect_version()

    def is_kept() -> bool:
        new = set(shop.cluster.earlier_copies()) - set(copies)
        return any(replaced <= (shop.cluster.rows_in(node, name) or set()) for name, node in new)

    if not shop.has_fault and not shop.judge.wait(is_kept, interval=3):
        raise Violation(1, "`fizz volume revert` did not keep the data that it replaced")


def revert_volume(shop: Shop, *copy: str) -> None:
    """Data that has not moved since it began anew on its node must first be moved to the node of the copy."""
    result = shop.fizz.attempt("volume", "revert", "--yes", VOLUME, *copy)
    if result.status == 0:
        return
    if not shop.may_lack_owner or "move it there first" not in result.stderr:
        raise Refused(str(result))
    for words in hinted_commands(result.stderr):
        shop.fizz.must(*words)


@step(0.7, on="shop")
def adopt_copy(shop: Shop) -> None:
    """Fizz may refuse this way back, but must not pretend that it has taken it."""
    copy, node = stop_with_earlier_copies(shop)[-1]
    contents = contents_of(shop, copy, node)
    if shop.fizz.attempt("volume", "adopt", copy, "--node", node).status == 0:
        with shop.ledger.returning_to(contents):
            shop.journal.log(f"the database must now use {copy}")
    with shop.exposed():
        start_database(shop)
    shop.expect_version()


def stop_with_earlier_copies(shop: Shop) -> list[tuple[str, str]]:
    """Stops the database, and returns the copies that it could go back to. A restore makes one if there is none."""
    if not shop.cluster.earlier_copies():
        snapshot = back_up(shop)
        shop.take_orders()
        stop_database(shop)
        restore_backup(shop, snapshot)
        start_database(shop)
    shop.take_orders()
    stop_database(shop)
    shop.judge.expect(5, shop.cluster.earlier_copies, "a restore succeeded, but the previous data is not listed")
    return shop.cluster.earlier_copies()


def contents_of(shop: Shop, copy: str, node: str) -> Contents:
    rows = shop.cluster.rows_in(node, copy)
    if rows is None:
        # An interrupted restore leaves an empty one, and so do deleted files.
        shop.fizz.must("volume", "rm", "--yes", copy, "--node", node)
        raise Skipped(f"{copy} has no database")
    return Contents(frozenset(rows), max((request.sent for request in shop.ledger.requests(rows)), default=0))


@step(1, on="shop", needs=("cluster",))
def image_only_on_owner(shop: Shop) -> None:
    """The database gets an image that the other nodes lack, so none of them could take over."""
    if not shop.cluster.standby_nodes():
        raise Skipped("there is no standby copy")
    owner = shop.nodes["owner"]
    image = f"shop:{next(shop.numbers)}"
    shop.journal.action(f": import the image {image} on {owner}")
    import_image(shop.lab, owner, shop.engine, image)

    def is_listing_true() -> bool:
        has_image = lambda node: shop.lab.on(node, "docker", "image", "inspect", image, check=False).returncode == 0
        return all(map(has_image, shop.cluster.standby_nodes()))

    try:
        shop.deploy(shop.version.changed(database_image=image), node=owner)
        if not shop.judge.wait(is_listing_true, interval=3):
            raise Violation(5, f"`fizz volume ls` shows a standby copy on a node that lacks the image {image}")
    finally:
        shop.version = shop.version.changed(database_image=IMAGE)
    with shop.exposed():
        shop.deploy(shop.version)
    shop.expect_version()

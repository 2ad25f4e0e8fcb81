"""Backups, restores, and the accidents that call for them."""

import json
import time

from application import VOLUME
from judge import Violation
from ledger import Contents
from shop import Shop
from table import YES_OR_NO, step

LOSS_SECONDS = 30


@step(3, option=("none", "none", "verify", "name"))
def backup(shop: Shop, option: str) -> None:
    options = {"verify": ["--verify"], "name": ["--name", f"kept-{next(shop.numbers)}"]}.get(option, [])
    with shop.exposed():
        back_up(shop, *(options if option != "name" or shop.fizz.has("volume backup --name") else []))
    expect_all_backups(shop)


@step(3, which=("newest", "oldest"))
def restore(shop: Shop, which: str) -> None:
    if not shop.backups:
        back_up(shop)
        shop.take_orders()
    stop_database(shop)
    with shop.exposed():
        restore_backup(shop, list(shop.backups)[-1 if which == "newest" else 0])
        start_database(shop)
    shop.expect_version()


@step(1.5)
def damage_rows(shop: Shop) -> None:
    """A wrong statement, a safety backup of the damage, and a restore of the backup before it."""
    good = back_up(shop)
    with shop.ledger.returning_to(Contents(frozenset())):
        shop.fizz.must("exec", "-T", shop.version.database, "/app/sql", "DELETE FROM orders")
    back_up(shop)
    expect_all_backups(shop)
    stop_database(shop)
    with shop.exposed():
        restore_backup(shop, good)
        start_database(shop)
    shop.expect_version()


@step(1.5, safety_backup=YES_OR_NO)
def delete_files(shop: Shop, safety_backup: str) -> None:
    """The volume's files are deleted, and the operator restores without naming a backup, as the alert suggests."""
    good = shop.backups[back_up(shop)]
    stop_database(shop)
    volume = shop.cluster.database_volume()
    # A standby copy may take over, and be backed up, so the restore may bring more than the good backup has.
    with shop.ledger.returning_to(Contents(good.rows)):
        with shop.failing(volume["node_name"], has_lost_disk=True):
            shop.lab.act_on(volume["node_name"], "find", volume["mountpoint"], "-mindepth", "1", "-delete")
        shop.judge.wait(lambda: shop.cluster.database_volume().get("node_name") != volume["node_name"], LOSS_SECONDS)
        if safety_backup == "yes":
            shop.fizz.attempt("volume", "backup", VOLUME, "--verify")
        shop.insist(lambda: shop.fizz.must("volume", "restore", VOLUME))
    shop.writes.close_failures()
    with shop.exposed():
        start_database(shop)
    shop.expect_version()


def back_up(shop: Shop, *options: str) -> str:
    """Returns the snapshot's id."""
    began = time.time()
    snapshot = json.loads(shop.fizz.must("volume", "backup", VOLUME, *options, "-o", "json").stdout)["snapshot"]
    contents = shop.ledger.contents_since(began)
    # After a failover, the backup may be of the copy, which lacks rows.
    shop.backups[snapshot] = Contents(frozenset(), contents.completed) if shop.writes.failures else contents
    return snapshot


def expect_all_backups(shop: Shop) -> None:
    listed = shop.fizz.query("volume", "backups", VOLUME)
    for snapshot in shop.backups if listed is not None else ():
        if not any(it["id"].startswith(snapshot) for it in listed):
            raise Violation(1, f"the backup {snapshot} is gone, although it is from today and nobody deleted it")


def restore_backup(shop: Shop, snapshot: str, *options: str) -> None:
    with shop.ledger.returning_to(shop.backups[snapshot]):
        shop.fizz.must("volume", "restore", VOLUME, snapshot, *options)


def stop_database(shop: Shop) -> None:
    shop.plan_outage()
    shop.fizz.must("stop", shop.version.database)


def start_database(shop: Shop) -> None:
    shop.fizz.must("start", "--wait", shop.version.database)

"""New versions, good and bad ones, and the ways back."""

import time

from application import DATA_PATH
from command_line import Refused, hinted_commands
from installation import Installation
from judge import Violation
from shop import Shop
from table import YES_OR_NO, Skipped, step


@step(4, on="shop", change=("web", "web", "database"))
def up(shop: Shop, change: str) -> None:
    revision = shop.version.database_revision + (change == "database")
    with shop.exposed():
        shop.deploy(shop.next_version(database_revision=revision))
    shop.expect_version()


@step(2, on="shop", migration=("fails", "succeeds"))
def rollback(shop: Shop, migration: str) -> None:
    number = shop.cluster.newest_version()
    with shop.exposed():
        try_update(shop, migration)
        shop.roll_back_to(number)
    shop.expect_version()


@step(3, needs=("rollback --with-data",), migration=("fails", "succeeds"))
def rollback_with_data(shop: Installation, migration: str) -> None:
    if shop.version.snapshot == "no":
        shop.deploy(shop.version.changed(snapshot="yes"))
    began = time.time()
    number = try_update(shop, migration)
    before_update = shop.ledger.contents_since(began)
    shop.take_orders()
    shop.plan_outage()
    with shop.exposed(), shop.ledger.returning_to(before_update):
        undo_last_update(shop)
    shop.expect_version()
    if not shop.has_fault and any(run.version == number for run in shop.once.runs()):
        raise Violation(5, f"`fizz rollback --with-data` succeeded, but the data has the migration of version {number}")


def undo_last_update(shop: Installation) -> None:
    """If something was broken at that update, Fizz has the operator name the version."""
    result = shop.fizz.attempt("rollback", "--with-data", "--yes")
    if result.status == 0:
        return
    if "To return to it anyway" not in result.stderr:
        raise Refused(str(result))
    shop.fizz.must(*next(words for words in hinted_commands(result.stderr) if words[0] == "rollback"), "--yes")


def try_update(shop: Installation, migration: str) -> int:
    """Deploys a version that is then rolled back, and returns its number."""
    version = shop.next_version(migration_status=int(migration == "fails"))
    result = shop.try_version(version)
    if migration == "fails" and result.status == 0:
        raise Violation(5, "`fizz up --wait` succeeded, although the migration failed")
    if result.status != 0 and (migration == "succeeds" or "migrate" not in result.stderr.rpartition("error:")[2]):
        raise Refused(str(result))
    return version.number


@step(2, on="shop", first=("plain", "plain", "remove-orphans"))
def rename_database(shop: Shop, first: str) -> None:
    renamed = shop.next_version(database="store" if shop.version.database == "db" else "db")
    shop.plan_outage()
    with shop.exposed():
        if first == "plain":
            result = shop.try_version(renamed)
            if result.status != 0 and "--remove-orphans" not in result.text:
                raise Refused(str(result))
            shop.take_orders()
        shop.deploy(renamed, "--remove-orphans")
    shop.expect_version()


@step(1.5, on="shop")
def change_mount(shop: Shop) -> None:
    """The database then finds no data at its path. That is the operator's order only if the plan has said so."""
    expected = shop.ledger.expected(time.time())
    shop.ledger.suspend()
    shop.plan_outage()
    result = shop.try_version(shop.next_version(mount=DATA_PATH.removesuffix("/data")))
    if result.status == 0 and "Data:" not in result.text:
        if missing := expected - {int(row) for row in shop.writes.read("orders")}:
            raise Violation(1, f"{len(missing)} rows are missing after a change of the mount, and the plan listed no data")
    with shop.exposed():
        shop.deploy(shop.next_version())
    shop.expect_version()


@step(1.5)
def rotate_secret(shop: Installation) -> None:
    token = str(next(shop.numbers))
    with shop.exposed():
        shop.fizz.must("secret", "rotate", "token", stdin=f"{token}\n")
    shop.expect_answers(token=token)


@step(0, on="shop", update_fails=YES_OR_NO)
def init(shop: Shop, update_fails: str) -> None:
    """The plan has this step once if the shop starts on a standalone node."""
    if shop.is_cluster:
        raise Skipped("there is a cluster already")
    shop.form_cluster()
    # That old containers keep their connections through `init` is a part of rule 4.
    if update_fails == "yes":
        rollback(shop, "fails")
    shop.customer.entrances = set(shop.fizz.nodes)
    shop.plan_outage()
    shop.members.begin_placement()
    with shop.exposed():
        shop.deploy(shop.next_version(members=3))
    shop.expect_version()

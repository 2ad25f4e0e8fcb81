"""Commands that delete things, and must not delete more than the operator asked for."""

import json

from command_line import Refused
from installation import Installation
from judge import Violation
from ledger import Contents
from table import Skipped, step

# A node removes a copy that is no longer wanted within this time.
CLEANUP_SECONDS = 10


@step(2)
def down(shop: Installation) -> None:
    copies = standby_volumes(shop)
    shop.plan_outage()
    with shop.exposed():
        shop.fizz.must("down", "--yes")
    if not shop.has_fault and (servers := shop.servers.all()):
        raise Violation(5, f"`fizz down` succeeded, but these servers still run: {servers}")
    is_copy_gone = lambda: not all(shop.cluster.has_volume(node, name) for name, node in copies)
    if not shop.has_fault and copies and shop.judge.wait(is_copy_gone, CLEANUP_SECONDS):
        raise Violation(1, f"`fizz down` removed the standby copy {copies}")
    shop.deploy(shop.version)
    shop.expect_version()


@step(1)
def down_with_volumes(shop: Installation) -> None:
    """Deletes the shop's data, but not that of a profile that is not active."""
    shop.edit_file(shop.version)
    try:
        shop.fizz.must("--profile", "archive", "up", "--wait")
    except Refused:
        # The repair would leave the profile's service running, and count it as a member too many.
        shop.fizz.attempt("--profile", "archive", "down", "archive")
        raise
    archive = f"{shop.project}_archive"
    node = next(it["node_name"] for it in shop.cluster.volumes() if it["name"] == archive)
    shop.plan_outage()
    shop.forget_data()
    with shop.ledger.returning_to(Contents(frozenset(), completed=0)):
        shop.fizz.must("--profile", "debug", "down", "--volumes")
    if not shop.cluster.has_volume(node, archive):
        raise Violation(1, f"`fizz --profile debug down --volumes` deleted {archive}, a volume of another profile")
    shop.fizz.must("--profile", "archive", "down", "--volumes")
    with shop.exposed():
        shop.deploy_without_data(shop.next_version())
    shop.expect_version()


@step(1)
def down_other_file(shop: Installation) -> None:
    """Another file of the same project has none of the shop's services or volumes."""
    tool = {"image": shop.image, "volumes": ["scratch:/tmp"]}
    other = {"name": shop.project, "services": {"tool": tool}, "volumes": {"scratch": {}}}
    (shop.lab.dir / "other.yaml").write_text(json.dumps(other))
    owner = shop.nodes["owner"]
    volumes = [it["name"] for it in shop.cluster.volumes() if it["node_name"] == owner and shop.cluster.is_data(it["name"])]
    with shop.exposed():
        shop.fizz.must("-f", "other.yaml", "down", "--volumes")
    if not shop.has_fault and not all(shop.cluster.has_volume(owner, name) for name in volumes):
        raise Violation(1, f"`fizz -f other.yaml down --volumes` deleted one of {volumes}, which are not in that file")


@step(1, on="shop", needs=("cluster",))
def remove_standby_copy(shop: Installation) -> None:
    copies = standby_volumes(shop)
    if not copies:
        raise Skipped("there is no standby copy")
    name, node = copies[0]
    with shop.exposed():
        result = shop.fizz.attempt("volume", "rm", "--yes", name, "--node", node)
    if result.status == 0 and "standby" not in result.text:
        raise Violation(1, f"`{result.command}` removed the only standby copy without a word about it")


@step(1)
def remove_earlier_copies(shop: Installation) -> None:
    copies = shop.cluster.earlier_copies()
    if not copies:
        raise Skipped("there is no earlier copy")
    with shop.exposed():
        for name, node in copies:
            shop.fizz.must("volume", "rm", "--yes", name, "--node", node)
    if remaining := [name for name, node in copies if shop.cluster.has_volume(node, name)]:
        raise Violation(5, f"`fizz volume rm` succeeded, but these volumes remain: {remaining}")


def standby_volumes(shop: Installation) -> list[tuple[str, str]]:
    holders = shop.cluster.standby_nodes()
    name = f"{shop.volume}.fizz-copy"
    return [(name, node) for node in holders if shop.cluster.has_volume(node, name)]

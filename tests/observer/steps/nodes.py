"""Maintenance of the machines."""

import time
from pathlib import Path

from application import MEMBER_VOLUME
from image import load_image
from installation import Installation
from judge import Violation, stretched
from programs import execute
from shop import Shop
from table import ROLES, Skipped, step

from .backups import back_up, restore_backup

# Longer than the nodes wait before they fail over.
MAINTENANCE_SECONDS = 45
SOME_REMAIN = 3
UPGRADE_SECONDS_MAX = 300


@step(5, on="shop", needs=("cluster",), node=ROLES, then=("uncordon", "stop", "power-off", "power-off"))
def drain(shop: Shop, node: str, then: str) -> None:
    name = shop.nodes[node]
    with shop.exposed():
        result = shop.fizz.must("drain", "--yes", name, accept=(0, SOME_REMAIN))
        if result.status == SOME_REMAIN and then != "uncordon":
            shop.plan_outage()
            result = shop.fizz.must("drain", "--yes", "--stop", name, accept=(0, SOME_REMAIN))
    if result.status == 0 and not shop.has_fault and (containers := shop.cluster.containers_on(name)):
        raise Violation(5, f"`{result.command}` succeeded, but these containers still run there: {containers}")
    shop.members.audit()
    if then == "power-off" and name not in shop.database_nodes():
        power_off_for_maintenance(shop, name)
    shop.fizz.must("uncordon", name)
    if shop.truth.is_outage_planned:
        shop.fizz.must("start", "--wait")
    shop.expect_version()


def power_off_for_maintenance(shop: Installation, node: str, with_others: bool = False) -> None:
    """The database does not run on the node, so this is no failure that may lose writes. The node is the last to boot."""
    others = [other for other in shop.fizz.nodes if other != node and with_others]
    shop.lab.power_off(node, *others)
    if others:
        shop.lab.boot(*others)
    if shop.is_cluster:
        # Only the time shows that nothing fails over. A node without the data need only be missed.
        has_data = shop.cluster.database_volume().get("node_name", node) == node and shop.has_standby_copies
        shop.judge.sleep(MAINTENANCE_SECONDS) if has_data else shop.judge.wait(lambda: shop.cluster.is_dead(node))
    shop.lab.boot(node)
    shop.judge.wait(shop.cluster.is_whole)


@step(1, on="shop", needs=("cluster", "node reboot"), node=ROLES, count=("1", "1", "2"))
def node_reboot(shop: Shop, node: str, count: str) -> None:
    """A database that can't move stops meanwhile, but it loses no row."""
    shop.plan_outage()
    reboot_in_turn(shop, shop.nodes[node], int(count))
    shop.expect_version()


def reboot_in_turn(shop: Installation, first: str, count: int) -> None:
    """Reboots so many nodes with `fizz node reboot`, which runs on a node that stays up."""
    asked, *others = (node for node in shop.fizz.nodes if node != first)
    boots = {node: shop.lab.boot_time(node) for node in [first, *others][:count]}
    shop.lab.last_act = time.time()
    with shop.exposed():
        shop.fizz.must("node", "reboot", "--yes", *boots, node=asked)
    if shop.has_fault:
        return
    shop.lab.refresh()
    if stale := [node for node, boot in boots.items() if shop.lab.boot_time(node) in (boot, None)]:
        raise Violation(5, f"`fizz node reboot` succeeded, but these nodes have not booted again: {stale}")
    if closed := [it["name"] for it in shop.fizz.query("nodes", node=asked) or [] if it["availability"] != "open"]:
        raise Violation(5, f"`fizz node reboot` succeeded, but these nodes take no containers: {closed}")
    if not shop.has_all_servers():
        raise Violation(5, f"`fizz node reboot` succeeded, but not each replica runs once; {shop.status()}")


@step(1, needs=("cluster", "cluster upgrade"))
def cluster_upgrade(shop: Installation) -> None:
    """Bytes at the end of the program make it another one."""
    program = stripped_copy(shop, shop.fizz.program)
    with open(program, "a") as file:
        file.write(f"upgrade {next(shop.numbers)}")
    before = {server for kind in shop.server_counts() for server in shop.servers.of_kind(kind)}
    upgrade_cluster(shop, program)
    if not shop.has_fault and (ended := before - set(shop.servers.all())):
        raise Violation(5, f"the upgrade has ended these servers: {ended}")
    with shop.exposed():
        shop.take_orders()


def stripped_copy(shop: Installation, program: Path) -> Path:
    """With its symbols, a debug build is larger than an upgrade may be."""
    copy = shop.lab.dir / "upgrade"
    execute("strip", "-o", copy, program)
    return copy


def upgrade_cluster(shop: Installation, program: Path) -> None:
    shop.fizz.must("cluster", "upgrade", "--file", program)
    is_done = lambda: (shop.fizz.query("cluster", "upgrade", "status") or {}).get("state") == "done"
    if not shop.judge.wait(is_done, stretched(UPGRADE_SECONDS_MAX), interval=1):
        raise Violation(5, f"the upgrade does not finish: {shop.fizz.ask('cluster', 'upgrade', 'status').text}")


@step(1, needs=("cluster",))
def rebalance(shop: Installation) -> None:
    with shop.exposed():
        shop.fizz.must("rebalance")
        shop.fizz.attempt("watch", shop.project)
    shop.expect_version()


@step(2, on="shop", needs=("cluster",), node=ROLES)
def replace_node(shop: Shop, node: str) -> None:
    """Follows "Replace a dead machine" in the guide."""
    name = shop.nodes[node]
    needs_backup = node == "owner" and shop.version.standby == "none"
    if node == "owner" and not needs_backup and not shop.cluster.standby_nodes():
        raise Skipped("there is no standby copy yet")
    snapshot = back_up(shop) if needs_backup else None
    shop.plan_outage()
    with shop.failing(name, has_lost_disk=True):
        shop.lab.power_off(name)
    shop.fizz.nodes = [other for other in shop.fizz.nodes if other != name]
    shop.customer.entrances.discard(name)
    shop.members.forget(node=name)
    shop.may_lack_owner |= needs_backup
    shop.judge.expect(3, lambda: shop.cluster.is_dead(name), f"{name} is off, but is not listed as dead")
    if node == "owner" and not needs_backup:
        now = time.time()
        shop.judge.wait(lambda: shop.customer.is_served(now), 2 * MAINTENANCE_SECONDS)
    shop.insist(lambda: shop.fizz.must("node", "rm", "--yes", name))
    shop.lab.erase_disk(name)
    shop.lab.boot(name)
    load_image(shop.lab, name)
    shop.insist(lambda: shop.join(name))
    shop.customer.entrances.add(name)
    if snapshot:
        shop.insist(lambda: restore_backup(shop, snapshot, "--node", name))
    for volume in (it for it in shop.cluster.lost_volumes() if it.startswith(MEMBER_VOLUME)):
        shop.insist(lambda: shop.fizz.must("volume", "reset", "--yes", volume))
    has_members = lambda: len(shop.servers.of_kind("member")) == shop.version.members
    shop.judge.expect(5, has_members, f"{name} is replaced and its data is reset, but a replica of member does not start")
    with shop.exposed():
        shop.fizz.must("rebalance")
    shop.expect_version()

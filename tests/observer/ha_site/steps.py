"""The steps and faults that the site needs in a form of its own."""

import time
from collections.abc import Callable

from command_line import hinted_commands
from image import load_image
from judge import Violation
from steps import faults, nodes
from table import ROLES, fault, step

from .project import Version
from .site import Site

# In the daemon's warnings about a hook that has failed or timed out.
FAILED_HOOK = "pre_stop hook"


@step(4, on="site", change=("web", "web", "db", "db,etcd"))
def up(site: Site, change: str) -> None:
    kinds = change.split(",")
    replace_servers(site, kinds, lambda: site.deploy(with_new_revisions(site, kinds)))
    site.expect_version()


@step(2, on="site", what=("web", "db"))
def rollback(site: Site, what: str) -> None:
    earlier = site.version
    number = site.cluster.newest_version()
    site.deploy(with_new_revisions(site, [what]))
    site.settles()
    site.edit_file(earlier)
    site.version = earlier
    replace_servers(site, [what], lambda: site.roll_back_to(number))
    site.expect_version()


@step(2, on="site", what=("db", "etcd", "web", "all"))
def restart(site: Site, what: str) -> None:
    kinds = ["db", "etcd", "web"] if what == "all" else [what]
    replace_servers(site, kinds, lambda: site.fizz.must("restart", *kinds))


def with_new_revisions(site: Site, kinds: list[str]) -> Version:
    fields = {"web": "number", "db": "database_revision", "etcd": "etcd_revision"}
    return site.version.changed(**{fields[kind]: next(site.numbers) for kind in kinds})


def replace_servers(site: Site, kinds: list[str], command: Callable[[], object]) -> None:
    """Runs a command after which no earlier process of these services may be left. Each must have handed over."""
    before = {server for server in site.servers.all() if server.kind in kinds}
    failed_hooks = site.lab.count_in_logs(FAILED_HOOK)
    with site.exposed():
        command()
    if not site.has_fault and (remaining := before & set(site.servers.all())):
        raise Violation(5, f"the command succeeded, but these servers still run: {remaining}")
    if not site.has_fault and failed_hooks < site.lab.count_in_logs(FAILED_HOOK):
        raise Violation(5, "the command succeeded, but a member's `pre_stop` hook has failed")


@step(2, on="site", node=ROLES, members=("stop", "stop", "stay"))
def drain(site: Site, node: str, members: str) -> None:
    """The members can't leave their data, so they keep running unless the operator stops them."""
    name = site.nodes[node]
    options = ("--stop", "--yes") if members == "stop" else ()
    with site.exposed():
        result = site.fizz.must("drain", *options, name, accept=(0, nodes.SOME_REMAIN))
    if not site.has_fault:
        if result.status == 0 and (containers := site.cluster.containers_on(name)):
            raise Violation(5, f"`{result.command}` succeeded, but these containers still run there: {containers}")
        site.judge.expect(5, lambda: name not in site.holders.nodes(), f"{name} is drained, but keeps the address")
        site.expect_service_without(name)
    site.fizz.must("uncordon", name)
    for words in hinted_commands(result.text):
        if words[:1] == ["-p"] and words[2] == "start":
            site.fizz.must(*words)


@step(2, on="site")
def floating_address(site: Site) -> None:
    with site.exposed():
        move_address_to(site, next(node for node in site.fizz.nodes if node != site.nodes["holder"]))


def move_address_to(site: Site, node: str) -> None:
    result = site.fizz.must("address", "move", site.address, node)
    if (holders := site.holders.nodes()) != [node]:
        raise Violation(5, f"`{result.command}` succeeded, but these nodes have the address: {holders}")


@step(1.5, on="site", needs=("node reboot",), node=ROLES, count=("1", "1", "2"))
def node_reboot(site: Site, node: str, count: str) -> None:
    nodes.reboot_in_turn(site, site.nodes[node], int(count))


@fault(2, on="site", kind=("postgres", "patroni", "db", "etcd", "web"), node=ROLES)
def kill_process(site: Site, kind: str, node: str) -> None:
    """`db` is the parent of Patroni. A node without a web server leaves the choice to another one."""
    server = min(site.servers.of_kind(kind), key=lambda it: it.node != site.nodes[node])
    site.lab.act_on(server.node, "kill", "-KILL", server.pid)


@fault(2, on="site")
def power_cut_primary_holder(site: Site) -> None:
    """The node has both the primary and the floating address."""
    if site.nodes["holder"] != site.nodes["primary"]:
        move_address_to(site, site.nodes["primary"])
        site.take_orders()
    faults.power_cut(site, "primary", "long")


@fault(1, on="site", direction=("in", "out"))
def one_way_partition(site: Site, direction: str) -> None:
    """The primary's node only sends, or only receives. It could keep the floating address, so that moves away first."""
    node = site.nodes["primary"]
    if site.nodes["holder"] == node:
        move_address_to(site, site.nodes["standby"])
        site.take_orders()
    others = ",".join(sorted(set(site.fizz.nodes) - {node}))
    with site.failing(node):
        site.lab.act("partition", f"{others}>{node}" if direction == "in" else f"{node}>{others}")
        site.expect_service_without(node)
        site.lab.act("heal")


@fault(1.5, on="site", node=ROLES)
def replace_node(site: Site, node: str) -> None:
    """Its outage is that of the replacement alone, as the power cut is a step of its own."""
    name = site.nodes[node]
    site.lab.cut_power(name)
    site.fizz.nodes = [other for other in site.fizz.nodes if other != name]
    site.outlast(name, "long")
    site.take_orders()
    site.journal.outage_began = time.time()
    site.insist(lambda: site.fizz.must("node", "rm", "--yes", name))
    site.lab.erase_disk(name)
    site.lab.boot(name)
    load_image(site.lab, name)
    site.insist(lambda: site.join(name))

"""Stopping, starting and scaling services."""

from command_line import Refused
from installation import Installation
from judge import Violation
from shop import Shop
from table import Each, step

from .nodes import power_off_for_maintenance

REPLICATED = Each(shop=("web", "member"), site=("web", "db", "etcd"))


@step(3, what=("database", "all"), power_off=("none", "none", "owner", "all"))
def stop(shop: Installation, what: str, power_off: str) -> None:
    services = [shop.version.database] if what == "database" else []
    shop.plan_outage()
    with shop.exposed():
        shop.fizz.must("stop", *services)
    if not shop.has_fault and (nodes := shop.database_nodes()):
        raise Violation(5, f"`fizz stop` succeeded, but the database still runs on {nodes}")
    if power_off != "none":
        power_off_for_maintenance(shop, shop.nodes["owner"], with_others=power_off == "all")
    shop.fizz.must("start", "--wait", *services)
    shop.expect_version()


@step(2, on="shop", what=("database", "web", "member", "all"))
def restart(shop: Shop, what: str) -> None:
    services = {"database": [shop.version.database], "all": []}.get(what, [what])
    before = {server for server in shop.servers.all() if what in (server.kind, "all")}
    with shop.exposed():
        shop.fizz.must("restart", *services)
    if not shop.has_fault and (remaining := before & set(shop.servers.all())):
        raise Violation(5, f"`fizz restart` succeeded, but these servers were not restarted: {remaining}")
    shop.expect_version()


@step(1, needs=("restart --rolling",), what=REPLICATED)
def restart_rolling(shop: Installation, what: str) -> None:
    before = set(shop.servers.of_kind(what))
    with shop.exposed():
        shop.fizz.must("restart", "--rolling", what)
    if not shop.has_fault:
        after = set(shop.servers.of_kind(what))
        if remaining := before & after:
            raise Violation(5, f"`fizz restart --rolling` succeeded, but these servers were not restarted: {remaining}")
        expect_count(shop, what, len(before), "restart --rolling")
    shop.expect_version()


@step(1, needs=("restart --index",), what=REPLICATED)
def restart_one(shop: Installation, what: str) -> None:
    before = set(shop.servers.of_kind(what))
    with shop.exposed():
        shop.fizz.must("restart", "--index", "1", what)
    if not shop.has_fault:
        if len(ended := before - set(shop.servers.of_kind(what))) != 1:
            raise Violation(5, f"`fizz restart --index 1` succeeded, but it ended these servers: {ended}")
        expect_count(shop, what, len(before), "restart --index 1")
    shop.expect_version()


@step(1, needs=("stop --index",), end=("start", "restart"))
def stop_one(shop: Installation, end: str) -> None:
    before = set(shop.servers.of_kind(shop.member_kind))
    with shop.exposed():
        shop.fizz.must("stop", "--index", "1", shop.member_kind)
    if not shop.has_fault and len(ended := before - set(shop.servers.of_kind(shop.member_kind))) != 1:
        raise Violation(5, f"`fizz stop --index 1` succeeded, but it ended these servers: {ended}")
    words = ("start", "--wait") if end == "start" else ("restart", "--index", "1")
    shop.insist(lambda: shop.fizz.must(*words, shop.member_kind))
    if not shop.has_fault:
        expect_count(shop, shop.member_kind, len(before), " ".join(words))


def expect_count(shop: Installation, kind: str, count: int, command: str) -> None:
    has_count = lambda: len(shop.servers.of_kind(kind)) == count
    shop.judge.expect(5, has_count, f"`fizz {command}` succeeded, but not {count} servers of {kind} run")


@step(0.7, needs=("pause",), what=("database", "all"), end=("unpause", "unpause", "restart"))
def pause(shop: Installation, what: str, end: str) -> None:
    services = [shop.version.database] if what == "database" else []
    shop.plan_outage()
    try:
        with shop.exposed():
            shop.fizz.must("pause", *services)
    except Refused:
        # It may have reached some nodes, and the repair resumes no paused container.
        shop.insist(lambda: shop.fizz.must("unpause", *services))
        raise
    if not shop.has_fault and not shop.cluster.containers_on(shop.nodes["owner"], "paused"):
        raise Violation(5, "`fizz pause` succeeded, but the database is not paused")
    shop.insist(lambda: shop.fizz.must(end, *services))
    shop.expect_version()


@step(1, replicas=("1", "3", "4"))
def scale_web(shop: Installation, replicas: str) -> None:
    shop.version = shop.version.changed(webs=int(replicas))
    with shop.exposed():
        scale(shop, "web", int(replicas))


@step(1.5, on="shop", needs=("cluster",))
def scale_members(shop: Shop) -> None:
    """Never more replicas than living nodes, as an explicit `scale` may then put two of them on one directory."""
    with shop.exposed():
        scale(shop, "member", 2)
    shop.judge.wait(shop.cluster.is_whole)
    scale(shop, "member", 3)


def scale(shop: Installation, service: str, replicas: int) -> None:
    shop.edit_file(shop.version)
    shop.fizz.must("scale", "--yes", f"{service}={replicas}")
    if not shop.has_fault:
        is_scaled = lambda: len(shop.servers.of_kind(service)) == replicas
        shop.judge.expect(5, is_scaled, f"`fizz scale {service}={replicas}` succeeded, but another number runs")


@step(1)
def idle(shop: Installation) -> None:
    with shop.exposed():
        shop.take_orders()
    if not shop.has_fault:
        shop.truth.expect_quiet()

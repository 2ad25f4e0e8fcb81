"""What somebody else does to the machines, without a word to Fizz."""

import json
import re
from collections.abc import Iterator
from contextlib import contextmanager

from installation import FAILOVER_SECONDS, FAULT_SECONDS_MAX, RECOVERY_SECONDS, Installation
from judge import Violation, stretched
from lab import OUTSIDE
from servers import Server
from table import ROLES, Each, fault, step

from .faults import DAEMON, end_program
from .services import scale

MESH_PORT = 7781
# Fizz looks at its containers several times in this period.
REACTION_SECONDS = 20
# How long a backup tool keeps a container stopped.
COPY_SECONDS = 5
# With so many replicas, each node would get a new one.
MANY_WEBS = 7


@fault(1)
def prune(shop: Installation) -> None:
    """A nightly job removes the containers that have exited. Only the time shows that nothing runs again."""
    for node in shop.fizz.nodes:
        shop.lab.act_on(node, "docker", "system", "prune", "--force")
    shop.judge.sleep(REACTION_SECONDS)


@fault(1, kind=Each(shop=("database", "web", "member"), site=("db", "etcd", "web")), node=ROLES)
def stop_container(shop: Installation, kind: str, node: str) -> None:
    """A backup tool stops a container, copies its volume, and starts it again."""
    server = min(shop.servers.of_kind(kind), key=lambda it: it.node != shop.nodes[node], default=None)
    if server is None or not (container := container_of(shop, server)):
        return
    shop.lab.act_on(server.node, "docker", "stop", container)
    shop.judge.sleep(COPY_SECONDS)
    # A command may have replaced the container meanwhile.
    shop.lab.act_on(server.node, "sh", "-c", f"docker start {container} || true")


def container_of(shop: Installation, server: Server) -> str | None:
    """The engine's id of a server's container, unless the server has ended."""
    try:
        cgroups = (shop.lab.root(server.node) / f"proc/{server.pid}/cgroup").read_text()
    except OSError:
        return None
    return re.search(r"[0-9a-f]{64}", cgroups)[0][:12]


@fault(1, node=ROLES)
def reload_firewall(shop: Installation, node: str) -> None:
    """Debian's /etc/nftables.conf begins with this command."""
    name = shop.nodes[node]
    shop.lab.act_on(name, "nft", "flush ruleset")
    shop.truth.expect_status_like_doctor(name)


@fault(1, needs=("cluster",), node=ROLES)
def reload_sysctls(shop: Installation, node: str) -> None:
    name = shop.nodes[node]
    shop.lab.act_on(name, "sysctl", "-w", "net.ipv4.ip_forward=0")
    shop.truth.expect_status_like_doctor(name)
    forwards = lambda: shop.lab.on(name, "sysctl", "-n", "net.ipv4.ip_forward", check=False).stdout.strip() != "0"
    if not shop.judge.wait(forwards, stretched(RECOVERY_SECONDS), interval=2):
        raise Violation(4, f"{name} still forwards no packets {RECOVERY_SECONDS} s after its sysctls were reloaded")


@fault(1, needs=("cluster",), node=ROLES)
def block_mesh_port(shop: Installation, node: str) -> None:
    """The daemons still reach each other, but the node's containers reach no others."""
    name = shop.nodes[node]
    chain = f"chain input {{ type filter hook prerouting priority -300; udp dport {MESH_PORT} drop; }}"
    shop.lab.act_on(name, "nft", f"table inet cloud {{ {chain}; }}")
    # Another fault may remove the rule.
    is_open = lambda: shop.lab.on(name, "nft", "list table inet cloud", check=False).returncode != 0
    shop.truth.expect_problem(f"the mesh's port is blocked on {name}", unless=is_open)
    shop.judge.wait(shop.commands_ended.is_set, FAILOVER_SECONDS)
    shop.lab.act_on(name, "nft", "delete table inet cloud")


@fault(0.7, needs=("cluster",), node=ROLES)
def wide_route(shop: Installation, node: str) -> None:
    """A VPN adds a route that covers the cluster's ranges, and the daemon restarts while it is there."""
    name = shop.nodes[node]
    route = ("10.0.0.0/8", "via", shop.lab.address(OUTSIDE))
    shop.lab.act_on(name, "ip", "route", "add", *route)
    with shop.failing(name):
        end_program(shop, name, DAEMON)
        shop.lab.boot(name)
    is_back = lambda: name in shop.lab.off or shop.cluster.node_states(seen_from=name).get(name) == "alive"
    if not shop.judge.wait(is_back, stretched(RECOVERY_SECONDS), interval=2):
        raise Violation(4, f"the daemon on {name} does not start with a route to {route[0]}")
    shop.lab.act_on(name, "ip", "route", "del", *route)


@fault(1.5, node=ROLES)
def full_disk(shop: Installation, node: str) -> None:
    with filled_disk(shop, shop.nodes[node]):
        shop.judge.wait(shop.commands_ended.is_set, FAILOVER_SECONDS)


@step(0.5, needs=("cluster",), node=Each(shop=("third", "standby"), site=("other", "standby")))
def scale_on_full_disk(shop: Installation, node: str) -> None:
    name = shop.nodes[node]
    with filled_disk(shop, name):
        shop.truth.expect_kind("disk_full", f"the disk of {name} is full")
        shop.fizz.must("scale", f"web={MANY_WEBS}", node=shop.fizz.living_node(but=name))
        is_scaled = lambda: len(shop.servers.of_kind("web")) == MANY_WEBS
        if not shop.has_fault and not shop.judge.wait(is_scaled, stretched(RECOVERY_SECONDS)):
            raise Violation(5, f"two nodes have room, but not {MANY_WEBS} replicas of web run; {shop.status()}")
    with shop.exposed():
        scale(shop, "web", shop.version.webs)


@step(0.5, node=ROLES)
def full_data_disk(shop: Installation, node: str) -> None:
    """Another user's project keeps its files on another disk, and fills it."""
    name = shop.nodes[node]
    disk = f"/run/uploads-{next(shop.numbers)}"
    service = {
        "image": shop.image,
        "command": ["/bin/sleep", "1000000"],
        "stop_signal": "SIGKILL",
        "volumes": [f"{disk}/files:/files"],
        "deploy": {"placement": {"constraints": [f"node.hostname == {name}"]}},
    }
    (shop.lab.dir / "uploads.yaml").write_text(json.dumps({"name": "uploads", "services": {"store": service}}))
    shop.lab.act_on(name, "sh", "-c", f"mkdir {disk} && mount -t tmpfs -o size=8m none {disk} && mkdir {disk}/files")
    try:
        shop.fizz.must("-f", "uploads.yaml", "up", "--wait", node=name)
        shop.lab.act_on(name, "sh", "-c", f"! cat /dev/zero >{disk}/files/filler")
        shop.truth.expect_kind("disk_full", f"the disk of a service's bind mount on {name} is full")
    finally:
        shop.lab.act_on(name, "rm", "-f", f"{disk}/files/filler")
        shop.insist(lambda: shop.fizz.must("-f", "uploads.yaml", "down", "--volumes"))
    with shop.exposed():
        shop.take_orders()


@contextmanager
def filled_disk(shop: Installation, node: str) -> Iterator[None]:
    """The block begins once the pager knows of the full disk, or has had the time to."""
    shop.excuse_restarts()
    with shop.failing(node):
        pages = len(shop.pager.alerts())
        shop.lab.fill_disk(node)
        try:
            is_paged = lambda: any(it["kind"] == "disk_full" for it in shop.pager.alerts()[pages:])
            shop.judge.wait(is_paged, FAULT_SECONDS_MAX)
            yield
        finally:
            shop.lab.free_disk(node)

"""Faults that last longer than the others, or leave a node in another time than its peers."""

import json
import shutil
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from causes import only_cause
from installation import RECOVERY_SECONDS, Installation
from judge import Violation, stretched
from lab import RUN_DIR
from table import ROLES, Each, step

from .faults import DAEMON, end_program

# The nodes whose absence does not stop the database.
BYSTANDERS = Each(shop=("third", "standby"), site=("other", "standby"))
# In seconds. The clock in a probe repeats after 4.7 hours.
CLOCK_ERRORS = {"8h-ahead": 8 * 3600, "8h-behind": -8 * 3600, "year-ahead": 365 * 86400, "year-behind": -365 * 86400}
# What a tunnel between two providers may leave of a packet.
PACKET_BYTES_MAX = 1400


@step(1, needs=("cluster",), node=BYSTANDERS, rotations=("1", "34"))
def long_absence(shop: Installation, node: str, rotations: str) -> None:
    """A node is off while the key changes more often than any member remembers."""
    name = shop.nodes[node]
    deploy_leftover(shop, name)
    with shop.failing(name), only_cause(shop):
        shop.lab.power_off(name)
        move_on_without(shop, name, int(rotations))
        shop.lab.boot(name)
        expect_return(shop, name)
    deploy_from(shop, name)


@step(1, needs=("cluster",), node=BYSTANDERS, rotations=("0", "1", "3"))
def old_snapshot(shop: Installation, node: str, rotations: str) -> None:
    """The daemon's directory returns to an earlier state, whose writes and datagrams the others have seen superseded."""
    name = shop.nodes[node]
    directory, snapshot = shop.lab.disk(name) / "fizz", shop.lab.dir / "snapshot"
    deploy_leftover(shop, name)
    with shop.failing(name), only_cause(shop):
        with stopped_daemon(shop, name):
            shop.journal.action(f"cp -a {directory} {snapshot}")
            shop.lab.execute("cp", "-a", directory, snapshot)
        shop.judge.expect(4, shop.cluster.is_whole, f"{name} does not return after a restart of its daemon")
        shop.deploy(shop.next_version(), node=name)
        move_on_without(shop, name, int(rotations))
        shop.lab.power_off(name)
        shop.journal.action(f"rm -r {directory} && mv {snapshot} {directory}")
        shutil.rmtree(directory)
        shop.lab.execute("mv", snapshot, directory)
        shop.lab.boot(name)
        expect_return(shop, name)
    shop.expect_version()
    deploy_from(shop, name)


@step(1, needs=("cluster",), node=ROLES, error=tuple(CLOCK_ERRORS), end=("correction", "restart"))
def wrong_clock(shop: Installation, node: str, error: str, end: str) -> None:
    """The daemon starts with a wrong clock, and works with it. Then the clock is set, or the daemon starts again."""
    name = shop.nodes[node]
    other = shop.fizz.living_node(but=name)
    began = time.time()
    with shop.failing(name), only_cause(shop, "clock"), stopped_daemon(shop, name):
        with daemon_with_clock(shop, name, CLOCK_ERRORS[error]) as offset_file:
            expect_clock_problem(shop, name, CLOCK_ERRORS[error])
            shop.deploy(shop.next_version(), node=other)
            if len([it for it in shop.pager.alerts(since=began) if it["kind"] == "clock_wrong"]) > 1:
                raise Violation(3, f"the pager gets the wrong clock of {name} again and again")
            if end == "correction":
                shop.journal.action(f"echo +0 >{offset_file}")
                offset_file.write_text("+0\n")
                is_right = lambda: not clock_problems(shop, name)
                shop.judge.expect(4, is_right, f"the clock of {name} is right again, and still reported")
                shop.deploy(shop.next_version(), node=name)
    expect_return(shop, name)
    # Nothing that the node has written may win against this.
    deploy_from(shop, other)


@step(1, needs=("cluster",), node=BYSTANDERS)
def frozen_disk(shop: Installation, node: str) -> None:
    """A cloud disk neither finishes a write nor fails it."""
    name = shop.nodes[node]
    other = shop.fizz.living_node(but=name)
    shop.excuse_restarts()
    with shop.failing(name), only_cause(shop, "disk"), shop.lab.frozen_disk(name):
        version = shop.version = shop.next_version()
        shop.edit_file(version)
        # It fails if a replica has its data there.
        shop.fizz.attempt("up", "--detach", node=other)
        is_reported = lambda: name in json.dumps((shop.fizz.query("status", node=other) or {}).get("problems"))
        if not shop.judge.wait(is_reported, stretched(2 * RECOVERY_SECONDS), interval=2):
            raise Violation(3, f"the disk of {name} hangs, and the status on {other} does not name that node")
        is_updated = lambda: any(it.version == str(version.number) for it in shop.customer.acknowledged[-20:])
        shop.judge.expect(4, is_updated, f"the disk of {name} holds up the update on the other nodes")
    expect_return(shop, name)
    deploy_from(shop, name)


@step(1, needs=("cluster",), node=BYSTANDERS)
def small_packets(shop: Installation, node: str) -> None:
    """A link drops large packets without a word."""
    name = shop.nodes[node]
    peers = ", ".join(shop.lab.address(other) for other in shop.fizz.nodes if other != name)
    rule = lambda side: f"ip {side} {{ {peers} }} meta length > {PACKET_BYTES_MAX} drop"
    chain = lambda hook, side: f"chain {hook}_side {{ type filter hook {hook} device eth0 priority 0; {rule(side)}; }};"
    # Otherwise the kernel passes several segments between the lab's nodes as one packet.
    for each in shop.fizz.nodes:
        shop.lab.act_on(each, "ip", "link", "set", "eth0", "gso_max_segs", 1)
    with shop.failing(name), only_cause(shop, "packet size"):
        shop.lab.act_on(name, "nft", f"table netdev narrow {{ {chain('ingress', 'saddr')} {chain('egress', 'daddr')} }}")
        shop.deploy(shop.next_version(), node=shop.fizz.living_node(but=name))
        passes = lambda: shop.fizz.ask("doctor", node=name).status == 0
        if not shop.judge.wait(passes, stretched(2 * RECOVERY_SECONDS), interval=5):
            raise Violation(4, f"the mesh does not adapt to the link: {shop.fizz.ask('doctor', node=name).text}")
        shop.lab.act_on(name, "nft", "delete table netdev narrow")
    deploy_from(shop, name)


def deploy_leftover(shop: Installation, node: str) -> None:
    """Starts a project on the node, which is removed behind its back."""
    service = {
        "image": shop.image,
        "command": ["/bin/sleep", "1000000"],
        "stop_signal": "SIGKILL",
        "deploy": {"placement": {"constraints": [f"node.hostname == {node}"]}},
    }
    (shop.lab.dir / "leftover.yaml").write_text(json.dumps({"name": "leftover", "services": {"idle": service}}))
    shop.fizz.must("-f", "leftover.yaml", "up", "--wait", node=node)


def move_on_without(shop: Installation, node: str, rotations: int) -> None:
    other = shop.fizz.living_node(but=node)
    if node in shop.lab.off:
        shop.judge.wait(lambda: shop.cluster.is_dead(node))
    shop.fizz.attempt("-f", "leftover.yaml", "down", node=other)
    for _ in range(rotations):
        shop.insist(lambda: shop.fizz.must("cluster", "rotate-keys", node=other))


def expect_return(shop: Installation, node: str) -> None:
    """Rule 4: no command is needed, and nothing comes back that was removed."""
    if not shop.judge.wait(shop.cluster.is_whole, stretched(RECOVERY_SECONDS)):
        raise Violation(4, f"{node} is not back after {RECOVERY_SECONDS} s; {shop.status()}")
    is_gone = lambda: not any(name.startswith("leftover-") for name in shop.cluster.containers_on(node))
    shop.judge.expect(4, is_gone, f"{node} runs a project that was removed")


def deploy_from(shop: Installation, node: str) -> None:
    with shop.exposed():
        shop.deploy(shop.next_version(), node=node)
    shop.expect_version()


def clock_problems(shop: Installation, node: str) -> list[dict]:
    problems = (shop.fizz.query("status", node=node) or {}).get("problems", [])
    return [problem for problem in problems if problem["kind"] == "clock_wrong"]


def expect_clock_problem(shop: Installation, node: str, seconds: int) -> None:
    shop.judge.expect(3, lambda: clock_problems(shop, node), f"the wrong clock of {node} is no problem")
    measured = (shop.fizz.query("cluster", "status", node=node) or {}).get("clock_error_ms")
    if measured is None or abs(measured / 1000 - seconds) > 5:
        raise Violation(10, f"the clock of {node} is {seconds} s ahead, and Fizz reads {measured} ms")
    if wrongly := [other for other in shop.fizz.nodes if other != node and clock_problems(shop, other)]:
        if any(problem["subject"] != f"node:{node}" for problem in clock_problems(shop, wrongly[0])):
            raise Violation(10, f"{wrongly[0]} blames a clock that is right: {clock_problems(shop, wrongly[0])}")


@contextmanager
def stopped_daemon(shop: Installation, node: str) -> Iterator[None]:
    end_program(shop, node, DAEMON)
    yield
    shop.lab.boot(node)


@contextmanager
def daemon_with_clock(shop: Installation, node: str, seconds: int) -> Iterator[Path]:
    """All nodes share the kernel's clock, so libfaketime shifts that of the daemon. Yields the file with its offset."""
    (library,) = Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1")
    folder = RUN_DIR / shop.lab.name / node
    offset_file = folder / "clock-offset"
    offset_file.write_text(f"{seconds:+}\n")
    variables = {
        "LD_PRELOAD": library,
        "FAKETIME_TIMESTAMP_FILE": offset_file,
        "FAKETIME_CACHE_DURATION": 1,
        "FAKETIME_DONT_FAKE_MONOTONIC": 1,
        "FAKETIME_DISABLE_SHM": 1,
        "NO_FAKE_STAT": 1,
    }
    assignments = [f"{name}={value}" for name, value in variables.items()]
    words = shop.lab.words_on(node, "env", *assignments, shop.lab.fizz, "daemon", "--config", folder / "config.yaml")
    shop.journal.action(f": start the daemon of {node} with a clock that is {seconds:+} s off")
    with (folder / "fizz.log").open("a") as log:
        daemon = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
    try:
        yield offset_file
    finally:
        end_program(shop, node, DAEMON)
        daemon.wait()

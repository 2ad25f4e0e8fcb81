"""What the operator and bad luck do to the machines of the ordinary project."""

import time
from functools import partial

from judge import Violation
from steps import faults, machine_user
from steps.nodes import SOME_REMAIN
from table import Skipped, fault

from .project import PROJECT
from .stack import ROLES, TAKEOVER_SECONDS, Stack
from .steps import start, step

fault = partial(fault, on="ordinary")
LENGTHS = ("long", "long", "noticed", "brief")
SERVERS = ("db", "api", "worker", "archive", "cache")

# These are the shop's and the site's.
fault(4, node=ROLES, length=LENGTHS)(faults.power_cut)
fault(1, last=ROLES, length=("brief", "long"))(faults.blackout)
fault(3, node=ROLES, length=LENGTHS)(faults.reboot)
fault(4, node=ROLES, length=LENGTHS, direction=("both", "both", "in", "out"))(faults.partition)
fault(1, node=ROLES, length=LENGTHS)(faults.unplug)
fault(1, kind=SERVERS)(faults.kill_process)
fault(1)(machine_user.prune)
fault(0.5, kind=SERVERS, node=ROLES)(machine_user.stop_container)
fault(0.5, node=ROLES)(machine_user.block_mesh_port)
fault(0.5, node=ROLES)(machine_user.reload_firewall)
fault(0.5, node=ROLES)(machine_user.reload_sysctls)
fault(0.5, node=ROLES)(machine_user.wide_route)
fault(0.5, node=ROLES)(machine_user.full_disk)


@fault(3, node=ROLES, program=("paused-daemon", "paused-daemon", "daemon", "engine"), length=LENGTHS)
def restart_program(stack: Stack, node: str, program: str, length: str) -> None:
    """The node's containers keep running while its daemon is paused or has ended."""
    name = stack.nodes[node]
    if program == "engine":
        faults.restart_program(stack, node, program)
        return
    stack.runs.unattended_nodes.add(name)
    with stack.failing(name):
        if program == "daemon":
            faults.end_program(stack, name, faults.DAEMON)
        else:
            stack.lab.act("pause", name)
        stack.outlast(name, length)
        stack.lab.boot(name) if program == "daemon" else stack.lab.act("resume", name)


@step(3, node=ROLES, then=("uncordon", "power-off"))
def drain(stack: Stack, node: str, then: str) -> None:
    name = stack.nodes[node]
    options = ["--stop"] if then == "power-off" else []
    try:
        with stack.exposed():
            if stack.attempt("drain", *options, name, accept=(0, SOME_REMAIN)).status == 0:
                stack.expect_ended(f"drain {name}", node=name)
        if then == "power-off":
            with stack.failing(name):
                stack.lab.power_off(name)
                stack.outlast(name, "noticed")
                stack.lab.boot(name)
    finally:
        stack.judge.wait(stack.cluster.is_whole)
        stack.insist(lambda: stack.fizz.must("uncordon", name))
    if then == "power-off":
        start(stack)


@step(1, needs=("node reboot",), node=ROLES)
def node_reboot(stack: Stack, node: str) -> None:
    name = stack.nodes[node]
    stack.lab.last_act = time.time()
    try:
        with stack.exposed():
            stack.refusal_of("node", "reboot", name, node=stack.fizz.living_node(but=name))
    finally:
        stack.lab.refresh()


@step(1)
def rebalance(stack: Stack) -> None:
    with stack.exposed():
        stack.fizz.must("rebalance")
        stack.fizz.attempt("watch", PROJECT)


@step(1)
def move(stack: Stack) -> None:
    if stack.version.database != "volume":
        raise Skipped("the database has no local volume")
    target = stack.fizz.living_node(but=stack.nodes["db"])
    with stack.exposed():
        stack.refusal_of("volume", "mv", f"{PROJECT}_{stack.version.data}", target)


@step(2, node=("without-data", "without-data", "db"), state=("running", "off"))
def replace_node(stack: Stack, node: str, state: str) -> None:
    """The operator removes a node. If it is off, it boots once more before its machine is installed again."""
    local_stores = [it for it in stack.version.stores if it != "archive" and (it, stack.version.database) != ("db", "share")]
    with_data = stack.stores.nodes(local_stores) if local_stores else set()
    candidates = [stack.nodes["db"]] if node == "db" else [stack.nodes["worker"], *stack.fizz.nodes]
    name = next((it for it in candidates if node == "db" or it not in with_data), None)
    if name is None:
        raise Skipped("each node has data")

    # A refusal is told from a failure only without a fault, so the fault strikes afterwards.
    has_fault, stack.has_fault = stack.has_fault, False
    if state == "off":
        with stack.failing(name):
            stack.lab.power_off(name)
            stack.outlast(name, "long")
    try:
        force = ["--force"] if state == "running" else []
        refusal = stack.refusal_of("node", "rm", *force, name, node=stack.fizz.living_node(but=name))
    finally:
        stack.lab.boot(name)
    if refusal is None and name in with_data:
        raise Violation(24, f"a script has removed {name}, which has the only copy of data, without a yes")
    if refusal is None:
        reinstall(stack, name)
    stack.has_fault = has_fault
    with stack.exposed():
        pass


def reinstall(stack: Stack, node: str) -> None:
    stack.fizz.nodes = [other for other in stack.fizz.nodes if other != node]
    stack.visitor.entrances.discard(node)
    # Only the time shows that the removed node starts nothing that the others run.
    stack.judge.sleep(TAKEOVER_SECONDS)
    stack.lab.power_off(node)
    stack.lab.erase_disk(node)
    stack.lab.boot(node)
    stack.images.load(node, stack.images.archives)
    stack.insist(lambda: stack.join(node))

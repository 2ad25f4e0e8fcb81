"""What is still broken when a step begins, since that is when people deploy a fix or roll back."""

import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

from installation import Installation
from table import breakage

from .deployments import try_update
from .machine_user import container_of

# A web server exits at its start while this file of its container is not empty.
MARKER = "/crash"
# A step may wait for the service, so the cause goes away by itself.
CRASH_SECONDS_MAX = 90


@breakage(3)
@contextmanager
def crashing_service(shop: Installation) -> Iterator[None]:
    """One web server keeps crashing, until its container is replaced."""
    # A rebalance after the last step may still be about to replace it.
    shop.fizz.attempt("watch", shop.project)
    servers = shop.servers.of_kind("web")
    container = container_of(shop, servers[0]) if len(servers) > 1 else None
    if container is None:
        yield
        return
    node = servers[0].node
    step_ended = threading.Event()

    def write_marker(text: str) -> None:
        (shop.lab.dir / "marker").write_text(text)
        shop.lab.act_on(node, "docker", "cp", shop.lab.dir / "marker", f"{container}:{MARKER}")

    def mend() -> None:
        step_ended.wait(CRASH_SECONDS_MAX)
        write_marker("")

    shop.excuse_restarts()
    write_marker("crash")
    shop.lab.act_on(node, "docker", "kill", container)
    shop.truth.expect_problem_with("subject", f"{shop.project}/web", f"a web server on {node} keeps crashing")
    thread = shop.judge.spawn(mend)
    try:
        yield
    finally:
        step_ended.set()
        thread.join()
        shop.truth.crashes_ended = time.time()


@breakage(1, before=("up", "rollback-with-data", "backup", "restore", "down", "rebuild"))
@contextmanager
def failed_update(shop: Installation) -> Iterator[None]:
    """The migration of the last update has failed, and nobody has rolled it back."""
    try_update(shop, "fails")
    yield
    shop.deploy(shop.version)

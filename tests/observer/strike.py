"""Lets a fault strike while a step's commands run."""

import select
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

from installation import Installation
from judge import Over, Violation
from plan import Action


@contextmanager
def strike(shop: Installation, fault: Action, moment: str) -> Iterator[None]:
    """The fault strikes at its moment, or else when the block ends. The block is left only after the fault has ended."""
    block_ended = threading.Event()
    began = time.time()

    def work() -> None:
        if moment == "paused":
            wait_for_pause(shop, began, block_ended)
        else:
            block_ended.wait(None if moment == "end" else float(moment))
        shop.judge.sleep(0)
        fault.kind.run(shop, **fault.arguments)

    shop.commands_ended = block_ended
    thread = shop.judge.spawn(work)
    try:
        yield
    except (SystemExit, Violation) as error:
        # The fault need not run its course.
        shop.judge.end(error if isinstance(error, Violation) else Over())
        raise
    finally:
        block_ended.set()
        thread.join()
    shop.judge.sleep(0)


def wait_for_pause(shop: Installation, since: float, block_ended: threading.Event) -> None:
    """Fizz pauses the database for the final pass of a backup or a copy."""
    words = shop.lab.words_on(shop.nodes["owner"], "docker", "events", "--since", since, "--filter", "event=pause")
    with subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as events:
        while not block_ended.is_set() and not select.select([events.stdout], [], [], 0.2)[0]:
            pass
        events.terminate()

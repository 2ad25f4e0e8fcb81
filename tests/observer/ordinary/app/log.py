"""Each program logs to the ledger outside the cluster, and goes on only when the ledger has the entry."""

import itertools
import json
import os
import signal
import socket
import time
from collections.abc import Callable

SERVICE = os.environ["SERVICE"]
PROCESS = os.urandom(4).hex()
BEAT_SECONDS = 0.5

numbers = itertools.count()


def log(event: str, **fields: object) -> list[str]:
    """Returns the observer's orders for this service. All nodes share one clock, so the times of all entries compare."""
    entry = {"process": PROCESS, "number": next(numbers), "time": time.time(), "event": event} | fields
    host, port = os.environ["LEDGER"].split(":")
    while True:
        with socket.socket(type=socket.SOCK_DGRAM) as link:
            link.settimeout(1)
            try:
                link.sendto(json.dumps(entry).encode(), (host, int(port)))
                return json.loads(link.recv(1000))
            except OSError:
                time.sleep(0.1)


def begin(**fields: object) -> None:
    # A signal must wait, so that the ledger gets no end without a beginning.
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    signal.signal(signal.SIGTERM, lambda *_: end(128 + signal.SIGTERM))
    log("begin", service=SERVICE, release=int(os.environ.get("RELEASE", 0)), **fields)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])


def end(status: int) -> None:
    log("end", status=status)
    os._exit(status)


def beat(**fields: object) -> list[str]:
    """One piece of work, by which the ledger knows that the program still runs."""
    orders = log("beat", **fields)
    time.sleep(BEAT_SECONDS)
    return orders


def work(fields: Callable[[], dict] = dict) -> None:
    while True:
        beat(**fields())

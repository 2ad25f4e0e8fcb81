"""Each program of the blog logs to a server outside the cluster, over one connection that ends with the program."""

import json
import os
import socket
import threading
import time
from pathlib import Path

RELEASE = int(Path("/app/release").read_text())
EDITION = int(os.environ["EDITION"])
TOKEN = Path("/run/secrets/token").read_text().strip()
POLL_SECONDS = 0.3

host, port = os.environ["LOG_SERVER"].split(":")
stream = socket.create_connection((host, int(port))).makefile("rw")
lock = threading.Lock()


def log(event: str, **fields: object) -> bool:
    """Returns once the server has the line, so that the lines of all programs are in order. The result is its answer."""
    with lock:
        print(json.dumps({"event": event} | fields), file=stream, flush=True)
        return json.loads(stream.readline())


def begin(role: str) -> None:
    log("begin", role=role, service=os.environ["SERVICE"], release=RELEASE, edition=EDITION, token=TOKEN)


def work_slowly() -> None:
    """Takes as long as the observer wants."""
    while not log("slow"):
        time.sleep(POLL_SECONDS)

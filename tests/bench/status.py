#!/usr/bin/env python3
"""How long each kind of fault takes to appear in `fizz status`.

    sudo tests/bench/status.py BINARY

Boots a lab of three nodes (`fizz lab`, runtime `docker`). The faults happen on the nodes b and c, and node a is asked.
Fails if a fault does not appear. Needs docker.io, busybox-static and curl.
"""

import json
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.dont_write_bytecode = True
from service_lab import ServiceLab, running_lab

SECONDS_MAX = 300
POLL_SECONDS = 1
REQUESTS = 20

# The server fails while /tmp/bad exists, and the container exits once /tmp/end does.
SERVER = """busybox mkdir /www/cgi-bin
printf '#!/bin/sh\\ntest -e /tmp/bad && echo Status: 500 Failed\\necho\\n' >/www/cgi-bin/page
busybox chmod +x /www/cgi-bin/page
httpd -p 80 -h /www
until test -e /tmp/end; do sleep 1; done"""


def on_node(node: str, **keys: object) -> dict:
    return {"placement": {"nodes": [node]}} | keys


def services() -> dict[str, dict]:
    server = {"image": "busy:1", "command": ["sh", "-c", SERVER], "stop_signal": "SIGKILL", "x-fizz": on_node("b")}
    routed = {
        name: server | {"x-fizz": on_node("b", http=[{"host": f"{name}.test", "port": 80, "tls": False}])}
        for name in ("exited", "closed", "errors")
    }
    check = {"test": ["CMD", "test", "!", "-e", "/tmp/bad"], "interval": "2s", "retries": 3}
    return routed | {
        "paused": server,
        "worker": server | {"mem_limit": "32m", "memswap_limit": "32m"},
        "unhealthy": server | {"healthcheck": check},
        "pinned": server | {"volumes": ["data:/data"], "x-fizz": on_node("c")},
    }


def seconds_until_reported(lab: ServiceLab, subject: str, inject: Callable[[], object]) -> float:
    """The time from the start of `inject` until the subject has a problem."""

    def has_problem() -> bool:
        problems = json.loads(lab.attempt("status", "-o", "json").stdout)["problems"]
        return any(problem["subject"] == subject for problem in problems)

    if has_problem():
        raise RuntimeError(f"{subject} has a problem before its fault")
    started = time.monotonic()
    inject()
    while not has_problem():
        if SECONDS_MAX < time.monotonic() - started:
            raise RuntimeError(f"the fault of {subject} does not appear")
        time.sleep(POLL_SECONDS)
    return time.monotonic() - started


def measure(lab: ServiceLab) -> None:
    def run_in(service: str, script: str) -> None:
        lab.must("-p", "app", "exec", "-T", service, "sh", "-c", script)

    def request_errors() -> None:
        run_in("errors", ": >/tmp/bad")
        lab.output("a", "curl", "--silent", "--header", "Host: errors.test", f"http://127.0.0.1/cgi-bin/page?[1-{REQUESTS}]")

    def deploy_hanging_schedule() -> None:
        job = {"image": "busy:1", "command": ["sleep", "1000000"], "x-fizz": on_node("b", cron={"schedule": "* * * * *"})}
        lab.must("-p", "cron", "up", "-d", "-f", lab.compose_file("cron", {"job": job}))

    def report(name: str, subject: str, inject: Callable[[], object]) -> None:
        print(f"{name}: {seconds_until_reported(lab, subject, inject):.0f} s", flush=True)

    lab.must("-p", "app", "up", "--wait", "-f", lab.compose_file("app", services(), volumes={"data": {}}))
    with ThreadPoolExecutor() as pool:
        schedule = pool.submit(report, "a run of each minute hangs", "cron/job", deploy_hanging_schedule)
        report("a routed service exits with status 0", "app/exited", lambda: run_in("exited", ": >/tmp/end"))
        report("it no longer listens", "app/closed", lambda: run_in("closed", "busybox killall httpd"))
        report("it answers only errors", "app/errors", request_errors)
        report("a container is paused", "app/paused", lambda: lab.output("b", "docker", "pause", "app-paused-1"))
        report("a worker is killed for lack of memory", "app/worker", lambda: run_in("worker", "tail /dev/zero; true"))
        report("a health check fails three times in 6 s", "app/unhealthy", lambda: run_in("unhealthy", ": >/tmp/bad"))
        report("a drain can't end", "node:c", lambda: lab.attempt("drain", "--timeout", 1, "c"))
        lab.must("uncordon", "c")
        schedule.result()
    report("a node loses power", "node:c", lambda: lab.command("kill", "c"))


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    with running_lab("status", 3, Path(sys.argv[1])) as running:
        measure(running)

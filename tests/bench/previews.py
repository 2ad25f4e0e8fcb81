#!/usr/bin/env python3
"""Previews on three nodes: how soon one answers, whether ten at once disturb the real site, and what a hundred leave behind.

    sudo tests/bench/previews.py target/release/fizz

Each node serves the repository on its loopback interface. A push is followed by `fizz git sync`, which polls at once, as a
webhook does. The previews use an image that the nodes have, so the times include no build. Node c is dead while the last 20
are removed.
"""

import argparse
import json
import statistics
import time
from pathlib import Path

from service_lab import PROJECT, Clients, ServiceLab, report_figure, run, running_lab, wait_until
# This module is in the folder that the one above adds to the path.
from bind import prepare_name_server

NODES = 3
ANSWER_GOAL_SECONDS = 10.0
ROUNDS = 5
AT_ONCE = 10
BATCH = 20
TOTAL = 100
SERVER = Path(__file__).resolve().parents[1] / "e2e/delivery/server.py"
URL = "http://127.0.0.1:8000/shop.git"
LISTINGS = (
    "for list in 'ls -a' 'git ls' 'volume ls' 'secret ls' 'cert ls' 'http ls' 'image ls'; do fizz $list; done; "
    "for kind in 'container ls -a' 'volume ls' 'network ls' 'image ls'; do docker $kind; done"
)


def git(lab: ServiceLab, *words: str) -> str:
    return run(["git", "-C", lab.dir / "shop.git", "-c", "user.name=Ann", "-c", "user.email=ann@bench.test", *words]).strip()


def set_up(lab: ServiceLab, *further_options: str) -> None:
    run(["git", "init", "--initial-branch=main", lab.dir / "shop.git"])
    web = {
        "image": "busy:1",
        "command": ["httpd", "-f", "-p", "80", "-h", "/www"],
        "stop_signal": "SIGKILL",
        "volumes": ["data:/data"],
        "x-fizz": {"http": [{"host": "busy.test", "port": 80, "tls": "off"}], "placement": {"nodes": ["a"]}},
    }
    files = {
        "compose.yaml": json.dumps({"services": {"web": web}, "volumes": {"data": {}}}),
        "compose.preview.yaml": "services: {web: {x-fizz: {placement: !reset null}}}",
    }
    for name, text in files.items():
        (lab.dir / "shop.git" / name).write_text(text)
    git(lab, "add", "--all")
    git(lab, "commit", "--message", "Begin")
    for node in lab.names:
        serve(lab, node)
    key, certificate = lab.dir / "ca.key", lab.dir / "ca.pem"
    request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=Bench".split()
    run(["openssl", *request, "-keyout", key, "-out", certificate])
    lab.must("cert", "add", certificate, key, "--authority", "test")
    options = ("--previews", "feature/*", "--preview-domain", "preview.test", "--public-previews", "--preview-limit", BATCH)
    options += further_options
    wait_until("the project runs", lambda: lab.attempt("-p", PROJECT, "git", "add", URL, *options).returncode == 0)


def publish_records(lab: ServiceLab) -> None:
    """Starts BIND on node a, as the provider of the previews' zone."""
    lab.output("a", "sh", "-c", prepare_name_server(lab.dir, "preview.test", "127.0.0.1"))
    add = ("dns", "provider", "add", "preview.test", lab.dir / "key", "--type", "rfc2136", "--private", "--server")
    wait_until("BIND accepts the key", lambda: lab.attempt(*add, lab.address("a")).returncode == 0)


def zone(lab: ServiceLab) -> str:
    return lab.output("a", "dig", "-k", lab.dir / "key", "@127.0.0.1", "preview.test", "AXFR")


def serve(lab: ServiceLab, node: str) -> None:
    lab.output(node, "sh", "-c", f"setsid -f python3 {SERVER} {lab.dir} </dev/null >/dev/null 2>&1")


def push(lab: ServiceLab, numbers: range) -> None:
    for number in numbers:
        commit = git(lab, "commit-tree", "main^{tree}", "-p", "main", "-m", f"Try {number}")
        git(lab, "branch", f"feature/{number}", commit)
    lab.must("git", "sync", "--detach", PROJECT)


def delete(lab: ServiceLab, numbers: range) -> None:
    git(lab, "branch", "-D", *(f"feature/{number}" for number in numbers))
    lab.must("git", "sync", "--detach", PROJECT)


def previews(lab: ServiceLab) -> list[dict]:
    return lab.json("git", "previews", PROJECT)


def wait_for_answers(lab: ServiceLab, count: int) -> None:
    address = lab.addresses()[0]
    answered: set[str] = set()

    def have_all_answered() -> bool:
        for host in {it["hosts"][0] for it in previews(lab) if it["hosts"]} - answered:
            curl = ("curl", "-s", "--noproxy", "*", "--cacert", lab.dir / "ca.pem", "--resolve", f"{host}:443:{address}")
            if lab.on("a", *curl, f"https://{host}/", check=False).stdout == "served\n":
                answered.add(host)
        return len(answered) == count

    wait_until(f"{count} previews answer", have_all_answered)


def cycle(lab: ServiceLab, numbers: range) -> float:
    """Creates and removes previews, and returns the seconds from their push until all answered."""
    began = time.monotonic()
    push(lab, numbers)
    wait_for_answers(lab, len(numbers))
    seconds = time.monotonic() - began
    delete(lab, numbers)
    wait_until("the previews are removed", lambda: not previews(lab))
    return seconds


def cycle_with_dead_node(lab: ServiceLab, numbers: range) -> None:
    push(lab, numbers)
    wait_for_answers(lab, len(numbers))
    wait_until("the zone has their hosts", lambda: "feature" in zone(lab))
    lab.power_off("c")
    delete(lab, numbers)
    wait_until("only c is left", lambda: all(it["inactive"] == "being removed from c" for it in previews(lab)))
    lab.boot("c")
    serve(lab, "c")
    wait_until("the previews are removed", lambda: not previews(lab))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("fizz", type=Path)
    with running_lab("bench-previews", NODES, parser.parse_args().fizz) as lab:
        set_up(lab)
        publish_records(lab)
        rounds = [cycle(lab, range(number, number + 1)) for number in range(ROUNDS)]
        figure = f"a preview answers within {max(rounds):.1f} s of its push, median {statistics.median(rounds):.1f} s"
        report_figure(figure, f"{ANSWER_GOAL_SECONDS} s", max(rounds) <= ANSWER_GOAL_SECONDS)

        clients = Clients(lab, 80, lab.addresses())
        seconds = cycle(lab, range(ROUNDS, ROUNDS + AT_ONCE))
        counts = clients.stop()
        failed = f"{counts['failures']} of {counts['requests']} requests fail"
        figure = f"{failed} while {AT_ONCE} previews start in {seconds:.0f} s"
        report_figure(f"{figure} {counts['reasons']}", "0", counts["failures"] == 0)

        for first in range(ROUNDS + AT_ONCE, TOTAL - BATCH, BATCH):
            cycle(lab, range(first, min(first + BATCH, TOTAL - BATCH)))
        cycle_with_dead_node(lab, range(TOTAL - BATCH, TOTAL))
        listings = "\n".join(lab.output(node, "sh", "-c", LISTINGS) for node in lab.names)
        left = [line for line in listings.splitlines() if "feature" in line]
        report_figure(f"{len(left)} things are left of {TOTAL} previews {left[:5]}", "0", not left)
        removed = time.monotonic()
        wait_until("their DNS records are deleted", lambda: "feature" not in zone(lab))
        print(f"the last DNS record is deleted {time.monotonic() - removed:.0f} s after its preview")


if __name__ == "__main__":
    main()

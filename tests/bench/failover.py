#!/usr/bin/env python3
"""From the power failure of a node until the replacement of its replica is healthy, in a lab of three nodes.

    sudo tests/bench/failover.py [--rounds 7] target/release/fizz [OTHER_FIZZ...]

The service has the health check of examples/hello. Each binary has a lab of its own, and they take turns.
"""

import argparse
import json
import random
import statistics
import time
from contextlib import ExitStack
from pathlib import Path

from service_lab import PROJECT, ServiceLab, report_figure, running_lab, wait_until

GOAL_SECONDS = 5.5
CHECK = {"test": ["CMD", "wget", "-q", "-O", "/dev/null", "http://127.0.0.1/"], "interval": "1s"}
STEPS = [("node.state", it) for it in ("suspicious", "dead")] + [("container.state", it) for it in ("running", "healthy")]


def seconds_until_steps(lab: ServiceLab, killed: float) -> list[float]:
    """The seconds from the failure until each of the steps that have happened."""
    lines = lab.must("-p", PROJECT, "events", "--since", "1m", "--until", "0s", "--json").splitlines()
    events = [event for event in map(json.loads, lines) if killed < event["at_ms"] / 1000]
    times = [[it["at_ms"] / 1000 for it in events if (it["kind"], it.get("state")) == step] for step in STEPS]
    return [min(step) - killed for step in times if step]


def fail_over(lab: ServiceLab) -> list[float]:
    lab.deploy({"healthcheck": CHECK, "stop_signal": "SIGKILL", "deploy": {"replicas": 3}})
    victim = random.choice([it["node_name"] for it in lab.json("-p", PROJECT, "ps") if it["node_name"] != "a"])
    # The failure must not have a fixed place in the period of the probes.
    time.sleep(2 + random.random())
    killed = time.time()
    lab.command("kill", victim)
    # Asking earlier would take CPU time from the failover.
    time.sleep(8)
    wait_until("the replacement is healthy", lambda: len(seconds_until_steps(lab, killed)) == len(STEPS))
    steps = seconds_until_steps(lab, killed)
    lab.command("start", victim)
    wait_until("the node is back", lambda: all(node["state"] == "alive" for node in lab.json("nodes")))
    lab.must("-p", PROJECT, "down")
    return steps


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("fizz", type=Path, nargs="+")
    parser.add_argument("--rounds", type=int, default=7)
    args = parser.parse_args()
    with ExitStack() as stack:
        labs = [stack.enter_context(running_lab(f"bench-failover-{n}", 3, it)) for n, it in enumerate(args.fizz)]
        rounds = [[fail_over(lab) for lab in labs] for _ in range(args.rounds)]
    for binary, runs in zip(args.fizz, zip(*rounds)):
        print(binary)
        for (_, state), times in zip(STEPS, zip(*runs)):
            print(f"  {state:<12} median {statistics.median(times):.2f} s, {min(times):.2f} to {max(times):.2f} s")
        median = statistics.median(run[-1] for run in runs)
        report_figure(f"  healthy after {median:.2f} s", f"{GOAL_SECONDS} s", median <= GOAL_SECONDS)


if __name__ == "__main__":
    main()

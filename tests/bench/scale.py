#!/usr/bin/env python3
"""How the cost of a node grows with its cluster: the time until a lab is up, and what each node uses at rest.

    sudo tests/bench/scale.py [--nodes 3 50 100] target/release/fizz

The nodes have no container runtime. A lab without a cluster shows which part of the time is the lab's own.
"""

import argparse
import statistics
import time
from pathlib import Path

from service_lab import ServiceLab, running_lab
from usage import anonymous_mb, cpu_seconds, status_field

# The mesh checks new peers more often for a minute.
SETTLE_SECONDS = 60
MEASURE_SECONDS = 60


def seconds_to_boot(fizz: Path, nodes: int) -> float:
    lab, start = ServiceLab("bench-scale", nodes, fizz, fizz), time.monotonic()
    try:
        lab.command("up", "--nodes", nodes, "--runtime", "none", "--no-cluster")
        return time.monotonic() - start
    finally:
        lab.down()


def wake_ups(pid: int) -> dict[Path, int]:
    counts = {}
    for task in Path(f"/proc/{pid}/task").iterdir():
        try:
            counts[task] = status_field(task, "voluntary_ctxt_switches")
        except (FileNotFoundError, ProcessLookupError):
            pass  # The thread has ended.
    return counts


def at_rest(daemons: list[int]) -> list[float]:
    """The medians of a daemon's CPU usage in percent, its wake-ups per second, and its anonymous memory in MB."""
    before = {pid: (cpu_seconds(pid), wake_ups(pid)) for pid in daemons}
    time.sleep(MEASURE_SECONDS)
    rows = [
        (
            (cpu_seconds(pid) - cpu) / MEASURE_SECONDS * 100,
            sum(count - counts.get(task, 0) for task, count in wake_ups(pid).items()) / MEASURE_SECONDS,
            anonymous_mb(pid),
        )
        for pid, (cpu, counts) in before.items()
    ]
    return [statistics.median(column) for column in zip(*rows)]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("fizz", type=Path)
    parser.add_argument("--nodes", type=int, nargs="+", default=[3, 50, 100])
    args = parser.parse_args()
    print("| Nodes | Up without a cluster, s | Up, s | CPU at rest, % | Wake-ups a second | Anonymous memory, MB |")
    print("|---|---|---|---|---|---|")
    for nodes in args.nodes:
        boot, start = seconds_to_boot(args.fizz, nodes), time.monotonic()
        with running_lab("bench-scale", nodes, args.fizz, "none") as lab:
            up = time.monotonic() - start
            time.sleep(SETTLE_SECONDS)
            cpu, wakes, memory = at_rest([machine["daemon"] for machine in lab.machines.values()])
        print(f"| {nodes} | {boot:.1f} | {up:.1f} | {cpu:.2f} | {wakes:.0f} | {memory:.1f} |", flush=True)


if __name__ == "__main__":
    main()

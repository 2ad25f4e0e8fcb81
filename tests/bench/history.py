#!/usr/bin/env python3
"""What the history costs, and how fast it answers.

    sudo tests/bench/history.py BINARY [SCENARIO...] [--baseline BINARY]

Each scenario boots its own lab (`fizz lab`), and removes it at the end. Scenarios:

  recording   the daemon's CPU time and anonymous memory with 100 idle containers, compared with a baseline binary
              that has no history
  queries     the time of queries over 30 days of 100 services on one node
  chart       the time of a day's charts over ten nodes with ten services each

The last two write the past directly into `history.db`, so they follow the formats in `src/history/src`. Their times
include the start of the command. Prints each figure with its goal, and fails if a goal is missed. Needs docker.io and
busybox-static.
"""

import argparse
import itertools
import json
import os
import random
import sqlite3
import statistics
import sys
import time
from collections.abc import Iterable, Iterator
from contextlib import closing
from pathlib import Path

sys.dont_write_bytecode = True
from service_lab import ServiceLab, idle_service, report_figure, run, running_lab, wait_until
from usage import anonymous_mb, cpu_seconds

PROJECT = "shop"
RUNS = 5
CPU_PERCENT_MAX = 1
MEMORY_MB_MAX = 20
QUERY_MS_MAX = 1000
CHART_MS_MAX = 500
CHART_SERVICES_PER_NODE = 10

FORMAT_VERSION = 1
EVENT, EXIT, SAMPLE, ROLLUP = 1, 3, 4, 5
SAMPLE_MS = 10_000
ROLLUP_MS = 300_000
HOUR_MS = 3_600_000
DAY_MS = 24 * HOUR_MS
# Each replacement of a container has one exit, and an event for each of these states.
REPLACEMENTS_PER_DAY = 4
STATES = ("pending", "running", "healthy", "unhealthy", "failed")
MEMORY_BYTES = 200_000_000
# The typical value of each field of `Usage`. Their sizes decide how long the encoded samples are.
TYPICAL_USAGE = (800, MEMORY_BYTES, 2_000_000_000, 50_000, 200_000, 100_000, 400_000, 30_000, 20)
# Encoding is slow in Python, so the samples of a node repeat after this many.
DISTINCT_SAMPLES = 61

# The columns of `entries`: kind, origin, sequence, at_ms, project, service and data.
Row = tuple[int, bytes, int, int, str | None, str | None, bytes]


def main() -> None:
    scenarios = {"recording": recording, "queries": queries, "chart": chart}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=Path, metavar="BINARY")
    parser.add_argument("scenarios", nargs="*", metavar="SCENARIO", help="all by default")
    parser.add_argument("--baseline", type=Path, metavar="BINARY", help="a binary without the history")
    parser.add_argument("--containers", type=int, default=100, help="the size of `recording` and `queries`")
    parser.add_argument("--seconds", type=int, default=60, help="how long `recording` waits, and then measures")
    parser.add_argument("--nodes", type=int, default=10, help="the size of `chart`")
    parser.add_argument("--name", default="history", help="the prefix of the labs' names")
    options = parser.parse_intermixed_args()
    if unknown := set(options.scenarios) - set(scenarios):
        parser.error(f"there is no scenario {', '.join(sorted(unknown))}")
    if os.geteuid() != 0:
        sys.exit("run it as root: it boots machines")
    results = [is_met for name in options.scenarios or scenarios for is_met in scenarios[name](options)]
    sys.exit(0 if all(results) else "a goal was missed")


def service_names(count: int, prefix: str = "service") -> list[str]:
    return [f"{prefix}-{number:03}" for number in range(count)]


def deploy(lab: ServiceLab, services: list[str]) -> None:
    file = lab.compose_file(PROJECT, {name: idle_service({"restart": "always"}) for name in services})
    lab.must("-p", PROJECT, "up", "-f", file, "--wait")


def require(is_true: bool, problem: str) -> None:
    if not is_true:
        raise RuntimeError(problem)


def recording(options: argparse.Namespace) -> list[bool]:
    cpu, memory = idle_cost(options, options.binary, has_history=True)
    print(f"recording: the daemon has {memory:.1f} MB of anonymous memory")
    figure, cpu_goal = f"recording: the daemon uses {cpu:.2f}% of a core", f"under {CPU_PERCENT_MAX}%"
    if options.baseline is None:
        return [report_figure(figure, cpu_goal, cpu < CPU_PERCENT_MAX)]
    print(figure, flush=True)
    baseline_cpu, baseline_memory = idle_cost(options, options.baseline, has_history=False)
    cpu, memory = cpu - baseline_cpu, memory - baseline_memory
    return [
        report_figure(f"recording: {cpu:+.2f}% of a core compared with the baseline", cpu_goal, cpu < CPU_PERCENT_MAX),
        report_figure(
            f"recording: {memory:+.1f} MB compared with the baseline",
            f"under {MEMORY_MB_MAX} MB",
            memory < MEMORY_MB_MAX,
        ),
    ]


def idle_cost(options: argparse.Namespace, binary: Path, has_history: bool) -> tuple[float, float]:
    """The daemon's share of a core in percent, and its anonymous memory in MB."""
    with running_lab(f"{options.name}-recording", 1, binary) as lab:
        deploy(lab, service_names(options.containers))
        process = lab.machine("a")["daemon"]
        # The daemon finishes the work of the deployment, and frees its memory.
        time.sleep(options.seconds)
        before, started = cpu_seconds(process), time.monotonic()
        time.sleep(options.seconds)
        percent = 100 * (cpu_seconds(process) - before) / (time.monotonic() - started)
        memory = anonymous_mb(process)
        if has_history:
            series = json.loads(lab.must("-p", PROJECT, "stats", "--since", "1h", "-o", "json"))["series"]
            require(len(series) == options.containers, f"only {len(series)} services were recorded")
        return percent, memory


def queries(options: argparse.Namespace) -> list[bool]:
    services = service_names(options.containers)
    # The past ends before the lab's own entries, and begins late enough that none of it expires during the bench.
    end = int(time.time() * 1000) // SAMPLE_MS * SAMPLE_MS
    start, rolled_up = end - 30 * DAY_MS + HOUR_MS, (end - DAY_MS) // ROLLUP_MS * ROLLUP_MS
    with running_lab(f"{options.name}-queries", 1, options.binary) as lab:
        service, node = services[0], lab.json("nodes")[0]
        deploy(lab, [service])
        lab.command("kill", "a")
        insert(lab, "a", usage_rows(ROLLUP, node, services, range(rolled_up - ROLLUP_MS, start, -ROLLUP_MS)[::-1]))
        insert(lab, "a", usage_rows(SAMPLE, node, services, range(rolled_up, end, SAMPLE_MS)))
        documents = list(replacement_rows(node, services, start, end))
        insert(lab, "a", documents)
        lab.command("start", "a")
        wait_until("the service runs again", lambda: lab.attempt("status").returncode == 0)
        print(f"queries: history.db has {database_path(lab, 'a').stat().st_size / 1e6:.0f} MB", flush=True)

        timer, events = Timer(lab, "queries", QUERY_MS_MAX), sum(row[0] == EVENT for row in documents)
        for selection, count in (([], len(services)), ([service], 1)):
            timer.chart(["stats", *selection, "--since", "30d"], count, start)
            lines = timer.measure(["events", *selection, "--since", "30d", "--until", "0s"]).splitlines()
            found, expected = sum("-past " in line for line in lines), events // len(services) * count
            require(found == expected, f"`fizz events` has {found} of {expected} events")
        require("request 19 failed" in timer.measure(["explain", service]), "`fizz explain` has no exits")
        return timer.results


def chart(options: argparse.Namespace) -> list[bool]:
    end = int(time.time() * 1000) // SAMPLE_MS * SAMPLE_MS
    times = range(end - DAY_MS, end, SAMPLE_MS)
    with running_lab(f"{options.name}-chart", options.nodes, options.binary, "none") as lab:
        nodes = {bytes.fromhex(node["id"]): node for node in lab.json("nodes")}
        # The copies go where the daemons put them, so that none are streamed during the measurement.
        wait_until("the samples of each node have a copy", lambda: has_copies(lab))
        lab.command("kill", *lab.names)
        for name in lab.names:
            for origin in sample_origins(lab, name):
                services = service_names(CHART_SERVICES_PER_NODE, f"service-{nodes[origin]['name']}")
                insert(lab, name, usage_rows(SAMPLE, nodes[origin], services, times))
        lab.command("start", *lab.names)
        wait_until("all nodes are alive", lambda: [it["state"] for it in lab.json("nodes")] == ["alive"] * len(nodes))
        timer = Timer(lab, "chart", CHART_MS_MAX)
        timer.chart(["stats", "--nodes", "--since", "24h"], len(nodes), times.start)
        timer.chart(["stats", "--since", "24h"], len(nodes) * CHART_SERVICES_PER_NODE, times.start)
        return timer.results


class Timer:
    """Measures commands on node a. The slowest run of each must meet the goal."""

    def __init__(self, lab: ServiceLab, scenario: str, limit_ms: int) -> None:
        self.command: list[object] = [lab.cli, "--host", lab.machine("a")["host"], "-p", PROJECT]
        self.scenario, self.limit_ms = scenario, limit_ms
        self.results: list[bool] = []

    def measure(self, words: list[str]) -> str:
        """Reports the times of a command, and returns its last output."""
        times, output = [], ""
        for _ in range(RUNS):
            started = time.monotonic()
            output = run([*self.command, *words])
            times.append((time.monotonic() - started) * 1000)
        for name, value in (("median", statistics.median(times)), ("worst", max(times))):
            figure = f"{self.scenario}: fizz {' '.join(words)}: {name} {value:.0f} ms"
            self.results.append(report_figure(figure, f"under {self.limit_ms} ms", value < self.limit_ms))
        return output

    def chart(self, words: list[str], count: int, start_ms: int) -> None:
        """Measures `fizz stats`, which must have so many series, each with the written usage and without gaps."""
        charts = self.measure(words).count("Memory")
        answer = json.loads(run([*self.command, *words, "-o", "json"]))
        require(charts == len(answer["series"]) == count, f"`fizz stats` has {charts} of {count} charts")
        steps = (answer["until_ms"] - start_ms) // answer["step_ms"]
        for series in answer["series"]:
            found = sum(MEMORY_BYTES // 2 <= point["peak"]["memory_bytes"] for point in series["points"])
            require(steps - 1 <= found, f"the chart of {series['name']} has {found} of {steps} steps")


def database_path(lab: ServiceLab, node: str) -> Path:
    return Path("/var/lib/fizz-lab", lab.name, node, "fizz/history.db")


def sample_origins(lab: ServiceLab, node: str) -> list[bytes]:
    with closing(sqlite3.connect(f"file:{database_path(lab, node)}?mode=ro", uri=True)) as database:
        return [
            origin for (origin,) in database.execute("SELECT DISTINCT origin FROM entries WHERE kind = ?", [SAMPLE])
        ]


def has_copies(lab: ServiceLab) -> bool:
    origins = [origin for node in lab.names for origin in sample_origins(lab, node)]
    return len(set(origins)) == lab.nodes and all(min(2, lab.nodes) <= origins.count(origin) for origin in origins)


def insert(lab: ServiceLab, node: str, rows: Iterable[Row]) -> None:
    """Adds entries to the history of a node that is powered off."""
    with closing(sqlite3.connect(database_path(lab, node))) as database, database:
        version = database.execute("PRAGMA user_version").fetchone()[0]
        require(version == FORMAT_VERSION, f"the history has format {version}, but this bench writes {FORMAT_VERSION}")
        columns = "kind, origin, sequence, at_ms, project, service, data"
        database.executemany(f"INSERT INTO entries ({columns}) VALUES (?, ?, ?, ?, ?, ?, ?)", rows)


def usage_rows(kind: int, node: dict, services: list[str], times: range) -> Iterator[Row]:
    choices, origin = random.Random(node["name"]), bytes.fromhex(node["id"])
    count = ROLLUP_MS // SAMPLE_MS if kind == ROLLUP else 1
    names = ["", *(f"{PROJECT}/{service}" for service in services)]
    distinct = [encode_usage(node["name"], count, names, choices) for _ in range(DISTINCT_SAMPLES)]
    for at_ms, data in zip(times, itertools.cycle(distinct)):
        yield kind, origin, at_ms if kind == ROLLUP else at_ms * 1000, at_ms, None, None, data


def encode_usage(node_name: str, samples: int, names: list[str], choices: random.Random) -> bytes:
    """Random usage as the postcard form of `Stored` in `src/history/src/samples.rs`."""
    parts = [with_length(node_name.encode()), varint(samples), varint(len(names))]
    for name in names:
        means = [choices.randint(typical // 2, typical * 3 // 2) for typical in TYPICAL_USAGE]
        peaks = [mean * 2 for mean in means] if 1 < samples else []
        values = [mean * samples for mean in means] + peaks
        parts += [with_length(name.encode()), with_length(b"".join(map(varint, values)))]
    return b"".join(parts)


def varint(number: int) -> bytes:
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + varint(number >> 7)


def with_length(data: bytes) -> bytes:
    return varint(len(data)) + data


def replacement_rows(node: dict, services: list[str], start_ms: int, end_ms: int) -> Iterator[Row]:
    """The events and exits of containers that fail and are replaced, evenly spread over a period."""
    choices, origin = random.Random(0), bytes.fromhex(node["id"])
    count = 30 * REPLACEMENTS_PER_DAY * len(services)
    interval_ms = (end_ms - start_ms) // count
    failure = {"reason": "exited with status 1", "exit_code": 1}
    logs = [f'level=error component=http message="request {line} failed: upstream timed out"' for line in range(20)]
    for number, service in zip(range(count), itertools.cycle(services)):
        container = {"project": PROJECT, "service": service, "name": f"{PROJECT}-{service}-past"}
        container["container"], runtime_id = choices.randbytes(16).hex(), choices.randbytes(32).hex()
        for offset, state in enumerate(STATES):
            at_ms = start_ms + number * interval_ms + offset * 1000
            event = {"id": at_ms * 1000, "at_ms": at_ms, "kind": "container.state", "state": state}
            event |= container | {"runtime_id": runtime_id, "recorded_by": node["name"]}
            event |= failure if state == "failed" else {}
            yield EVENT, origin, at_ms * 1000, at_ms, PROJECT, service, json.dumps(event).encode()
        ending = {"at_ms": at_ms, "node": node["name"], "out_of_memory": False, "health": [], "logs": logs}
        yield EXIT, origin, at_ms * 1000, at_ms, PROJECT, service, json.dumps(container | failure | ending).encode()


if __name__ == "__main__":
    main()

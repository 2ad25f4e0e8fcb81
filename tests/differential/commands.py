#!/usr/bin/env python3
"""Runs generated commands with Fizz and with Docker Compose 5 on one engine, and compares what they leave.

    sudo tests/differential/commands.py target/debug/fizz PATH/docker-compose --seeds 0 20

Even seeds run on a standalone node, and odd ones in a cluster. A difference fails the test unless `differences.tsv` lists
it, and ends its sequence unless it is only in the exit status. The last line counts the sequences: `N passed, N failed`.
"""

import argparse
import json
import re
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

sys.dont_write_bytecode = True
from differences import LISTED, Difference, explain
from machine import Machine, execute, start_machine
from project import COMPOSE_LABELS, FIZZ_LABELS, Project
from sequences import Command, Sequence, draw_sequence

# How long the two projects may take to become alike, as a container may still be ending.
SETTLE_SECONDS = 5
# The same while a replaced container still exists. A busy engine takes long to remove it.
REMOVAL_SECONDS = 60


def unlisted_options(fizz: Path, compose: Path) -> list[str]:
    """The commands and options of Compose that Fizz refuses, and that the list does not name."""
    listed = " ".join(" ".join(row) for row in LISTED.values())
    is_listed = lambda word: re.search(rf"[` ]{word}[`, ]", listed)
    options_of = lambda *words: re.findall(r"^ +(?:(-\w), )?(--[\w-]+)", execute(compose, *words, "--help").stdout, re.M)
    refuses = lambda *words: re.search("unexpected argument|unrecognized sub", execute(fizz, *words, check=False).stderr)
    missing = [option for _, option in options_of() if refuses(option, "--help")]
    for command in re.findall(r"^  (\w+)  ", execute(compose, "--help").stdout, re.M):
        if refuses(command, "--help"):
            missing += [] if is_listed(command) else [command]
        elif command != "watch":
            names = [name for short, long in options_of(command) if not is_listed(long) for name in (short, long) if name]
            missing += [f"{command} {name}" for name in names if refuses(command, name, "--help")]
    return missing


def compare_step(sequence: Sequence, command: Command, projects: list[Project], in_cluster: bool) -> Difference | None:
    # A dry run must change nothing. Compose's own can wait for ever for a container that it has not started.
    def run(project: Project):
        is_left_out = "--dry-run" in command.before and project is projects[0]
        # Compose never asks about data.
        asks = project is not projects[0] and command.verb in ("up", "create", "run", "scale", "down")
        confirmed = replace(command, options=("--yes", *command.options)) if asks else command
        return project.run(*(["version"] if is_left_out else confirmed.words(project.name)))

    with ThreadPoolExecutor() as threads:
        results = list(threads.map(run, projects))
    ended = time.monotonic()
    while True:
        states = [it.state(not in_cluster) | {"failed": done.returncode != 0} for it, done in zip(projects, results)]
        difference = Difference(sequence, command, projects[0].before, *states, [done.stderr for done in results])
        is_migrating = any("running" in str(state.get("migrate-1")) for state in states)
        is_removing = any(name.startswith("another ") for state in states for name in state)
        deadline = ended + (REMOVAL_SECONDS if is_removing else SETTLE_SECONDS)
        if (difference.keys() <= {"failed"} and not is_migrating) or deadline < time.monotonic():
            return difference if difference.keys() else None
        time.sleep(0.3)


def compare_sequence(machine: Machine, args: argparse.Namespace, seed: int) -> list[str]:
    """Returns `equal`, `failed` or the name of a listed difference for each compared command."""
    sequence = draw_sequence(seed, args.commands)
    projects = [
        Project(machine, args.compose, f"compose{seed}", COMPOSE_LABELS, sequence.files),
        Project(machine, args.fizz, f"fizz{seed}", FIZZ_LABELS, sequence.files),
    ]
    outcomes = []
    try:
        for command in sequence.commands:
            difference = compare_step(sequence, command, projects, seed % 2 == 1)
            outcomes.append((explain(difference) or "failed") if difference else "equal")
            if difference and (outcomes[-1] == "failed" or args.verbose):
                script = "\n".join("  " + " ".join(it.words("PROJECT")) for it in sequence.commands[: len(outcomes)])
                files = "\n".join(f"  {name}: {json.dumps(content)}" for name, content in sequence.files.items())
                print(f"seed {seed} ({outcomes[-1]}):\n{files}\n{script}\n{difference}", flush=True)
            if difference and difference.keys() != {"failed"}:
                break
        return outcomes
    finally:
        for project in projects:
            project.run("-f", "compose.yaml", "-f", "extra.yaml", "--profile", "debug", "down", "--volumes")


def compare_seeds(args: argparse.Namespace, seeds: list[int]) -> list[list[str]]:
    with start_machine(args.fizz, in_cluster=seeds[0] % 2 == 1) as machine, ThreadPoolExecutor(args.jobs) as threads:
        return list(threads.map(lambda seed: compare_sequence(machine, args, seed), seeds))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("fizz", type=lambda text: Path(text).resolve())
    parser.add_argument("compose", type=lambda text: Path(text).resolve())
    parser.add_argument("--seeds", type=int, nargs=2, default=[0, 20], metavar=("FIRST", "END"))
    parser.add_argument("--commands", type=int, default=6, help="the length of a sequence")
    parser.add_argument("--jobs", type=int, default=2, help="how many sequences run at once on each node")
    parser.add_argument("--verbose", action="store_true", help="also print the listed differences")
    args = parser.parse_args()
    missing = unlisted_options(args.fizz, args.compose)
    print(f"options that are neither supported nor listed: {missing}")
    groups = [[seed for seed in range(*args.seeds) if seed % 2 == rest] for rest in (0, 1)]
    with ThreadPoolExecutor() as threads:
        results = sum(threads.map(lambda seeds: compare_seeds(args, seeds), filter(None, groups)), [])
    print(f"commands: {dict(Counter(outcome for outcomes in results for outcome in outcomes))}")
    failed = sum("failed" in outcomes for outcomes in results) + bool(missing)
    print(f"{len(results) + 1 - failed} passed, {failed} failed")
    return bool(failed)


if __name__ == "__main__":
    sys.exit(main())

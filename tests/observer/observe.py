#!/usr/bin/env python3
"""Plays an operator on a lab, with random commands and faults, and judges Fizz by what can be seen from outside.

    sudo tests/observer/observe.py target/debug/fizz --seeds 7 --steps 10

README.md beside this file has the rules. The last line counts the seeds: `N passed, N failed`.
"""

import argparse
import dataclasses
import itertools
import math
import multiprocessing
import multiprocessing.connection
import os
import random
import shutil
import signal
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parent.parent / "lab"))
from catalogue import APPLICATIONS
from failure import script, shorten
from gaps import REASONS, table_errors
from judge import RULES
from lab import remove_abandoned_labs
from outages import format_table
from plan import Plan, describe_choices, draw_plan, parse_assignments, parse_kind, parse_step
from run import INTERRUPTIONS, Settings, run_plan
from table import TABLES


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("fizz", type=Path, nargs="?", help="the binary to judge")
    add("--list", action="store_true", help="list the setups, steps, faults and breakages")
    add("--application", choices=APPLICATIONS, default="shop", help="what the operator runs")
    add("--database", choices=["sqlite", "postgres"], default="sqlite", help="the shop's database")
    add("--recipe", type=Path, metavar="DIR", help="the site includes a copy of this recipe instead of the binary's")
    add("--upgrade-from", type=lambda path: Path(path).resolve(), metavar="BINARY",
        help="this earlier release sets up the shop or the site, and is upgraded before the first step")
    add("--seeds", type=int, nargs="+", metavar="SEED", help="by default, a fresh one for each lab")
    add("--labs", type=int, default=1, help="how many seeds run side by side")
    add("--steps", type=int, default=10, help="how many steps each seed draws")
    add("--seconds", type=float, default=math.inf, help="begin no further step of a seed after this time")
    add("--only", nargs="+", metavar="KIND", help="draw only these steps and faults")
    add("--without", nargs="+", default=[], metavar="KIND", help="never draw these")
    add("--setup", default="", help="override what the seed draws: 'standby=5m start=cluster'")
    add("--step", action="append", default=[], help="take this step instead of drawing any; can be repeated")
    add("--keep-going", action="store_true", help="after a violation, take the remaining steps in a new lab")
    add("--ignore", type=int, nargs="+", default=[], choices=range(11, max(RULES) + 1), metavar="RULE",
        help="go on where possible if one of the rules from 11 on is broken, to see whether an old release breaks another")
    add("--replays", type=int, default=8, help="how many replays may shorten a failure")
    add("--patience", type=float, default=300, metavar="SECONDS", help="the deadline wherever the rules set none")
    add("--logs", type=Path, help="keep all logs in this folder; by default, a temporary one is kept after a failure")
    args = parser.parse_args()
    if args.recipe and not (args.application == "site" and (args.recipe / "compose.yaml").exists()):
        parser.error("--recipe needs `--application site`, and a directory with a compose.yaml")
    if args.upgrade_from and args.application not in ("shop", "site"):
        parser.error("--upgrade-from needs the shop or the site")
    args.application = APPLICATIONS[args.application]
    if not args.list and not args.fizz:
        parser.error("name the binary to judge")
    for binary in filter(None, (args.fizz, args.upgrade_from)):
        if not (binary.is_file() and os.access(binary, os.X_OK)):
            parser.error(f"{binary} is not an executable file")
    try:
        args.plans = plans(args)
    except ValueError as error:
        parser.error(str(error))
    return args


def plans(args: argparse.Namespace) -> list[Plan]:
    table = args.application.kinds
    excluded = [parse_kind(name, table) for name in args.without]
    kinds = [kind for name in args.only or table if (kind := parse_kind(name, table)) not in excluded]
    seeds = args.seeds or random.sample(range(1000, 1000000), args.labs)
    setup = parse_assignments(args.setup, args.application.setup)
    if args.upgrade_from:
        setup["start"] = "cluster"
    drawn = [draw_plan(args.application, seed, args.steps, kinds, setup) for seed in dict.fromkeys(seeds)]
    return [plan.with_steps([parse_step(text, table) for text in args.step]) if args.step else plan for plan in drawn]


def judge_seed(plan: Plan, args: argparse.Namespace, results: multiprocessing.SimpleQueue) -> None:
    """Runs in a process of its own, and exits with 0 if the seed has passed."""
    binaries = (args.fizz.resolve(), args.upgrade_from)
    settings = Settings(*binaries, args.application, args.database, args.recipe, args.patience, args.seconds, args.ignore)
    folders = (args.logs / f"seed-{plan.seed}-lab-{number}" for number in itertools.count(1))
    replay = lambda plan: run_plan(plan, settings, next(folder for folder in folders if not folder.exists()))
    has_failed = False
    deadline = time.monotonic() + args.seconds
    while True:
        settings = dataclasses.replace(settings, seconds_max=deadline - time.monotonic())
        outcome = replay(plan)
        results.put((outcome.figures + Counter(violations=int(bool(outcome.violation))), outcome.outages))
        if outcome.violation:
            has_failed = True
            settings = dataclasses.replace(settings, seconds_max=args.seconds)
            print(script(shorten(outcome, replay, args.replays), settings), flush=True)
        remaining = plan.steps[len(outcome.plan.steps) :]
        goes_on = args.keep_going and time.monotonic() < deadline
        if not (goes_on and outcome.is_cut_short and outcome.plan.steps and remaining):
            sys.exit(has_failed)
        plan = Plan(plan.seed, plan.setup | {"start": "cluster"}, remaining)


def judge_seeds(args: argparse.Namespace) -> int:
    """Returns the number of seeds that have failed."""
    context = multiprocessing.get_context("fork")
    results = context.SimpleQueue()
    workers = [context.Process(target=judge_seed, args=(plan, args, results)) for plan in args.plans]
    waiting = list(workers)
    figures = Counter()
    outages = []

    def collect() -> None:
        while not results.empty():
            lab_figures, lab_outages = results.get()
            figures.update(lab_figures)
            outages.extend(lab_outages)

    try:
        while waiting or context.active_children():
            while waiting and len(context.active_children()) < args.labs:
                waiting.pop(0).start()
            multiprocessing.connection.wait([worker.sentinel for worker in context.active_children()], timeout=1)
            collect()
    finally:
        for worker in context.active_children():
            worker.terminate()
        for worker in context.active_children():
            worker.join()
        remove_abandoned_labs(args.fizz.resolve())
        collect()
        if outages:
            print(format_table(outages))
        print(", ".join(f"{name}: {count}" for name, count in figures.items()))
    return sum(worker.exitcode != 0 for worker in workers)


def interrupt(*_: object) -> None:
    # Further signals must not interrupt the removal of the labs.
    for number in INTERRUPTIONS:
        signal.signal(number, lambda *_: None)
    raise SystemExit(130)


def main() -> None:
    if errors := table_errors(TABLES):
        sys.exit("\n".join(errors))
    args = parse_arguments()
    if args.list:
        print(f"setup    {describe_choices(args.application.setup)}")
        for kind in args.application.kinds.values():
            print(f"{kind.category:8} {kind.name} {describe_choices(kind.choices)}")
        for name, reason in REASONS[args.application.name].items():
            print(f"gap      {name}: {reason}")
        return
    for number in INTERRUPTIONS:
        signal.signal(number, interrupt)
    remove_abandoned_labs(args.fizz.resolve())
    is_temporary = args.logs is None
    args.logs = args.logs or Path(tempfile.mkdtemp(prefix="fizz-observer-"))
    failed = 0
    try:
        failed = judge_seeds(args)
    finally:
        if failed:
            print(f"the logs are in {args.logs}")
        elif is_temporary:
            shutil.rmtree(args.logs)
    print(f"{len(args.plans) - failed} passed, {failed} failed")
    sys.exit(failed != 0)


if __name__ == "__main__":
    main()

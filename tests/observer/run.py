"""Carries out one plan in a lab of its own."""

import random
import re
import signal
import time
from collections import Counter
from contextlib import nullcontext
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from catalogue import Application
from command_line import Refused
from dry_runs import DryRuns
from installation import Installation
from journal import Journal
from judge import Judge, Violation, stretched
from lab import Lab
from outages import Outage, measure
from plan import Action, Plan, Step, assignments
from premises import Premises
from recovery import audit, recover
from release import upgrade_release
from stalls import step_deadline
from strike import strike
from table import Skipped

INTERRUPTIONS = {signal.SIGINT, signal.SIGTERM, signal.SIGHUP}
RETRIES_MAX = 2
LISTINGS = (
    "status", "nodes", "ps --all", "volume ls", "history", "events --since 15m --until 0s", "logs --timestamps --tail 500"
)


@dataclass(frozen=True)
class Settings:
    fizz: Path
    # The binary that sets up the cluster, if that is not `fizz`.
    earlier_release: Path | None
    application: Application
    engine: str
    recipe: Path | None
    patience_seconds: float
    # After this time, no step begins but the rebuild at the end of a long run.
    seconds_max: float
    ignored_rules: list[int]


@dataclass
class Outcome:
    # The steps that were begun, and the actions of the setup and of each of those.
    plan: Plan
    actions: list[list[str]]
    violation: Violation | None = None
    # Also true for a violation that does not count.
    is_cut_short: bool = False
    figures: Counter = field(default_factory=Counter)
    outages: list[Outage] = field(default_factory=list)


def run_plan(plan: Plan, settings: Settings, logs: Path) -> Outcome:
    logs.mkdir(parents=True)
    journal = Journal(logs / "observer.log", logs.name)
    judge = Judge(settings.patience_seconds, settings.ignored_rules)
    lab = Lab(settings.earlier_release or settings.fizz, journal)
    outcome = Outcome(plan.with_steps([]), journal.actions)
    deadline = time.monotonic() + settings.seconds_max
    journal.say(f"setup {assignments(plan.setup)}")
    try:
        if plan.needs_own_disks:
            lab.up_with_own_disks()
        else:
            lab.up()
        options = {"recipe": settings.recipe} if settings.recipe else {}
        shop = settings.application.installation(lab, judge, settings.engine, plan.setup, **options)
        dry_runs = DryRuns(shop)
        if isinstance(shop, Installation):
            shop.fizz.run_change = dry_runs.run
        try:
            play(shop, plan, outcome, deadline, settings)
        except Violation as violation:
            outcome.is_cut_short = True
            judge.close()
            # The judge that has ended would end each command at once.
            shop.fizz.judge = Judge(settings.patience_seconds)
            keep_listings(shop, logs)
            if violation.rule != 2 and has_starved_a_node(shop):
                journal.say(f"no verdict, because this machine's load made a node fail: {violation}")
                outcome.figures["steps without a verdict"] += 1
            else:
                journal.say(f"VIOLATION of {violation}")
                outcome.violation = violation
        outcome.figures["dry runs compared"] = dry_runs.compared
        outcome.figures.update(shop.figures())
    finally:
        signal.pthread_sigmask(signal.SIG_BLOCK, INTERRUPTIONS)
        lab.keep_logs(logs)
        judge.close()
        lab.down()
        signal.pthread_sigmask(signal.SIG_UNBLOCK, INTERRUPTIONS)
    return outcome


def play(shop: Premises, plan: Plan, outcome: Outcome, deadline: float, settings: Settings) -> None:
    shop.dice.seed(plan.seed)
    try:
        set_up(shop, plan, settings)
    except Refused as refusal:
        raise Violation(5, f"the application can't be set up on fresh nodes: {refusal}") from None
    for number, step in enumerate(plan.steps, 1):
        is_final_rebuild = number == len(plan.steps) and step.action.kind.name == "rebuild"
        if deadline < time.monotonic() and outcome.plan.steps and not is_final_rebuild:
            continue
        outcome.plan.steps.append(step)
        shop.journal.begin_step(f"step {number}: {step}")
        is_measured = settings.application.reports_outages
        try:
            refusal = take_step(shop, step, plan.seed)
            # A fault excuses a failing command. So does a slow machine, but not every time.
            if refusal and not step.has_fault and all(take_step(shop, step, plan.seed) for _ in range(RETRIES_MAX)):
                raise Violation(5, f"nothing is broken, and yet a command keeps failing: {refusal}")
            outcome.figures["steps"] += 1
            outcome.figures["steps that a fault interrupted"] += bool(refusal and step.fault)
            outcome.figures["steps that began broken"] += bool(step.breakage)
        except Skipped as reason:
            shop.journal.say(f"skipped: {reason}")
            outcome.figures["steps skipped"] += 1
            is_measured = False
        finally:
            # Also after a violation, whose outage may be the longest.
            if is_measured:
                outcome.outages.append(measure(step.action.kind.name, str(step), shop.customer, shop.journal.outage_began))
                shop.journal.say(str(outcome.outages[-1]))
    shop.conclude()


def set_up(shop: Premises, plan: Plan, settings: Settings) -> None:
    shop.install(plan.setup["start"] == "standalone")
    if isinstance(shop, Installation):
        if settings.earlier_release:
            upgrade_release(shop, settings.fizz)
        shop.upgrade_recipe()
        audit(shop)


def take_step(shop: Premises, step: Step, seed: int) -> Refused | None:
    with step_deadline(shop.judge, shop.journal):
        return carry_out(shop, step, seed)


def carry_out(shop: Premises, step: Step, seed: int) -> Refused | None:
    require(shop, step.action)
    if step.fault and not is_possible(shop, step.fault):
        step = step.without_fault()
    # From the step and not from its position, so that a shortened plan makes the same choices.
    dice = random.Random(f"{seed} {step.action}")
    shop.fizz.nodes = dice.sample(sorted(shop.fizz.nodes), len(shop.fizz.nodes))
    shop.prepare_step()
    shop.journal.log(assignments(shop.nodes))
    shop.has_fault = step.has_fault
    shop.exposed = partial(strike, shop, step.fault, step.moment) if step.fault else nullcontext
    shop.commands_ended.set()
    refusal = None
    try:
        broken = step.breakage.kind.run(shop, **step.breakage.arguments) if step.breakage else nullcontext()
        with broken, shop.exposed() if step.action.kind.is_fault else nullcontext():
            step.action.kind.run(shop, **step.action.arguments)
    except Refused as error:
        refusal = error
        shop.journal.say(str(refusal))
    except Skipped:
        if shop.truth.is_outage_planned or step.breakage:
            recover(shop, is_complete=False, follows_hints=False)
            audit(shop)
        raise
    # An application without data in the cluster needs no repair, and its next step may begin in the middle of a rollout.
    if isinstance(shop, Installation):
        recover(shop, is_complete=refusal is None, follows_hints=dice.random() < 0.5)
        audit(shop)
    shop.end_step(is_complete=refusal is None)
    return refusal


def require(shop: Premises, action: Action) -> None:
    if not is_possible(shop, action):
        raise Skipped(f"it needs {' and '.join(action.kind.needs)}")


def is_possible(shop: Premises, action: Action) -> bool:
    return all(shop.is_cluster if need == "cluster" else shop.fizz.has(need) for need in action.kind.needs)


def has_starved_a_node(shop: Premises) -> bool:
    """Whether a node was declared dead on a busy machine, in a step that did nothing to the machines."""
    if stretched(1) == 1 or shop.journal.step_began < shop.lab.last_act:
        return False
    since = f"{time.time() - shop.journal.step_began:.0f}s"
    events = [shop.fizz.ask("events", "--since", since, "--until", "0s", node=node).stdout for node in shop.fizz.nodes]
    return any(re.search(r"node\.state \w+ dead", text) for text in events)


def keep_listings(shop: Premises, logs: Path) -> None:
    listings = [f"$ fizz {words}\n{shop.fizz.ask('-p', shop.project, *words.split()).text}" for words in LISTINGS]
    (logs / "listings.txt").write_text("\n".join(listings))

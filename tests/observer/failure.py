"""Shortens a failing plan to the steps that matter, and prints it as a shell script."""

import shlex
import sys
import textwrap
from collections.abc import Callable, Iterator

from plan import Plan, Step, assignments
from run import Outcome, Settings


def shorten(failure: Outcome, replay: Callable[[Plan], Outcome], replays_max: int) -> Outcome:
    """The shortest plan that breaks the same rule, among those that so many replays find."""
    tried = set()
    for _ in range(replays_max):
        steps = next((it for it in shorter_lists(failure.plan.steps) if tuple(map(str, it)) not in tried), None)
        if steps is None:
            break
        tried.add(tuple(map(str, steps)))
        outcome = replay(failure.plan.with_steps(steps))
        if outcome.violation and outcome.violation.rule == failure.violation.rule:
            failure = outcome
    return failure


def shorter_lists(steps: list[Step]) -> Iterator[list[Step]]:
    """The boldest first: ever longer ends of the list, then the list without ever smaller parts, a fault or a breakage."""
    sizes = [2**power for power in range(len(steps).bit_length()) if 2**power < len(steps)]
    for size in sizes:
        yield steps[-size:]
    for size in reversed(sizes):
        for start in range(0, len(steps) - size, size):
            yield steps[:start] + steps[start + size :]
    for index, step in enumerate(steps):
        if step.fault:
            yield [*steps[:index], step.without_fault(), *steps[index + 1 :]]
        if step.breakage:
            yield [*steps[:index], step.without_breakage(), *steps[index + 1 :]]


def script(failure: Outcome, settings: Settings) -> str:
    """A script that replays the failure. Each step is followed by the commands that it ran."""
    plan = failure.plan
    lines = ["#!/usr/bin/env bash", *comment(f"Seed {plan.seed} breaks {failure.violation}"), "steps=("]
    for step, actions in zip(plan.steps, failure.actions[1:]):
        lines += [f"    --step {shlex.quote(str(step))}", *(f"    #   {action}" for action in actions)]
    words = [sys.argv[0], settings.fizz, "--application", settings.application.name, "--database", settings.engine]
    words += ["--upgrade-from", settings.earlier_release] if settings.earlier_release else []
    words += ["--recipe", settings.recipe] if settings.recipe else []
    words += ["--ignore", *settings.ignored_rules] if settings.ignored_rules else []
    words += ["--seeds", plan.seed, "--setup", assignments(plan.setup)]
    words += ["--steps", 0] * (not plan.steps)
    return "\n".join([*lines, ")", f'{shlex.join(map(str, words))} "${{steps[@]}}"', ""])


def comment(text: str) -> list[str]:
    return [f"# {line}" for line in textwrap.wrap(text, 120)]

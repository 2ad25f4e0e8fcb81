"""Draws a run's setup and steps from a seed, and converts them to and from text."""

import random
from dataclasses import dataclass, replace

from catalogue import Application
from table import Kind, Table

# When a fault strikes: seconds after the step's commands begin, when the database is paused, or when they have ended.
MOMENTS = ("0", "0.5", "1", "2", "4", "8", "paused", "end")
# Of the steps that are no faults. That makes one in five of all steps.
BROKEN_SHARE = 0.27
# A plan with so many steps is a long run, which ends by rebuilding the cluster.
LONG_RUN_STEPS = 20


@dataclass(frozen=True)
class Action:
    kind: Kind
    arguments: dict[str, str]

    def __str__(self) -> str:
        return f"{self.kind.name} {assignments(self.arguments)}".strip()


@dataclass(frozen=True)
class Step:
    action: Action
    fault: Action | None = None
    moment: str = "0"
    breakage: Action | None = None

    def __str__(self) -> str:
        text = f"{self.action} + {self.fault} @{self.moment}" if self.fault else str(self.action)
        return f"{text} while {self.breakage}" if self.breakage else text

    @property
    def has_fault(self) -> bool:
        return self.fault is not None or self.breakage is not None or self.action.kind.is_fault

    def without_fault(self) -> "Step":
        return replace(self, fault=None)

    def without_breakage(self) -> "Step":
        return replace(self, breakage=None)


@dataclass(frozen=True)
class Plan:
    seed: int
    setup: dict[str, str]
    steps: list[Step]

    def with_steps(self, steps: list[Step]) -> "Plan":
        return replace(self, steps=steps)

    @property
    def needs_own_disks(self) -> bool:
        return self.setup["disks"] == "own" or any(map(self.has, ("full-disk", "scale-on-full-disk", "frozen-disk")))

    def has(self, name: str) -> bool:
        return any(action and action.kind.name == name for step in self.steps for action in (step.action, step.fault))


def draw_plan(application: Application, seed: int, count: int, kinds: list[Kind], setup: dict[str, str]) -> Plan:
    """`setup` overrides what the seed draws."""
    setup = draw_arguments(f"{seed} setup", application.setup) | setup
    drawn = [draw_step(f"{seed} {index}", kinds, application.fault_share) for index in range(count)]
    if setup["start"] == "standalone" and drawn:
        drawn[min(seed % 3, count - 1)] = draw_step(f"{seed} init", [application.kinds["init"]], 0)
    if count >= LONG_RUN_STEPS and application.kinds.get("rebuild") in kinds:
        drawn.append(Step(draw_action(f"{seed} end", [application.kinds["rebuild"]])))
    return Plan(seed, setup, drawn)


def draw_step(key: str, kinds: list[Kind], fault_share: float) -> Step:
    action = draw_action(key, [kind for kind in kinds if not kind.is_breakage])
    step = Step(action, breakage=draw_breakage(f"{key} breakage", kinds, action.kind))
    faults = [kind for kind in kinds if kind.is_fault and kind != action.kind]
    dice = random.Random(key)
    if not faults or fault_share <= dice.random():
        return step
    return replace(step, fault=draw_action(f"{key} fault", faults), moment=dice.choice(MOMENTS))


def draw_breakage(key: str, kinds: list[Kind], step: Kind) -> Action | None:
    breakages = [kind for kind in kinds if kind.is_breakage and (not kind.before or step.name in kind.before)]
    if step.is_fault or not breakages or random.Random(key).random() >= BROKEN_SHARE:
        return None
    return draw_action(key, breakages)


def draw_action(key: str, kinds: list[Kind]) -> Action:
    # Weighted rendezvous hashing: a new kind takes its share of the places, and the rest of a seed stays as it was.
    kind = max(kinds, key=lambda it: random.Random(f"{key} {it.name}").random() ** (1 / it.weight) if it.weight else 0)
    return Action(kind, draw_arguments(key, kind.choices))


def draw_arguments(key: str, choices: dict[str, tuple[str, ...]]) -> dict[str, str]:
    return {name: random.Random(f"{key} {name}=").choice(values) for name, values in choices.items()}


def parse_step(text: str, kinds: Table) -> Step:
    """Reads what `str(step)` prints. An argument that is left out has its first value."""
    rest, _, breakage = text.partition(" while ")
    actions, _, moment = rest.partition("@")
    action, _, fault = actions.partition("+")
    step = Step(parse_action(action, kinds), parse_action(fault, kinds) if fault else None, moment.strip() or "0")
    if step.moment not in MOMENTS or (step.fault and not step.fault.kind.is_fault):
        raise ValueError(f"`{text}`: only a fault can follow `+`, at one of the moments {', '.join(MOMENTS)}")
    if breakage:
        step = replace(step, breakage=parse_action(breakage, kinds))
    if step.action.kind.is_breakage or (step.breakage and not step.breakage.kind.is_breakage):
        raise ValueError(f"`{text}`: a breakage must follow `while`, and nothing else can")
    return step


def parse_action(text: str, kinds: Table) -> Action:
    name, _, arguments = text.strip().partition(" ")
    kind = parse_kind(name, kinds)
    defaults = {key: values[0] for key, values in kind.choices.items()}
    return Action(kind, defaults | parse_assignments(arguments, kind.choices))


def parse_kind(name: str, kinds: Table) -> Kind:
    if name not in kinds:
        raise ValueError(f"there is no step `{name}`; --list shows all")
    return kinds[name]


def parse_assignments(text: str, choices: dict[str, tuple[str, ...]]) -> dict[str, str]:
    pairs = dict(word.partition("=")[::2] for word in text.split())
    for key, value in pairs.items():
        if value not in choices.get(key, ()):
            raise ValueError(f"`{key}={value}` is not among: {describe_choices(choices)}")
    return pairs


def assignments(pairs: dict[str, str]) -> str:
    return " ".join(f"{key}={value}" for key, value in pairs.items())


def describe_choices(choices: dict[str, tuple[str, ...]]) -> str:
    return assignments({key: "|".join(dict.fromkeys(values)) for key, values in choices.items()})

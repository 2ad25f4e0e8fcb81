"""The table of steps and applications. A function enters it with `@step`, `@fault` or `@breakage`."""

from collections.abc import Callable
from dataclasses import dataclass


class Each(dict[str, tuple[str, ...]]):
    """The values of an argument that differ between the applications, by their names."""


# A node by its part. On the site, that is the primary, a standby, the other standby, or the floating address.
ROLES = Each(shop=("owner", "owner", "standby", "third"), site=("primary", "primary", "standby", "other", "holder"))
YES_OR_NO = ("yes", "no")


@dataclass(frozen=True)
class Kind:
    name: str
    run: Callable
    # `step`, `fault` or `breakage`.
    category: str
    # How often it is drawn, compared with the others.
    weight: float
    # The values of each argument. One that is listed twice is drawn twice as often.
    choices: dict[str, tuple[str, ...]]
    # The command that a release must have, or `cluster` if it takes several nodes.
    needs: tuple[str, ...]
    # The steps that a breakage is drawn for, if it does not suit all of them.
    before: tuple[str, ...]

    @property
    def is_fault(self) -> bool:
        return self.category == "fault"

    @property
    def is_breakage(self) -> bool:
        return self.category == "breakage"


class Skipped(Exception):
    """A step has nothing to act on."""


# One application's column, by the names of the kinds.
Table = dict[str, Kind]
TABLES: dict[str, Table] = {"shop": {}, "site": {}, "blog": {}, "ordinary": {}}
# The applications whose database runs in the cluster.
WITH_DATA = ("shop", "site")


def step(weight: float, **options: object) -> Callable:
    """Declares what an operator does. The function puts the commands that a fault may strike into `exposed()`."""
    return declare("step", weight, **options)


def fault(weight: float, **options: object) -> Callable:
    """Declares a fault, which is a step by itself or strikes during another one. It ends before the function does."""
    return declare("fault", weight, **options)


def breakage(weight: float, **options: object) -> Callable:
    """Declares something that is still broken when a step begins. The function is a context manager around that step."""
    return declare("breakage", weight, **options)


def declare(
    category: str, weight: float, on: str = "", needs: tuple[str, ...] = (), before: tuple[str, ...] = (), **choices: object
) -> Callable:
    """The function serves all applications with data, unless `on` names one application."""

    def register(function: Callable) -> Callable:
        name = function.__name__.replace("_", "-")
        for application in [on] if on else WITH_DATA:
            if name in TABLES[application]:
                raise ValueError(f"`{name}` is declared twice for the {application}")
            own = {key: values[application] if isinstance(values, Each) else values for key, values in choices.items()}
            TABLES[application][name] = Kind(name, function, category, weight, own, needs, before)
        return function

    return register

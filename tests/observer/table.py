"""Each application's table of steps and faults. A function enters it with `@step` or `@fault`."""

from collections.abc import Callable
from dataclasses import dataclass

ROLES = ("owner", "owner", "standby", "third")
YES_OR_NO = ("yes", "no")


@dataclass(frozen=True)
class Kind:
    name: str
    run: Callable
    # How often it is drawn, compared with the others.
    weight: float
    # The values of each argument. One that is listed twice is drawn twice as often.
    choices: dict[str, tuple[str, ...]]
    # The command that a release must have, or `cluster` if it takes several nodes.
    needs: tuple[str, ...]
    is_fault: bool


class Skipped(Exception):
    """A step has nothing to act on."""


class Table(dict[str, Kind]):
    def step(self, weight: float, needs: tuple[str, ...] = (), **choices: tuple[str, ...]) -> Callable:
        """Declares what an operator does. The function puts the commands that a fault may strike into `exposed()`."""
        return self.declare(weight, needs, choices, is_fault=False)

    def fault(self, weight: float, needs: tuple[str, ...] = (), **choices: tuple[str, ...]) -> Callable:
        """Declares a fault, which is a step by itself or strikes during another one. It ends before the function does."""
        return self.declare(weight, needs, choices, is_fault=True)

    def declare(self, weight: float, needs: tuple[str, ...], choices: dict, is_fault: bool) -> Callable:
        def register(function: Callable) -> Callable:
            name = function.__name__.replace("_", "-")
            self[name] = Kind(name, function, weight, choices, needs, is_fault)
            return function

        return register


SHOP_KINDS = Table()
step = SHOP_KINDS.step
fault = SHOP_KINDS.fault

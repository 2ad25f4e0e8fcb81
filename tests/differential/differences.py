"""Recognises the differences from Docker Compose that `differences.tsv` lists. The guide's table is made from that file."""

import re
from dataclasses import dataclass
from pathlib import Path

from project import Container
from sequences import Command, Sequence

ROWS = [line.split("\t") for line in Path(__file__).with_suffix(".tsv").read_text().splitlines()]
LISTED = {name: texts for name, *texts in ROWS}


@dataclass
class Difference:
    sequence: Sequence
    command: Command
    before: dict[str, Container]
    compose: dict[str, object]
    fizz: dict[str, object]
    errors: list[str]

    def keys(self) -> set[str]:
        return {key for key in self.compose | self.fizz if self.compose.get(key) != self.fizz.get(key)}

    def services(self) -> set[str]:
        """The services whose containers differ."""
        return {key.rpartition("-")[0] for key in self.keys() if "-" in key}

    def needs_named(self, service: str) -> bool:
        """Whether a service depends on one that the command names, directly or not."""
        needed = self.sequence.definition(service).get("depends_on", ())
        return any(name in self.command.services or self.needs_named(name) for name in needed)

    def __str__(self) -> str:
        states = {name: it.state for name, it in self.before.items()}
        lines = [f"  before: {states}"]
        lines += [f"  {key}: Compose {self.compose.get(key)!r}, Fizz {self.fizz.get(key)!r}" for key in sorted(self.keys())]
        lines += [f"  {tool} printed: {text.strip()[-300:]!r}" for tool, text in zip(("Compose", "Fizz"), self.errors)]
        return "\n".join(lines)


def pause_is_no_error(difference: Difference) -> bool:
    is_about_pause = re.search("is (not|already) paused|a paused container", difference.errors[0])
    return bool(difference.compose["failed"] and is_about_pause)


def unknown_name(difference: Difference) -> bool:
    is_refused = re.search("no such service|is not deployed", difference.errors[1])
    return "-p" in difference.command.before and bool(difference.fizz["failed"] and is_refused)


def start_of_removed(difference: Difference) -> bool:
    is_new = any(str(difference.fizz.get(key)).endswith("new") and key not in difference.before for key in difference.keys())
    has_nothing = "no container to start" in difference.errors[1] and difference.keys() == {"failed"}
    lacks_dependency = "is missing dependency" in difference.errors[0] and not difference.fizz["failed"]
    return lacks_dependency or (difference.command.verb == "start" and (is_new or has_nothing))


def scale_without_file(difference: Difference) -> bool:
    """Compose has created or replaced a container, other than a further replica, or has repeated the migration."""
    created = {key for key, state in difference.compose.items() if str(state).endswith("new")}
    is_further = lambda key: key.startswith("web-") and key not in difference.before and difference.fizz.get(key)
    has_deployed = any(not is_further(key) for key in created & difference.keys())
    return difference.command.verb == "scale" and (has_deployed or difference.services() == {"migrate"})


def restarted_dependents(difference: Difference) -> bool:
    on_db = difference.sequence.definition("web")["depends_on"]["db"]
    is_restarted = all(difference.fizz.get(key) == "running, started" for key in difference.keys())
    is_unnamed = difference.command.services and "web" not in difference.command.services
    return bool(difference.command.verb == "up" and on_db["restart"] and is_unnamed and is_restarted)


def kept_dependents(difference: Difference) -> bool:
    services = difference.services()
    is_kept = lambda service: service not in difference.command.services and difference.needs_named(service)
    return difference.command.verb == "down" and bool(services) and all(map(is_kept, services))


def kept_networks(difference: Difference) -> bool:
    if difference.command.verb == "start" and re.search("network [0-9a-f]{64} not found", difference.errors[0]):
        # An earlier `down SERVICE` of Compose has removed the network of a stopped container.
        return not difference.fizz["failed"]
    has_containers = any("-" in key for key in difference.fizz)
    return difference.command.verb == "down" and difference.keys() == {"networks"} and has_containers


RULES = {
    "pause": pause_is_no_error,
    "unknown": unknown_name,
    "removed": start_of_removed,
    "scale": scale_without_file,
    "dependents": restarted_dependents,
    "down": kept_dependents,
    "networks": kept_networks,
}


def explain(difference: Difference) -> str | None:
    assert RULES.keys() <= LISTED.keys()
    return next((name for name, applies in RULES.items() if applies(difference)), None)

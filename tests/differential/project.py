"""One tool's copy of a project, and what the engine shows of it."""

import json
import subprocess
from dataclasses import dataclass
from pathlib import Path

from machine import Machine

# The labels with a container's project, its service, its replica's number, and whether it is one of `run`.
COMPOSE_LABELS = [f"com.docker.compose.{name}" for name in ("project", "service", "container-number", "oneoff")]
FIZZ_LABELS = [f"fizz.{name}" for name in ("project", "service", "slot", "one-off")]


@dataclass(frozen=True)
class Container:
    service: str
    id: str
    state: str
    started: str


class Project:
    def __init__(self, machine: Machine, tool: Path, name: str, labels: list[str], files: dict[str, dict]) -> None:
        self.machine = machine
        self.tool = tool
        self.name = name
        self.labels = labels
        self.folder = machine.dir / name
        self.folder.mkdir()
        for file, content in files.items():
            (self.folder / file).write_text(json.dumps(content))
        self.before: dict[str, Container] = {}
        self.anonymous_volumes: set[str] = set()
        self.used: set[str] = set()

    def run(self, *words: str) -> subprocess.CompletedProcess[str]:
        self.before = self.containers()
        return self.machine.run(self.folder, self.tool, *words, check=False)

    def containers(self) -> dict[str, Container]:
        project, service, number, one_off = self.labels
        found = {}
        for listed in self.machine.get("/containers/json?all=true"):
            labels = listed["Labels"]
            details = labels.get(project) == self.name and self.machine.get(f"/containers/{listed['Id']}/json")
            if not details:
                continue
            name = f"{labels[service]}-{'run' if labels.get(one_off, '').lower() == 'true' else labels[number]}"
            state = details["State"]
            found[f"another {name}" if name in found else name] = Container(
                labels[service], details["Id"], state["Status"], state["StartedAt"]
            )
            volumes = {mount["Name"] for mount in details["Mounts"] if mount["Type"] == "volume"}
            self.used |= volumes | set(details["NetworkSettings"]["Networks"])
            self.anonymous_volumes |= {name for name in volumes if self.own(name) not in ("data", "dumps", "more")}
        return found

    def state(self, with_networks: bool) -> dict[str, object]:
        """Each container with what the last command has done to it, and the volumes and networks that one has used."""
        state: dict[str, object] = {name: self.describe(name, it) for name, it in self.containers().items()}
        volumes = {volume["Name"] for volume in self.machine.get("/volumes")["Volumes"] or []}
        networks = {network["Name"] for network in self.machine.get("/networks")} if with_networks else set()
        self.used &= volumes | networks
        state["volumes"] = sorted(filter(None, map(self.own, volumes & self.used - self.anonymous_volumes)))
        state["anonymous volumes"] = len(volumes & self.anonymous_volumes)
        state["networks"] = sorted(filter(None, map(self.own, networks & self.used)))
        return state

    def describe(self, name: str, container: Container) -> str:
        before = self.before.get(name)
        if before is None or before.id != container.id:
            return f"{container.state}, new"
        return f"{container.state}, {'untouched' if before.started == container.started else 'started'}"

    def own(self, name: str) -> str | None:
        return name[len(self.name) + 1 :] if name.startswith((f"{self.name}_", f"{self.name}-")) else None

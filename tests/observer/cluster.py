"""What Fizz's listings and the nodes' engines say about the application. A listing that fails counts as empty."""

import re

from command_line import CommandLine
from image import IMAGE
from lab import NODES, Lab


def running_among(containers: list[dict], service: str) -> list[dict]:
    """The running containers of a service, in a listing of `fizz ps`."""
    return [it for it in containers if it["service"] == service and it["state"] in ("running", "healthy")]


class Cluster:
    def __init__(self, lab: Lab, fizz: CommandLine, project: str, volume: str) -> None:
        self.lab = lab
        self.fizz = fizz
        self.project = project
        self.volume = volume

    def node_states(self, seen_from: str = "") -> dict[str, str]:
        return {node["name"]: node["state"] for node in self.fizz.query("nodes", node=seen_from) or []}

    def is_whole(self) -> bool:
        """Whether every node sees all nodes alive."""
        alive = dict.fromkeys(self.fizz.nodes, "alive")
        return all(self.node_states(node) == alive for node in self.fizz.nodes)

    def is_dead(self, node: str) -> bool:
        return self.node_states(self.fizz.living_node(but=node)).get(node) == "dead"

    def problems(self) -> list[dict]:
        return (self.fizz.query("status") or {}).get("problems", [])

    def running(self, service: str) -> list[dict]:
        return running_among(self.fizz.query("-p", self.project, "ps") or [], service)

    def history(self) -> list[dict]:
        return self.fizz.query("-p", self.project, "history") or []

    def newest_version(self) -> int:
        return max((it["version"] for it in self.history()), default=0)

    def volumes(self) -> list[dict]:
        return self.fizz.query("volume", "ls") or []

    def is_data(self, volume: str) -> bool:
        """Whether a name is that of the database's volume, or of one of its members."""
        return re.fullmatch(rf"{self.volume}(-\d+)?", volume) is not None

    def lost_volumes(self) -> list[str]:
        return list(dict.fromkeys(it["name"] for it in self.volumes() if it.get("data", {}).get("state") == "lost"))

    def database_volume(self) -> dict:
        volumes = (it for it in self.volumes() if it["name"] == self.volume)
        return next((it for it in volumes if it.get("data", {}).get("state") in ("available", "unreachable")), {})

    def standby_nodes(self) -> list[str]:
        """The nodes that are listed with a complete copy."""
        return sorted(self.database_volume().get("standby", {}).get("copies_ms", {}))

    def earlier_copies(self) -> list[tuple[str, str]]:
        """The name and the node of each `.before-TIME` copy of the database, the newest last."""
        copies = (it for it in self.volumes() if ".before-" in it["name"])
        return sorted((it["name"], it["node_name"]) for it in copies if self.is_data(it["name"].partition(".")[0]))

    def roles(self) -> dict[str, str]:
        """The nodes by their part in the database, which lets a step mean the same in another run."""
        volume = self.database_volume()
        known = [volume.get("node_name", NODES[0]), *volume.get("standby", {}).get("copies_ms", {})]
        nodes = [node for node in dict.fromkeys([*known, *NODES]) if node in self.fizz.nodes]
        return dict(zip(("owner", "standby", "third"), nodes * 3))

    def containers_on(self, node: str, status: str = "running") -> list[str]:
        """Leaves out pause containers, which hold the network namespace of a stopped container, too."""
        words = ("docker", "ps", "--filter", f"status={status}", "--format", "{{.Names}}")
        return [name for name in self.lab.on(node, *words, check=False).stdout.split() if not name.startswith("fizz-net-")]

    def has_volume(self, node: str, volume: str) -> bool:
        return volume in self.lab.on(node, "docker", "volume", "ls", "--quiet", check=False).stdout.split()

    def rows_in(self, node: str, volume: str) -> set[int] | None:
        """The orders in a volume that no service uses, or `None` if it has no database that opens."""
        if not self.has_volume(node, volume):
            return None
        container = ("--rm", "--network", "none", "--volume", f"{volume}:/copy:ro", IMAGE, "/app/read-copy")
        done = self.lab.on(node, "docker", "run", *container, check=False)
        if done.returncode:
            self.lab.journal.log(f"can't read {volume} on {node}", done.stderr)
            return None
        return {int(row) for row in done.stdout.split()}

"""Rule 1 for the service with three replicas: each replica keeps the data that it first used."""

from application import DATA_PATH, Version, is_spread
from cluster import Cluster
from judge import Violation
from servers import Servers


class Members:
    def __init__(self, cluster: Cluster, servers: Servers, version: Version) -> None:
        self.cluster = cluster
        self.servers = servers
        self.is_sharing_declared = version.sharing in ("per_node", "shared")
        self.is_sharing_excluded = version.sharing == "per_replica" or is_spread(version)
        self.is_placing = False
        # By a replica's number: the identity in its data, and the node of that data.
        self.data: dict[int, tuple[str, str]] = {}
        self.checked_starts: set[tuple[str, int]] = set()

    def begin_placement(self) -> None:
        """The operator asks for new replicas, which Fizz may put on one directory if the file does not say otherwise."""
        self.is_placing = True
        self.servers.members_may_share = self.is_sharing_declared or not self.is_sharing_excluded

    def audit(self) -> None:
        if self.is_placing and not self.is_sharing_declared:
            members = self.servers.of_kind("member")
            self.servers.members_may_share &= len({member.directory for member in members}) < len(members)
        self.is_placing = False
        if self.servers.members_may_share:
            return
        for container in self.cluster.running("member"):
            number = container["slot"]
            node = container["node_name"]
            start = (container["id"], container["since_ms"])
            if start in self.checked_starts:
                continue
            result = self.cluster.fizz.ask("exec", "-T", "--index", number, "member", "cat", f"{DATA_PATH}/identity")
            identity = result.stdout.strip()
            if result.status != 0 or not identity:
                continue
            owner = next((other for other, (known, _) in self.data.items() if known == identity), None)
            if owner not in (None, number):
                raise Violation(1, f"replica {number} of member runs on the data of replica {owner}, on {node}")
            if owner is None and number in self.data:
                raise Violation(1, f"replica {number} of member runs on {node} without its data")
            self.data[number] = (identity, node)
            self.checked_starts.add(start)

    def forget(self, node: str = "") -> None:
        """The operator gives up the data of the replicas on one node or on all."""
        self.data = {number: it for number, it in self.data.items() if node not in ("", it[1])}

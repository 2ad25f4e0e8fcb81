"""Decides whether a difference from Compose is listed in `differences.tsv`, or was announced by the step that made it."""

import csv
import re
from dataclasses import dataclass
from pathlib import Path

from engine_settings import INTRANET
from facts import NO_ANSWER, Key
from machines import BRIDGE_PORT, FIRST, OUTSIDE, SECOND
from probes import HOST_GATEWAY, Survey
from scenario import DATA_FILE, Mount, Service

ROWS = Path(__file__).with_suffix(".tsv").read_text().splitlines()
LISTED = {row["kind"] for row in csv.DictReader(ROWS, delimiter="\t", quoting=csv.QUOTE_NONE)}


@dataclass(frozen=True)
class Difference:
    viewpoint: str
    key: Key
    # `None` if the fact does not exist, such as a variable that is not set.
    compose: str | None
    fizz: str | None

    def __str__(self) -> str:
        return f"from {self.viewpoint}: {' '.join(self.key).strip()}: Compose {self.compose!r}, Fizz {self.fizz!r}"


@dataclass(frozen=True)
class Outcome:
    """The state after a step."""

    survey: Survey
    output: str
    is_in_mesh: bool
    # The node of each container that runs.
    nodes: dict[str, str]
    runs_commit: bool
    # The changes for which a source has waited, one on each line.
    approved: str
    # Whether the step has moved running containers to the mesh.
    has_moved: bool

    def warns_of(self, key_path: str) -> bool:
        return bool(re.search(rf"^warning: .*(?<!\w){re.escape(key_path)}(?!\w)", self.output, re.M))

    def service_of(self, container: str) -> Service | None:
        return next((it for it in self.survey.scenario.services() if container in it.containers()), None)

    def mount_of(self, difference: Difference) -> Mount | None:
        kind, path = difference.key
        if kind != "file" and not kind.startswith("mount_"):
            return None
        return next(it for it in self.service_of(difference.viewpoint).mounts if Path(path).is_relative_to(it.target))

    def has_approved(self, service: Service, words: str) -> bool:
        return bool(re.search(rf"^service {service.name}: {re.escape(words)}( |$)", self.approved, re.M))

    def host_network_service(self, target: str) -> Service | None:
        """The service with `network_mode: host` that has the port of a request."""
        return next((it for it in self.survey.on_host_network() if target.endswith(f":{it.port}")), None)


def port_on_every_node(difference: Difference, outcome: Outcome) -> bool:
    if not outcome.is_in_mesh or difference.viewpoint != OUTSIDE:
        return False
    address = outcome.survey.addresses[SECOND]
    return any(
        difference.key == Key("request", f"{address}:{it.port} {it.host}".strip()) and difference.fizz == it.service.identity
        for it in outcome.survey.scenario.published
        if not it.is_loopback_only
    )


def port_from_macvlan(difference: Difference, outcome: Outcome) -> bool:
    service = outcome.service_of(difference.viewpoint)
    if not outcome.is_in_mesh or service not in outcome.survey.scenario.lan_addresses.values():
        return False
    website = outcome.survey.scenario.published[0]
    is_website = difference.key == Key("request", f"{outcome.survey.addresses[FIRST]}:{website.port}")
    return is_website and difference.fizz == website.service.identity


def port_without_proxy(difference: Difference, outcome: Outcome) -> bool:
    scenario = outcome.survey.scenario
    service = outcome.service_of(difference.viewpoint)
    if not outcome.is_in_mesh or service is None or scenario.engine_settings.get("userland-proxy", True):
        return False
    website = scenario.published[0]
    targets = [Key("request", f"{host}:{website.port}") for host in (outcome.survey.addresses[FIRST], HOST_GATEWAY)]
    is_public = service.has_gateway and not website.is_loopback_only
    return is_public and difference.key in targets and difference.fizz == website.service.identity


def new_hostname(difference: Difference, outcome: Outcome) -> bool:
    service = outcome.service_of(difference.viewpoint)
    return difference.key == Key("variable", "HOSTNAME") and bool(difference.fizz) and "hostname" not in service.definition


def replica_variable(difference: Difference, outcome: Outcome) -> bool:
    return difference.key == Key("variable", "FIZZ_REPLICA") and difference.compose is None


def node_from_internal_network(difference: Difference, outcome: Outcome) -> bool:
    service = outcome.service_of(difference.viewpoint)
    if not outcome.is_in_mesh or service is None or list(service.networks) != ["private"]:
        return False
    kind, target = difference.key
    return kind == "request" and target.startswith(f"{outcome.survey.addresses[FIRST]}:") and difference.compose == NO_ANSWER


def fixed_address_from_host(difference: Difference, outcome: Outcome) -> bool:
    if not outcome.is_in_mesh or outcome.service_of(difference.viewpoint) not in outcome.survey.on_host_network():
        return False
    kind, target = difference.key
    services = outcome.survey.scenario.services()
    fixed = [address for it in services for network in it.networks for address in it.fixed_addresses(network)]
    return kind == "request" and target.rpartition(":")[0].strip("[]") in fixed and difference.fizz == NO_ANSWER


def gateway_of_replica(difference: Difference, outcome: Outcome) -> bool:
    """The warning excuses only that the name leads to the replica's own node, and not that it leads nowhere."""
    kind, target = difference.key
    if kind != "request" or not target.startswith(HOST_GATEWAY) or not outcome.warns_of("extra_hosts"):
        return False
    node = outcome.nodes.get(difference.viewpoint)
    if service := outcome.host_network_service(target):
        return difference.fizz == NO_ANSWER and outcome.nodes.get(service.containers()[0], node) != node
    return target == f"{HOST_GATEWAY}:{BRIDGE_PORT}" and difference.fizz == f"node-{node}"


def host_network_of_another_node(difference: Difference, outcome: Outcome) -> bool:
    service = outcome.host_network_service(difference.key.subject)
    if service is None or difference.viewpoint != OUTSIDE:
        return False
    has_moved = outcome.nodes.get(service.containers()[0]) == SECOND
    return has_moved and outcome.warns_of(f"services.{service.name}.network_mode")


def path_of_another_node(difference: Difference, outcome: Outcome) -> bool:
    mount = outcome.mount_of(difference)
    if mount is None or outcome.runs_commit or outcome.nodes.get(difference.viewpoint, FIRST) == FIRST:
        return False
    # One warning stands for all such mounts, and names their paths.
    name = re.escape(Path(mount.source).name)
    is_named = re.search(rf"^warning: .* is not sent with the deployment.*/{name}[,)]", outcome.output, re.M)
    return mount.key_path is not None and (outcome.warns_of(mount.key_path) or bool(is_named))


def lost_dns_key(difference: Difference) -> str | None:
    """The Compose key that replaces the engine's setting, if the difference follows from its loss."""
    kind, subject = difference.key
    if kind == "resolver_options" and not difference.fizz:
        return "dns_opt"
    return "dns" if subject.startswith(INTRANET) else None


def dns_of_new_project(difference: Difference, outcome: Outcome) -> bool:
    return outcome.is_in_mesh and not outcome.has_moved and lost_dns_key(difference) is not None


def announced_dns(difference: Difference, outcome: Outcome) -> bool:
    key = lost_dns_key(difference)
    if key is None:
        return False
    service = outcome.survey.network_owner(outcome.service_of(difference.viewpoint))
    return outcome.warns_of(f"services.{service.name}.{key}")


def port_of_new_project(difference: Difference, outcome: Outcome) -> bool:
    """Only running containers are kept from wider access. A new project gets a warning."""
    kind, target = difference.key
    published = [it for it in outcome.survey.scenario.published if target.split(" ")[0].endswith(f":{it.port}")]
    if kind != "request" or outcome.has_moved or not published:
        return False
    owner = "traefik" if published[0].host else published[0].service.name
    return outcome.warns_of(f"services.{owner}.ports")


def backend_of_new_project(difference: Difference, outcome: Outcome) -> bool:
    """Running containers are kept from a move after which Traefik would not find them. A new project gets a warning."""
    kind, target = difference.key
    routed = [it for it in outcome.survey.scenario.published if it.host and target.endswith(f":{it.port} {it.host}")]
    if kind != "request" or outcome.has_moved or not routed or difference.fizz != "HTTP/1.1 404":
        return False
    return outcome.warns_of(f"traefik.http.services.{routed[0].service.name}.loadbalancer.server.port")


def approved_variable(difference: Difference, outcome: Outcome) -> bool:
    kind, name = difference.key
    return kind == "variable" and outcome.has_approved(outcome.service_of(difference.viewpoint), f"variable {name}")


def approved_file(difference: Difference, outcome: Outcome) -> bool:
    """No approval excuses the loss of what the application has written."""
    mount = outcome.mount_of(difference)
    path = difference.key.subject
    if mount is None or Path(path).name == DATA_FILE:
        return False
    return any(outcome.has_approved(outcome.service_of(difference.viewpoint), it) for it in (path, mount.target))


LISTED_RULES = {
    "hostname": new_hostname,
    "variables": replica_variable,
    "published-ports": port_on_every_node,
    "macvlan": port_from_macvlan,
    "internal-networks": node_from_internal_network,
    "fixed-addresses": fixed_address_from_host,
    "engine-dns": dns_of_new_project,
    "userland-proxy": port_without_proxy,
}
UNSENT_FILES = "announced volumes"
ANNOUNCED_RULES = {
    "announced extra_hosts": gateway_of_replica,
    "announced network_mode": host_network_of_another_node,
    UNSENT_FILES: path_of_another_node,
    "announced dns": announced_dns,
    "announced ports": port_of_new_project,
    "announced backend": backend_of_new_project,
    "approved variable": approved_variable,
    "approved file": approved_file,
}


def explain(difference: Difference, outcome: Outcome) -> str | None:
    """Returns the name of the rule that allows the difference."""
    rules = {kind: rule for kind, rule in LISTED_RULES.items() if kind in LISTED} | ANNOUNCED_RULES
    return next((name for name, applies in rules.items() if applies(difference, outcome)), None)


def names_a_refusal(output: str, refusals: list[tuple[str, ...]]) -> bool:
    """Only the errors count, as a warning may have the same words."""
    errors = " ".join(" ".join(re.findall(r"^error.*(?:\n(?!warning).+)*", output, re.M)).split())
    return any(all(word in errors for word in words) for words in refusals)

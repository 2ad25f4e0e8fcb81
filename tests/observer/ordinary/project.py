"""Generates the project's files from the habits that a seed draws."""

import json
from dataclasses import dataclass, replace

from .share import MOUNT

PROJECT = "stack"
IMAGE = "stack:1"
IMAGE_WITH_VOLUME = "stack-cache:1"
PYTHON = "/usr/bin/python3"
# The published ports.
PORTS = {"front": 8080, "api": 8081, "media": 8082}
ALIAS = "backend"
# The import writes one row a second, and so outlasts several failed checks.
IMPORTED_ROWS = 25
# The machine that has the checkouts.
HOME = "a"
SITE_FILES = {"large": 100, "small": 3, "none": 0}
# A value that is listed twice is drawn twice as often. With the first values, the file has every service.
HABITS = {
    "database": ("path", "volume", "volume", "share"),
    "first_start": ("import", "import", "empty"),
    "migration": ("yes", "yes", "yes", "no"),
    "seed": ("yes", "yes", "no"),
    "worker": ("yes", "yes", "yes", "no"),
    "uploads": ("replicas", "replicas", "single", "none"),
    "cache": ("anonymous", "image", "none"),
    "archive": ("share", "share", "none"),
    "site": ("large", "large", "small", "none"),
    "backend": ("api", "api", ALIAS),
    "discovery": ("none", "none", "none", "multicast"),
    "secret": ("external", "none"),
    "restart": ("always", "unless-stopped"),
}


@dataclass(frozen=True)
class Version:
    ledger: str

    # The keys of `HABITS`.
    database: str
    first_start: str
    migration: str
    seed: str
    worker: str
    uploads: str
    cache: str
    archive: str
    site: str
    backend: str
    discovery: str
    secret: str
    restart: str

    # The release of the API, the worker and the migration, and that of the services with data.
    number: int = 1
    stores_number: int = 1
    schema: int = 1
    database_format: int = 1
    # The name of the database's volume or folder.
    data: str = "data"
    apis: int = 2
    medias: int = 2
    # The service that exits with an error. `mailer` exists only to do that.
    crashing: str = ""
    rolls_database_back: bool = False
    is_front_pinned: bool = False

    def changed(self, **fields: object) -> "Version":
        return replace(self, **fields)

    @property
    def stores(self) -> list[str]:
        habits = {"db": self.database, "cache": self.cache, "archive": self.archive, "media": self.uploads}
        return [service for service, habit in habits.items() if habit != "none"]

    @property
    def replicas(self) -> dict[str, int]:
        """Of the services that keep running."""
        counts = dict.fromkeys(self.stores, 1) | {"front": 2, "api": self.apis}
        if self.uploads != "none":
            counts["media"] = self.medias
        return counts | ({"worker": 1} if self.worker == "yes" else {})

    def release_of(self, service: str) -> int:
        return self.stores_number if service in self.stores else 0 if service in ("front", "seed") else self.number


def database_image(number: int) -> str:
    return f"stack-db:{number}"


def project_files(version: Version) -> dict[str, str]:
    pages = {f"site/{number}.html": f"page {number}\n" for number in range(SITE_FILES[version.site])}
    return pages | {"compose.yaml": json.dumps(compose_file(version), indent=2)}


def compose_file(version: Version) -> dict:
    services = {"db": database(version), "api": api(version), "front": front(version)}
    if version.migration == "yes":
        services["migrate"] = job(version, "migrate", SCHEMA=version.schema)
    if version.seed == "yes":
        services["seed"] = job(version, "seed") | {"restart": "no"}
    if version.worker == "yes":
        services["worker"] = server(version, "worker", "worker") | {"depends_on": after_migration(version)}
    if version.crashing == "mailer":
        services["mailer"] = server(version, "mailer", "worker")
    if version.uploads != "none":
        services["media"] = server(version, "media", "store") | {"volumes": ["uploads:/data"]}
    if version.cache != "none":
        anonymous = {"image": IMAGE_WITH_VOLUME} if version.cache == "image" else {"volumes": ["/data"]}
        services["cache"] = server(version, "cache", "store") | anonymous
    if version.archive != "none":
        services["archive"] = server(version, "archive", "store") | {"volumes": [f"{MOUNT}/archive:/data"], "expose": [80]}

    file = {"name": PROJECT, "services": services, "volumes": volumes(version)}
    if version.secret == "external":
        file["secrets"] = {"token": {"external": True}}
        for name in services.keys() & {"api", "migrate", "seed"}:
            services[name]["secrets"] = ["token"]
    return file


def volumes(version: Version) -> dict:
    is_used = {version.data: version.database == "volume", "uploads": version.uploads != "none"}
    return {name: {} for name in is_used if is_used[name]}


def database(version: Version) -> dict:
    rows = IMPORTED_ROWS if version.first_start == "import" else 0
    source = {"path": "./", "share": f"{MOUNT}/", "volume": ""}[version.database] + version.data
    # Like most real checks, it has no `start_period`.
    check = {"test": ["CMD", "wget", "-qO-", "http://127.0.0.1/"], "interval": "3s", "retries": 2, "timeout": "60s"}
    keys = {"image": database_image(version.database_format), "volumes": [f"{source}:/data"], "healthcheck": check}
    if version.rolls_database_back:
        keys["deploy"] = {"update_config": {"failure_action": "rollback"}}
    return server(version, "db", "store", IMPORTED_ROWS=rows) | keys


def api(version: Version) -> dict:
    keys = {"depends_on": after_migration(version), "networks": {"default": {"aliases": [ALIAS]}}}
    return server(version, "api", "api", SCHEMA=version.schema, DISCOVERY=version.discovery) | keys


def front(version: Version) -> dict:
    keys = server(version, "front", "front", BACKEND=version.backend) | {"depends_on": ["api"]}
    if version.site != "none":
        keys["volumes"] = ["./site:/site:ro"]
    if version.is_front_pinned:
        keys["deploy"]["placement"] = {"constraints": [f"node.hostname == {HOME}"]}
    return keys


def after_migration(version: Version) -> dict:
    migration = {"migrate": {"condition": "service_completed_successfully"}} if version.migration == "yes" else {}
    return {"db": {"condition": "service_healthy"}} | migration


def job(version: Version, name: str, **variables: object) -> dict:
    return program(version, name, "job", **variables) | {"depends_on": {"db": {"condition": "service_healthy"}}}


def server(version: Version, name: str, file: str, **variables: object) -> dict:
    keys = program(version, name, file, **variables) | {"restart": version.restart}
    if name in PORTS:
        keys |= {"ports": [f"{PORTS[name]}:80"], "deploy": {"replicas": version.replicas[name]}}
    return keys


def program(version: Version, name: str, file: str, **variables: object) -> dict:
    variables |= {"SERVICE": name, "LEDGER": version.ledger, "RELEASE": version.release_of(name)}
    return {
        "image": IMAGE,
        # The name lets the observer find the process.
        "command": [PYTHON, "-BS", f"/app/{file}.py", name, *(["crash"] if version.crashing == name else [])],
        # The first process of a container ignores SIGTERM until it has a handler.
        "init": True,
        "environment": {key: str(value) for key, value in variables.items()},
    }

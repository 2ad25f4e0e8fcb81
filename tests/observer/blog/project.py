"""The files of the blog's repository."""

import json
from dataclasses import dataclass
from pathlib import Path

from application import HOST

PROJECT = "blog"
REGISTRY_PORT = 5000
REGISTRY = f"127.0.0.1:{REGISTRY_PORT}"
MIGRATIONS = ("pre_deploy", "pre_start", "dependency")
WEBS = 2
APP = Path(__file__).parent / "app"
# The image has only the application. Its containers mount this machine's Python, with Debian's packages.
DOCKERFILE = "FROM scratch\nCOPY app /app\n"
MOUNTS = [f"{path}:{path}:ro" for path in ("/usr", "/lib", "/lib64")]
PYTHON = "/usr/bin/python3"
JOB_SECONDS = {"worker": 3, "mailer": 0.5}
REVISION = """import sqlalchemy
from alembic import op

import log

revision = "r{number}"
down_revision = {previous!r}


def upgrade():
    {body}
"""
CREATE_TABLE = 'op.create_table("table{number}", sqlalchemy.Column("id", sqlalchemy.Integer))'
UPGRADES = {
    "quick": CREATE_TABLE,
    # It is not atomic: once it has been interrupted, it fails because its table exists.
    "slow": f"with op.get_context().autocommit_block():\n        {CREATE_TABLE}\n        log.work_slowly()",
    "fails": 'op.drop_table("missing{number}")',
}
# A release and an edition, as each program logs them.
Key = tuple[int, int]


@dataclass(frozen=True)
class Version:
    # The outside machine's services.
    database_url: str
    log_server: str
    # One of `MIGRATIONS`.
    migration: str
    # The release, which only the image has.
    number: int = 1
    # A variable.
    edition: int = 0
    # A key of `UPGRADES` for each of Alembic's revisions.
    revisions: tuple[str, ...] = ("quick",)
    # `built` by Fizz, pushed to the `registry` under this tag, or built by the `engine` of one node.
    image: str = "built"
    tag: int = 0
    web: str = "web"
    has_mailer: bool = True
    crashes: bool = False

    @property
    def key(self) -> Key:
        return self.number, self.edition

    @property
    def fails(self) -> bool:
        return "fails" in self.revisions

    @property
    def image_name(self) -> str:
        """Nothing is ever pushed under the engine's name."""
        names = {"built": "blog-app", "registry": f"{REGISTRY}/blog:{self.tag}", "engine": f"{REGISTRY}/local:latest"}
        return names[self.image]

    @property
    def replicas(self) -> dict[str, int]:
        return {self.web: WEBS, "worker": 1} | ({"mailer": 1} if self.has_mailer else {})


def describe(key: Key) -> str:
    return f"release {key[0]}.{key[1]}"


def project_files(version: Version) -> dict[str, str]:
    files = {f"app/{path.relative_to(APP)}": path.read_text() for path in APP.rglob("*.py")}
    for number, kind in enumerate(version.revisions):
        previous = f"r{number - 1}" if number else None
        body = UPGRADES[kind].format(number=number)
        files[f"app/migrations/versions/r{number}.py"] = REVISION.format(number=number, previous=previous, body=body)
    return files | {
        "app/release": str(version.number),
        "app/bug": "crash" if version.crashes else "",
        "Dockerfile": DOCKERFILE,
        "compose.yaml": json.dumps(compose_file(version), indent=2),
    }


def compose_file(version: Version) -> dict:
    services = {version.web: web(version)}
    for name in sorted(version.replicas.keys() - {version.web}):
        services[name] = server(version, name, "worker.py", str(JOB_SECONDS[name])) | {"stop_grace_period": "10m"}
    # Only a dependency holds back the workers, too.
    if version.migration == "dependency":
        for keys in services.values():
            keys["depends_on"] = {"migrate": {"condition": "service_completed_successfully"}}
        services["migrate"] = program(version, "migrate", "migrate.py")
    elif version.migration == "pre_deploy":
        services[version.web]["x-fizz"]["pre_deploy"] = {"service": "migrate"}
        services["migrate"] = program(version, "migrate", "migrate.py") | {"x-fizz": {"job": {"retries": 0}}}
    else:
        services[version.web]["pre_start"] = [{"command": [PYTHON, "/app/migrate.py"]}]
    if version.image == "registry":
        services[version.web]["x-fizz"]["auto_update"] = {"track": "digest"}
    return {"name": PROJECT, "services": services, "secrets": {"token": {"external": True}}}


def web(version: Version) -> dict:
    check = ["CMD", "/usr/bin/busybox", "wget", "-qO-", "http://127.0.0.1/"]
    # A busy machine must not make a container unhealthy, and each check costs as much as a hundred requests.
    limits = {"interval": "60s", "timeout": "60s", "retries": 10, "start_interval": "1s", "start_period": "10m"}
    return server(version, version.web, "web.py") | {
        "expose": [80],
        "healthcheck": {"test": check} | limits,
        "x-fizz": {"http": [{"host": HOST, "tls": "off"}]},
    }


def server(version: Version, name: str, *command: str) -> dict:
    deploy = {"replicas": version.replicas[name], "update_config": {"monitor": "1s"}}
    return program(version, name, *command) | {"restart": "always", "deploy": deploy}


def program(version: Version, name: str, file: str, *arguments: str) -> dict:
    addresses = {"DATABASE_URL": version.database_url, "LOG_SERVER": version.log_server}
    return ({"build": "."} if version.image == "built" else {}) | {
        "image": version.image_name,
        "command": [PYTHON, f"/app/{file}", *arguments],
        # The first process of a container ignores SIGTERM until it has a handler, and Python takes a while to set one.
        "init": True,
        "environment": addresses | {"SERVICE": name, "EDITION": "${EDITION:-0}"},
        "volumes": MOUNTS,
        "secrets": ["token"],
    }

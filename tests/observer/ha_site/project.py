"""The site's files: a copy of the recipe, and an override that adds backups, a migration and the web service.

A lab cannot build the recipe's image, so its containers mount this machine's programs, and the recipe's Patroni.
"""

import json
import tarfile
from dataclasses import dataclass, replace
from pathlib import Path

from application import HOST, backup_keys, job_keys
from image import add_base, entry, find_program, postgres_files
from lab import Lab
from programs import execute

EXAMPLES = Path(__file__).resolve().parents[3] / "examples"
IMAGE = "site:1"
# A service with one replica that never pulls ties all services with its image to the nodes that are known to have it.
MIGRATION_IMAGE = "site-migration:1"
MEMBERS = 3
USERS = {"postgres": (2001, "/var/lib/postgresql"), "etcd": (2002, "/var/lib/etcd")}
SCRIPTS = ("migrate.sh", "web.py")
MOUNTS = ["/usr:/usr:ro", "/usr/lib:/lib:ro", "/usr/lib64:/lib64:ro"]


@dataclass(frozen=True)
class Version:
    """A change of a number replaces the containers of its service. The texts are those of `catalogue.SITE_SETUP`."""

    repository: str
    migration: str
    snapshot: str
    backups: str
    number: int = 1
    database: str = "db"
    database_revision: int = 1
    etcd_revision: int = 1
    migration_status: int = 0
    restart: str = "always"
    web_crashes: bool = False
    webs: int = 2

    def changed(self, **fields: object) -> "Version":
        return replace(self, **fields)


def fixed_files() -> dict[str, str]:
    paths = [*(EXAMPLES / "postgres").iterdir(), *(Path(__file__).parent / name for name in SCRIPTS)]
    return {path.name: path.read_text() for path in paths} | {".env": "POSTGRES_PASSWORD=observer\n"}


def override_file(version: Version) -> str:
    programs = {"image": IMAGE, "pull_policy": "never", "volumes": MOUNTS}
    member = programs | {"build": None}
    snapshot = {"x-fizz": {"update": {"snapshot": True}}} if version.snapshot == "yes" else {}
    sleeper = {"image": IMAGE, "command": ["/bin/sleep", "1000000"], "stop_signal": "SIGKILL"}
    services = {
        "db": member | {"environment": {"REVISION": version.database_revision}, "secrets": ["token"]} | snapshot,
        "etcd": member | {"environment": {"REVISION": version.etcd_revision}},
        "migrate": programs | {
            "image": MIGRATION_IMAGE,
            "command": ["sh", "/migrate.sh", str(version.migration_status)],
            "environment": {"VERSION": str(version.number)},
            "configs": ["migrate.sh"],
            "secrets": ["password"],
            "stop_signal": "SIGKILL",
        } | job_keys(version.migration),
        "web": programs | web(version),
        "archive": sleeper | {"profiles": ["archive"], "volumes": ["archive:/archive"]},
        "debug": sleeper | {"profiles": ["debug"]},
    }
    file = {
        "services": services,
        "volumes": {"data": {"x-fizz": backup_keys(version.repository, version.backups)}, "archive": {}},
        "configs": {name: {"file": f"./{name}"} for name in SCRIPTS},
        "secrets": {"token": {"external": True}, "backup_password": {"external": True}},
    }
    return json.dumps(file, indent=2).replace('"build": null', '"build": !reset null')


def web(version: Version) -> dict:
    # A busy machine must not make a container unhealthy.
    health = {"http": {"port": 80, "path": "/"}, "interval": "5s", "timeout": "60s", "start_period": "10m"}
    return {
        "command": ["sh", "-c", "exit 1"] if version.web_crashes else ["/usr/bin/python3", "/web.py"],
        "environment": {"VERSION": str(version.number)},
        "configs": ["web.py"],
        "secrets": ["password", "token"],
        "depends_on": {"migrate": {"condition": "service_completed_successfully"}},
        "expose": [80],
        "init": True,
        "restart": version.restart,
        "deploy": {"replicas": version.webs},
        "x-fizz": {"http": [HOST], "health": health | {"start_interval": "1s"}},
    }


def build_image(lab: Lab, node: str) -> None:
    """Creates an image with the users and the directories of the recipe's, and saves it for `load_image`."""
    for program in ("patroni", "etcd", "etcdctl", "curl", "pebble"):
        find_program(program)
    execute(EXAMPLES.parent / "tests/patroni.sh", lab.dir / "patroni")
    users = {"root": (0, "/")} | USERS
    passwd = "".join(f"{name}:x:{uid}:{uid}::{home}:/bin/sh\n" for name, (uid, home) in users.items())
    with tarfile.open(lab.dir / "root.tar", "w", dereference=True) as archive:
        add_base(archive, {"etc/passwd": passwd})
        archive.add(lab.dir / "patroni", "opt/python")
        for uid, home in USERS.values():
            archive.addfile(entry(home.lstrip("/"), type=tarfile.DIRTYPE, mode=0o755, uid=uid, gid=uid))
    path = f"{postgres_files()[0][0].parent}:/usr/bin"
    lab.on(node, "docker", "import", "--change", f"ENV PATH={path} PYTHONPATH=/opt/python", lab.dir / "root.tar", IMAGE)
    lab.on(node, "docker", "tag", IMAGE, MIGRATION_IMAGE)
    lab.sync_disk(node)
    lab.on(node, "docker", "save", "--output", lab.dir / "image.tar", IMAGE, MIGRATION_IMAGE)

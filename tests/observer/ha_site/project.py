"""The site's files: a copy of the recipe, and an override that adds the web service.

A lab cannot build the recipe's image, so its containers mount this machine's programs, and the recipe's Patroni.
"""

import json
import shutil
import tarfile
from dataclasses import dataclass
from pathlib import Path

from application import HOST
from image import add_base, entry, find_program, postgres_files
from lab import Lab, execute

EXAMPLES = Path(__file__).resolve().parents[3] / "examples"
IMAGE = "site:1"
WEBS = 2
MEMBERS = 3
USERS = {"postgres": (2001, "/var/lib/postgresql"), "etcd": (2002, "/var/lib/etcd")}
MOUNTS = ["/usr:/usr:ro", "/usr/lib:/lib:ro", "/usr/lib64:/lib64:ro"]


@dataclass(frozen=True)
class Version:
    """A change of a number replaces the containers of its service."""

    number: int = 1
    db: int = 1
    etcd: int = 1


def copy_recipe(lab: Lab) -> None:
    shutil.copytree(EXAMPLES / "postgres", lab.dir, dirs_exist_ok=True)
    shutil.copy(Path(__file__).parent / "web.py", lab.dir)
    (lab.dir / ".env").write_text("POSTGRES_PASSWORD=observer\n")


def override_file(version: Version) -> str:
    programs = {"image": IMAGE, "pull_policy": "never", "volumes": MOUNTS}
    member = programs | {"build": None}
    # A busy machine must not make a container unhealthy.
    health = {"http": {"port": 80, "path": "/"}, "interval": "5s", "timeout": "60s", "start_period": "10m"}
    services = {
        "db": member | {"environment": {"REVISION": version.db}, "secrets": ["token"]},
        "etcd": member | {"environment": {"REVISION": version.etcd}},
        "web": programs | {
            "command": ["/usr/bin/python3", "/web.py"],
            "environment": {"VERSION": version.number},
            "configs": ["web.py"],
            "secrets": ["password", "token"],
            "expose": [80],
            "init": True,
            "restart": "always",
            "deploy": {"replicas": WEBS},
            "x-fizz": {"http": [HOST], "health": health | {"start_interval": "1s"}},
        },
    }
    file = {"services": services, "configs": {"web.py": {"file": "./web.py"}}, "secrets": {"token": {"external": True}}}
    return json.dumps(file, indent=2).replace('"build": null', '"build": !reset null')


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
    lab.on(node, "docker", "save", "--output", lab.dir / "image.tar", IMAGE)

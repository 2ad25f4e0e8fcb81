"""A project that includes the PostgreSQL recipe.

A lab cannot build the recipe's image, so its containers mount the programs that tests/postgres_root.sh installs.
"""

import json
import tarfile
from datetime import datetime, timezone
from pathlib import Path

from image import add_base, entry
from lab import Lab
from programs import execute
from s3 import S3_ACCESS_KEY, S3_SECRET_KEY, Bucket

CHECKOUT = Path(__file__).resolve().parents[3]
# The newest version of the recipe.
RECIPE = 2
IMAGE = "site:1"
# A service with one replica that never pulls ties all services with its image to the nodes that are known to have it.
MIGRATION_IMAGE = "site-migration:1"
USERS = {"postgres": (2001, "/var/lib/postgresql"), "etcd": (2002, "/var/lib/etcd")}
PATH = "/opt/postgres:/usr/lib/postgresql/17/bin:/usr/bin"
ARCHIVE_KEY = "0123456789abcdef" * 4
# The periods in `dbctl status` are rounded, so a time keeps this distance from their ends.
MARGIN_SECONDS = 3
CACHES = {"__pycache__", ".mypy_cache"}


class Recipe:
    def __init__(self, bucket: Bucket, folder: Path | None) -> None:
        """With a folder, projects include a copy of it instead of the recipe that Fizz ships."""
        self.bucket = bucket
        self.copy = read_copy(folder) if folder else {}
        self.mounts = program_mounts()

    def programs(self) -> dict:
        """The keys of a service that uses the programs."""
        return {"image": IMAGE, "pull_policy": "never", "volumes": self.mounts}

    def override(self) -> dict:
        """What the recipe needs in a lab. A project may add to it."""
        member = self.programs() | {"build": None}
        authority = {"environment": {"PGBACKREST_REPO1_STORAGE_CA_FILE": "/s3.pem"}, "configs": ["s3.pem"]}
        return {"services": {"db": member | authority, "etcd": member}, "configs": {"s3.pem": {"file": "./s3.pem"}}}

    def files(self, project: str, override: dict, recipe: int = RECIPE, **variables: object) -> dict[str, str]:
        archive = {
            "POSTGRES_ARCHIVE": f"s3:{self.bucket.url}",
            "POSTGRES_ARCHIVE_KEY": ARCHIVE_KEY,
            "POSTGRES_S3_ACCESS_KEY": S3_ACCESS_KEY,
            "POSTGRES_S3_SECRET_KEY": S3_SECRET_KEY,
        }
        included = "./postgres/compose.yaml" if self.copy and recipe == RECIPE else f"fizz://postgres:{recipe}"
        return self.copy | {
            "compose.yaml": f"name: {project}\ninclude: [{included}]\n",
            "compose.override.yaml": json.dumps(override, indent=2).replace('"build": null', '"build": !reset null'),
            ".env": "".join(f'{name}="{value}"\n' for name, value in (archive | variables).items()),
            "s3.pem": self.bucket.certificate.read_text(),
        }


def programs_root() -> str:
    # Labs that start side by side must not all create the directory.
    script = CHECKOUT / "tests/postgres_root.sh"
    return execute("flock", script, script).stdout.strip()


def program_mounts() -> list[str]:
    root = programs_root()
    return [f"{root}/usr:/usr:ro", f"{root}/usr/lib:/lib:ro", f"{root}/usr/lib64:/lib64:ro"]


def read_copy(folder: Path) -> dict[str, str]:
    paths = (path for path in folder.rglob("*") if path.is_file() and CACHES.isdisjoint(path.parts))
    return {f"postgres/{path.relative_to(folder)}": path.read_text() for path in paths}


def build_image(lab: Lab, node: str) -> None:
    """Creates an image with the users and the directories of the recipe's, and saves it for `load_image`."""
    users = {"root": (0, "/")} | USERS
    passwd = "".join(f"{name}:x:{uid}:{uid}::{home}:/bin/sh\n" for name, (uid, home) in users.items())
    groups = "".join(f"{name}:x:{uid}:\n" for name, (uid, _) in users.items())
    with tarfile.open(lab.dir / "root.tar", "w", dereference=True) as archive:
        add_base(archive, {"etc/passwd": passwd, "etc/group": groups})
        archive.addfile(entry("etc/alternatives/awk", type=tarfile.SYMTYPE, linkname="/usr/bin/mawk"))
        for uid, home in USERS.values():
            archive.addfile(entry(home.lstrip("/"), type=tarfile.DIRTYPE, mode=0o755, uid=uid, gid=uid))
    lab.on(node, "docker", "import", "--change", f"ENV PATH={PATH}", lab.dir / "root.tar", IMAGE)
    lab.on(node, "docker", "tag", IMAGE, MIGRATION_IMAGE)
    lab.sync_disk(node)
    lab.on(node, "docker", "save", "--output", lab.dir / "image.tar", IMAGE, MIGRATION_IMAGE)


def format_time(at: float) -> str:
    return datetime.fromtimestamp(at, timezone.utc).isoformat(" ")


def current_history(status: dict) -> dict:
    """The current history in the output of `dbctl status --json`. It is empty until that history has a backup."""
    return next((it for it in status.get("histories", []) if it["name"] == status["history"] and it["from"]), {})

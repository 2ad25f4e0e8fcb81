"""The site's files: the recipe, and an override that adds backups of its volume, a migration and the web service."""

from dataclasses import dataclass, replace
from pathlib import Path

from application import HOST, backup_keys, job_keys

from .recipe import IMAGE, MIGRATION_IMAGE, RECIPE, Recipe

PROJECT = "postgres"
MEMBERS = 3
SCRIPTS = {name: (Path(__file__).parent / name).read_text() for name in ("migrate.sh", "web.py")}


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
    members: int = MEMBERS
    settings: str = ""
    extensions: str = ""
    recipe: int = RECIPE

    def changed(self, **fields: object) -> "Version":
        return replace(self, **fields)


def project_files(recipe: Recipe, version: Version) -> dict[str, str]:
    return SCRIPTS | recipe.files(
        PROJECT,
        override(recipe, version),
        version.recipe,
        POSTGRES_MEMBERS=version.members,
        POSTGRES_SETTINGS=f"wal_level=logical {version.settings}",
        POSTGRES_EXTENSIONS=version.extensions,
    )


def override(recipe: Recipe, version: Version) -> dict:
    base = recipe.override()
    db = base["services"]["db"]
    db["environment"]["REVISION"] = version.database_revision
    programs = recipe.programs()
    snapshot = {"x-fizz": {"update": {"snapshot": True}}} if version.snapshot == "yes" else {}
    sleeper = {"image": IMAGE, "command": ["/bin/sleep", "1000000"], "stop_signal": "SIGKILL"}
    services = {
        "db": db | {"secrets": ["token"]} | snapshot,
        "etcd": base["services"]["etcd"] | {"environment": {"REVISION": version.etcd_revision}},
        "migrate": programs | {
            "image": MIGRATION_IMAGE,
            "command": ["sh", "/migrate.sh", str(version.migration_status)],
            "environment": {"VERSION": str(version.number)},
            "configs": ["migrate.sh"],
            "secrets": ["postgres_password"],
            "stop_signal": "SIGKILL",
        } | job_keys(version.migration),
        "web": programs | web(version),
        "archive": sleeper | {"profiles": ["archive"], "volumes": ["archive:/archive"]},
        "debug": sleeper | {"profiles": ["debug"]},
    }
    return {
        "services": services,
        "volumes": {"database": {"x-fizz": backup_keys(version.repository, version.backups)}, "archive": {}},
        "configs": base["configs"] | {name: {"file": f"./{name}"} for name in SCRIPTS},
        "secrets": {"token": {"external": True}, "backup_password": {"external": True}},
    }


def web(version: Version) -> dict:
    # A busy machine must not make a container unhealthy.
    health = {"http": {"port": 80, "path": "/"}, "interval": "5s", "timeout": "60s", "start_period": "10m"}
    return {
        "command": ["sh", "-c", "exit 1"] if version.web_crashes else ["/usr/bin/python3", "/web.py"],
        "environment": {"VERSION": str(version.number), "PGHOST": "db" if version.recipe > 1 else "primary.db"},
        "configs": ["web.py"],
        "secrets": ["postgres_password", "token"],
        "depends_on": {"migrate": {"condition": "service_completed_successfully"}},
        "expose": [80],
        "init": True,
        "restart": version.restart,
        "deploy": {"replicas": version.webs},
        "x-fizz": {"http": [HOST], "health": health | {"start_interval": "1s"}},
    }

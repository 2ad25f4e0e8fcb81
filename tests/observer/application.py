"""The Compose file of the shop that the operator runs."""

from dataclasses import dataclass, replace

from image import IMAGE

PROJECT = "shop"
HOST = "shop.test"
VOLUME = "shop_data"
MEMBER_VOLUME = "shop_members"
DATA_PATH = "/var/lib/shop/data"
SCHEDULES = {"scheduled": "*/5 * * * *", "minutely": "* * * * *"}
GET = ("wget", "-qO-", "http://127.0.0.1/")


@dataclass(frozen=True)
class Version:
    """What differs between the files that the operator deploys. Most texts are those of `catalogue.SHOP_SETUP`."""

    repository: str
    migration: str
    standby: str
    sharing: str
    spread: str
    snapshot: str
    backups: str
    restart: str
    number: int = 1
    database: str = "db"
    database_image: str = IMAGE
    database_revision: int = 1
    mount: str = DATA_PATH
    migration_status: int = 0
    web_crashes: bool = False
    webs: int = 2
    members: int = 3

    def changed(self, **fields: object) -> "Version":
        return replace(self, **fields)


def compose_file(version: Version, engine: str) -> dict:
    client = {"DATABASE_HOST": version.database, "VERSION": str(version.number)}
    crash = {"command": ["sh", "-c", "exit 1"]} if version.web_crashes else {}
    services = {
        version.database: database(version, engine),
        "migrate": {
            "command": ["/app/migrate", str(version.migration_status)],
            "environment": client,
            "depends_on": {version.database: {"condition": "service_healthy"}},
            "stop_signal": "SIGKILL",
        } | job_keys(version.migration),
        "web": server("web", version) | crash | {
            "environment": client,
            "secrets": ["token"],
            "expose": [80],
            "depends_on": {"migrate": {"condition": "service_completed_successfully"}},
            "healthcheck": health_check(*GET),
            "deploy": deploy(version.webs),
            "x-fizz": {"http": [{"host": HOST, "tls": "off"}]},
        },
        "member": server("member", version) | {
            "volumes": [f"members:{DATA_PATH}"],
            "deploy": deploy(version.members) | ({"placement": {"max_replicas_per_node": 1}} if is_spread(version) else {}),
        },
        "report": {
            "command": ["/app/sql", "SELECT count(*) FROM orders"],
            "environment": {"DATABASE_HOST": version.database},
            "stop_signal": "SIGKILL",
            "x-fizz": {"cron": {"schedule": "* * * * *"}, "job": {"timeout": "45s"}},
        },
        "archive": server("member", version) | {"profiles": ["archive"], "volumes": [f"archive:{DATA_PATH}"]},
        "debug": server("web", version) | {"profiles": ["debug"], "secrets": ["token"]},
    }
    members = {} if version.sharing == "unset" else {"x-fizz": {"sharing": version.sharing}}
    return {
        "name": PROJECT,
        "services": {name: {"image": IMAGE} | keys for name, keys in services.items()},
        "volumes": {"data": {"x-fizz": protection(version)}, "members": members, "archive": {}},
        "secrets": {"token": {"external": True}, "backup_password": {"external": True}},
    }


def job_keys(migration: str) -> dict:
    return {"x-fizz": {"job": {"retries": 0}}} if migration == "job" else {}


def is_spread(version: Version) -> bool:
    """Without `sharing`, the file must say in this way that each replica has its own directory."""
    return (version.spread == "yes" or version.sharing == "unset") and version.sharing != "shared"


def database(version: Version, engine: str) -> dict:
    check = ("pg_isready", "-h", "127.0.0.1", "-U", "postgres") if engine == "postgres" else GET
    keys = {
        "image": version.database_image,
        "environment": {"REVISION": str(version.database_revision), "DATABASE_HOST": "127.0.0.1"},
        "secrets": ["token"],
        "volumes": [f"data:{version.mount}"],
        "healthcheck": health_check(*check),
        "deploy": deploy(1),
    }
    snapshot = {"x-fizz": {"update": {"snapshot": True}}} if version.snapshot == "yes" else {}
    return server("database", version) | keys | snapshot


def protection(version: Version) -> dict:
    standby = {} if version.standby == "none" else {"standby": {"copies": 1, "every": version.standby}}
    return backup_keys(version.repository, version.backups) | standby


def backup_keys(repository: str, backups: str) -> dict:
    backup = {"to": repository, "keep": {"daily": 7, "weekly": 4}, "secrets": {"password": "backup_password"}}
    schedule = {"schedule": SCHEDULES[backups]} if backups in SCHEDULES else {}
    return {} if backups == "none" else {"backup": backup | schedule}


def server(kind: str, version: Version) -> dict:
    return {"command": ["/app/server", kind]} | ({} if version.restart == "unset" else {"restart": version.restart})


def deploy(replicas: int) -> dict:
    return {"replicas": replicas, "update_config": {"monitor": "1s"}}


def health_check(*command: str) -> dict:
    # A busy machine must not make a container unhealthy.
    limits = {"timeout": "60s", "retries": 10, "start_period": "10m"}
    return {"test": ["CMD", *command], "interval": "5s", "start_interval": "1s"} | limits

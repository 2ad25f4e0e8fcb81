"""Patroni's configuration, with the user's settings of PostgreSQL."""

import copy
import json
import os
import shlex
import tempfile
from pathlib import Path
from typing import Any

from . import etcd, postgres, problems, settings, volume
from .generation import Generation
from .problems import Interruption, Problem

FILE = Path("/tmp/patroni.yml")
PASSWORD_FILE = Path("/tmp/patroni-password")
API_PORT = 8008
LIBRARIES = Path(f"/usr/lib/postgresql/{postgres.MAJOR_VERSION}/lib")

# What all members share through etcd.
SHARED_DEFAULTS: dict[str, Any] = {
    # The seconds after which a dead primary is replaced.
    "ttl": 20,
    "loop_wait": 1,
    "retry_timeout": 8,
    # A commit returns only when another node has it, and only such a node becomes the primary.
    "synchronous_mode": True,
    "synchronous_mode_strict": settings.MEMBERS > 1,
    # It waits for both replicas while they run. Then the one that is ahead is promoted, and the other needs no rewind.
    "synchronous_node_count": 2,
    # A synchronous standby has every committed row, however far it seems to lag. Archiving a segment alone adds 16 MB.
    "maximum_lag_on_failover": 2**40,
    # The primary keeps its role without etcd, as long as it reaches all replicas.
    "failsafe_mode": True,
    "postgresql": {
        "use_pg_rewind": True,
        "parameters": {
            "wal_keep_size": "1GB",
            # A dead replica cannot fill the disks of the others.
            "max_slot_wal_keep_size": "10GB",
            # Commits wait this long for a replica whose node has died.
            "wal_sender_timeout": "10s",
            # A replica may reach a new primary before its slot exists. Commits wait until it tries again.
            "wal_retrieve_retry_interval": "200ms",
        },
    },
}

# Patroni takes these settings only from etcd, as they must be the same on all members.
SHARED_SETTINGS = (
    "max_connections",
    "max_locks_per_transaction",
    "max_prepared_transactions",
    "max_replication_slots",
    "max_wal_senders",
    "max_worker_processes",
    "track_commit_timestamp",
    "wal_keep_size",
    "wal_level",
)

OWN_SETTINGS = {
    # pgBackRest makes no backup unless the command has its name.
    "archive_command": "sh /opt/postgres/pgbackrest-push.sh %p",
    "archive_mode": "on",
    "unix_socket_directories": "/tmp",
}

RESERVED_SETTINGS = (
    *OWN_SETTINGS,
    "archive_library",
    "cluster_name",
    "config_file",
    "data_directory",
    "hot_standby",
    "listen_addresses",
    "port",
    "synchronous_standby_names",
    "wal_log_hints",
)


def user_settings() -> dict[str, str]:
    """The valid ones. A wrong one is reported and left out, as it would keep the database from starting."""
    try:
        words = shlex.split(os.environ.get("POSTGRES_SETTINGS", ""))
    except ValueError:
        problems.report("settings", "POSTGRES_SETTINGS is not applied, as it has an unclosed quote; correct it")
        return {}
    valid = {}
    for index, word in enumerate(words):
        name, separator, value = word.partition("=")
        try:
            if not separator:
                raise Problem("expected NAME=VALUE")
            check_setting(name.lower(), value)
            valid[name.lower()] = value
        except Problem as reason:
            problems.report(f"setting-{index}", f"the setting `{name}` is not applied: {reason}; correct POSTGRES_SETTINGS")
    return valid


def check_setting(name: str, value: str) -> None:
    if name in RESERVED_SETTINGS:
        raise Problem("the recipe sets it itself")
    if name.endswith("_preload_libraries"):
        for library in value.replace(",", " ").split():
            if not (LIBRARIES / library.removeprefix("$libdir/")).with_suffix(".so").exists():
                raise Problem(f"the image has no library `{library}`, whose package POSTGRES_PACKAGES can add")
    with tempfile.TemporaryDirectory() as directory:
        Path(directory, "postgresql.conf").touch()
        try:
            postgres.run("postgres", "-C", "port", "-D", directory, "-c", "log_line_prefix=", "-c", f"{name}={value}")
        except Problem as error:
            raise Problem(str(error).removeprefix("FATAL: ").rstrip(".")) from None


def write(generation: Generation, parameters: dict[str, str]) -> None:
    """There is no section `bootstrap`, so Patroni never creates an empty database."""
    login = {"username": postgres.MEMBER_ROLE, "password": generation.password}
    config = {
        "scope": generation.scope,
        "name": settings.MEMBER,
        "etcd3": {"hosts": [f"{host}:{etcd.PORT}" for host in settings.ETCD_HOSTS]},
        "restapi": {
            "listen": f"0.0.0.0:{API_PORT}",
            "connect_address": f"{settings.MEMBER}:{API_PORT}",
            "authentication": login,
        },
        "postgresql": {
            "listen": f"0.0.0.0:{postgres.PORT}",
            "connect_address": f"{settings.MEMBER}:{postgres.PORT}",
            "data_dir": str(volume.DATA),
            "pgpass": "/tmp/pgpass",
            "create_replica_methods": ["copy"],
            "copy": {"command": "sh /opt/postgres/copy-primary.sh"},
            "use_unix_socket": True,
            "use_unix_socket_repl": True,
            "parameters": {name: value for name, value in parameters.items() if name not in SHARED_SETTINGS} | OWN_SETTINGS,
            "pg_hba": [
                "local all all trust",
                "local replication all trust",
                f"host replication {postgres.MEMBER_ROLE} all scram-sha-256",
                "host all all all scram-sha-256",
            ],
            "authentication": {"superuser": {"username": "postgres"}, "replication": login, "rewind": login},
        },
    }
    FILE.write_text(json.dumps(config, indent=2))
    PASSWORD_FILE.write_text(generation.password)


def share(generation: Generation, parameters: dict[str, str]) -> None:
    """Stores the shared settings in etcd. What the user has changed there with `patronictl` stays."""
    entry = etcd.get(generation.patroni_key("config"))
    config = copy.deepcopy(SHARED_DEFAULTS) | (entry.document() or {})
    wanted = {name: value for name, value in parameters.items() if name in SHARED_SETTINGS}
    stored = config["postgresql"].get("parameters", {})
    kept = {name: value for name, value in stored.items() if name not in config.get("recipe_settings", [])}
    config["postgresql"]["parameters"] = SHARED_DEFAULTS["postgresql"]["parameters"] | kept | wanted
    config["recipe_settings"] = sorted(wanted)
    update(entry, config)


def require_standby(generation: Generation, is_required: bool) -> None:
    entry = etcd.get(generation.patroni_key("config"))
    update(entry, entry.document() | {"synchronous_mode_strict": is_required})


def update(entry: etcd.Entry, config: dict[str, Any]) -> None:
    if config != entry.document() and not entry.replace(config):
        raise Interruption("another member is changing Patroni's configuration")

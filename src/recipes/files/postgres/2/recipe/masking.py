"""Masks the copy of a member's volume that a preview gets.

The branch's code can read the files, so an UPDATE is not enough: the old rows would stay in the tables' pages, in the
statistics and in the WAL. All of these are written again.
"""

import os
import shlex
import shutil
from argparse import Namespace
from pathlib import Path

from . import entrypoint, postgres, settings, volume
from .postgres import Session, quoted
from .problems import Problem

SERVER_LOG = Path("/tmp/mask.log")
# Fizz ends the job at the mask's own `timeout`.
WAIT_SECONDS = 24 * 3600
# The copy has the settings of a member. This server reaches nothing, and Fizz flushes its files afterwards.
SERVER_SETTINGS = {
    "archive_mode": "off",
    "cron.launch_active_jobs": "off",
    "fsync": "off",
    "listen_addresses": "",
    "logging_collector": "off",
    "max_logical_replication_workers": "0",
    "pg_stat_statements.save": "off",
    "primary_conninfo": "",
    "restore_command": "",
    "ssl": "off",
    "synchronous_standby_names": "",
    "wal_keep_size": "0",
}
# What may quote rows or statements, and what would keep old rows from being removed.
TRACES = ("log", "pg_log", "pg_logical/mappings", "pg_logical/snapshots", "pg_replslot", "pg_stat", "pg_stat_tmp")


def mask(arguments: Namespace) -> None:
    """Runs SQL on a preview's copy of the database, and removes all traces of the old rows. Only for `x-fizz.mask`."""
    if os.environ.get("FIZZ_MASK") != "1":
        raise Problem("this would change the real database; write it into `x-fizz.mask` of `db`, which runs it on a copy")
    scripts = [word for file in arguments.file for word in ("--file", file)]
    scripts += [word for statement in arguments.sql for word in ("--command", statement)]
    if not scripts:
        raise Problem("there is nothing to run; give SQL statements, or `--file`")
    if not volume.has_data():
        raise Problem("the copy has no database")
    volume.check_tablespaces()
    entrypoint.write_client_defaults()
    remove_all_but(volume.ROOT, volume.DATA, volume.LABEL)
    remove_traces()
    start_server()
    with postgres.connect() as session:
        roll_back_prepared_transactions(session)
        databases = [name for (name,) in session.rows("SELECT datname FROM pg_database WHERE datallowconn")]
    # The details of an error quote the row.
    options = ["--no-psqlrc", "--quiet", "--set=ON_ERROR_STOP=1", "--set=VERBOSITY=terse"]
    postgres.run("env", f"PGDATABASE={settings.database()}", "psql", *options, *scripts)
    remove_passwords()
    for database in databases:
        disconnect_from_others(database)
    for database in databases:
        rewrite(database)
    control("stop")
    postgres.run("pg_resetwal", volume.DATA)
    # That has recorded `wal_level=minimal`, with which Patroni could not start the data. A start records the real level.
    start_server()
    control("stop")
    remove_traces()


def remove_all_but(directory: Path, *kept: Path) -> None:
    for path in directory.glob("*"):
        if path in kept:
            continue
        if path.is_dir() and not path.is_symlink():
            shutil.rmtree(path)
        else:
            path.unlink()


def remove_traces() -> None:
    for name in TRACES:
        remove_all_but(volume.DATA / name)


def start_server() -> None:
    """The copy is like a disk after a power cut. That of a standby replays all its WAL, and is promoted."""
    (volume.DATA / "postmaster.pid").unlink(missing_ok=True)
    options = shlex.join(f"--{name}={value}" for name, value in SERVER_SETTINGS.items())
    try:
        control("start", "--log", SERVER_LOG, "--options", options)
    except Problem:
        last_lines = SERVER_LOG.read_text(errors="replace").splitlines()[-4:]
        raise Problem(f"PostgreSQL does not start on the copy: {' '.join(last_lines)}") from None
    if not postgres.is_primary():
        control("promote")


def control(action: str, *options: str | Path) -> None:
    postgres.run("pg_ctl", action, f"--timeout={WAIT_SECONDS}", "-D", volume.DATA, *options)


def roll_back_prepared_transactions(session: Session) -> None:
    """They hold locks, and keep old rows."""
    for name, database in session.rows("SELECT gid, database FROM pg_prepared_xacts"):
        with postgres.connect(database) as own:
            own.rows("ROLLBACK PREPARED %s", name)


def remove_passwords() -> None:
    """The preview's member sets those of its own roles when it starts."""
    with postgres.connect() as session:
        for (role,) in session.rows("SELECT rolname FROM pg_authid WHERE rolpassword IS NOT NULL"):
            session.execute(f"ALTER ROLE {quoted(role)} PASSWORD NULL")


def disconnect_from_others(database: str) -> None:
    """Removes the logins for other servers, and turns off what would run by itself."""
    own_subscriptions = """
        SELECT subname FROM pg_subscription WHERE subdbid = (SELECT oid FROM pg_database WHERE datname = current_database())
    """
    with postgres.connect(database) as session:
        for (name,) in session.rows(own_subscriptions):
            for action in ("DISABLE", "SET (slot_name = NONE)"):
                session.execute(f"ALTER SUBSCRIPTION {quoted(name)} {action}")
            session.execute(f"DROP SUBSCRIPTION {quoted(name)}")
        for role, server in session.rows("SELECT usename, srvname FROM pg_user_mappings"):
            session.execute(f"DROP USER MAPPING FOR {quoted(role)} SERVER {quoted(server)}")
        if session.rows("SELECT 1 FROM pg_extension WHERE extname = 'pg_cron'"):
            session.execute("UPDATE cron.job SET active = false")


def rewrite(database: str) -> None:
    """ANALYZE alone would keep the statistics of a table that is empty now."""
    with postgres.connect(database) as session:
        for statement in ("DELETE FROM pg_statistic", "DELETE FROM pg_statistic_ext_data", "ANALYZE", "VACUUM FULL"):
            session.execute(statement)

"""Restores the archive into a directory beside the running database."""

import re
import shutil
import subprocess
import time
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

from . import archive, postgres, settings, volume, wal
from .archive import Backup, History
from .problems import Interruption, Problem

PORT = 5433
LOG = Path("/tmp/restore.log")
# The archive's server has its own clock. Within this time after a history's end, only a recovery can tell.
CLOCK_ERROR_SECONDS = 5
# For the WAL of the recovery, and of the running database.
SPARE_BYTES = 256 * 1024 * 1024


@dataclass(frozen=True)
class Target:
    history: History
    backup: Backup
    # Without a time, the target is the end of the history.
    time: datetime | None


def format_time(seconds: float) -> str:
    return datetime.fromtimestamp(seconds, UTC).isoformat(" ").replace("+00:00", " UTC")


def describe_period(history: History) -> str:
    start = history.start()
    end = history.end()
    return f"from {format_time(start)} to {format_time(end)}" if start and end else "no backup yet"


def choose_target(histories: list[History], moment: datetime | None) -> Target:
    if not any(history.backups for history in histories):
        raise Problem(f"the archive {archive.location()} has no backup; check POSTGRES_ARCHIVE and the project's name")
    target = target_at(histories, moment) if moment else latest_target(histories)
    if target.history.major_version != postgres.MAJOR_VERSION:
        raise Problem(
            f"the backup is of PostgreSQL {target.history.major_version}, and this recipe has {postgres.MAJOR_VERSION}; "
            "restore it with the version of the recipe that made it"
        )
    return target


def latest_target(histories: list[History]) -> Target:
    newest = histories[-1]
    if not newest.backups:
        earlier = [history.name for history in histories if history.backups][-1]
        raise Problem(f"the newest history {newest.name} has no backup; for the one before it, add `--history {earlier}`")
    end = (newest.end() or 0) + CLOCK_ERROR_SECONDS
    if longer := [history for history in histories[:-1] if (history.end() or 0) > end]:
        raise ambiguity([*longer, newest])
    return Target(newest, newest.backups[-1], None)


def target_at(histories: list[History], moment: datetime) -> Target:
    seconds = moment.timestamp()
    begun = [history for history in histories if history.backups and history.backups[0].end <= seconds]
    ends = {history.name: history.end() or 0 for history in begun}
    covering = [history for history in begun if seconds <= ends[history.name] + CLOCK_ERROR_SECONDS]
    if not covering:
        periods = list_periods(histories)
        raise Problem(f"the archive does not have {format_time(seconds)}; choose `latest`, or one of these times:{periods}")
    if any(seconds < ends[history.name] for history in covering[:-1]):
        raise ambiguity(covering)
    history = covering[-1]
    return Target(history, [backup for backup in history.backups if backup.end <= seconds][-1], moment)


def ambiguity(histories: list[History]) -> Problem:
    periods = list_periods(histories)
    return Problem(f"several databases wrote to the archive at once; choose one with `--history NAME`:{periods}")


def list_periods(histories: list[History]) -> str:
    return "".join(f"\n  History {history.name}: {describe_period(history)}" for history in histories if history.backups)


def restore(target: Target, directory: Path) -> None:
    """Leaves a database that was shut down cleanly."""
    options = [f"--stanza={target.history.name}", f"--pg1-path={directory}", f"--spool-path={volume.PREPARED}/spool"]
    # A tablespace would be restored over that of the running database.
    tablespaces = volume.PREPARED / "tablespaces"
    choices = [f"--set={target.backup.label}", f"--tablespace-map-all={tablespaces}"]
    archive.pgbackrest("restore", *options, *choices, seconds=None)
    if tablespaces.exists():
        raise Problem("the database has a tablespace, which the recipe does not support; restore it with pgBackRest itself")
    # PostgreSQL takes any status up to 125 for the end of the WAL, but only 1 means that the archive lacks the file.
    fetch = f"pgbackrest archive-get {' '.join(options)} --archive-async %f %p || exit $(($? == 1 ? 1 : 255))"
    server = start_server(directory, fetch, target.time)
    wait_for_recovery(server, target)
    with postgres.connect(port=PORT) as session:
        end = wal.forks_before(wal.timeline_of(wal.current_segment(session)), directory / "pg_wal")[-1]
        session.execute("ALTER SYSTEM RESET restore_command")
    last_replayed = wal.segment_name(end.timeline, end.position // wal.SEGMENT_BYTES)
    if not target.time and last_replayed < (target.history.last_segment or ""):
        raise Problem(f"the archive has a gap after {last_commit()}; restore an earlier time")
    postgres.stop_programs(directory)
    lower_recorded_limits(directory)
    shutil.rmtree(volume.PREPARED / "spool", ignore_errors=True)


def server_options(directory: Path, **parameters: str) -> list[str]:
    """No client reaches this server, it archives nothing, and it runs no background work of the user's."""
    parameters |= {
        "config_file": "/dev/null",
        "port": str(PORT),
        "listen_addresses": "",
        "unix_socket_directories": "/tmp",
        "archive_mode": "off",
        "hot_standby": "off",
        "autovacuum": "off",
        "shared_preload_libraries": "",
        "max_logical_replication_workers": "0",
        "max_replication_slots": "100",
        # Turning it off would delete the timestamps.
        "track_commit_timestamp": "on" if any(directory.glob("pg_commit_ts/*")) else "off",
        "logging_collector": "off",
        "log_timezone": "UTC",
        "timezone": "UTC",
    }
    return ["-D", str(directory), *(f"--{name}={value}" for name, value in parameters.items())]


def lower_recorded_limits(directory: Path) -> None:
    """Patroni would take over the generous limit of the recovery from the control file."""
    prepared = len(list(directory.glob("pg_twophase/*")))
    postgres.run("postgres", "--single", *server_options(directory, max_prepared_transactions=str(prepared)), "postgres")


def start_server(directory: Path, fetch: str, moment: datetime | None) -> "subprocess.Popen[bytes]":
    parameters = {"restore_command": fetch, "recovery_target_action": "promote", "max_prepared_transactions": "1000"}
    if moment:
        parameters["recovery_target_time"] = moment.isoformat(" ")
    command = ["postgres", *server_options(directory, **parameters)]
    with LOG.open("w") as log:
        return subprocess.Popen(command, env=settings.PROGRAM_ENVIRONMENT, stdin=subprocess.DEVNULL, stdout=log, stderr=log)


def wait_for_recovery(server: "subprocess.Popen[bytes]", target: Target) -> None:
    while server.poll() is None:
        with suppress(Interruption), postgres.connect(port=PORT):
            return
        if shutil.disk_usage(volume.ROOT).free < SPARE_BYTES / 4:
            raise Problem(f"the restore would fill the disk of {settings.MEMBER}; make room, for example with `dbctl prune`")
        time.sleep(0.2)
    log = LOG.read_text(errors="replace")
    if "recovery ended before configured recovery target" in log:
        if later := [backup.end for backup in target.history.backups if backup.end > target.backup.end]:
            raise Problem(f"the archive has no writes from {last_commit()} to {format_time(later[0])}; choose another time")
        raise Problem(f"this history has no write after {last_commit()}; choose an earlier time, or `latest`")
    errors = [line for line in log.splitlines() if re.search("ERROR|FATAL|PANIC", line) and "database system is" not in line]
    raise Problem(f"the recovery has failed, and its log is {LOG} in {settings.MEMBER}: {' '.join(errors[:2])}")


def last_commit() -> str:
    times = re.findall(r"last completed transaction was at log time (.*)", LOG.read_text(errors="replace"))
    return str(times[-1]) if times else "its backup"

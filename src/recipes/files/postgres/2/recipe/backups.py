"""Makes backups, and deletes those that have expired."""

import fcntl
import json
import math
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from . import archive, findings, postgres, verification
from .archive import Backup, History
from .findings import DAY_SECONDS
from .problems import Problem, log

LOCK = Path("/tmp/backup.lock")
FULL_BACKUP_SECONDS = 7 * DAY_SECONDS
FILES_NAMED_MAX = 3


@contextmanager
def locked() -> Iterator[None]:
    """pgBackRest would fail while another backup runs, and a verification would miss the files that expire meanwhile."""
    with LOCK.open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            log("Waiting for another backup or verification to end.")
            fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def read_history(name: str) -> History:
    for history in findings.histories():
        if history.name == name:
            return history
    raise Problem(f"the archive no longer has the history {name}; repeat the command")


def back_up(name: str, is_full: bool = False) -> History:
    """The caller has the lock. Returns the history with the new backup."""
    history = read_history(name)
    is_full = is_full or needs_full_backup(history)
    # An incremental backup needs the files of the one before it.
    if not is_full and verification.record_missing_files(history):
        log("The last backup lacks files, so a full backup is made.")
        is_full = True
    kind = "full" if is_full else "incr"
    # The backup ends when its WAL is archived, which has to share the connection with it.
    archive.change(name, "backup", f"--type={kind}", "--no-expire-auto", "--archive-timeout=900", seconds=None)
    return read_history(name)


def last_full_backup(history: History) -> int:
    return max((backup.end for backup in history.backups if backup.is_full), default=0)


def has_damage_since_full_backup(history: History) -> bool:
    newest_is_limited = bool(history.backups) and history.backups[-1].limit is not None
    found = findings.verification().found_damage
    return newest_is_limited or (last_full_backup(history) <= found and not archive.is_in_future(found))


def needs_full_backup(history: History) -> bool:
    return time.time() - last_full_backup(history) >= FULL_BACKUP_SECONDS or has_damage_since_full_backup(history)


def check_pages(history: History) -> None:
    """A backup checks the pages that it copies, and PostgreSQL those that it reads."""
    advice = (
        "a standby or an earlier backup may have a good copy. After the repair, run `fizz exec db dbctl backup --full`; no "
        "backup expires until then"
    )
    if history.backups and history.backups[-1].has_corrupt_pages:
        raise Problem(f"the database has corrupt pages in {corrupt_files(history, history.backups[-1])}; {advice}")
    with postgres.connect() as session:
        failure = session.value("SELECT max(checksum_last_failure) FROM pg_stat_database")
    if failure and failure.timestamp() > last_full_backup(history):
        raise Problem(f"PostgreSQL has read a corrupt page, which `fizz logs db` names; {advice}")


def corrupt_files(history: History, backup: Backup) -> str:
    (stanza,) = json.loads(archive.pgbackrest("info", "--output=json", f"--stanza={history.name}", f"--set={backup.label}"))
    files = [file for listed in stanza["backup"] for file in listed.get("error-list", [])]
    others = f" and {len(files) - FILES_NAMED_MAX} more files" if len(files) > FILES_NAMED_MAX else ""
    return ", ".join(files[:FILES_NAMED_MAX]) + others


def may_expire(history: History) -> bool:
    """While anything is wrong with the newer backups, an old one may be the last that is good."""
    try:
        check_pages(history)
        findings.verification().check()
        findings.restore_test().check()
    except Problem:
        return False
    return True


def start_of_retention(histories: list[History], now: float) -> float:
    """Only days with a backup count, so a clock that jumps ahead expires nothing."""
    days = sorted({backup.end // DAY_SECONDS for history in histories for backup in history.backups if backup.end <= now})
    # Neither today nor the day before a jump is complete.
    counted = archive.retention_days() + 2
    return days[-counted] * DAY_SECONDS if len(days) >= counted else 0


def delete_expired(own: History, histories: list[History]) -> None:
    """Trims the own history, and deletes those that were replaced before the period that must be restorable."""
    if not may_expire(own):
        return
    oldest = start_of_retention(histories, time.time())
    days = math.ceil((time.time() - oldest) / DAY_SECONDS)
    archive.change(own.name, "expire", f"--repo1-retention-full={days}", seconds=None)
    old_enough = [it.name for it in histories if it.name <= own.name and it.backups and it.backups[0].end < oldest]
    for history in histories:
        if old_enough and history.name < old_enough[-1] and (history.end() or 0) < oldest:
            archive.change(history.name, "stop")
            archive.change(history.name, "stanza-delete", "--force", seconds=None)

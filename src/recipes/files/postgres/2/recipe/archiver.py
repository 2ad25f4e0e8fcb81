"""The primary's care of the archive: it begins a history, has backups made and verified, and reports what fails."""

import threading
import time
from contextlib import suppress
from pathlib import Path

from . import archive, backups, etcd, findings, postgres, problems, settings, verification, wal
from .archive import History, Unavailable
from .findings import DAY_SECONDS
from .generation import Generation, name_after, time_of
from .problems import Interruption, Problem, log

# Tells pgbackrest-push.sh where to write.
HISTORY_FILE = Path("/tmp/history")
HOUR_SECONDS = 3600
BACKUP_AGE_SECONDS_MAX = 30 * HOUR_SECONDS
CHECK_SECONDS = 60
RETRY_SECONDS = 10
# The delay of a verification after a member's start, and after an attempt without a result.
PAUSE_SECONDS = 300
# A command creates this file to have the archive checked now.
CHECK_REQUEST = Path("/tmp/check-archive")

history_file_lock = threading.Lock()


def follow_history(generation: Generation) -> None:
    """Standbys do this too, so that a new primary archives its first WAL in the right place."""
    with history_file_lock:
        name = archive.current_history(generation) or ""
        if not HISTORY_FILE.exists() or HISTORY_FILE.read_text() != name:
            new = HISTORY_FILE.with_suffix(".new")
            new.write_text(name)
            new.rename(HISTORY_FILE)


def begin_history(generation: Generation, existing: list[History]) -> None:
    name = name_after(existing[-1].name if existing else "")
    archive.change(name, "stanza-create")
    archive.record_history(generation, name)
    log(f"archiving to the new history {name} in {archive.location()}")


class Archiver:
    def __init__(self, generation: Generation, is_primary: threading.Event) -> None:
        self.generation = generation
        self.is_primary = is_primary
        self.work: threading.Thread | None = None
        self.next_verification = time.monotonic() + PAUSE_SECONDS
        self.next_check = 0.0
        self.next_search_for_gaps = 0.0

    def run(self) -> None:
        while True:
            if not self.is_primary.is_set():
                problems.resolve("archive", "backup", "expiry", "pages", "verification")
                self.next_check = 0.0
                self.next_search_for_gaps = 0.0
                self.is_primary.wait()
            if time.monotonic() >= self.next_check or CHECK_REQUEST.exists():
                CHECK_REQUEST.unlink(missing_ok=True)
                self.next_check = time.monotonic() + RETRY_SECONDS
                with problems.reported_as("archive"):
                    self.check()
                    self.next_check = time.monotonic() + CHECK_SECONDS
            time.sleep(1)

    def check(self) -> None:
        if not archive.is_written():
            check_that_no_archive_is_intended()
            return
        histories = findings.histories()
        name = archive.current_history(self.generation)
        if not name or has_returned_to(name, histories) or has_future_backup(name, histories):
            check_that_archive_is_ours(self.generation, histories)
            begin_history(self.generation, histories)
            histories = findings.histories()
            name = archive.current_history(self.generation)
        follow_history(self.generation)
        own = next((history for history in histories if history.name == name), None)
        if not own:
            raise Problem(
                f"the archive {archive.location()} no longer has this database; check that all nodes reach the same "
                "storage, or start a new history with `fizz exec db dbctl backup`"
            )
        findings.create_records()
        if not (self.work and self.work.is_alive()):
            self.start_work(own)
        with problems.reported_as("pages"), suppress(Unavailable):
            backups.check_pages(own)
        check_backup_age(own)
        if any(history.name > own.name and history.backups for history in histories):
            raise Problem(
                f"another database also writes to the archive {archive.location()}; give one of them another "
                "POSTGRES_ARCHIVE, and restart the other"
            )

    def start_work(self, own: History) -> None:
        """A backup comes before a verification, which takes longer."""
        if self.needs_backup(own):
            self.work = threading.Thread(target=self.run_backup, args=(own,), daemon=True)
        else:
            problems.resolve("backup")
            if time.monotonic() < self.next_verification or not is_verification_due():
                return
            self.next_verification = time.monotonic() + PAUSE_SECONDS
            self.work = threading.Thread(target=self.run_verification, args=(own,), daemon=True)
        self.work.start()

    def needs_backup(self, own: History) -> bool:
        is_recent = bool(own.backups) and time.time() - own.backups[-1].end < DAY_SECONDS
        return not is_recent or backups.has_damage_since_full_backup(own) or not self.is_complete(own)

    def is_complete(self, history: History) -> bool:
        if time.monotonic() < self.next_search_for_gaps:
            return True
        if not wal.fill_gaps(history):
            log("the archive lacks WAL since the last backup, so a new backup is made")
            return False
        self.next_search_for_gaps = time.monotonic() + HOUR_SECONDS
        return True

    def run_backup(self, own: History) -> None:
        with problems.reported_as("backup"), backups.locked():
            try:
                # A command may have made one in the meantime.
                if len(backups.read_history(own.name).backups) > len(own.backups):
                    return
                own = backups.back_up(own.name)
            except Problem as error:
                if not postgres.is_primary():
                    raise Interruption("the next primary makes the backup") from error
                raise Problem(f"the backup has failed: {error}") from error
            log(f"made a backup in the history {own.name}")
            self.next_check = 0.0
            with problems.reported_as("expiry"):
                try:
                    backups.delete_expired(own, archive.histories())
                except Problem as error:
                    raise Problem(f"old backups were not deleted, which the next backup tries again: {error}") from error

    def run_verification(self, own: History) -> None:
        """A failure is recorded, and reported from that record."""
        with problems.reported_as("verification"), backups.locked():
            try:
                log(f"verified the archive in {verification.verify(own).seconds} s")
            except Problem as error:
                log(f"the verification has failed: {error}")
            self.next_check = 0.0


def is_verification_due() -> bool:
    """A test restore that has failed may have met damage."""
    last, test, days = findings.verification(), findings.restore_test(), findings.verification_days()
    return last.is_due(days) or (days > 0 and bool(test.failure) and test.attempted > last.attempted)


def check_that_no_archive_is_intended() -> None:
    """Neither a missing file `.env` nor a mistyped variable may leave the database without backups in silence."""
    if settings.variable("ARCHIVE") == archive.TURNED_OFF:
        return
    turn_off = f"set POSTGRES_ARCHIVE={archive.TURNED_OFF} if you want no backups"
    if record := etcd.get(archive.HISTORY_KEY).document():
        raise Problem(
            f"the database is no longer archived to {record['location']}; check POSTGRES_ARCHIVE and POSTGRES_COPY_OF, "
            f"or {turn_off}"
        )
    if not archive.is_configured() and archive.has_keys():
        raise Problem(
            "the database has no backups: it has keys for an archive, but POSTGRES_ARCHIVE is not set; check the name of "
            f"that variable, or {turn_off}"
        )


def check_that_archive_is_ours(generation: Generation, histories: list[History]) -> None:
    """A database that started empty by mistake, without its archive, must not become the newest one there."""
    with_backups = [history for history in histories if history.backups]
    if generation.is_chosen_by_user() or not with_backups:
        return
    with postgres.connect() as session:
        system_id = session.value("SELECT system_identifier FROM pg_control_system()") % 2**64
    if with_backups[-1].system_id != system_id:
        raise Problem(
            f"this database has no backups, as the archive {archive.location()} has another one; run `fizz exec db dbctl "
            "restore latest` to continue with that one, or `fizz exec db dbctl backup` to let its backups expire"
        )


def has_returned_to(name: str, histories: list[History]) -> bool:
    """Whether a later history has ended before this server started, as after `fizz volume revert`."""
    later = [history for history in histories if history.name > name]
    if not later:
        return False
    with postgres.connect() as session:
        started = session.value("SELECT pg_postmaster_start_time()").timestamp()
    return all((history.end() or time_of(history.name).timestamp()) < started for history in later)


def has_future_backup(name: str, histories: list[History]) -> bool:
    """pgBackRest makes no backup until the time of the last one has passed, so such a history can't go on."""
    return any(it.name == name and it.backups and archive.is_in_future(it.backups[-1].end) for it in histories)


def check_backup_age(history: History) -> None:
    newest = history.backups[-1].end if history.backups else time_of(history.name).timestamp()
    if time.time() - newest > BACKUP_AGE_SECONDS_MAX:
        hours = BACKUP_AGE_SECONDS_MAX // HOUR_SECONDS
        raise Problem(f"the database has had no backup for more than {hours} hours; run `fizz exec db dbctl backup`")

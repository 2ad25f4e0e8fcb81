"""What the last verification and the last test restore have found. It is kept in etcd, so that it outlasts a failover."""

import time
from dataclasses import asdict, dataclass, field, replace
from typing import Self

from . import archive, etcd, settings
from .archive import History, Unavailable
from .problems import Problem

VERIFICATION_KEY = "/recipe/verification"
RESTORE_TEST_KEY = "/recipe/restore-test"
# `dbctl test-restore` writes a new text here, and waits for a result that has it.
REQUEST_KEY = "/recipe/restore-test-request"
# The damaged files that the user has accepted.
ACCEPTED_KEY = "/recipe/accepted-damage"
DAY_SECONDS = 24 * 3600
# A check is a problem once it is this late.
DELAY_SECONDS_MAX = 2 * DAY_SECONDS
TRANSIENT_RETRY_SECONDS = 3600


@dataclass(frozen=True)
class Check:
    """Times are Unix seconds, and 0 means never."""

    location: str
    # When this record was created.
    since: int
    # The last attempt that has run to its end.
    succeeded: int = 0
    seconds: float = 0
    # The last attempt, and why it has failed. If the archive did not answer once, that is no problem yet.
    attempted: int = 0
    failure: str = ""
    may_be_transient: bool = False

    def after_success(self, seconds: float) -> Self:
        now = int(time.time())
        return replace(self, succeeded=now, seconds=round(seconds, 1), attempted=now, failure="", may_be_transient=False)

    def after_failure(self, error: Exception) -> Self:
        is_first = isinstance(error, Unavailable) and not self.failure
        return replace(self, attempted=int(time.time()), failure=str(error), may_be_transient=is_first)

    def is_due(self, days: int) -> bool:
        """No days turn a check off. Each attempt costs a download, so a failed one is not repeated soon."""
        retry_seconds = TRANSIENT_RETRY_SECONDS if self.may_be_transient else DAY_SECONDS
        return days > 0 and has_passed(self.attempted, retry_seconds if self.failure else days * DAY_SECONDS)

    def check_attempts(self, days: int, subject: str, command: str) -> None:
        if days and self.failure and not self.may_be_transient:
            raise Problem(f"the {subject} has failed, and `fizz exec db dbctl {command}` repeats it: {self.failure}")
        if days and has_passed(self.succeeded or self.since, days * DAY_SECONDS + DELAY_SECONDS_MAX):
            raise Problem(f"the {subject} is overdue; run `fizz exec db dbctl {command}`")


@dataclass(frozen=True)
class Verification(Check):
    damaged_files: list[str] = field(default_factory=list)
    # When a file was last added to those.
    found_damage: int = 0
    # `Backup.limit`, by the name of the history and the label of the backup.
    limits: dict[str, dict[str, int]] = field(default_factory=dict)

    def with_damage(self, files: list[str], limits: dict[str, dict[str, int]]) -> Self:
        found = int(time.time()) if set(files) - set(self.damaged_files) else self.found_damage
        return replace(self, damaged_files=files, found_damage=found, limits=limits)

    def unaccepted(self) -> list[str]:
        accepted = (etcd.get(ACCEPTED_KEY).document() or []) if self.damaged_files else []
        return [file for file in self.damaged_files if file not in accepted]

    def check(self) -> None:
        if files := self.unaccepted():
            others = f" and {len(files) - 1} more" if files[1:] else ""
            raise Problem(
                "the archive is damaged, and `fizz exec db dbctl status` shows what can still be restored; find the "
                f"cause, and run `fizz exec db dbctl accept damage`. It lacks an intact {files[0]}{others}"
            )
        self.check_attempts(verification_days(), "verification of the archive", "verify")


@dataclass(frozen=True)
class RestoreTest(Check):
    # Where the last attempt ran, and which request of `dbctl` it has served.
    member: str = ""
    request: str = ""

    def check(self) -> None:
        self.check_attempts(restore_test_days(), "test restore", "test-restore")


def verification_days() -> int:
    return settings.number("VERIFY_DAYS", 1)


def restore_test_days() -> int:
    return settings.number("TEST_RESTORE_DAYS", 7)


def has_passed(start: int, seconds: int) -> bool:
    """A time that is far in the future was recorded by a wrong clock."""
    age = time.time() - start
    return age > seconds or age < -DELAY_SECONDS_MAX


def last_request() -> str:
    return str(etcd.get(REQUEST_KEY).document() or "")


def verification() -> Verification:
    document = etcd.get(VERIFICATION_KEY).document()
    if document and document["location"] == archive.location():
        return Verification(**document)
    return Verification(archive.location(), int(time.time()))


def restore_test() -> RestoreTest:
    document = etcd.get(RESTORE_TEST_KEY).document()
    if document and document["location"] == archive.location():
        return RestoreTest(**document)
    # A request was meant for the archive of its time.
    return RestoreTest(archive.location(), int(time.time()), request=last_request())


def record(result: Verification | RestoreTest) -> None:
    etcd.put(VERIFICATION_KEY if isinstance(result, Verification) else RESTORE_TEST_KEY, asdict(result))


def create_records() -> None:
    """Until the first check has ended, its delay counts from now."""
    for key, read in ((VERIFICATION_KEY, verification), (RESTORE_TEST_KEY, restore_test)):
        entry = etcd.get(key)
        if (entry.document() or {}).get("location") != archive.location():
            entry.replace(asdict(read()))


def histories() -> list[History]:
    """The histories of the archive, whose backups have the limits that were found."""
    found = archive.histories()
    limits = verification().limits
    return [with_limits(history, limits.get(history.name, {})) for history in found]


def with_limits(history: History, limits: dict[str, int]) -> History:
    return replace(history, backups=[replace(backup, limit=limits.get(backup.label)) for backup in history.backups])

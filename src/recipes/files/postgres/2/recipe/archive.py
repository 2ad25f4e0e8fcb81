"""The archive, as pgBackRest reads and writes it.

A *history* is one of its stanzas. Each generation writes to a new one, so that the WAL in a history never forks except at a
failover, and a time belongs to only one history.
"""

import json
import os
import re
import subprocess
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from . import etcd, settings, volume
from .generation import Generation
from .problems import Problem

CONFIG = Path(os.environ["PGBACKREST_CONFIG"])
HISTORY_KEY = "/recipe/history"
HISTORY_NAME = re.compile(r"\d{8}-\d{6}")
QUERY_SECONDS = 45
AHEAD_SECONDS_MAX = 3600
# The statuses of `pgbackrest info` for a stanza that was read: complete, absent, without a backup, and without its files.
READABLE_STATUSES = (0, 1, 2, 3)
TURNED_OFF = "none"
# The pauses after a server has refused too many requests. pgBackRest does not repeat those.
THROTTLING_SECONDS = (1, 5, 15)
# The errors of a connection or of a server. 49 and 101 are the codes of the two kinds of error.
UNAVAILABILITY = re.compile(
    r"timeout (after|connecting)|HostConnectError|ServiceError|\[(049|49|101)\]|TLS |failed with (40[013]|429|5\d\d)"
)


class Unavailable(Problem):
    """The archive does not answer or denies access, which says nothing about its files."""


@dataclass(frozen=True)
class Backup:
    label: str
    is_full: bool
    # The first time that can be restored from it, in Unix seconds.
    end: int
    size_bytes: int
    first_segment: str
    last_segment: str
    end_position: str
    # The labels of the earlier backups whose files it needs.
    references: tuple[str, ...] = ()
    has_corrupt_pages: bool = False
    # The last time that can be restored from it, if a verification has found damage. It is 0 if there is no such time.
    limit: int | None = None

    def reaches(self, seconds: float) -> bool:
        return self.limit is None or seconds <= self.limit


@dataclass(frozen=True)
class History:
    name: str
    major_version: str
    # Identifies the database, across all of its restores.
    system_id: int | None
    # The oldest comes first.
    backups: list[Backup]
    wal_folder: str
    last_segment: str | None

    def backup_folder(self) -> str:
        return f"backup/{self.name}"

    def end(self) -> int | None:
        """When the last WAL arrived, by the clock of the archive's server."""
        if not self.backups or not self.last_segment:
            return None
        files = list_files(f"{self.wal_folder}/{self.last_segment[:16]}", f"--filter=^{self.last_segment}-")
        times = [self.backups[-1].end, *(int(file["time"]) for file in files.values())]
        return max(times[1:] if times[1:] and is_in_future(times[0]) else times)

    def archived_among(self, names: list[str]) -> set[str]:
        """pgBackRest groups segments by the beginning of their names, and appends a checksum."""
        folders = {self.wal_folder if "." in name else f"{self.wal_folder}/{name[:16]}" for name in names}
        files = [file for folder in folders for file in list_files(folder) if not file.endswith(".tmp")]
        return {file.partition("-")[0] for file in files} & set(names)


def is_in_future(seconds: int) -> bool:
    """Whether a clock must be wrong, or have been wrong, for this time to be recorded."""
    return seconds > time.time() + AHEAD_SECONDS_MAX


def is_configured() -> bool:
    return settings.variable("ARCHIVE") not in ("", TURNED_OFF)


def has_keys() -> bool:
    return any(settings.secret(name) for name in ("archive_key", "s3_access_key", "s3_secret_key"))


def owner() -> str:
    """The project whose folder of the archive is used."""
    return settings.variable("COPY_OF") or settings.variable("PROJECT")


def is_written() -> bool:
    return is_configured() and owner() == settings.variable("PROJECT")


def location() -> str:
    return f"{settings.variable('ARCHIVE').rstrip('/')}/{owner()}"


def retention_days() -> int:
    days = settings.variable("ARCHIVE_DAYS") or "14"
    if not days.isdecimal() or int(days) == 0:
        raise Problem(f"POSTGRES_ARCHIVE_DAYS is `{days}`; set it to a number of days, such as 14")
    return int(days)


def current_history(generation: Generation) -> str | None:
    """The name of the history that this generation writes to."""
    record = etcd.get(HISTORY_KEY).document()
    if is_written() and record and record["generation"] == generation.name and record["location"] == location():
        return str(record["name"])
    return None


def record_history(generation: Generation, name: str) -> None:
    etcd.put(HISTORY_KEY, {"generation": generation.name, "location": location(), "name": name})


def configure() -> None:
    """Checks the variables, and writes pgBackRest's configuration. It has secrets, so it is kept in memory."""
    if not is_configured():
        raise Problem("this database has no archive; set POSTGRES_ARCHIVE and POSTGRES_ARCHIVE_KEY, and deploy it again")
    address = settings.variable("ARCHIVE")
    storage = directory_options(Path(address)) if address.startswith("/") else s3_options(address)
    options = storage | {
        "repo1-cipher-type": "aes-256-cbc",
        "repo1-cipher-pass": required_secret("archive_key"),
        "repo1-retention-full-type": "time",
        "repo1-retention-full": str(retention_days()),
        "repo1-bundle": "y",
        "compress-type": "zst",
        "process-max": "2",
        "start-fast": "y",
        "io-timeout": "20",
        "log-level-file": "off",
        "log-level-console": "off",
        "log-level-stderr": "error",
        "log-timestamp": "n",
        "spool-path": "/tmp/spool",
    }
    new = CONFIG.with_suffix(f".{os.getpid()}")
    new.write_text("[global]\n" + "".join(f"{name}={value}\n" for name, value in options.items()))
    new.rename(CONFIG)


def directory_options(directory: Path) -> dict[str, str]:
    mount = next(path for path in (directory, *directory.parents) if path.is_mount())
    if mount in (Path("/"), volume.ROOT):
        raise Problem(f"the archive {directory} would be lost with this member; mount shared storage at that path")
    if not os.access(directory, os.W_OK):
        raise Problem(f"the archive {directory} is not writable; check that it is mounted and owned by user {os.getuid()}")
    return {"repo1-path": str(directory / owner())}


def s3_options(address: str) -> dict[str, str]:
    if not re.fullmatch(r"s3:https://[^/@:]+(:\d{1,5})?(/[^/?#]+)+/?", address):
        raise Problem("POSTGRES_ARCHIVE is not valid; set it to s3:https://HOST/BUCKET, or to a mounted directory")
    url = urlsplit(address.removeprefix("s3:"))
    bucket, _, path = url.path.strip("/").partition("/")
    if "." in bucket:
        raise Problem(f"pgBackRest cannot use the bucket `{bucket}`, as its name has a dot; choose another bucket")
    return {
        "repo1-type": "s3",
        "repo1-s3-endpoint": url.netloc,
        "repo1-s3-uri-style": "path",
        "repo1-s3-bucket": bucket,
        "repo1-s3-region": settings.variable("S3_REGION") or "us-east-1",
        "repo1-s3-key": required_secret("s3_access_key"),
        "repo1-s3-key-secret": required_secret("s3_secret_key"),
        "repo1-path": str(Path("/", path, owner())),
    }


def required_secret(name: str) -> str:
    if value := settings.secret(name):
        return value
    raise Problem(f"the archive needs POSTGRES_{name.upper()}; set it, and deploy the project again")


def histories() -> list[History]:
    """The oldest comes first. Fails unless the whole archive can be read, so an empty list means an empty archive."""
    configure()
    found = []
    # With a wrong key, the output has control characters.
    for stanza in json.loads(pgbackrest("info", "--output=json"), strict=False):
        is_history = HISTORY_NAME.fullmatch(stanza["name"])
        status = stanza["repo"][0]["status"]
        if is_history and status["message"].startswith("[FileMissingError]"):
            # An interrupted deletion leaves this. It must not keep the other histories from being used.
            stanza["backup"] = []
        elif status["code"] not in READABLE_STATUSES:
            raise explain(status["message"])
        if is_history:
            found.append(decode_history(stanza))
    return sorted(found, key=lambda history: history.name)


def decode_history(stanza: dict[str, Any]) -> History:
    backups = [
        Backup(
            label=backup["label"],
            is_full=backup["type"] == "full",
            # pgBackRest rounds the time to a second.
            end=backup["timestamp"]["stop"] + 1,
            size_bytes=backup["info"]["size"],
            first_segment=backup["archive"]["start"],
            last_segment=backup["archive"]["stop"],
            end_position=backup["lsn"]["stop"],
            references=tuple(backup["reference"] or ()),
            has_corrupt_pages=bool(backup.get("error")),
        )
        for backup in stanza["backup"]
    ]
    server = stanza["db"][-1] if stanza["db"] else {}
    wal = stanza["archive"][-1] if stanza["archive"] else {}
    return History(
        name=stanza["name"],
        major_version=server.get("version", ""),
        system_id=server.get("system-id"),
        backups=backups,
        wal_folder=f"archive/{stanza['name']}/{wal.get('id')}",
        last_segment=wal.get("max"),
    )


def list_files(folder: str, *options: str) -> dict[str, Any]:
    seconds = None if "--recurse" in options else QUERY_SECONDS
    entries = json.loads(pgbackrest("repo-ls", "--output=json", *options, folder, seconds=seconds))
    return {path: entry for path, entry in entries.items() if entry["type"] == "file"}


def download(path: str, target: Path) -> bool:
    """Decrypts and decompresses a file. Returns whether it is there, and can be read."""
    try:
        pgbackrest("repo-get", path, seconds=None, output=target)
    except Unavailable:
        raise
    except Problem:
        return False
    if not path.endswith(".zst"):
        return True
    packed = target.rename(f"{target}.zst")
    return subprocess.run(["zstd", "--decompress", "--rm", packed], capture_output=True).returncode == 0


def read(path: str) -> str:
    """The text is empty if the file is missing or cannot be decrypted."""
    with tempfile.NamedTemporaryFile() as file:
        return Path(file.name).read_text(errors="replace") if download(path, Path(file.name)) else ""


def change(history: str, command: str, *arguments: str, seconds: float | None = QUERY_SECONDS) -> None:
    """Runs a command that writes to the archive."""
    if not is_written():
        raise Problem(f"this project only reads the archive of {owner()}; remove POSTGRES_COPY_OF to give it its own")
    options = [] if command in ("expire", "stop") else [f"--pg1-path={volume.DATA}"]
    pgbackrest(command, f"--stanza={history}", *options, *arguments, seconds=seconds)


def pgbackrest(
    *arguments: str,
    seconds: float | None = QUERY_SECONDS,
    environment: dict[str, str] | None = None,
    output: Path | None = None,
) -> str:
    """Returns the command's output, unless that goes to a file."""
    pauses = list(THROTTLING_SECONDS)
    while True:
        with output.open("w+b") if output else tempfile.TemporaryFile() as stdout:
            error = attempt(arguments, seconds, settings.PROGRAM_ENVIRONMENT | (environment or {}), stdout.fileno())
            stdout.seek(0)
            text = "" if output else stdout.read().decode(errors="replace")
        # `info` reports its errors in its output.
        if pauses and "failed with 429" in (text if error is None and arguments[0] == "info" else error or ""):
            time.sleep(pauses.pop(0))
        elif error is None:
            return text
        else:
            raise explain(error)


def attempt(arguments: tuple[str, ...], seconds: float | None, environment: dict[str, str], stdout: int) -> str | None:
    """Returns the error, if there is one."""
    command = ["pgbackrest", *arguments]
    try:
        done = subprocess.run(command, env=environment, stdout=stdout, stderr=subprocess.PIPE, timeout=seconds)
    except subprocess.TimeoutExpired:
        return f"timeout after {seconds} seconds"
    return done.stderr.decode(errors="replace") if done.returncode else None


def is_unavailability(error: str) -> bool:
    return bool(UNAVAILABILITY.search(error))


def explain(error: str) -> Problem:
    """pgBackRest's first line has the cause. Later ones have requests, and bytes that it could not decrypt."""
    cause = re.sub(r"^.*?\[\w+\]:? *", "", error.strip().partition("\n")[0]).rstrip(":")
    subject = f"the archive {location()}"
    if "certificate" in cause or "TLS error" in cause:
        return Unavailable(f"{subject} has no trusted HTTPS ({cause}); check its address and its certificate")
    if "CryptoError" in error or "FormatError" in error:
        return Problem(f"{subject} cannot be decrypted; set POSTGRES_ARCHIVE_KEY to the key with which it was created")
    if re.search(r"failed with 40[013]", error):
        return Unavailable(f"{subject} denies access; check the keys and the region in the variables POSTGRES_S3_*")
    if "NoSuchBucket" in error:
        return Unavailable(f"the bucket of {subject} does not exist; create it, or correct POSTGRES_ARCHIVE")
    if is_unavailability(error):
        return Unavailable(f"{subject} cannot be reached ({cause}); check its server and POSTGRES_ARCHIVE")
    return Problem(f"pgBackRest failed on {subject}: {cause}")

"""The PostgreSQL server and programs of this container."""

import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Any

import psutil
import psycopg2

from . import settings
from .problems import Interruption, Problem

MAJOR_VERSION = "17"
PORT = 5432
# The role with which the members connect to each other.
MEMBER_ROLE = "patroni"
SHUTDOWN_SECONDS = 60
# The recipe's own commits do not wait for a standby, which may need them to connect. The owner of a database can change its
# defaults, which must not decide what a superuser's statement does.
SESSION_OPTIONS = (
    "-c synchronous_commit=local -c search_path=pg_catalog -c statement_timeout=0 -c idle_session_timeout=0"
    " -c default_transaction_read_only=off -c log_statement=none"
)


class Session:
    """A connection of the superuser."""

    def __init__(self, connection: Any) -> None:
        self.connection = connection

    def rows(self, statement: str, *parameters: object) -> list[Any]:
        with self.connection.cursor() as cursor:
            cursor.execute(statement, parameters or None)
            return list(cursor) if cursor.description else []

    def value(self, statement: str, *parameters: object) -> Any:
        return self.rows(statement, *parameters)[0][0]

    def execute(self, statement: str) -> None:
        self.rows(statement)

    def is_primary(self) -> bool:
        return not self.value("SELECT pg_is_in_recovery()")

    def has_synchronous_standby(self) -> bool:
        return bool(self.rows("SELECT 1 FROM pg_stat_replication WHERE sync_state = 'sync' AND state = 'streaming'"))


@contextmanager
def connect(database: str = "postgres", port: int = PORT) -> Iterator[Session]:
    try:
        connection = psycopg2.connect(
            host="/tmp", port=port, user="postgres", dbname=database, options=SESSION_OPTIONS, connect_timeout=10
        )
    except psycopg2.OperationalError as error:
        raise Interruption(f"PostgreSQL is not available on {settings.MEMBER} ({first_line(error)})") from error
    with closing(connection):
        connection.autocommit = True
        try:
            yield Session(connection)
        except psycopg2.Error as error:
            if connection.closed:
                raise Interruption(f"PostgreSQL has stopped on {settings.MEMBER}") from error
            raise Problem(first_line(error)) from error


def is_primary() -> bool:
    try:
        with connect() as session:
            return session.is_primary()
    except Interruption:
        return False


def quoted(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'


def first_line(error: Exception) -> str:
    return str(error).partition("\n")[0]


def run(*words: str | Path, stdin: str = "") -> str:
    """Runs a program, and returns its output."""
    done = subprocess.run(words, input=stdin, env=settings.PROGRAM_ENVIRONMENT, capture_output=True, errors="replace")
    if done.returncode:
        raise Problem(" ".join(done.stderr.split()))
    return done.stdout


def stop_programs(directory: Path) -> None:
    """Shuts down the server of a directory, and any other program that has it as an argument."""
    started = time.monotonic()
    while programs := [it for it in psutil.process_iter(["cmdline"]) if has_argument(it, directory)]:
        is_overdue = time.monotonic() - started > SHUTDOWN_SECONDS
        for program in programs:
            with suppress(psutil.NoSuchProcess):
                program.send_signal(signal.SIGQUIT if is_overdue else signal.SIGINT)
        psutil.wait_procs(programs, timeout=1)


def has_argument(program: Any, directory: Path) -> bool:
    name, *arguments = program.info["cmdline"] or [""]
    is_ours = Path(name).name in ("postgres", "initdb", "pg_rewind")
    return is_ours and any(Path(it.rpartition("=")[2]).is_relative_to(directory) for it in arguments)

"""Backs up, restores and imports the database."""

import json
import os
import re
import shutil
import signal
import sys
import time
from argparse import ArgumentParser, Namespace
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from datetime import UTC, datetime
from http.client import HTTPConnection, HTTPException
from pathlib import Path

import psycopg2

from . import archive, archiver, etcd, generation, importing, patroni_config, postgres, problems, recovery, settings
from . import volume, wal
from .archive import History
from .generation import Generation
from .problems import Interruption, Problem, log

PROGRESS_SECONDS = 60
ETCD_SECONDS = 60


def main() -> None:
    arguments = create_parser().parse_args()
    os.umask(0o077)
    for number in (signal.SIGHUP, signal.SIGTERM):
        signal.signal(number, signal.default_int_handler)
    try:
        if os.getuid() == 0:
            raise Problem("PostgreSQL could not use the files that root creates; run this command without `--user`")
        arguments.run(arguments)
    except (Problem, OSError) as error:
        sys.exit(f"error: {error}")
    except Interruption as error:
        sys.exit(f"error: {error}; see `fizz status`")
    except KeyboardInterrupt:
        sys.exit(130)


def create_parser() -> ArgumentParser:
    parser = ArgumentParser(prog="dbctl", description=__doc__)
    commands = parser.add_subparsers(required=True, metavar="COMMAND")

    def add(name: str, run: Callable[[Namespace], None], asks: bool = False) -> ArgumentParser:
        command = commands.add_parser(name, help=run.__doc__, description=run.__doc__)
        command.set_defaults(run=run)
        if asks:
            command.add_argument("-y", "--yes", action="store_true", help="do not ask for confirmation")
        return command

    add("status", status).add_argument("--json", action="store_true", help="print JSON, with times as Unix seconds")
    add("backup", backup)
    command = add("restore", restore, asks=True)
    command.add_argument("time", nargs="+", help="a time such as 2026-01-02 13:23:00+01, or `latest`")
    command.add_argument("--history", metavar="NAME", help="use only this history from `dbctl status`")
    add("undo", undo, asks=True)
    add("prune", prune, asks=True)
    add("create", create, asks=True)
    add("import", import_dump)
    return parser


def status(arguments: Namespace) -> None:
    """Show the periods that can be restored"""
    histories = archive.histories()
    current = generation.current()
    own = archive.current_history(current) if current else None
    if arguments.json:
        periods = [{"name": it.name, "from": it.start(), "to": it.end()} for it in histories]
        print(json.dumps({"history": own, "histories": periods, "replaced": volume.replaced()}))
        return
    print(f"Archive: {archive.location()}{'' if archive.is_written() else ' (only read)'}")
    for history in histories:
        print(f"History {history.name}: {recovery.describe_period(history)}{' (current)' if history.name == own else ''}")
    if not histories:
        print("The archive is empty.")
    if replaced := volume.replaced():
        print(f"Replaced data on {settings.MEMBER}: {', '.join(replaced)}")
    for problem in problems.current():
        print(f"Problem: {problem}")


def backup(_arguments: Namespace) -> None:
    """Make a backup now"""
    current = require_primary()
    histories = archive.histories()
    if not own_history(current, histories):
        archiver.begin_history(current, histories)
        histories = archive.histories()
    history = own_history(current, histories)
    if not history:
        raise Problem("the archive has just got another history; repeat the command")
    while archiver.HISTORY_FILE.read_text() != archive.current_history(current):
        time.sleep(0.2)
    archiver.back_up(history)
    print(f"Made a backup in the history {history.name}.")


def restore(arguments: Namespace) -> None:
    """Return the database to a time in the archive"""
    moment = parse_time(" ".join(arguments.time))
    with replacing_data() as current:
        target = recovery.choose_target(histories_to_restore(current, arguments.history, moment), moment)
        check_space(settings.DATABASE_HOSTS, target.backup.size_bytes)
        when = recovery.format_time(moment.timestamp() if moment else target.history.end() or 0)
        consequence = " It loses all later writes, and its current data is set aside." if current else ""
        confirm(arguments, f"The database of {settings.variable('PROJECT')} returns to {when}.{consequence}")
        log(f"Restoring the backup of {recovery.format_time(target.backup.end)}, and the writes after it.")
        with volume.preparing() as directory:
            recovery.restore(target, directory)
        begun = switch(current, settings.MEMBER, directory)
    wait_for_writes(begun)
    print(f"The database has returned to {when}.{' `dbctl undo` brings the replaced data back.' if current else ''}")


def undo(arguments: Namespace) -> None:
    """Return to the data that the last restore has replaced"""
    with replacing_data() as current:
        if not current or not current.previous:
            raise Problem("there is no restore to undo; `dbctl status` lists the times that you can return to")
        when = recovery.format_time(generation.time_of(current.name).timestamp())
        confirm(arguments, f"The database returns to the data that was replaced at {when}. Its current data is set aside.")
        # Only the primary of that time is certain to have all of its writes.
        holder = current.previous_primary
        alternative = "restore it from the archive with `dbctl restore latest --history NAME`"
        if not holder or volume.is_pruned(current.previous) or current.previous not in volume.replaced_on(holder):
            raise Problem(f"the replaced data is not available on the former primary; {alternative}")
        if free_bytes(holder) is None:
            raise Problem(f"the replaced data is on {holder}, which does not answer; start it, or {alternative}")
        standbys = [member for member in settings.DATABASE_HOSTS if member != holder]
        check_space(standbys, volume.replaced_on(holder)[current.previous])
        begun = switch(current, holder, volume.REPLACED / current.previous)
    wait_for_writes(begun)
    print(f"The database has returned to the data of {when}.")


def prune(arguments: Namespace) -> None:
    """Delete the data that restores have replaced, on all members"""
    current = require_primary()
    confirm(arguments, "All members delete their replaced data, so `dbctl undo` no longer works. The archive stays.")
    etcd.put(volume.PRUNED_KEY, current.name)
    print("The members are deleting their replaced data.")


def create(arguments: Namespace) -> None:
    """Start with an empty database"""
    with replacing_data() as current:
        project = settings.variable("PROJECT")
        confirm(arguments, f"The database of {project} starts empty. Any data is set aside, and its backups expire in time.")
        begun = switch(current, settings.MEMBER, volume.prepare_empty_database())
    wait_for_writes(begun)
    print("Created an empty database.")


def import_dump(_arguments: Namespace) -> None:
    """Load the output of `pg_dump --format custom` from standard input"""
    require_primary()
    with volume.locked():
        count = importing.import_dump()
    print(f"Imported {count} {'table' if count == 1 else 'tables'} into the database {settings.DATABASE}.")


def parse_time(text: str) -> datetime | None:
    if text == "latest":
        return None
    parts = re.fullmatch(r"(\d{4}-\d\d-\d\d[ T]\d\d:\d\d[\d:.]*) ?(UTC|Z|[-+][\d:]+|)", text)
    try:
        moment = datetime.fromisoformat(parts[1] + parts[2].replace("UTC", "Z") if parts else "")
    except ValueError:
        raise Problem(f"`{text}` is not a time; write it like '2026-01-02 13:23:00+01', or use `latest`") from None
    if not moment.tzinfo:
        moment = moment.replace(tzinfo=UTC)
        log(f"The time has no zone, so it is read as {moment:%F %T} UTC.")
    if moment > datetime.now(UTC):
        raise Problem(f"`{text}` is in the future, as it is now {recovery.format_time(int(time.time()))}; check its zone")
    return moment


def own_history(current: Generation | None, histories: list[History]) -> History | None:
    name = archive.current_history(current) if current else None
    return next((history for history in histories if history.name == name), None)


def histories_to_restore(current: Generation | None, name: str | None, moment: datetime | None) -> list[History]:
    """A running database first archives what it has, and ignores the later histories of any other database."""
    histories = archive.histories()
    own = own_history(current, histories)
    if own and own.backups and postgres.is_primary():
        is_complete = wal.flush() and wal.fill_gaps(own)
        if not is_complete and not moment and not name:
            raise Problem("the archive lacks the latest writes; see `fizz status`, or restore a time")
        histories = archive.histories()
    if not name:
        return [history for history in histories if not own or history.name <= own.name]
    if named := [history for history in histories if history.name == name]:
        return named
    raise Problem(f"the archive has no history `{name}`; `dbctl status` lists them")


def require_primary() -> Generation:
    current = generation.current()
    if not current or not postgres.is_primary():
        raise Problem(f"{settings.MEMBER} is not the primary; run the command with `fizz exec --primary`")
    return current


@contextmanager
def replacing_data() -> Iterator[Generation | None]:
    """Returns the generation that is replaced."""
    with volume.locked():
        volume.check_contents()
        wait_for_etcd()
        current = generation.current()
        if current and volume.waiting_seed(current):
            raise Problem(f"{settings.MEMBER} is still switching to the data of the last restore; try again in a minute")
        volume.discard_prepared()
        yield current


def wait_for_etcd() -> None:
    """It needs some seconds after a deployment, or for an election."""
    deadline = time.monotonic() + ETCD_SECONDS
    while time.monotonic() < deadline:
        with suppress(Interruption):
            if generation.current() or etcd.has_all_members():
                return
        time.sleep(0.5)


def confirm(arguments: Namespace, announcement: str) -> None:
    log(announcement)
    if arguments.yes:
        return
    if not sys.stdin.isatty():
        raise Problem("nothing was changed, as there is no terminal to confirm this; add `--yes`")
    with suppress(EOFError):
        if input("Continue? [y/N] ").strip().lower() in ("y", "yes"):
            return
    raise Problem("nothing was changed")


def free_bytes(member: str) -> int | None:
    """There is no result if the member does not answer."""
    if member == settings.MEMBER:
        return shutil.disk_usage(volume.ROOT).free
    try:
        with closing(HTTPConnection(member, patroni_config.API_PORT, timeout=5)) as connection:
            connection.request("GET", "/space")
            return int(connection.getresponse().read())
    except (OSError, HTTPException, ValueError):
        return None


def check_space(members: list[str], size_bytes: int) -> None:
    needed = size_bytes + recovery.SPARE_BYTES
    for member in members:
        if (free := free_bytes(member)) is not None and free < needed:
            raise Problem(f"{member} needs {needed >> 20} MiB for the data, and has {free >> 20} MiB free; make room there")


def switch(current: Generation | None, seed: str, directory: Path) -> Generation:
    wait_for_etcd()
    begun = generation.replace(current, seed, volume.relative(directory))
    log("The members are switching to this data. They continue if you interrupt this command.")
    return begun


def wait_for_writes(begun: Generation) -> None:
    next_message = time.monotonic() + PROGRESS_SECONDS
    while not accepts_writes(begun):
        with suppress(Interruption):
            if generation.current() != begun:
                raise Problem("another command has replaced the database again")
        if time.monotonic() > next_message:
            log("Waiting until the database accepts writes. `fizz ps db` and `fizz logs db` show the progress.")
            next_message += PROGRESS_SECONDS
        time.sleep(0.3)


def accepts_writes(begun: Generation) -> bool:
    """Asks by the name that the application uses. Only the new generation's servers know its password."""
    server = {"host": "primary.db", "dbname": settings.DATABASE, "connect_timeout": 2, "tcp_user_timeout": 5000}
    login = {"user": postgres.MEMBER_ROLE, "password": begun.password, "options": postgres.SESSION_OPTIONS}
    try:
        with closing(psycopg2.connect(**server, **login)) as connection:
            session = postgres.Session(connection)
            return session.is_primary() and (settings.MEMBERS == 1 or session.has_synchronous_standby())
    except psycopg2.Error:
        return False


if __name__ == "__main__":
    main()

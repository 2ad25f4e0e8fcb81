"""Backs up, restores and imports the database."""

import os
import signal
import sys
from argparse import ArgumentParser, Namespace
from collections.abc import Callable

from . import archive_commands, data_commands, masking
from .problems import Interruption, Problem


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

    add("status", archive_commands.status).add_argument("--json", action="store_true", help="print JSON, with Unix times")
    add("backup", archive_commands.backup).add_argument("--full", action="store_true", help="need no earlier backup")
    add("verify", archive_commands.verify)
    add("test-restore", archive_commands.test_restore)
    add("accept", archive_commands.accept).add_argument("subject", choices=["damage", "slots"])
    command = add("restore", data_commands.restore, asks=True)
    command.add_argument("time", nargs="+", help="a time such as 2026-01-02 13:23:00+01, or `latest`")
    command.add_argument("--history", metavar="NAME", help="use only this history from `dbctl status`")
    add("undo", data_commands.undo, asks=True)
    add("prune", data_commands.prune, asks=True)
    command = add("create", data_commands.create, asks=True)
    command.add_argument("--no-scripts", action="store_true", help="do not run the scripts in /docker-entrypoint-initdb.d")
    command = add("import", data_commands.import_dump)
    command.add_argument("--role", metavar="NAME", help="the application's role in the dumped database")
    command.add_argument("--allow-wider-access", action="store_true", help="import even if a role gains access to data")
    command = add("mask", masking.mask)
    command.add_argument("sql", nargs="*", metavar="SQL", help="statements for the application's database")
    command.add_argument("--file", action="append", default=[], help="a script for psql, which runs first")
    return parser


if __name__ == "__main__":
    main()

"""Loads a dump from another server into the application's database."""

import subprocess
import sys

from . import postgres, settings
from .postgres import Session, quoted
from .problems import Problem

# A dump may create extensions, which takes a superuser. What `postgres` owns cannot be handed over as a whole.
IMPORTER = "recipe_importer"

OWN_TABLES = """
    SELECT oid::regclass::text FROM pg_class
    WHERE relkind IN ('r', 'p') AND relpersistence <> 't'
        AND relnamespace NOT IN ('pg_catalog'::regnamespace, 'information_schema'::regnamespace)
        AND oid NOT IN (SELECT objid FROM pg_depend WHERE classid = 'pg_class'::regclass AND deptype = 'e')
"""

# Some extensions reserve functions for their owner, because these reach the server's files or other roles.
EXTENSION_FUNCTIONS = """
    SELECT type, identity FROM pg_proc, pg_identify_object('pg_proc'::regclass, oid, 0)
    WHERE proowner = %s::regrole
        AND oid IN (SELECT objid FROM pg_depend WHERE classid = 'pg_proc'::regclass AND deptype = 'e')
"""


def import_dump() -> int:
    """Reads the dump from standard input, and returns the number of tables."""
    if sys.stdin.isatty():
        raise Problem("pipe a dump into this command: `pg_dump --format custom NAME | fizz exec -T db dbctl import`")
    with postgres.connect(settings.DATABASE) as session:
        # An import that was interrupted just after its commit has left this undone.
        hand_over(session)
        if tables := session.rows(OWN_TABLES):
            raise Problem(
                f"the database {settings.DATABASE} already has tables, such as {tables[0][0]}; drop them, or replace the "
                "database with an empty one with `dbctl create`"
            )
        session.execute(f"CREATE ROLE {IMPORTER} SUPERUSER")
        options = ["--single-transaction", "--no-owner", "--no-privileges", "--no-tablespaces", f"--role={IMPORTER}"]
        try:
            done = subprocess.run(["pg_restore", *options, "--dbname", settings.DATABASE], env=settings.PROGRAM_ENVIRONMENT)
        finally:
            hand_over(session)
        if done.returncode:
            raise Problem(
                "nothing was imported, for the reason above; the dump must be complete, and made with "
                f"`pg_dump --format custom` of PostgreSQL {postgres.MAJOR_VERSION} or older"
            )
        session.execute("ANALYZE")
        return len(session.rows(OWN_TABLES))


def hand_over(session: Session) -> None:
    if not session.rows("SELECT 1 FROM pg_roles WHERE rolname = %s", IMPORTER):
        return
    # Only a superuser may own these.
    for (name,) in session.rows("SELECT evtname FROM pg_event_trigger WHERE evtowner = %s::regrole", IMPORTER):
        session.execute(f"ALTER EVENT TRIGGER {quoted(name)} OWNER TO postgres")
    for (name,) in session.rows("SELECT fdwname FROM pg_foreign_data_wrapper WHERE fdwowner = %s::regrole", IMPORTER):
        session.execute(f"ALTER FOREIGN DATA WRAPPER {quoted(name)} OWNER TO postgres")
    for kind, identity in session.rows(EXTENSION_FUNCTIONS, IMPORTER):
        session.execute(f"ALTER {kind} {identity} OWNER TO postgres")
    session.execute(f"REASSIGN OWNED BY {IMPORTER} TO {quoted(settings.ROLE)}")
    session.execute(f"DROP OWNED BY {IMPORTER}; DROP ROLE {IMPORTER}")

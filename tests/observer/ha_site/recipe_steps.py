"""The sections of docs/guide/postgresql.md that need no archive."""

import base64

from command_line import Refused
from image import load_image
from judge import Violation
from lab import OUTSIDE
from steps.services import expect_count
from table import step

from .database import PSQL, expect_error
from .other_project import other_project
from .recipe import IMAGE
from .site import Site

# Only a superuser can create the last two.
EXTENSIONS = ("pg_trgm", "hstore", "pg_buffercache", "pgstattuple")
DUMPED_ROWS = 1000
DUMP = f"""
export PGDATA=/tmp/data PGHOST=/tmp
initdb --no-sync >&2
pg_ctl start --log /tmp/log --options '-F -k /tmp' >&2
psql -c 'CREATE ROLE clerk LOGIN' -c 'CREATE DATABASE shop OWNER clerk' >&2
psql -U clerk shop >&2 -c '
    CREATE TABLE items (id serial PRIMARY KEY, code text);
    INSERT INTO items (code) SELECT md5(id::text) FROM generate_series(1, {DUMPED_ROWS}) id'
pg_dump --format custom --file /tmp/dump shop
base64 /tmp/dump
"""


@step(1.5, on="site")
def shrink_and_grow(site: Site) -> None:
    """Unlike after `fizz scale`, the single member commits."""
    result = site.try_version(site.version.changed(members=1))
    if result.status != 0:
        raise Refused(str(result))
    for kind in ("db", "etcd"):
        expect_count(site, kind, 1, "up")
    site.expect_version()
    with site.exposed():
        site.deploy(site.version)
    site.expect_version()


@step(1, on="site")
def import_database(site: Site) -> None:
    dump = dump_plain_database(site)
    with other_project(site, "imported", "--wait", POSTGRES_ARCHIVE="") as database:
        expect_error(database.attempt("dbctl", "import", stdin=dump[: len(dump) * 3 // 4]), "the dump is truncated")
        database.expect("SELECT count(*) FROM pg_class WHERE relnamespace = 'public'::regnamespace", "0")
        with site.exposed():
            database.must("dbctl", "import", stdin=dump)
        expect_error(database.attempt("dbctl", "import", stdin=dump), "the database has tables")
        database.expect("SELECT count(*) FROM items WHERE code = md5(id::text)", str(DUMPED_ROWS))
        database.expect("SELECT DISTINCT relowner::regrole FROM pg_class WHERE relname LIKE 'items%'", "app")
        database.execute("INSERT INTO items (code) VALUES ('new')")


def dump_plain_database(site: Site) -> bytes:
    load_image(site.lab, OUTSIDE)
    options = ["--rm", "--network=none", "--user=postgres", *(f"--volume={mount}" for mount in site.recipe.mounts)]
    return base64.b64decode(site.lab.output(OUTSIDE, "docker", "run", *options, IMAGE, "sh", "-ec", DUMP))


@step(2, on="site")
def psql(site: Site) -> None:
    """Through each node, `fizz exec` reaches the primary."""
    query = "SELECT current_user, current_database(), current_setting('is_superuser'), pg_is_in_recovery();"
    for node in site.fizz.nodes:
        for options, expected in (((), "app|app|off|f"), (("-U", "postgres"), "postgres|app|on|f")):
            result = site.fizz.must("exec", "-T", "db", *PSQL, *options, node=node, stdin=query)
            if result.stdout.strip() != expected:
                raise Violation(5, f"`{query}` should return {expected} through {node}, but {result}")


@step(2, on="site", what=("password", "setting", "extension", "wrong-setting", "wrong-extension"))
def configure(site: Site, what: str) -> None:
    with site.exposed():
        match what:
            case "password":
                change_password(site)
            case "setting":
                change_setting(site)
            case "extension":
                change_extension(site)
            case "wrong-setting":
                deploy_mistake(site, "shared_buffers", settings=f"{site.version.settings} shared_buffers=plenty")
            case "wrong-extension":
                deploy_mistake(site, "no_such_extension", extensions="no_such_extension")
    site.expect_version()


def change_password(site: Site) -> None:
    def is_accepted(password: str) -> bool:
        return site.database.attempt("env", f"PGPASSWORD={password}", *PSQL, "-h", "primary.db", "-c", "SELECT").status == 0

    old = site.database.must("cat", "/run/secrets/postgres_password")
    new = site.dice.randbytes(16).hex()
    site.plan_outage()
    site.fizz.must("secret", "rotate", "--project", site.project, "postgres_password", stdin=f"{new}\n")
    site.judge.expect(5, lambda: is_accepted(new), "the password is rotated, but the database refuses the new one")
    if is_accepted(old):
        raise Violation(5, "the password is rotated, but the database accepts the old one")


def change_setting(site: Site) -> None:
    """This setting needs a restart. It only grows, since a rolling update cannot lower it."""
    count = 100 + next(site.numbers)
    site.deploy(site.version.changed(settings=f"max_connections={count}"))
    site.database.expect("SHOW max_connections", str(count))


def change_extension(site: Site) -> None:
    name = site.dice.choice([it for it in EXTENSIONS if it != site.version.extensions])
    site.database.execute(f"DROP EXTENSION IF EXISTS {name}", user="postgres")
    site.deploy(site.version.changed(extensions=name))
    site.database.expect(f"SELECT count(*) FROM pg_extension WHERE extname = '{name}'", "1")


def deploy_mistake(site: Site, name: str, **changes: str) -> None:
    """The database keeps running, and the status names the mistake until it is corrected."""
    result = site.try_version(site.version.changed(**changes))
    if result.status != 0:
        raise Refused(str(result))
    site.expect_version()
    site.truth.expect_mention(name, f"PostgreSQL rejects {name}")
    site.deploy(site.version)
    site.truth.expect_no_mention(name)

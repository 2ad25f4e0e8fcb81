#!/usr/bin/env python3
"""How long the PostgreSQL recipe takes to restore a database from S3, until it commits a write.

    sudo tests/bench/postgres_restore.py target/release/fizz

For comparison, pgBackRest and PostgreSQL alone restore the same time from the same archive, in the primary's container.
The data is pgbench's, which compresses well. All nodes and the S3 server share this machine's CPUs and disk.
"""

import argparse
import json
import sys
import time
from collections.abc import Callable
from pathlib import Path

sys.dont_write_bytecode = True
sys.path += [str(Path(__file__).resolve().parent.parent / folder) for folder in ("lab", "observer")]

from files import write_files
from ha_site.recipe import Recipe, build_image, current_history, format_time
from image import load_image
from lab import NODES, Lab
from programs import LabError
from s3 import Bucket

WAIT_SECONDS_MAX = 900
# pgBackRest rounds the times of backups, so the restored time keeps this distance from them and from the accident.
MARGIN_SECONDS = 4
ACCOUNTS_PER_SCALE = 100_000
# It fails unless the restore has undone the accident, which drops this table.
WRITE = "INSERT INTO marker VALUES (1)"
COUNT = "SELECT count(*) FROM pgbench_accounts"
ALONE_DATA = "/var/lib/postgresql/alone"
ALONE_PORT = 5544
RESTORE_ALONE = f"""
pgbackrest --stanza "$1" --pg1-path {ALONE_DATA} --archive-mode off \\
    --type time --target "$2" --target-action promote restore
pg_ctl start -D {ALONE_DATA} -l /tmp/alone.log -t {WAIT_SECONDS_MAX} -o '-p {ALONE_PORT} -c synchronous_standby_names='
until psql -p {ALONE_PORT} -c '{WRITE}' 2>/dev/null; do
    pg_ctl status -D {ALONE_DATA} >/dev/null || {{ cat /tmp/alone.log; exit 1; }}
    sleep 0.1
done
"""


class Project:
    def __init__(self, lab: Lab, recipe: Recipe, members: int) -> None:
        name = f"bank{members}"
        self.lab = lab
        self.folder = lab.dir / name
        write_files(self.folder, recipe.files(name, recipe.override(), POSTGRES_MEMBERS=members))

    def fizz(self, *words: object) -> str:
        files = ("-f", self.folder / "compose.yaml", "-f", self.folder / "compose.override.yaml")
        return self.lab.client(NODES[0], *files, *words).strip()

    def run(self, *words: object) -> str:
        return self.fizz("exec", "-T", "db", *words)

    def query(self, sql: str) -> str:
        return self.run("psql", "-Atc", sql)

    def history(self) -> dict:
        return current_history(json.loads(self.run("dbctl", "status", "--json")))


def wait_until(state: str, is_reached: Callable[[], object]) -> None:
    """Tries again after a command has failed."""
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    last_error = None
    while time.monotonic() < deadline:
        try:
            if is_reached():
                return
        except LabError as error:
            last_error = error
        time.sleep(0.2)
    raise LabError(f"timed out waiting until {state}") from last_error


def form_cluster(lab: Lab) -> None:
    first, *others = NODES
    build_image(lab, first)
    lab.client(first, "init")
    for node in others:
        load_image(lab, node)
        lab.client(node, "join", lab.address(first), "--token", lab.client(first, "token", "create").strip())
    wait_until("all nodes are alive", lambda: lab.client(first, "nodes").count("alive") == len(NODES))


def prepare_accident(project: Project, scale: int) -> str:
    """Fills the database, backs it up and drops a table. Returns a time before that."""
    wait_until("the first backup has finished", project.history)
    project.run("pgbench", "--initialize", "--quiet", "--scale", scale, "app")
    project.run("dbctl", "backup")
    project.query("CREATE TABLE marker (id integer)")
    at = time.time() + MARGIN_SECONDS
    time.sleep(2 * MARGIN_SECONDS)
    project.query("DROP TABLE marker")
    segment = project.run("psql", "-U", "postgres", "-Atc", "SELECT pg_walfile_name(pg_switch_wal() - 1)")
    is_archived = f"SELECT last_archived_wal >= '{segment}' FROM pg_stat_archiver"
    wait_until("the accident is archived", lambda: project.query(is_archived) == "t")
    return format_time(at)


def restore_alone(project: Project, target: str, scale: int) -> float:
    history = project.history()["name"]
    project.run("sync", "--file-system", "/var/lib/postgresql")
    began = time.monotonic()
    project.run("sh", "-ec", RESTORE_ALONE, "sh", history, target)
    seconds = time.monotonic() - began
    assert int(project.run("psql", "-p", ALONE_PORT, "-Atc", COUNT)) == scale * ACCOUNTS_PER_SCALE
    project.run("pg_ctl", "stop", "-D", ALONE_DATA, "-m", "immediate")
    project.run("rm", "-r", ALONE_DATA)
    return seconds


def restore_with_recipe(project: Project, target: str, scale: int) -> float:
    project.run("sync", "--file-system", "/var/lib/postgresql")
    began = time.monotonic()
    project.run("dbctl", "restore", target, "--yes")
    wait_until("a write is committed", lambda: project.query(WRITE))
    seconds = time.monotonic() - began
    assert int(project.query(COUNT)) == scale * ACCOUNTS_PER_SCALE
    return seconds


def measure(project: Project, scale: int) -> str:
    project.fizz("up", "--wait")
    target = prepare_accident(project, scale)
    size = project.query("SELECT pg_size_pretty(pg_database_size(current_database()))")
    alone = restore_alone(project, target, scale)
    recipe = restore_with_recipe(project, target, scale)
    return f"{size} in {recipe:.1f} s; pgBackRest and PostgreSQL alone take {alone:.1f} s; ratio {recipe / alone:.2f}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("fizz", type=Path)
    parser.add_argument("--members", type=int, nargs="+", choices=[1, 3], default=[1, 3])
    parser.add_argument("--scale", type=int, default=68, help="pgbench's scale factor, 15 MB each")
    parser.add_argument("--recipe", type=Path, metavar="DIR", help="include a copy of this recipe instead of the binary's")
    args = parser.parse_args()
    lab = Lab(args.fizz.resolve())
    try:
        lab.up()
        recipe = Recipe(Bucket(lab), args.recipe)
        form_cluster(lab)
        for members in dict.fromkeys(args.members):
            project = Project(lab, recipe, members)
            print(f"POSTGRES_MEMBERS={members}: {measure(project, args.scale)}", flush=True)
            project.fizz("down", "--volumes")
    finally:
        lab.down()


if __name__ == "__main__":
    main()

#!/usr/bin/env python3
"""Starts a preview on a masked copy of a database with three members: preview_in_lab.py target/debug/fizz

It needs root. A preview can't mount the machine's programs, so the root of tests/postgres_root.sh becomes an image.
"""

import sys
from pathlib import Path

sys.dont_write_bytecode = True
TESTS = Path(__file__).resolve().parents[1]
sys.path += [str(TESTS / name) for name in ("lab", "observer")]
from command_line import CommandLine
from files import write_files
from ha_site.database import Database
from ha_site.recipe import PATH, RECIPE, programs_root
from in_lab import run_in_lab
from judge import Judge
from lab import Lab
from programs import execute

URL = "http://127.0.0.1:8000/shop.git"
COMPOSE = f"""
include: [fizz://postgres:{RECIPE}]
x-programs: &programs {{image: "programs:1", build: !reset null}}
services:
  etcd: *programs
  db:
    <<: *programs
    x-fizz:
      mask: {{command: [dbctl, mask, "UPDATE users SET email = 'user' || id"]}}
"""
MIGRATION = """
services:
  migrate:
    image: programs:1
    command: [psql, -h, db, -U, app, -c, "ALTER TABLE users ADD name text DEFAULT 'new'"]
    environment: {PGPASSWORD: '{{secret "postgres_password"}}'}
    secrets: [postgres_password]
    depends_on: {db: {condition: service_healthy}}
    x-fizz: {job: {retries: 5}}
"""


def import_programs(lab: Lab) -> None:
    archive = lab.dir / "root.tar"
    execute("tar", "-C", programs_root(), "--exclude=./var/lib/postgresql/*", "-cf", archive, ".")
    lab.on("a", "docker", "import", "--change", f"ENV PATH={PATH}", archive, "programs:1")


def check(lab: Lab, judge: Judge) -> None:
    fizz = CommandLine(lab, judge, lab.journal)
    repository = lab.dir / "shop.git"
    git = lambda *words: execute("git", "-C", repository, "-c", "user.name=Ann", "-c", "user.email=ann@shop.test", *words)
    repository.mkdir(parents=True)
    import_programs(lab)
    write_files(repository, {"compose.yaml": COMPOSE, ".env": "POSTGRES_MEMBERS=3"})
    git("init", "--initial-branch=main")
    git("add", "--all")
    git("commit", "--message", "Begin")
    lab.on("a", "sh", "-c", f"setsid -f python3 {TESTS}/e2e/delivery/server.py {lab.dir} </dev/null >/dev/null 2>&1")
    assert judge.wait(lambda: lab.on("a", "git", "ls-remote", URL, check=False).returncode == 0), "Git is not served"
    fizz.must("git", "add", URL, "-b", "main", "--previews", "f/*", "--preview-domain", "p.test", "--preview-data", "shop")
    origin = Database(fizz, judge, "shop")
    origin.expect("SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'sync'", "2")
    origin.execute("CREATE TABLE users AS SELECT id, 'top-secret' AS email FROM generate_series(1, 100) id")
    members = fizz.must("-p", "shop", "ps", "-q").stdout

    git("switch", "--create", "f/names")
    write_files(repository, {"compose.override.yaml": MIGRATION})
    git("add", "--all")
    git("commit", "--message", "Add names")
    fizz.must("git", "sync", "shop")
    source = lambda: next((it for it in fizz.query("git", "ls") or [] if it.get("preview_of")), {})
    assert judge.wait(lambda: source().get("state") in ("current", "failed")), source()
    preview = source()["project"]
    log = fizz.must("git", "logs", preview).stdout
    assert source()["state"] == "current", log
    print(*(line for line in log.splitlines() if line.startswith(("Copying", "The copy"))), sep="\n")
    rows = "SELECT count(*), min(email), min(name) FROM users"
    ask = lambda: Database(fizz, judge, preview).attempt("psql", "-XAt", "-c", rows).stdout.strip()
    assert judge.wait(lambda: ask() == "100|user1|new"), ask()
    found = fizz.ask("-p", preview, "exec", "-T", "db", "grep", "-rl", "top-secret", "/var/lib/postgresql")
    assert not found.stdout, f"the copy has the real value in {found.stdout}"
    assert origin.execute("SELECT * FROM users LIMIT 1") == "1|top-secret"
    assert fizz.must("-p", "shop", "ps", "-q").stdout == members


if __name__ == "__main__":
    run_in_lab(check)

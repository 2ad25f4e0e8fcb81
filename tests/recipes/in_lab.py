#!/usr/bin/env python3
"""Deploys the PostgreSQL recipe in place of a stock `db`, backs it up and restores it: in_lab.py target/debug/fizz

It needs root. The lab has one node, whose containers mount the programs of tests/postgres_root.sh.
"""

import json
import sys
from collections.abc import Callable
from pathlib import Path

sys.dont_write_bytecode = True
sys.path += [str(Path(__file__).resolve().parents[1] / name) for name in ("lab", "observer")]
from command_line import CommandLine
from files import write_files
from ha_site.database import Database
from ha_site.recipe import ARCHIVE_KEY, IMAGE, RECIPE, build_image, program_mounts
from judge import Judge
from lab import Lab, remove_abandoned_labs

PATIENCE_SECONDS = 600
COMPOSE = f"""
name: docs
include: [fizz://postgres:{RECIPE}]
services:
  db:
    environment: {{POSTGRES_USER: docs, POSTGRES_PASSWORD: letmein}}
    command: postgres -c max_connections=42
    volumes: [./init.sql:/docker-entrypoint-initdb.d/init.sql:ro]
    healthcheck: {{test: [CMD, "false"]}}
"""


def project_files(archive: Path) -> dict[str, str]:
    mounts = program_mounts()
    member = {"image": IMAGE, "pull_policy": "never", "build": None}
    client = {"command": ["/bin/sleep", "1000000"], "stop_signal": "SIGKILL", "volumes": mounts}
    services = {
        "db": member | {"volumes": [*mounts, f"{archive}:/archive"]},
        "etcd": member | {"volumes": mounts},
        "client": member | client,
    }
    return {
        "compose.yaml": COMPOSE,
        "compose.override.yaml": json.dumps({"services": services}).replace('"build": null', '"build": !reset null'),
        "init.sql": "CREATE TABLE pages AS SELECT 'first' AS title",
        ".env": f"POSTGRES_ARCHIVE=/archive\nPOSTGRES_ARCHIVE_KEY={ARCHIVE_KEY}\n",
    }


def check(lab: Lab, judge: Judge) -> None:
    fizz = CommandLine(lab, judge, lab.journal)
    database = Database(fizz, judge, "docs")
    archive = lab.dir / "archive"
    archive.mkdir(parents=True)
    archive.chmod(0o777)
    build_image(lab, "a")
    write_files(lab.dir, project_files(archive))
    assert "healthcheck: is ignored" in fizz.must("up", "--wait").stderr

    def expect_answer(statement: str, expected: str) -> None:
        url = "postgres://docs:letmein@db/docs?sslmode=require"
        ask = lambda: fizz.ask("exec", "-T", "client", "psql", "-XAt", url, "-c", statement)
        assert judge.wait(lambda: ask().stdout.strip() == expected), f"{ask()}, instead of {expected}"

    expect_answer("SELECT title, current_setting('max_connections') FROM pages", "first|42")
    database.wait_for_archive()
    database.execute("INSERT INTO pages VALUES ('second')", user="docs")
    for command in ("backup", "verify", "test-restore"):
        database.must("dbctl", command)
    is_measured = lambda: "test_restore_duration_seconds" in fizz.get("/metrics")
    assert judge.wait(is_measured), "the metrics lack the test restore"
    database.must("dbctl", "restore", "latest", "--yes")
    expect_answer("SELECT count(*) FROM pages", "2")


def run_in_lab(check: Callable[[Lab, Judge], None]) -> None:
    """Runs a check on a cluster of one node, with the binary that the command line names."""
    fizz = Path(sys.argv[1]).resolve()
    remove_abandoned_labs(fizz)
    lab = Lab(fizz)
    judge = Judge(PATIENCE_SECONDS)
    try:
        lab.start(1, "docker")
        check(lab, judge)
    finally:
        judge.close()
        lab.down()


if __name__ == "__main__":
    run_in_lab(check)

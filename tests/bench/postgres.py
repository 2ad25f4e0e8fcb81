#!/usr/bin/env python3
"""PostgreSQL under pgbench while Fizz copies its data.

    sudo tests/bench/postgres.py target/release/fizz moves      # how long it commits nothing in `fizz volume mv`
    sudo tests/bench/postgres.py target/release/fizz drains     # the same in `fizz drain`, with a standby copy
    sudo tests/bench/postgres.py target/release/fizz backups    # how many backups open without an error; some 7 s for each

Both are this machine's programs, each in a service. pgbench finds the server by name, and reconnects after an error.
"""

import argparse
import json
import shutil
import statistics
import time
from collections.abc import Callable
from pathlib import Path

from service_lab import ServiceLab, run, wait_until

PROGRAMS = max(Path("/usr/lib/postgresql").glob("*/bin"))
VOLUME = "bank_data"
WITH_STANDBY = {"x-fizz": {"standby": {"every": "1h"}}}
SERVE = """
as_nobody='/bin/setpriv --reuid=65534 --regid=65534 --clear-groups'
if [ ! -e $$PGDATA ]; then
  busybox chown 65534 /data
  $$as_nobody initdb -N
  echo 'host all all all trust' >>$$PGDATA/pg_hba.conf
fi
exec $$as_nobody postgres -h '*' -k ''
"""
LOAD = """
until pgbench -iq -s {scale}; do busybox sleep 0.1; done
while :; do pgbench -n -c 2 -R 200 -T 99999; busybox sleep 0.1; done
"""
# Each transaction adds the same amount to an account, a teller, a branch and the history.
IS_BALANCED = """SELECT count(DISTINCT sum) = 1 AND count(sum) = 4 FROM (
    SELECT sum(abalance) FROM pgbench_accounts UNION ALL SELECT sum(tbalance) FROM pgbench_tellers UNION ALL
    SELECT sum(bbalance) FROM pgbench_branches UNION ALL SELECT sum(delta) FROM pgbench_history) sums"""
LONGEST_GAP = """SELECT extract(epoch FROM max(gap)) FROM (
    SELECT mtime - lag(mtime) OVER (ORDER BY mtime) gap FROM pgbench_history WHERE '{since}' < mtime) gaps"""


def deploy(lab: ServiceLab, scale: int, volume: dict) -> None:
    """Starts the server and its client, and waits for the first transactions."""
    paths = ["/usr/lib", "/usr/share", "/etc/passwd"]
    programs = [f"{shutil.which('busybox')}:/bin/sh", f"{shutil.which('setpriv')}:/bin/setpriv"]
    others = ["/usr/lib:/lib", "/usr/lib64:/lib64", *programs]
    mounts = [f"{path}:{path}:ro" for path in paths] + [f"{mount}:ro" for mount in others]
    environment = {"PATH": f"{PROGRAMS}:/bin", "PGDATA": "/data/pg", "PGUSER": "nobody", "PGDATABASE": "postgres"}
    db = {
        "image": "busy:1",
        "environment": environment | {"PGHOST": "127.0.0.1"},
        "volumes": ["data:/data", *mounts],
        "stop_signal": "SIGINT",
        "command": ["sh", "-c", SERVE],
    }
    load = {
        "image": "busy:1",
        "environment": environment | {"PGHOST": "db", "PGCONNECT_TIMEOUT": "2"},
        "volumes": mounts,
        "stop_signal": "SIGKILL",
        "command": ["sh", "-c", LOAD.format(scale=scale)],
        "x-fizz": {"placement": {"nodes": ["a"]}},
    }
    file = lab.dir / "compose.yaml"
    file.write_text(json.dumps({"name": "bank", "services": {"db": db, "load": load}, "volumes": {"data": volume}}))
    lab.must("-f", file, "up", "--wait")
    wait_for_commits(lab)


def query(lab: ServiceLab, sql: str) -> str:
    return lab.must("-p", "bank", "exec", "-T", "db", "psql", "-tAc", sql).strip()


def wait_for_commits(lab: ServiceLab) -> None:
    def has_committed() -> bool:
        try:
            return query(lab, "SELECT now() - max(mtime) < '0.5 s' FROM pgbench_history") == "t"
        except RuntimeError:
            return False

    wait_until("transactions are committed", has_committed)


def owner_of_volume(lab: ServiceLab) -> dict:
    return next(volume for volume in lab.json("volume", "ls") if volume["name"] == VOLUME)


def measure_gaps(lab: ServiceLab, count: int, what: str, operation: Callable[[str], object]) -> None:
    """Prints the longest time without a commit during each run of an operation, which gets the node of the data."""
    gaps = []
    for _ in range(count):
        since = query(lab, "SELECT localtimestamp")
        time.sleep(5)
        operation(owner_of_volume(lab)["node_name"])
        wait_for_commits(lab)
        gaps.append(float(query(lab, LONGEST_GAP.format(since=since))))
        assert query(lab, IS_BALANCED) == "t"
        print(f"no commit for {gaps[-1]:.2f} s", flush=True)
    size = query(lab, "SELECT pg_size_pretty(pg_database_size('postgres'))")
    print(f"{what} of a database of {size}: no commit for {statistics.median(gaps):.2f} s, at most {max(gaps):.2f} s")


def measure_moves(lab: ServiceLab, count: int) -> None:
    measure_gaps(lab, count, "a move", lambda owner: lab.must("volume", "mv", VOLUME, "b" if owner == "a" else "a"))


def wait_for_standby_copy(lab: ServiceLab) -> None:
    wait_until("a standby copy is ready", lambda: bool(owner_of_volume(lab)["standby"]["copies_ms"]))


def measure_drains(lab: ServiceLab, count: int) -> None:
    def drain(owner: str) -> None:
        wait_for_standby_copy(lab)
        # On the node of the client, which stays, it exits with 3.
        result = lab.attempt("drain", owner)
        assert f"Moved {VOLUME}" in result.stderr, result.stderr
        lab.must("uncordon", owner)

    wait_for_standby_copy(lab)
    measure_gaps(lab, count, "a drain", drain)


def measure_backups(lab: ServiceLab, count: int) -> None:
    repository, password = lab.dir / "repository", lab.dir / "password"
    password.write_text("bench")
    access = ["--repo", repository, "--password-file", password]
    pauses = [lab.json("volume", "backup", VOLUME, *access)["paused_ms"] for _ in range(count)]
    snapshots = lab.json("volume", "backups", VOLUME, *access)
    lab.must("-p", "bank", "stop")
    lab.dir.chmod(0o755)
    transactions = []
    for snapshot in snapshots:
        target = lab.dir / "restored"
        run(["restic", "--no-cache", *access, "restore", snapshot["id"], "--target", target])
        data = Path(f"{target}{snapshot['path']}").rename(lab.dir / "data")
        try:
            transactions.append(check(data))
        except RuntimeError as error:
            print(f"{snapshot['id']}: {error}", flush=True)
        for folder in (target, data):
            shutil.rmtree(folder)
    print(f"{len(transactions)} of {count} backups open without an error, in {len(set(transactions))} different states")
    print(f"paused for {statistics.median(pauses):.0f} ms, at most {max(pauses)} ms")
    if len(transactions) < count:
        raise SystemExit(1)


def check(data: Path) -> int:
    """Recovers a restored database, checks its pages, indexes and sums, and returns the number of its transactions."""

    def as_owner(program: str, *words: object) -> str:
        user = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"]
        return run([*user, "env", "-C", data, f"PGHOST={data}", "PGDATABASE=postgres", PROGRAMS / program, *words])

    # It names a process of the container.
    (data / "pg/postmaster.pid").unlink()
    as_owner("pg_ctl", "start", "-D", "pg", "-l", "log", "-o", f"-F -h '' -k {data}")
    try:
        as_owner("pg_amcheck", "--install-missing", "--heapallindexed")
        if as_owner("psql", "-tAc", IS_BALANCED).strip() != "t":
            raise RuntimeError("the sums differ")
        return int(as_owner("psql", "-tAc", "SELECT count(*) FROM pgbench_history"))
    finally:
        as_owner("pg_ctl", "stop", "-D", "pg", "-m", "immediate")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("fizz", type=Path)
    parser.add_argument("part", choices=["moves", "drains", "backups"])
    parser.add_argument("--count", type=int, default=5)
    parser.add_argument("--scale", type=int, default=1, help="pgbench's scale factor, 15 MB each")
    args = parser.parse_args()
    nodes, measure, volume = {
        "moves": (2, measure_moves, {}),
        "drains": (3, measure_drains, WITH_STANDBY),
        "backups": (1, measure_backups, {}),
    }[args.part]
    lab = ServiceLab(f"bench-pg-{args.part}", nodes, args.fizz, args.fizz)
    try:
        lab.up()
        deploy(lab, args.scale, volume)
        measure(lab, args.count)
    finally:
        lab.down()


if __name__ == "__main__":
    main()

"""The services that the blog rents: a PostgreSQL server and a registry. They end with the lab."""

import json
import subprocess
from pathlib import Path

from image import find_program, postgres_files
from judge import Judge
from lab import NODES, OUTSIDE, Lab
from programs import LabError, execute

from .project import PYTHON, REGISTRY

# PostgreSQL refuses to run as root, and other users can't enter the lab's directory.
AS_USER = ("unshare", "--map-user=postgres", "--map-group=postgres")


def require_packages() -> None:
    if execute(PYTHON, "-c", "import alembic, flask, psycopg2", check=False).returncode:
        raise LabError("the blog needs the packages python3-alembic, python3-flask and python3-psycopg2")


def database_url(lab: Lab) -> str:
    return f"postgresql://postgres@{lab.address(OUTSIDE)}/postgres"


def start_database(lab: Lab, judge: Judge) -> None:
    programs = postgres_files()[0][0].parent
    data = lab.dir / "database"
    lab.on(OUTSIDE, *AS_USER, programs / "initdb", "--no-sync", "--no-locale", "--username", "postgres", data)
    (data / "pg_hba.conf").write_text("host all all all trust\n")
    settings = (f"listen_addresses={lab.address(OUTSIDE)}", "unix_socket_directories=", "fsync=off", "autovacuum=off")
    start(lab, OUTSIDE, *AS_USER, programs / "postgres", "-D", data, *(f"--{it}" for it in settings))
    wait_for(lab, judge, OUTSIDE, programs / "pg_isready", "--host", lab.address(OUTSIDE))


def start_registry(lab: Lab, judge: Judge) -> None:
    """Only a registry on loopback may lack HTTPS, so each machine gets a server for the same directory."""
    settings = lab.dir / "registry.yaml"
    storage = {"filesystem": {"rootdirectory": str(lab.dir / "registry")}}
    settings.write_text(json.dumps({"version": 0.1, "storage": storage, "http": {"addr": REGISTRY}}))
    for machine in (*NODES, OUTSIDE):
        start(lab, machine, find_program("docker-registry"), "serve", settings)
    for machine in (*NODES, OUTSIDE):
        wait_for(lab, judge, machine, "curl", "--fail", "--noproxy", "*", f"http://{REGISTRY}/v2/")


def start(lab: Lab, machine: str, *words: str | Path) -> None:
    silent = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.DEVNULL)
    subprocess.Popen(lab.words_on(machine, *words), **silent)


def wait_for(lab: Lab, judge: Judge, machine: str, *words: str | Path) -> None:
    if not judge.wait(lambda: lab.on(machine, *words, check=False).returncode == 0):
        raise LabError(f"`{words[0]}` keeps failing on {machine}")

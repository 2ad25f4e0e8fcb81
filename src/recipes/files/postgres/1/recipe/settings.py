"""What the Compose file tells a container: its variables and its secrets."""

import os
import socket
from pathlib import Path

from .problems import Problem

MEMBER = socket.gethostname()
IS_FIRST_MEMBER = os.environ.get("FIZZ_REPLICA") == "1"
MEMBERS = int(os.environ["POSTGRES_MEMBERS"])
DATABASE_HOSTS = [f"db{number}" for number in range(1, MEMBERS + 1)]
ETCD_HOSTS = [f"etcd{number}" for number in range(1, MEMBERS + 1)]

# These are the defaults of the user's `psql`. The programs that the recipe starts must not inherit them.
DATABASE = os.environ.get("PGDATABASE", "")
ROLE = os.environ.get("PGUSER", "")
PROGRAM_ENVIRONMENT = os.environ | {"PGDATABASE": "postgres", "PGUSER": "postgres"}


def variable(name: str) -> str:
    return single_line(f"POSTGRES_{name}", os.environ.get(f"POSTGRES_{name}", "").strip())


def secret(name: str) -> str:
    return single_line(f"the secret postgres_{name}", Path(f"/run/secrets/postgres_{name}").read_text().rstrip("\r\n"))


def single_line(description: str, value: str) -> str:
    if "\n" in value:
        raise Problem(f"{description} has several lines; write it on one line")
    return value

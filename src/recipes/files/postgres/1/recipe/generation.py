"""The record in etcd that says which data the members run on.

A *generation* lasts from the creation or the restore of the database until the next restore. One write to etcd begins it,
and each member then switches by itself, even one that was down. So no failure leaves a restore half done.
"""

import secrets
from dataclasses import asdict, dataclass
from datetime import UTC, datetime, timedelta

from . import etcd
from .problems import Interruption, Problem

KEY = "/recipe/generation"
NAME_FORMAT = "%Y%m%d-%H%M%S"
# The recipe of Fizz 0.5 has this scope, too. Its record of the synchronous standbys must survive a switch to this one.
FIRST_SCOPE = "db"


@dataclass(frozen=True)
class Generation:
    name: str
    # Patroni's name for the cluster. With a new one, no member of an earlier generation can take part.
    scope: str
    # With it, the members connect to each other's PostgreSQL and Patroni.
    password: str
    # The members set aside the data of the generations before this name. With any other data, they wait.
    replaces_before: str
    # The generation whose data the members keep using. Data that no generation has used has an empty name.
    continues: str | None = None
    # The member that has the data at first, and the directory in its volume. The others copy from it.
    seed: str | None = None
    seed_directory: str | None = None
    # What `dbctl undo` returns to.
    previous: str | None = None
    previous_primary: str | None = None

    def patroni_key(self, name: str) -> str:
        return f"/service/{self.scope}/{name}"

    def is_chosen_by_user(self) -> bool:
        return self.scope != FIRST_SCOPE

    def primary(self) -> str | None:
        """The member that is the primary, or was it last."""
        synchronous = etcd.get(self.patroni_key("sync")).document() or {}
        return etcd.get(self.patroni_key("leader")).text or synchronous.get("leader")


def current() -> Generation | None:
    return decode(etcd.get(KEY))


def decode(entry: etcd.Entry) -> Generation | None:
    return Generation(**entry.document()) if entry.text else None


def begin_with_existing_data(label: str) -> None:
    """etcd is empty after a volume was restored. Another member may be faster, which is as good."""
    record(None, Generation(name_after(label), FIRST_SCOPE, secrets.token_hex(), label, continues=label))


def begin_with_new_database(seed: str, directory: str) -> None:
    record(None, Generation(name_after(""), FIRST_SCOPE, secrets.token_hex(), "", seed=seed, seed_directory=directory))


def replace(previous: Generation | None, seed: str, directory: str) -> Generation:
    name = name_after(previous.name if previous else "")
    generation = Generation(
        name,
        scope=f"db-{name}",
        password=secrets.token_hex(),
        replaces_before=name,
        seed=seed,
        seed_directory=directory,
        previous=previous.name if previous else None,
        previous_primary=previous.primary() if previous else None,
    )
    if previous and (config := etcd.get(previous.patroni_key("config")).document()):
        # A paused Patroni would never start the database.
        etcd.put(generation.patroni_key("config"), config | {"pause": False})
    try:
        is_recorded = record(previous, generation)
    except Interruption as error:
        raise Problem(f"{error}, and may or may not have begun the switch; check the data when it is back") from error
    if not is_recorded:
        raise Problem("another command has replaced the database in the meantime; check it, and repeat this one if needed")
    return generation


def record(expected: Generation | None, generation: Generation) -> bool:
    entry = etcd.get(KEY)
    return decode(entry) == expected and entry.replace(asdict(generation))


def name_after(earlier: str) -> str:
    """The current time as a name, which sorts after an earlier one even if a clock is wrong."""
    time = datetime.now(UTC)
    if earlier:
        time = max(time, time_of(earlier) + timedelta(seconds=1))
    return time.strftime(NAME_FORMAT)


def time_of(name: str) -> datetime:
    return datetime.strptime(name, NAME_FORMAT).replace(tzinfo=UTC)

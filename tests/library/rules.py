"""Decides which differences between two versions of the library break the code of a user."""

from collections.abc import Iterator
from pathlib import Path

from public_api import EXHAUSTIVE, Entry, PublicApi
from release import Release

# The name of a change that concerns the path, and not one of its members.
ITSELF = "itself"
EXHAUSTIVE_ADVICE = "is new, so make it #[non_exhaustive], or give it a private field"
UNOFFERED_ADVICE = "which is not offered; give the member #[doc(hidden)], or offer the type"


def compare(released: Release, folder: Path) -> dict[str, dict[str, str]]:
    """Returns each path that was checked, with an explanation for each of its changes that is not allowed."""
    api = released.successor(folder)
    changes = {path: dict(breaks(entry, api.entries.get(path))) for path, entry in released.promised.items()}
    for path, entry in api.entries.items():
        if not entry.is_hidden:
            changes.setdefault(path, {}).update(rash_promises(api, released.promised.get(path), entry))
    return changes


def rash_promises(api: PublicApi, old: Entry | None, new: Entry) -> Iterator[tuple[str, str]]:
    """Yields what is new, and would freeze a type in the next release."""
    if old is None and EXHAUSTIVE in new.members:
        yield EXHAUSTIVE, f"{new.location} {EXHAUSTIVE_ADVICE}"
    known = {ITSELF, *old.members} if old else set()
    for name, signature in {ITSELF: new.signature, **new.members}.items():
        if name not in known and (types := api.unoffered_types(signature)):
            yield f"?{name}", f"names `{types[0]}`, {UNOFFERED_ADVICE}"


def breaks(old: Entry, new: Entry | None) -> Iterator[tuple[str, str]]:
    """Yields each change as `-NAME` if it was removed, `~NAME` if it was changed and `+NAME` if it was added."""
    if new is None or new.is_hidden:
        yield f"-{ITSELF}", "was removed or hidden"
        return
    if old.signature != new.signature:
        yield f"~{ITSELF}", f"was `{old.signature}`, and is `{new.signature}`"
    for name, signature in old.members.items():
        owner = name.partition(".")[0]
        if name in new.members:
            if signature != new.members[name]:
                yield f"~{name}", f"was `{signature}`, and is `{new.members[name]}`"
        elif owner == name or owner in new.members:
            yield f"-{name}", "was removed"
    for name, use in new.required.items():
        if name not in old.members and use in old.members:
            yield f"+{name}", "was added, and existing matches, literals or implementations do not name it"

"""Decides which differences between two versions of the library break the code of a user."""

from collections.abc import Iterator
from pathlib import Path

from public_api import EXHAUSTIVE, Entry, PublicApi
from release import Release

# The name of a change that concerns the path, and not one of its members.
ITSELF = "itself"
ADVICE = "is new, so make it private or #[non_exhaustive], or #[doc(hidden)] if another crate must list all its members"


def compare(released: Release, folder: Path) -> dict[str, dict[str, str]]:
    """Returns each path that was checked, with an explanation for each of its changes that is not allowed."""
    now = PublicApi(folder, set(released.names)).entries
    changes = {path: dict(breaks(entry, now.get(path))) for path, entry in released.promised.items()}
    for path, entry in now.items():
        if path not in released.promised and not entry.is_hidden:
            changes[path] = {EXHAUSTIVE: f"{entry.location} {ADVICE}"} if EXHAUSTIVE in entry.members else {}
    return changes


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

"""Describes everything that a user of the crate `fizz` can name, or can reach through a signature."""

import re
from collections import defaultdict, deque
from collections.abc import Container, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from items import Item, read_library
from signatures import Scope

# The member of a struct, an enum or a variant whose fields or variants a user can list completely.
EXHAUSTIVE = "(exhaustive)"
# The compiler implements these traits, and stable Rust cannot name them.
UNSTABLE_TRAITS = {"Freeze", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin"}


@dataclass
class Entry:
    """What one path promises."""

    signature: str
    is_hidden: bool
    location: str = ""
    # The signature of each field, variant, method and trait implementation.
    members: dict[str, str] = field(default_factory=dict)
    # The members that a struct literal, a match or an implementation must name. Each has the member that allows that use.
    required: dict[str, str] = field(default_factory=dict)


class PublicApi:
    """The entries by path, such as `model::NodeId` or `client::deploy()`.

    Signatures name each type by one of its paths, and prefer those in `known`. A type that was moved or renamed
    therefore compares equal as long as its old path works.

    A hidden member, and a type that has no path, count only if `released` has them.
    """

    def __init__(self, folder: Path, known: Container[str], released: Mapping[str, Entry]):
        self.released = released
        self.entries: dict[str, Entry] = {}
        self.names: dict[Item | str, str] = {}
        self.hidden_members: dict[str, set[str]] = defaultdict(set)
        exports = sorted(read_library(folder).exports(), key=lambda it: (it[2], it[0] not in known, len(it[0]), it[0]))
        for path, item, _ in exports:
            self.names.setdefault(item, path)
        self.pending = deque(exports)
        while self.pending:
            path, item, is_hidden = self.pending.popleft()
            if is_hidden:
                self.entries[path] = Entry("", is_hidden)
            else:
                self.entries[path] = Entry(item, is_hidden) if isinstance(item, str) else self.describe(path, item)
        for path, entry in self.entries.items():
            self.drop_unoffered_members(path, entry)

    def drop_unoffered_members(self, path: str, entry: Entry) -> None:
        """Drops the new members that are hidden, and the new implementations of traits for types that are not offered."""
        released = self.released[path].members if path in self.released else {}
        for name in entry.members.keys() - released.keys():
            is_hidden = name.partition(".")[0] in self.hidden_members[path]
            if is_hidden or (name.startswith("impl:") and self.unoffered_types(name)):
                del entry.members[name]

    def unoffered_types(self, signature: str) -> list[str]:
        names = re.findall(r"\w+(?:::\w+)+'*", signature)
        return [name for name in names if name in self.entries and self.entries[name].is_hidden]

    def name(self, item: Item) -> str:
        """Returns the name of a type. One that has no path gets the name of its crate, and an entry of its own."""
        if item not in self.names:
            name = f"{item.crate.root.name}::{item.name}"
            while name in self.names.values():
                name += "'"
            self.names[item] = name
            self.pending.append((name, item, name not in self.released))
        return self.names[item]

    def describe(self, path: str, item: Item) -> Entry:
        scope = Scope(item.crate, self.name)
        entry = Entry(item.kind, False, item.location)
        if item.kind not in ("struct", "enum", "trait"):
            entry.signature = signature(item, scope)
            add_const(entry, "", item)
        elif self.names[item] != path:
            entry.signature = f"another path of {self.names[item]}"
        else:
            own = scope.within(item.inner["generics"])
            entry.signature += own.generics(item.inner["generics"])
            {"struct": add_struct, "enum": add_enum, "trait": add_trait}[item.kind](entry, item, own)
            for implementation in item.children(item.inner["implementations" if item.kind == "trait" else "impls"]):
                add_implementation(entry, path, implementation, scope)
            self.hidden_members[path] = set(hidden_members(item))
        return entry


def signature(item: Item, scope: Scope) -> str:
    match item.kind:
        case "function":
            return scope.function(item.inner)
        case "constant" | "assoc_const" | "static":
            return f"{item.kind.removeprefix('assoc_')}: {scope.type(item.inner['type'])}"
        case "type_alias" | "assoc_type":
            scope = scope.within(item.inner["generics"])
            if item.inner["type"]:
                return f"type = {scope.type(item.inner['type'])}"
            return f"type: {scope.bounds(item.inner['bounds'])}"
        case "macro" | "variant":
            return item.kind
    raise ValueError(f"{item.location} is of the kind `{item.kind}`; add it to {__file__}")


def add_const(entry: Entry, prefix: str, item: Item) -> None:
    """A function may become `const`, but must stay so."""
    if item.kind == "function" and item.inner["header"]["is_const"]:
        entry.members[f"{prefix}(const)"] = ""


def add_struct(entry: Entry, item: Item, scope: Scope, prefix: str = "") -> None:
    """Adds the fields of a struct or of a variant."""
    match item.inner["kind"]:
        case {"tuple": ids}:
            is_complete = None not in ids
        case {"plain": fields} | {"struct": fields}:
            ids = fields["fields"]
            is_complete = not fields["has_stripped_fields"]
        case _:
            ids = []
            is_complete = True
    if is_complete and item.is_exhaustive:
        kind = item.inner["kind"]
        entry.members[prefix + EXHAUSTIVE] = "unit" if isinstance(kind, str) else "tuple" if "tuple" in kind else "named"
    for it in item.children(ids):
        entry.members[prefix + it.name] = scope.type(it.inner)
        entry.required[prefix + it.name] = prefix + EXHAUSTIVE


def add_enum(entry: Entry, item: Item, scope: Scope) -> None:
    if item.is_exhaustive:
        entry.members[EXHAUSTIVE] = ""
    for variant in item.children(item.inner["variants"]):
        entry.members[variant.name] = "variant"
        entry.required[variant.name] = EXHAUSTIVE
        add_struct(entry, variant, scope, f"{variant.name}.")


def add_trait(entry: Entry, item: Item, scope: Scope) -> None:
    entry.members["(supertraits)"] = scope.bounds(item.inner["bounds"])
    if item.inner["is_dyn_compatible"]:
        entry.members["(dyn)"] = ""
    for it in item.children(item.inner["items"]):
        name = member_name(it)
        entry.members[name] = signature(it, scope)
        if it.inner[{"function": "has_body", "assoc_const": "value", "assoc_type": "type"}[it.kind]]:
            entry.members[f"{name}.(default)"] = ""
        else:
            entry.required[name] = "(supertraits)"


def add_implementation(entry: Entry, path: str, item: Item, scope: Scope) -> None:
    """Adds an `impl` block. One of a trait is a member such as `impl:Clone`, with its subject if that is not the entry."""
    trait = item.inner["trait"]
    if item.inner["is_negative"] or (trait and trait["path"] in UNSTABLE_TRAITS):
        return
    scope = scope.within(item.inner["generics"])
    subject = scope.type(item.inner["for"])
    generics = scope.generics(item.inner["generics"])
    scope = scope.where({"Self": subject})
    children = item.children(item.inner["items"])
    if not trait:
        for it in children:
            entry.members[member_name(it)] = f"{generics} {signature(it, scope)}".strip()
            add_const(entry, f"{member_name(it)}.", it)
    else:
        name = f"impl:{scope.path(trait)}" + ("" if subject == path else f":for:{subject}")
        types = [f"{it.name}: {signature(it, scope)}" for it in children if it.kind == "assoc_type"]
        entry.members[name.replace(" ", "")] = " ".join([generics, *sorted(types)]).strip()


def member_name(item: Item) -> str:
    return item.name + "()" * (item.kind == "function")


def hidden_members(item: Item) -> Iterator[str]:
    """The hidden methods and constants of a type or a trait. A required one of a trait can't be left out of the promise."""
    if item.kind == "trait":
        members = item.children(item.inner["items"])
        yield from (member_name(it) for it in members if it.is_hidden and it.inner.get("has_body"))
        return
    for block in item.children(item.inner["impls"]):
        members = block.children(block.inner["items"]) if not block.inner["trait"] else []
        yield from (member_name(it) for it in members if it.is_hidden or block.is_hidden)

"""Reads rustdoc's JSON of the crates of a workspace, and follows references from one crate to another."""

import json
from collections.abc import Iterator
from pathlib import Path

# Functions and macros may have the name of a module or a type, so their paths have a suffix.
SUFFIXES = {"function": "()", "macro": "!"}


class Item:
    """A module, type, function, field or anything else that rustdoc describes. `inner` has the details of its kind."""

    def __init__(self, crate: "Crate", item: dict):
        self.crate = crate
        self.name = item["name"]
        ((self.kind, self.inner),) = item["inner"].items()
        self.is_exhaustive = "non_exhaustive" not in item["attrs"]
        self.is_hidden = {"other": "#[doc(hidden)]"} in item["attrs"]
        self.location = f"{item['span']['filename']}:{item['span']['begin'][0]}" if item["span"] else ""

    def children(self, ids: list[int | None]) -> list["Item"]:
        """Returns the public ones among the items that this one lists."""
        return [self.crate.items[id] for id in ids if id in self.crate.items]

    def original(self) -> "Item":
        """Returns the type that this item is only another name for, or else this item."""
        path = self.inner["type"].get("resolved_path") if self.kind == "type_alias" else None
        if not path or not (target := self.crate.find(path["id"])) or "generics" not in target.inner:
            return self
        arguments = path["args"]["angle_bracketed"]["args"] if path["args"] else []
        passed = [argument.get("lifetime") or argument.get("type", {}).get("generic") for argument in arguments]
        return target.original() if passed == [it["name"] for it in self.inner["generics"]["params"]] else self

    def exports(self, parents: tuple["Item", ...] = ()) -> Iterator[tuple[str, "Item | str", bool]]:
        """Yields each path below this module, its item, and whether it is hidden. A dependency's item is only a path."""
        if self in parents:
            return
        for child in self.children(self.inner["items"]):
            item = child
            name = child.name
            if child.kind == "use":
                item = self.crate.find(child.inner["id"])
                name = child.inner["name"]
            if item is None:
                yield name, self.crate.foreign_path(child.inner["id"]), child.is_hidden
            elif item.kind == "module":
                prefix = "" if child.kind == "use" and child.inner["is_glob"] else f"{name}::"
                for path, inner, hidden in item.exports((*parents, self)):
                    yield prefix + path, inner, hidden or child.is_hidden or item.is_hidden
            else:
                yield name + SUFFIXES.get(item.kind, ""), item.original(), child.is_hidden or item.is_hidden


class Crate:
    def __init__(self, file: Path, workspace: dict[tuple, Item]):
        """Reads a crate, and adds its items to `workspace`, by the place of their definition."""
        document = json.loads(file.read_bytes())
        self.workspace = workspace
        self.items = {int(id): Item(self, item) for id, item in document["index"].items() if is_own(item)}
        self.paths = {int(id): (tuple(it["path"]), it["kind"]) for id, it in document["paths"].items()}
        self.root = self.items[document["root"]]
        workspace.update((self.paths[id], item) for id, item in self.items.items() if id in self.paths)

    def find(self, id: int) -> Item | None:
        """Returns the item that this crate refers to, if one of the workspace's crates defines it."""
        return self.items.get(id) or self.workspace.get(self.paths.get(id))

    def foreign_path(self, id: int) -> str:
        """Returns the path of a dependency's item, without what differs between versions of the standard library."""
        crate, *modules, name = self.paths[id][0]
        return "::".join(["std", *modules[:1], name] if crate in ("alloc", "core", "std") else [crate, *modules, name])


def is_own(item: dict) -> bool:
    """Whether the crate defines the item. Implementations for all types, which are most of the JSON, do not count."""
    return item["crate_id"] == 0 and not item["inner"].get("impl", {}).get("blanket_impl")


def read_library(folder: Path) -> Item:
    """Returns the root module of the crate `fizz`."""
    workspace: dict[tuple, Item] = {}
    crates = {file.stem: Crate(file, workspace) for file in folder.glob("*.json")}
    return crates["fizz"].root

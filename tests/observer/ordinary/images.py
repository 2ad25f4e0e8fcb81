"""The project's images, made of this machine's Python and the programs in app/."""

import re
import tarfile
from pathlib import Path

from image import add_base
from lab import NODES, Lab
from programs import execute

from .project import IMAGE, IMAGE_WITH_VOLUME, PYTHON, database_image

LIST_MODULES = """
import collections.abc, encodings.idna, itertools, json, os, signal, socket, socketserver, sys, threading, time
for module in list(sys.modules.values()):
    print(getattr(module, "__file__", None) or "", getattr(module, "__cached__", None) or "")
"""


class Images:
    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.root = lab.dir / "root.tar"
        self.archives: list[Path] = []

    def build(self) -> None:
        modules = {Path(it) for it in execute(PYTHON, "-I", "-S", "-c", LIST_MODULES).stdout.split() if Path(it).exists()}
        programs = [Path(PYTHON), *(it for it in modules if it.suffix == ".so")]
        libraries = {Path(path) for path in re.findall(r"(/\S+) \(0x", execute("ldd", *programs).stdout)}
        with tarfile.open(self.root, "w", dereference=True) as archive:
            archive.add(Path(__file__).parent / "app", "app")
            for path in sorted({*programs, *modules, *libraries}):
                archive.add(path)
            add_base(archive, {})
        self.add({IMAGE: "ENV TZ=UTC", IMAGE_WITH_VOLUME: "VOLUME /data", database_image(1): "ENV FORMAT=1"})

    def add_database(self, number: int) -> None:
        self.add({database_image(number): f"ENV FORMAT={number}"})

    def add(self, instructions: dict[str, str]) -> None:
        """Gives every node these images, each with one instruction of a Dockerfile."""
        first, *others = NODES
        for name, instruction in instructions.items():
            self.lab.on(first, "docker", "import", "--change", "ENV PATH=/bin", "--change", instruction, self.root, name)
        self.archives.append(self.lab.dir / f"images-{len(self.archives)}.tar")
        self.lab.on(first, "docker", "save", "--output", self.archives[-1], *instructions)
        self.lab.sync_disk(first)
        for node in others:
            self.load(node, self.archives[-1:])

    def load(self, node: str, archives: list[Path]) -> None:
        for archive in archives:
            self.lab.on(node, "docker", "load", "--input", archive)
        # Docker does not sync the files of an image.
        self.lab.sync_disk(node)

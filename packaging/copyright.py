#!/usr/bin/env python3
"""Prints the licences of all crates that are linked into the binary, for /usr/share/doc/fizz/copyright.

The argument is the target of the binary, such as x86_64-unknown-linux-gnu.

If a crate offers several licences, Apache-2.0 is chosen, as Debian includes its text. Other licences require that their
texts, with the names of the copyright holders, are distributed with the binary.
"""

import json
import re
import subprocess
import sys
import textwrap
from pathlib import Path
from typing import Any

APACHE = "Apache-2.0"
LICENCE_FILES = re.compile(r"(un)?licen[sc]e|copying|notice", re.IGNORECASE)

HEADER = """\
Fizz, a container orchestrator. Copyright: the authors of Fizz.

It is licensed under the Apache License, Version 2.0. On Debian systems its text is in
/usr/share/common-licenses/Apache-2.0; it is also at https://www.apache.org/licenses/LICENSE-2.0

The program has parts by others, in the versions below. Their sources are on https://crates.io.

Under the Apache License, Version 2.0: the standard library of Rust and LLVM's libunwind (with the LLVM exception), and
"""


def cargo(*arguments: str) -> str:
    return subprocess.run(["cargo", *arguments, "--locked"], check=True, stdout=subprocess.PIPE, text=True).stdout


def linked_packages(target: str) -> list[dict[str, Any]]:
    """The packages that are linked into the binary, except for Fizz itself."""
    tree = cargo("tree", "--target", target, "--edges", "normal,no-proc-macro", "--prefix", "none", "--format", "{p}")
    names = {tuple(line.split()[:2]) for line in tree.splitlines()}
    packages = json.loads(cargo("metadata", "--format-version", "1", "--filter-platform", target))["packages"]
    linked = [package for package in packages if (package["name"], "v" + package["version"]) in names]
    return sorted((package for package in linked if package["source"]), key=lambda package: str(package["name"]))


def licence_texts(package: dict[str, Any]) -> list[str]:
    """The contents of a package's licence files, except for the text of the Apache licence."""
    directory = Path(package["manifest_path"]).parent
    files = sorted(path for path in directory.iterdir() if path.is_file() and LICENCE_FILES.match(path.name))
    contents = (path.read_text(errors="replace").strip() for path in files)
    return [text for text in contents if not re.search(r"Apache License\s+Version 2\.0, January 2004", text)]


def wrap_names(names: list[str]) -> str:
    return textwrap.fill(", ".join(names), 120, break_on_hyphens=False)


def main() -> None:
    apache: list[str] = []
    others: dict[str, list[str]] = {}
    for package in linked_packages(sys.argv[1]):
        name = f"{package['name']} {package['version']}"
        licence = package["license"]
        if APACHE in licence and " AND " not in licence:
            apache.append(name)
            notices = [text for text in licence_texts(package) if "NOTICE" in text.upper().split("\n")[0]]
        else:
            notices = licence_texts(package) or [
                f"By {', '.join(package['authors']) or 'its authors'}. The text is at https://spdx.org/licenses/{licence}"
            ]
        for text in notices:
            others.setdefault(text, []).append(f"{name} ({licence})")
    print(HEADER + wrap_names(apache) + ".")
    for text, names in others.items():
        print(f"\n{'-' * 80}\n{wrap_names(names)}:\n\n{text}")


main()

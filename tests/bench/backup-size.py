#!/usr/bin/env python3
"""What a second backup adds to its repository, beside the bytes that have changed, for several kinds of change.

    sudo tests/bench/backup-size.py target/release/fizz

The data is random, so compression hides nothing: 200 files of 1 MB, and one of 200 MB. Each change is of 4 MB.
"""

import argparse
import os
from collections.abc import Callable, Iterable
from pathlib import Path

from service_lab import ServiceLab

MB = 1_000_000
FILES, LARGE_BYTES, CHANGED_BYTES, PAGE_BYTES = 200, 200 * MB, 4 * MB, 8000
GOAL = 1.2


def replace_files(data: Path) -> None:
    for number in range(CHANGED_BYTES // MB):
        (data / str(number)).write_bytes(os.urandom(MB))


def overwrite(data: Path, offsets: Iterable[int], length: int) -> None:
    with (data / "large").open("r+b") as file:
        for offset in offsets:
            file.seek(offset)
            file.write(os.urandom(length))


CHANGES: dict[str, Callable[[Path], None]] = {
    "whole files": replace_files,
    "appended to the large file": lambda data: overwrite(data, [LARGE_BYTES], CHANGED_BYTES),
    "one range of the large file": lambda data: overwrite(data, [LARGE_BYTES // 2], CHANGED_BYTES),
    "pages all over the large file": lambda data: overwrite(
        data, range(0, LARGE_BYTES, LARGE_BYTES * PAGE_BYTES // CHANGED_BYTES), PAGE_BYTES
    ),
}


def measure(lab: ServiceLab) -> None:
    data, repository, password = lab.dir / "data", lab.dir / "repository", lab.dir / "password"
    data.mkdir()
    password.write_text("bench")
    for number in range(FILES):
        (data / str(number)).write_bytes(os.urandom(MB))
    (data / "large").write_bytes(os.urandom(LARGE_BYTES))
    # A container that may write to the data makes a backup take two passes.
    lab.deploy({"volumes": [f"{data}:/data"]})

    def back_up() -> int:
        lab.must("volume", "backup", data, "--repo", repository, "--password-file", password)
        return sum(path.stat().st_size for path in repository.rglob("*") if path.is_file())

    size = back_up()
    for name, change in CHANGES.items():
        change(data)
        before, size = size, back_up()
        print(f"{name}: {(size - before) / CHANGED_BYTES:.2f} times what changed (goal {GOAL})", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("fizz", type=Path)
    args = parser.parse_args()
    lab = ServiceLab("bench-backup-size", 1, args.fizz, args.fizz)
    try:
        lab.up()
        measure(lab)
    finally:
        lab.down()


if __name__ == "__main__":
    main()

#!/usr/bin/env python3
"""Runs the commands and files of the guide's walk-throughs as printed: sudo tests/walkthroughs/run.py BINARY [PAGE...]

Each page has a script in pages/, which prepares a lab, says on which machine each command runs, and checks the effects.
The commands and files come from the page. Lines that begin with `not tested:` list what a script replaces or leaves out.
"""

import argparse
import importlib
import re
import shutil
import signal
import sys
import tempfile
import time
import traceback
from pathlib import Path

sys.dont_write_bytecode = True
sys.path += [str(Path(__file__).resolve().parent.parent / folder) for folder in ("lab", "observer")]

from machines import Machines
from page import GUIDE, Page
from programs import execute
from reader import Reader
from tools import MissingTool, Tools

SCRIPTS = Path(__file__).resolve().parent / "pages"
INTERRUPTIONS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


def walkthroughs() -> list[str]:
    """The pages that the index lists for beginners, that call themselves a walk-through, or that have a script."""
    index = (GUIDE / "README.md").read_text()
    sections = re.findall(r"^## (?:Get started|Walk-throughs)\n(.*?)(?=^#)", index, re.M | re.S)
    if len(sections) != 2:
        sys.exit("docs/guide/README.md lacks the section `Get started` or `Walk-throughs`")
    names = set(re.findall(r"^\| \[.*?\]\(([\w-]+)\.md\)", "".join(sections), re.M))
    names |= {file.stem for file in GUIDE.glob("*.md") if re.search(r"this\s+walk-through", file.read_text(), re.I)}
    names |= {file.stem.replace("_", "-") for file in SCRIPTS.glob("*.py")}
    return sorted(names)


def follow(name: str, fizz: Path, work: Path, tools: Tools) -> None:
    module = name.replace("-", "_")
    assert (SCRIPTS / f"{module}.py").exists(), f"the page has no script: add tests/walkthroughs/pages/{module}.py"
    script = importlib.import_module(f"pages.{module}")
    machines = Machines(fizz, work, name, tools)
    reader = Reader(Page(name), machines)
    try:
        script.follow(reader, machines)
        reader.finish()
    finally:
        machines.keep_logs(machines.dir)
        machines.down()


def install(source: Path, work: Path) -> Path:
    """Puts the binary outside the checkout. `fizz doctor` recognises the daemon by the name of its file."""
    if source.suffix == ".deb":
        execute("dpkg-deb", "--extract", source, work / "package")
        return (work / "package/usr/bin/fizz").rename(work / "fizz")
    return Path(shutil.copy(source, work / "fizz"))


def interrupt(*_: object) -> None:
    # Further signals must not interrupt the removal of the lab.
    for number in INTERRUPTIONS:
        signal.signal(number, lambda *_: None)
    raise SystemExit(130)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("fizz", metavar="BINARY", type=Path, help="the binary, or a Debian package that has it")
    parser.add_argument("pages", metavar="PAGE", nargs="*", help="such as database.md (default: all walk-throughs)")
    parser.add_argument("--without", metavar="PAGE", nargs="+", default=[], help="leave out these pages")
    parser.add_argument("--keep", action="store_true", help="keep the transcripts and logs of pages that pass, too")
    args = parser.parse_args()
    for number in INTERRUPTIONS:
        signal.signal(number, interrupt)
    work = Path(tempfile.mkdtemp(prefix="fizz-walkthroughs-"))
    tools = Tools(work / "tools")
    passed = failed = 0
    try:
        fizz = install(args.fizz, work)
        excluded = {Path(page).stem for page in args.without}
        for name in [Path(page).stem for page in args.pages] or walkthroughs():
            if name in excluded:
                continue
            began = time.monotonic()
            try:
                follow(name, fizz, work, tools)
            except MissingTool as error:
                print(f"not tested: {name}.md: {error}", flush=True)
                continue
            except Exception:
                traceback.print_exc(file=sys.stdout)
                failed += 1
                result = "FAILED"
            else:
                passed += 1
                result = "ok"
            print(f"test {name}.md ... {result} <{time.monotonic() - began:.1f}s>", flush=True)
    finally:
        if failed or args.keep:
            (work / "fizz").unlink(missing_ok=True)
            for name in ("tools", "registry"):
                shutil.rmtree(work / name, ignore_errors=True)
            print(f"the transcripts and logs are in {work}")
        else:
            shutil.rmtree(work)
    print(f"{passed} passed, {failed} failed")
    sys.exit(failed != 0)


if __name__ == "__main__":
    main()

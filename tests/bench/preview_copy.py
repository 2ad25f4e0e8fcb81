#!/usr/bin/env python3
"""A preview that starts on a copy of a PostgreSQL database of 1 GB, to which pgbench commits 200 transactions a second.

    sudo tests/bench/preview_copy.py target/release/fizz

It reports the time from a push until the preview answers, beside that of `cp -a` and `sync` for the same files, and the
longest time in which the origin commits nothing. It then repeats that with a standby copy. No mask runs.
"""

import argparse
import json
import statistics
import time
from pathlib import Path

import postgres
import previews
from service_lab import ServiceLab, report_figure, running_lab, wait_until

NODES = 3
PAUSE_GOAL_SECONDS = 1.0


def files_of_origin(lab: ServiceLab) -> tuple[str, str]:
    """Their node and their path."""
    owner = postgres.owner_of_volume(lab)["node_name"]
    return owner, lab.output(owner, "docker", "volume", "inspect", "--format", "{{.Mountpoint}}", postgres.VOLUME).strip()


def add_standby(lab: ServiceLab) -> None:
    file = lab.dir / "compose.yaml"
    file.write_text(json.dumps(json.loads(file.read_text()) | {"volumes": {"data": postgres.WITH_STANDBY}}))
    lab.must("-f", file, "up", "--wait")
    postgres.wait_for_commits(lab)
    postgres.wait_for_standby_copy(lab)


def seconds_of_plain_copy(lab: ServiceLab) -> float:
    owner, files = files_of_origin(lab)
    began = time.monotonic()
    # It fails if the server removes a file meanwhile.
    lab.output(owner, "sh", "-c", f"cp -a {files} {files}.plain; sync -f {files}.plain")
    seconds = time.monotonic() - began
    lab.output(owner, "rm", "-r", f"{files}.plain")
    return seconds


def measure(lab: ServiceLab, numbers: range, title: str) -> list[float]:
    """Returns the origin's longest time without a commit in each round."""
    plain, total, gaps = [], [], []
    for number in numbers:
        plain.append(seconds_of_plain_copy(lab))
        since = postgres.query(lab, "SELECT localtimestamp")
        began = time.monotonic()
        previews.push(lab, range(number, number + 1))
        previews.wait_for_answers(lab, 1)
        total.append(time.monotonic() - began)
        gaps.append(float(postgres.query(lab, postgres.LONGEST_GAP.format(since=since))))
        report = lab.must("git", "logs", previews.previews(lab)[0]["project"]).splitlines()[-2]
        print(f"{total[-1]:.1f} s, cp {plain[-1]:.1f} s, no commit for {gaps[-1]:.2f} s: {report}", flush=True)
        previews.delete(lab, range(number, number + 1))
        wait_until("the preview is removed", lambda: not previews.previews(lab))
    seconds, alone = statistics.median(total), statistics.median(plain)
    print(f"{title}: a preview answers after {seconds:.1f} s, {seconds / alone:.1f} times the {alone:.1f} s of cp")
    return gaps


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("fizz", type=Path)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--scale", type=int, default=68, help="pgbench's scale factor, 15 MB each")
    args = parser.parse_args()
    with running_lab("bench-preview-copy", NODES, args.fizz) as lab:
        postgres.deploy(lab, args.scale, {})
        previews.set_up(lab, "--preview-data", "bank", "--unmasked-previews")
        owner, files = files_of_origin(lab)
        print(f"the files have {lab.output(owner, 'du', '-sh', files).split()[0]}", flush=True)
        gaps = measure(lab, range(args.rounds), "from the data itself")
        figure = f"the origin commits nothing for {statistics.median(gaps):.2f} s, at most {max(gaps):.2f} s"
        report_figure(figure, f"{PAUSE_GOAL_SECONDS} s", max(gaps) <= PAUSE_GOAL_SECONDS)

        add_standby(lab)
        gaps = measure(lab, range(args.rounds, 2 * args.rounds), "from a standby copy")
        print(f"the origin commits nothing for {statistics.median(gaps):.2f} s, at most {max(gaps):.2f} s")


if __name__ == "__main__":
    main()

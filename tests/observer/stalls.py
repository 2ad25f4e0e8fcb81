"""Gives each step a deadline, and writes into the log what a long step is waiting for."""

import signal
import time
import traceback
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import FrameType

from journal import Journal
from judge import Judge, Violation, stretched

INTERVAL_SECONDS = 60
# Each wait has a deadline of its own. A step may last as long as this many of them.
WAITS_MAX = 6
FOLDER = Path(__file__).resolve().parent


@contextmanager
def step_deadline(judge: Judge, journal: Journal) -> Iterator[None]:
    """Only for the main thread. A signal also interrupts it while it waits for another thread or for a program."""
    began = time.monotonic()

    def look(_number: int, frame: FrameType | None) -> None:
        seconds = time.monotonic() - began
        waiting = f"after {seconds:.0f} s, the step is in {describe_stack(frame)}"
        journal.log(waiting)
        if stretched(WAITS_MAX * judge.patience_seconds) < seconds:
            violation = Violation(4, f"a step does not end: {waiting}")
            judge.end(violation)
            raise violation

    signal.signal(signal.SIGALRM, look)
    signal.setitimer(signal.ITIMER_REAL, INTERVAL_SECONDS, INTERVAL_SECONDS)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)


def describe_stack(frame: FrameType | None) -> str:
    """The observer's own calls, from the step inwards."""
    calls = [it for it in traceback.extract_stack(frame) if Path(it.filename).resolve().is_relative_to(FOLDER)]
    inner = (it for it in calls if Path(it.filename).name not in ("observe.py", "run.py"))
    return " > ".join(f"{it.name} ({Path(it.filename).name}:{it.lineno})" for it in inner)

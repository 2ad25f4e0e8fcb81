"""Errors for the user, and the problems that the check `x-fizz.monitor` passes on to `fizz status`."""

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

FOLDER = Path("/tmp/problems")


class Problem(Exception):
    """Its message names the cause and the next step."""


class Interruption(Exception):
    """PostgreSQL or etcd does not answer. Their health checks report that, so the work is simply tried again."""


def log(message: str) -> None:
    print(message, file=sys.stderr, flush=True)


def report(subject: str, message: str) -> None:
    path = FOLDER / subject
    if not path.exists() or path.read_text() != message:
        log(message)
        path.write_text(message)


def resolve(*subjects: str) -> None:
    for subject in subjects:
        (FOLDER / subject).unlink(missing_ok=True)


def resolve_all() -> None:
    FOLDER.mkdir(exist_ok=True)
    resolve(*(path.name for path in FOLDER.iterdir()))


def current() -> list[str]:
    return [path.read_text() for path in sorted(FOLDER.glob("*"))]


@contextmanager
def reported_as(subject: str) -> Iterator[None]:
    """Reports a failure of the block instead of raising it, until the block succeeds."""
    try:
        yield
    except Interruption:
        pass
    except Exception as error:
        message = str(error) if isinstance(error, Problem) else f"the {subject} failed: {error!r}"
        try:
            report(subject, message)
        except OSError:
            # The disk is full, which Fizz reports itself. The work must go on afterwards.
            pass
    else:
        resolve(subject)

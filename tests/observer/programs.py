"""Runs the programs that the observer uses as its tools."""

import shlex
import subprocess

COMMAND_SECONDS_MAX = 900


class LabError(Exception):
    """The lab or one of the observer's tools has failed, which says nothing about the rules."""


def execute(*words: object, check: bool = True) -> subprocess.CompletedProcess[str]:
    command = [str(word) for word in words]
    # In a session of its own, so that a second Ctrl-C does not interrupt `lab down`.
    options = {"stdin": subprocess.DEVNULL, "timeout": COMMAND_SECONDS_MAX, "start_new_session": True}
    done = subprocess.run(command, capture_output=True, text=True, **options)
    if check and done.returncode:
        raise LabError(f"{shlex.join(command)}: {done.stderr or done.stdout}")
    return done

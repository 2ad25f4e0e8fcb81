"""Runs a command in a terminal, because Fizz asks its questions only there."""

import fcntl
import os
import re
import select
import struct
import subprocess
import termios
import time

SECONDS_MAX = 900
# Prompts are looked for only at the end of the output, because the progress of a build is megabytes long.
PROMPT_BYTES_MAX = 65536
ROWS = 50
COLUMNS = 200
ESCAPES = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]|\r")


def run_in_terminal(words: list[str], answers: dict[str, str]) -> tuple[int | str, str]:
    """Types each answer after its prompt, and confirms all else. Returns the exit status or a problem, and the output."""
    ours, theirs = os.openpty()
    fcntl.ioctl(theirs, termios.TIOCSWINSZ, struct.pack("4H", ROWS, COLUMNS, 0, 0))
    process = subprocess.Popen(["setsid", "--ctty", *words], stdin=theirs, stdout=theirs, stderr=theirs)
    deadline = time.monotonic() + SECONDS_MAX
    waiting = list(answers.items())
    received = bytearray()
    answered_length = 0
    try:
        while time.monotonic() < deadline:
            has_ended = process.poll() is not None
            if select.select([ours], [], [], 0 if has_ended else 0.1)[0]:
                received += os.read(ours, 65536)
                continue
            if has_ended:
                return process.returncode or (f"it never asked {waiting[0][0]!r}" if waiting else 0), plain_text(received)
            text = plain_text(received[answered_length:][-PROMPT_BYTES_MAX:])
            if waiting and waiting[0][0] in text:
                answered_length = len(received)
                os.write(ours, f"{waiting.pop(0)[1]}\n".encode())
            elif text.endswith("[y/N] "):
                waiting.insert(0, ("[y/N]", "y"))
        return f"it did not end within {SECONDS_MAX} s", plain_text(received)
    finally:
        # Closing the terminal hangs up whatever still runs in it.
        os.close(ours)
        os.close(theirs)
        process.kill()
        process.wait()


def plain_text(received: bytearray) -> str:
    return ESCAPES.sub("", received.decode(errors="replace"))

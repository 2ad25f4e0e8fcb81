"""What happened in a run: everything in a log file, and the actions of each step for the script of a failure."""

import textwrap
import time
from pathlib import Path


class Journal:
    def __init__(self, file: Path, label: str) -> None:
        self.file = file
        self.label = label
        # One list for the setup, and one for each step.
        self.actions: list[list[str]] = [[]]
        self.step_began = self.outage_began = time.time()

    def log(self, text: str, details: str = "") -> None:
        lines = f"{time.strftime('%T', time.gmtime())} {text}\n{textwrap.indent(details.strip(), ' ' * 13)}"
        with self.file.open("a") as file:
            file.write(lines.rstrip() + "\n")

    def say(self, text: str) -> None:
        self.log(text)
        print(f"{time.strftime('%T', time.gmtime())} {self.label}: {text}", flush=True)

    def begin_step(self, text: str) -> None:
        self.actions.append([])
        self.step_began = self.outage_began = time.time()
        self.say(text)

    def action(self, text: str) -> None:
        self.actions[-1].append(text)
        self.log(f"$ {text}")

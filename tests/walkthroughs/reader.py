"""Follows a page from top to bottom.

A script names each command by its first words, and the reader runs the whole command as the page prints it. The page
fails if its next command is another one, or if any is left at the end.
"""

import re
import shlex
from dataclasses import dataclass

from lab import execute
from machines import Machines
from page import Item, Page


@dataclass(frozen=True)
class Swap:
    """Text of the page that must be replaced, such as a placeholder."""

    printed: str
    actual: str
    reason: str


class Reader:
    def __init__(self, page: Page, machines: Machines) -> None:
        self.page = page
        self.machines = machines
        self.remaining = list(page.items)
        self.done: list[Item] = []
        self.notes: set[str] = set()

    def run(self, node: str, start: str, *swaps: Swap, varying: tuple[str, ...] = (), **options) -> str:
        """Runs the next command, and returns its output. That must be as the page shows it, except for `varying` words."""
        item = self.take(start, is_file=False)
        output = self.machines.type(node, self.swap(item.text, swaps), **options)
        expect_output(item.output, output, varying)
        return output

    def repeat(self, node: str, start: str, *swaps: Swap, **options) -> str:
        """Runs the latest command with this start again."""
        item = next(item for item in reversed(self.done) if item.text.startswith(start))
        return self.machines.type(node, self.swap(item.text, swaps), **options)

    def run_mention(self, node: str, start: str, *swaps: Swap, arguments: str = "", **options) -> str:
        """Runs the shortest command with this start in a sentence or a table, with the arguments that its text asks for."""
        found = [text for text in self.page.mentions if text.startswith(start)]
        assert found, f"{self.page.name} does not mention `{start}`"
        text = min(found, key=len)
        self.done.append(Item(text))
        return self.machines.type(node, f"{self.swap(text, swaps)} {arguments}".strip(), **options)

    def file(self, start: str, *swaps: Swap) -> str:
        """Returns the next file."""
        return self.swap(self.take(start, is_file=True).text, swaps)

    def variables(self, prefix: str, *swaps: Swap) -> str:
        """Returns the next lines that set a variable with this prefix. Pages print a `.env` in the shell's language."""
        lines = [self.take(prefix, is_file=False).text]
        while self.remaining and self.remaining[0].text.startswith(prefix):
            lines.append(self.take(prefix, is_file=False).text)
        return self.swap("".join(f"{line}\n" for line in lines), swaps)

    def skip(self, start: str, reason: str) -> None:
        """Leaves out the next command."""
        self.note(f"`{without_comment(self.take(start, is_file=False).text)}`: {reason}")

    def skip_section(self, heading: str, reason: str) -> None:
        """Leaves out the section that the next command is in."""
        assert self.remaining and heading in self.remaining[0].headings, f"the section `{heading}` is not next"
        self.remaining = [item for item in self.remaining if heading not in item.headings]
        self.note(f"the section `{heading}`: {reason}")

    def note(self, text: str) -> None:
        """Reports something that the script does not do as the page says."""
        if text not in self.notes:
            self.notes.add(text)
            print(f"not tested: {self.page.name}: {text}", flush=True)

    def start_over(self) -> None:
        """Returns to the top of a page that offers alternatives."""
        self.expect_end()
        self.remaining = list(self.page.items)

    def finish(self) -> None:
        """Fails if a code block is left, or if a command in the text that was not run is invalid."""
        self.expect_end()
        mentions = {text for text in self.page.mentions if re.match("fizz [a-z]", text)}
        unused = sorted(text for text in mentions if not any(it.text.startswith(text) for it in self.done))
        for text in unused:
            self.check_syntax(text)
        if unused:
            self.note(f"only the syntax of {', '.join(f'`{text}`' for text in unused)} is checked")

    def check_syntax(self, command: str) -> None:
        """The parser reports unknown commands and options before it gets to `--help`."""
        nowhere = f"{self.machines.dir}/no-daemon"
        done = execute(self.machines.fizz, "--host", f"unix://{nowhere}", *shlex.split(command)[1:], "--help", check=False)
        # `fizz exec` leaves `--help` to the container's command, and goes on to look for the daemon.
        assert done.returncode == 0 or nowhere in done.stderr, f"`{command}` is not valid: {done.stderr}"

    def expect_end(self) -> None:
        assert not self.remaining, f"the script neither runs nor skips: {[item.text for item in self.remaining]}"

    def take(self, start: str, is_file: bool) -> Item:
        assert self.remaining, f"the script expects `{start}`, but {self.page.name} has ended"
        item = self.remaining.pop(0)
        is_expected = item.is_file == is_file and item.text.lstrip().startswith(start)
        assert is_expected, f"the script expects `{start}`, but {self.page.name} continues with:\n{item.text}"
        self.done.append(item)
        return item

    def swap(self, text: str, swaps: tuple[Swap, ...]) -> str:
        for swap in swaps:
            text, count = re.subn(rf"(?<!\w){re.escape(swap.printed)}(?!\w)", lambda _: swap.actual, text)
            assert count, f"`{swap.printed}` is not in: {text}"
            self.note(f"`{swap.printed}` is replaced with {swap.reason}")
        return text


def expect_output(printed: str, output: str, varying: tuple[str, ...]) -> None:
    """The printed lines must appear in the output in their order. A line of three dots stands for any lines."""
    lines = (line.strip() for line in output.splitlines())
    for expected in (line.strip() for line in printed.splitlines() if line.strip() not in ("", "...")):
        pattern = re.escape(expected)
        for word in varying:
            pattern = pattern.replace(re.escape(word), r"\S+")
        is_found = any(re.fullmatch(pattern, line) for line in lines)
        assert is_found, f"the page shows `{expected}`, but the output is:\n{output}"


def without_comment(command: str) -> str:
    return re.sub(r"\s+# .*", "", command)

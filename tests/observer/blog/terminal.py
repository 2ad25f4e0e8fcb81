"""Commands that keep running while the operator goes on in another terminal."""

import math

from command_line import CommandLine, Result, hinted_commands


class Terminal:
    def __init__(self, fizz: CommandLine, *words: object, stdin: str = "") -> None:
        self.fizz = fizz
        self.words = words
        self.node = fizz.living_node()
        self.result: Result | None = None
        fizz.judge.spawn(lambda: self.run(stdin))

    def run(self, stdin: str) -> None:
        result = self.fizz.attempt(*self.words, node=self.node, stdin=stdin, seconds=math.inf)
        # After a deployment by hand, the source asks before it changes a setting.
        for words in hinted_commands(result.text):
            if result.status != 0 and words[:2] == ["git", "approve"]:
                result = self.fizz.attempt(*words, "--yes", node=self.node, seconds=math.inf)
        self.result = result

    @property
    def has_failed(self) -> bool:
        return self.result is not None and self.result.status != 0

    def __str__(self) -> str:
        return str(self.result or f"`fizz {' '.join(map(str, self.words))}` has not ended")

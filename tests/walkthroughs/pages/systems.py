"""systems.md lists what is supported. It has no commands, and this script fails once it gets any."""

from machines import Machines
from reader import Reader


def follow(reader: Reader, machines: Machines) -> None:
    reader.expect_end()

"""What the operator of any application has: a cluster in a lab, the command line, a customer and a pager."""

import itertools
import random
import threading
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from typing import Any

from cluster import Cluster
from command_line import CommandLine, Refused
from customer import Customer
from judge import Judge, Violation
from lab import NODES, Lab
from pager import Pager
from truth import Truth

# An application's dataclass of what differs between the files that the operator deploys. Steps use the fields that all have.
Version = Any


class Premises(ABC):
    project: str
    # The name that stands for the database's data in commands, if the cluster has that data.
    volume = ""
    # What the operator wants to run.
    version: Version

    def __init__(self, lab: Lab, judge: Judge, customer: Customer) -> None:
        self.lab = lab
        self.judge = judge
        self.journal = lab.journal
        self.fizz = CommandLine(lab, judge, lab.journal)
        self.cluster = Cluster(lab, self.fizz, self.project, self.volume)
        self.numbers = itertools.count(2)
        # For the choices that differ each time that a step is repeated. The run seeds it.
        self.dice = random.Random()
        self.customer = customer
        self.pager = Pager(lab, judge, lab.journal)
        self.truth = Truth(judge, self.cluster, customer, self.pager)

        # Of the current step: the nodes by their roles, and the block of commands in which its fault strikes.
        self.nodes: dict[str, str] = {}
        self.exposed: Callable[[], AbstractContextManager] = nullcontext
        self.has_fault = False
        self.commands_ended = threading.Event()

    @abstractmethod
    def install(self, is_standalone: bool) -> None:
        """Goes from fresh machines to an application that answers."""

    @abstractmethod
    def files(self, version: Version) -> dict[str, str]:
        """The texts that `fizz up` reads, by the names of their files."""

    @abstractmethod
    def prepare_step(self) -> None:
        """Sets `nodes`. A node with a database that takes writes is also the `owner`."""

    @abstractmethod
    def figures(self) -> Counter:
        """What the summary of the run counts."""

    def end_step(self, is_complete: bool) -> None:
        """Repairs and judges an application that is no `Installation`. A step is incomplete if a command has failed."""

    def conclude(self) -> None:
        """Judges what the last step has left unfinished."""

    def add_pager(self) -> None:
        self.fizz.must("notify", "add", "pager", "--type", "webhook", stdin=self.pager.url)
        self.insist(lambda: self.fizz.must("notify", "test", "pager"))

    def status(self) -> str:
        return "status says: " + " ".join(self.fizz.ask("status").text.split())

    def form_cluster(self) -> None:
        self.insist(lambda: self.fizz.must("init"))
        for node in NODES[1:]:
            self.insist(partial(self.join, node))

    def join(self, node: str) -> None:
        member = self.fizz.living_node(but=node)
        token = self.fizz.must("token", "create", node=member).stdout.strip()
        self.fizz.must("join", self.lab.address(member), "--token", "-", node=node, stdin=token)
        self.fizz.nodes = [*self.fizz.nodes, node]
        self.judge.expect(5, self.cluster.is_whole, f"{node} has joined, but the nodes do not see each other alive")

    def insist(self, command: Callable[[], object]) -> None:
        """Repeats a command that `fizz up` can't make up for, until it succeeds."""
        refusals = []

        def succeeds() -> bool:
            try:
                command()
            except Refused as refusal:
                refusals.append(refusal)
                return False
            return True

        if not self.judge.wait(succeeds, interval=10):
            raise Violation(5, f"nothing is broken, and yet a command keeps failing: {refusals[-1]}")

"""The machines: three nodes, and a fourth machine outside the cluster for the customer, the pager, backups and Git."""

import ctypes
import itertools
import json
import os
import re
import shlex
import shutil
import subprocess
import threading
import time
from pathlib import Path

from disks import Disk
from journal import Journal
from programs import execute

NODES = ("a", "b", "c")
OUTSIDE = "d"
RUN_DIR = Path("/run/fizz-lab")
DATA_DIR = Path("/var/lib/fizz-lab")
CLONE_NEWNS = 0x20000
CLONE_NEWNET = 0x40000000
LIBC = ctypes.CDLL(None, use_errno=True)
NUMBERS = itertools.count()


class Lab:
    def __init__(self, fizz: Path, journal: Journal) -> None:
        self.fizz = fizz
        self.journal = journal
        # tests/run.sh removes labs with such a name once their process is gone.
        self.name = f"e2e-observer-{os.getpid()}-{next(NUMBERS)}"
        # On the outside machine's disk, so that it is deleted with the lab.
        self.dir = self.disk(OUTSIDE) / "observer"
        self.machines: dict[str, dict] = {}
        self.off: set[str] = set()
        # A node without its cable runs, but is on no network.
        self.unplugged: set[str] = set()
        self.own_disks: dict[str, Disk] = {}
        # Two faults at once must not boot a node whose disk is being exchanged.
        self.power_switch = threading.RLock()
        self.last_act = 0.0

    def up(self) -> None:
        self.command("up", "--nodes", len(NODES) + 1, "--runtime", "docker", "--no-cluster")
        self.dir.mkdir()
        self.refresh()

    def down(self) -> None:
        for disk in self.own_disks.values():
            disk.detach()
        if not execute(self.fizz, "lab", "down", "--name", self.name, check=False).returncode:
            return
        # A machine under load may need longer to end all processes than one command waits.
        if (RUN_DIR / self.name).exists():
            self.command("down")

    def up_with_own_disks(self) -> None:
        """Only this process and its lab see the mounts."""
        check_call(LIBC.unshare(CLONE_NEWNS))
        execute("mount", "--make-rprivate", "/")
        # The lab's switch must be in the new namespace, too, as it boots the nodes that reboot themselves.
        self.up()
        self.power_off(*NODES)
        for node in NODES:
            self.own_disks[node] = Disk(self.disk(node), self.dir)
        self.boot(*NODES)

    def power_off(self, *nodes: str) -> None:
        """The last part of a clean shutdown, which keeps all that was written."""
        with self.power_switch:
            self.off |= set(nodes)
            self.act("kill", *nodes)
            self.refresh()

    def cut_power(self, *nodes: str) -> None:
        """A node with a disk of its own loses what it has not synced."""
        with self.power_switch:
            disks = [disk for node, disk in self.own_disks.items() if node in nodes and node not in self.off]
            for disk in disks:
                self.journal.action(f": drop the unsynced writes to {disk.mount}")
            for disk in disks:
                disk.cut_power()
            self.power_off(*nodes)
            for disk in disks:
                disk.restore_power()

    def boot(self, *nodes: str) -> None:
        """Also restarts the programs that have ended."""
        with self.power_switch:
            has_booted = self.act("start", *nodes)
            self.refresh()
            if has_booted:
                self.off -= set(nodes)

    def sync_disk(self, node: str) -> None:
        with self.power_switch:
            if node in self.own_disks:
                self.own_disks[node].sync()

    def fill_disk(self, node: str) -> None:
        self.journal.action(f": fill the disk of {node}")
        with self.power_switch:
            self.own_disks[node].fill()

    def free_disk(self, node: str) -> None:
        self.journal.action(f": free the disk of {node}")
        with self.power_switch:
            self.own_disks[node].free()

    def erase_disk(self, node: str) -> None:
        self.journal.action(f"rm -r {self.disk(node)}/*")
        for entry in self.disk(node).iterdir():
            shutil.rmtree(entry) if entry.is_dir() else entry.unlink()

    def keep_logs(self, folder: Path) -> None:
        for log in (RUN_DIR / self.name).glob("*/*.log"):
            shutil.copy(log, folder / f"{log.parent.name}-{log.name}")

    def count_in_logs(self, text: str) -> int:
        return sum(log.read_text(errors="replace").count(text) for log in (RUN_DIR / self.name).glob("*/fizz.log"))

    def refresh(self) -> None:
        self.machines = {it["name"]: it for it in json.loads(self.command("status", "-o", "json"))["nodes"]}

    def disk(self, node: str) -> Path:
        return DATA_DIR / self.name / node

    def address(self, node: str) -> str:
        return self.machines[node]["address"]

    def root(self, node: str) -> Path:
        """The node's own view of the files, including its /proc."""
        return Path(f"/proc/{self.machines[node]['pid']}/root")

    def boot_time(self, node: str) -> int | None:
        """When the node's first process started, in clock ticks, or `None` if the node is off."""
        try:
            return int((self.root(node) / "proc/1/stat").read_text().rpartition(")")[2].split()[19])
        except OSError:
            return None

    def floating_address(self) -> str:
        """An unused address in the nodes' subnet."""
        return self.address(NODES[0]).rpartition(".")[0] + ".200"

    def enter_outside_network(self) -> None:
        """Moves the calling thread, and the threads that it starts, to the outside machine's network."""
        with open(f"/proc/{self.machines[OUTSIDE]['pid']}/ns/net") as namespace:
            check_call(LIBC.setns(namespace.fileno(), CLONE_NEWNET))

    def words_on(self, node: str, *words: object) -> list[str]:
        return [str(word) for word in (self.fizz, "lab", "exec", "--name", self.name, node, "--", *words)]

    def on(self, node: str, *words: object, check: bool = True) -> subprocess.CompletedProcess[str]:
        return execute(*self.words_on(node, *words), check=check)

    def act_on(self, node: str, *words: object) -> bool:
        return self.act("exec", node, "--", *words)

    def act(self, command: str, *words: object) -> bool:
        """Runs a lab command that belongs in the script of a failure. Returns whether it succeeded."""
        self.journal.action(shlex.join(["fizz", "lab", command, *map(str, words)]))
        self.last_act = time.time()
        done = execute(self.fizz, "lab", command, "--name", self.name, *words, check=False)
        if done.returncode:
            self.journal.log(f"`fizz lab {command}` exited with {done.returncode}", done.stderr)
        return done.returncode == 0

    def command(self, command: str, *words: object) -> str:
        return execute(self.fizz, "lab", command, "--name", self.name, *words).stdout


def remove_abandoned_labs(fizz: Path) -> None:
    """Removes the labs of observers that were killed."""
    for lab in RUN_DIR.glob("e2e-observer-*"):
        owner = re.fullmatch(r"e2e-observer-(\d+)-\d+", lab.name)
        if owner and not Path("/proc", owner[1]).exists():
            execute(fizz, "lab", "down", "--name", lab.name, check=False)


def check_call(result: int) -> None:
    if result:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))

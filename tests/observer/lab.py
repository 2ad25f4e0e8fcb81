"""The machines: three nodes, and a fourth machine outside the cluster for the customer, the pager, backups and Git."""

import ctypes
import itertools
import json
import os
import re
import shlex
import shutil
import subprocess
import time
from pathlib import Path

from journal import Journal

NODES = ("a", "b", "c")
OUTSIDE = "d"
RUN_DIR = Path("/run/fizz-lab")
DATA_DIR = Path("/var/lib/fizz-lab")
COMMAND_SECONDS_MAX = 900
CLONE_NEWNS = 0x20000
CLONE_NEWNET = 0x40000000
LIBC = ctypes.CDLL(None, use_errno=True)
NUMBERS = itertools.count()


class LabError(Exception):
    """The lab or one of the observer's tools has failed, which says nothing about the rules."""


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
        self.mounts: list[Path] = []
        self.last_act = 0.0

    def up(self) -> None:
        self.command("up", "--nodes", len(NODES) + 1, "--runtime", "docker", "--no-cluster")
        self.dir.mkdir()
        self.refresh()

    def down(self) -> None:
        for mount in self.mounts:
            execute("umount", "--lazy", mount, check=False)
        if not execute(self.fizz, "lab", "down", "--name", self.name, check=False).returncode:
            return
        # A machine under load may need longer to end all processes than one command waits.
        if (RUN_DIR / self.name).exists():
            self.command("down")

    def up_with_small_disks(self) -> None:
        """Gives each node a file system that can be filled. Only this process and its lab see the mounts."""
        check_call(LIBC.unshare(CLONE_NEWNS))
        execute("mount", "--make-rprivate", "/")
        # The lab's switch must be in the new namespace, too, as it boots the nodes that reboot themselves.
        self.up()
        self.power_off(*NODES)
        for node in NODES:
            image = self.dir / f"{node}.ext4"
            execute("mkfs.ext4", "-q", "-m", "0", image, "4G")
            execute("mount", "-o", "loop,noinit_itable", image, self.disk(node))
            self.mounts.append(self.disk(node))
        self.boot(*NODES)

    def power_off(self, *nodes: str) -> None:
        self.off |= set(nodes)
        self.act("kill", *nodes)
        self.refresh()

    def boot(self, *nodes: str) -> None:
        """Also restarts the programs that have ended. Another fault may cut the power meanwhile, so this may fail."""
        has_booted = self.act("start", *nodes)
        self.refresh()
        if has_booted:
            self.off -= set(nodes)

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


def execute(*words: object, check: bool = True) -> subprocess.CompletedProcess[str]:
    command = [str(word) for word in words]
    # In a session of its own, so that a second Ctrl-C does not interrupt `lab down`.
    options = {"stdin": subprocess.DEVNULL, "timeout": COMMAND_SECONDS_MAX, "start_new_session": True}
    done = subprocess.run(command, capture_output=True, text=True, **options)
    if check and done.returncode:
        raise LabError(f"{shlex.join(command)}: {done.stderr or done.stdout}")
    return done


def check_call(result: int) -> None:
    if result:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))

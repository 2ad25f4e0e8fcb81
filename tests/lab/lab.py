"""The machines of a `fizz lab`, for the observer, the walk-throughs, the comparisons and the benches.

A script adds this folder to `sys.path` before it imports from it.
"""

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
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any

from disks import Disk
from journal import Journal
from programs import COMMAND_SECONDS_MAX, LabError, execute
from unix_http import UnixHttp

# The machines that `Lab.up` boots. The one outside the cluster is for customers, pagers, backups and Git.
NODES = ("a", "b", "c")
OUTSIDE = "d"
RUN_DIR = Path("/run/fizz-lab")
KILL_ATTEMPTS_MAX = 3
DATA_DIR = Path("/var/lib/fizz-lab")
CLONE_NEWNS = 0x20000
CLONE_NEWNET = 0x40000000
LIBC = ctypes.CDLL(None, use_errno=True)
NUMBERS = itertools.count()


class Lab:
    command_seconds_max: float | None = COMMAND_SECONDS_MAX

    def __init__(self, fizz: Path, journal: Journal | None = None, name: str | None = None) -> None:
        """The journal gets the faults and the other actions that belong in the script of a failure."""
        self.fizz = fizz
        self.journal = journal or Journal(Path(os.devnull), "lab")
        self.name = name or temporary_name("lab")
        # On the outside machine's disk, so that it is deleted with the lab.
        self.dir = self.disk(OUTSIDE) / "files"
        # The entries of `fizz lab status` at the last `refresh`.
        self.machines: dict[str, dict] = {}
        self.off: set[str] = set()
        # A node without its cable runs, but is on no network.
        self.unplugged: set[str] = set()
        self.own_disks: dict[str, Disk] = {}
        # Two faults at once must not boot a node whose disk is being exchanged.
        self.power_switch = threading.RLock()
        self.last_act = 0.0

    def start(self, count: int, runtime: str, *flags: object) -> None:
        """Boots so many nodes, from `a` on. They form a cluster, unless the flags have `--no-cluster`."""
        self.command("up", "--nodes", count, "--runtime", runtime, *flags)
        self.refresh()

    def up(self) -> None:
        """Boots `NODES` and `OUTSIDE` with Docker, and without a cluster."""
        self.start(len(NODES) + 1, "docker", "--no-cluster")
        self.dir.mkdir()

    def down(self) -> None:
        for disk in self.own_disks.values():
            disk.detach()
        if not self.execute(*self.words("down"), check=False).returncode:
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
            # On a busy machine, the kernel can take longer to end a process than the lab waits.
            for _ in range(KILL_ATTEMPTS_MAX):
                if self.act("kill", *nodes):
                    break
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

    def frozen_disk(self, node: str) -> AbstractContextManager:
        self.journal.action(f": freeze the disk of {node} for a while")
        self.last_act = time.time()
        return self.own_disks[node].frozen()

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

    def machine(self, node: str) -> dict:
        """A node's current entry in `fizz lab status`."""
        self.refresh()
        return self.machines[node]

    def disk(self, node: str) -> Path:
        return DATA_DIR / self.name / node

    def address(self, node: str) -> str:
        return self.machines[node]["address"]

    def root(self, node: str) -> Path:
        """The node's own view of the files, including its /proc."""
        return Path(f"/proc/{self.machines[node]['pid']}/root")

    def network(self, node: str) -> str:
        """The path of the node's network namespace."""
        return f"/proc/{self.machines[node]['pid']}/ns/net"

    def daemon_socket(self, node: str) -> Path:
        return RUN_DIR / self.name / node / "fizz.sock"

    def engine_socket(self, node: str) -> Path:
        return RUN_DIR / self.name / node / "runtime.sock"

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
        with open(self.network(OUTSIDE)) as namespace:
            check_call(LIBC.setns(namespace.fileno(), CLONE_NEWNET))

    def request(
        self, node: str, path: str, method: str = "GET", body: object = None, connection: UnixHttp | None = None
    ) -> Any:
        """Sends a request to a node's daemon. Returns the response's JSON document, or else its text."""
        connection = connection or UnixHttp(self.daemon_socket(node))
        if body is None:
            connection.request(method, path)
        else:
            connection.request(method, path, json.dumps(body), {"Content-Type": "application/json"})
        response = connection.getresponse()
        text = response.read().decode()
        if not 200 <= response.status < 300:
            raise LabError(f"{node} {method} {path}: {response.status} {text[:300]}")
        is_json = response.getheader("content-type", "").startswith("application/json")
        return json.loads(text) if is_json else text

    def client(self, node: str, *words: object) -> str:
        """Runs `fizz` outside the lab, connected to a node's daemon. Returns its output."""
        return self.execute(self.fizz, "--host", f"unix://{self.daemon_socket(node)}", *words).stdout

    def words_on(self, node: str, *words: object) -> list[str]:
        return self.words("exec", node, "--", *words)

    def on(self, node: str, *words: object, check: bool = True) -> subprocess.CompletedProcess[str]:
        return self.execute(*self.words_on(node, *words), check=check)

    def output(self, node: str, *words: object) -> str:
        return self.on(node, *words).stdout

    def act_on(self, node: str, *words: object) -> bool:
        return self.act("exec", node, "--", *words)

    def act(self, command: str, *words: object) -> bool:
        """Runs a lab command that belongs in the script of a failure. Returns whether it succeeded."""
        self.journal.action(shlex.join(["fizz", "lab", command, *map(str, words)]))
        self.last_act = time.time()
        done = self.execute(*self.words(command, *words), check=False)
        if done.returncode:
            self.journal.log(f"`fizz lab {command}` exited with {done.returncode}", done.stderr)
        return done.returncode == 0

    def command(self, command: str, *words: object) -> str:
        """Runs a command of `fizz lab`, and returns its output."""
        return self.execute(*self.words(command, *words)).stdout

    def words(self, command: str, *words: object) -> list[str]:
        return [str(word) for word in (self.fizz, "lab", command, "--name", self.name, *words)]

    def execute(self, *words: object, check: bool = True) -> subprocess.CompletedProcess[str]:
        return execute(*words, check=check, timeout=self.command_seconds_max)


def temporary_name(kind: str) -> str:
    """tests/run.sh removes labs with such a name once their process is gone."""
    return f"e2e-{kind}-{os.getpid()}-{next(NUMBERS)}"


def remove_abandoned_labs(fizz: Path) -> None:
    """Removes the labs that have the default name, if their process was killed."""
    for lab in RUN_DIR.glob("e2e-lab-*"):
        owner = re.fullmatch(r"e2e-lab-(\d+)-\d+", lab.name)
        if owner and not Path("/proc", owner[1]).exists():
            execute(fizz, "lab", "down", "--name", lab.name, check=False)


def check_call(result: int) -> None:
    if result:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))

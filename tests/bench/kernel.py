"""The one kernel that all nodes of a large lab share: its limits, and what the lab uses of it."""

import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path


def limits_for(containers: int) -> dict[str, int]:
    """The limits that apply to all namespaces together. The values allow for a pause container beside each container."""
    limits = {
        # A shim has about 12 threads, and dockerd may have one for each container.
        "kernel/pid_max": 64 * containers,
        "kernel/threads-max": 64 * containers,
        # runc creates a session keyring for each container.
        "kernel/keys/root_maxkeys": 8 * containers,
        "kernel/keys/root_maxbytes": 1024 * containers,
        # With cgroup version 2, a shim watches its container's memory events.
        "fs/inotify/max_user_instances": 8 * containers,
        "fs/inotify/max_user_watches": 32 * containers,
        # A bridge copies a broadcast to each port, and all copies wait in one queue.
        "net/core/netdev_max_backlog": 16 * containers,
    }
    # Each node may have a neighbour entry for each container of the cluster.
    for family in ("ipv4", "ipv6"):
        limits[f"net/{family}/neigh/default/gc_thresh2"] = 32 * containers
        limits[f"net/{family}/neigh/default/gc_thresh3"] = 64 * containers
    return limits


@contextmanager
def raised_limits(containers: int) -> Iterator[None]:
    """Raises the limits that are too low for so many containers, and restores them at the end."""
    with ExitStack() as stack:
        for name, needed in limits_for(containers).items():
            file = Path("/proc/sys") / name
            if file.exists() and (current := int(file.read_text())) < needed:
                file.write_text(str(needed))
                stack.callback(file.write_text, str(current))
                print(f"{name.replace('/', '.')} is raised from {current} to {needed} for this run", flush=True)
        yield


def available_mb() -> float:
    lines = Path("/proc/meminfo").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("MemAvailable:")) * 1024 / 1e6


def machine_cpu_seconds() -> float:
    """The time for which the machine's cores have been busy, including the kernel's own threads."""
    user, nice, system, _, _, interrupts, soft_interrupts = map(int, Path("/proc/stat").read_text().split()[1:8])
    return (user + nice + system + interrupts + soft_interrupts) / os.sysconf("SC_CLK_TCK")


def lab_cpu_seconds(lab: str) -> float:
    """The CPU time of all processes of a lab's nodes, including those that have ended."""
    root = next(it for it in (Path("/sys/fs/cgroup/unified"), Path("/sys/fs/cgroup")) if (it / "cgroup.procs").exists())
    fields = (root / "fizz-lab" / lab / "cpu.stat").read_text().split()
    return int(fields[fields.index("usage_usec") + 1]) / 1e6


def descendants(ancestors: list[int]) -> dict[int, str]:
    """The processes below these, each with the name of its program, and for Fizz with the subcommand."""
    children: dict[int, list[tuple[int, str]]] = {}
    for process in Path("/proc").glob("[0-9]*"):
        try:
            parent = int((process / "stat").read_text().rsplit(")", 1)[1].split()[1])
            words = os.fsdecode((process / "cmdline").read_bytes()).split("\0")
        except (FileNotFoundError, ProcessLookupError):
            continue  # The process has ended.
        if program := Path(words[0]).name:
            name = f"fizz {words[1]}" if program == "fizz" else program
            children.setdefault(parent, []).append((int(process.name), name))
    found, parents = {}, list(ancestors)
    while parents:
        for pid, program in children.get(parents.pop(), []):
            found[pid] = program
            parents.append(pid)
    return found

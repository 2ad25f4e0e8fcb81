"""What a process uses, as the kernel reports it."""

import time
from pathlib import Path


def cpu_seconds(pid: int) -> float:
    """Reads the clock that clock_getcpuclockid(3) returns. The times in /proc are too coarse for an idle process."""
    return time.clock_gettime(~pid << 3 | 2)


def anonymous_mb(pid: int) -> float:
    return status_field(Path(f"/proc/{pid}"), "RssAnon") * 1024 / 1e6


def status_field(task: Path, name: str) -> int:
    lines = (task / "status").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith(f"{name}:"))

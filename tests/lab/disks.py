"""A file system of its own for each node. It can be filled, and a power cut loses what was not synced to it."""

import fcntl
import itertools
import os
import struct
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from programs import LabError, execute

SIZE = "8G"
EXT4_IOC_SHUTDOWN = 0x8004587D
# Neither the data nor the journal is written any more.
NO_LOG_FLUSH = struct.pack("I", 2)
UNSYNCED = b"never synced"


class Disk:
    def __init__(self, mount: Path, images: Path) -> None:
        self.mount = mount
        self.images = (images / f"{mount.name}-{number}.ext4" for number in itertools.count())
        self.image = next(self.images)
        execute("mkfs.ext4", "-q", "-m", "0", "-E", "lazy_journal_init", self.image, SIZE)
        self.attach()

    def attach(self) -> None:
        execute("mount", "-o", "loop,noinit_itable", self.image, self.mount)

    def detach(self) -> None:
        execute("umount", "--lazy", self.mount, check=False)

    def sync(self) -> None:
        execute("sync", "--file-system", self.mount)

    def cut_power(self) -> None:
        """Comes before the end of the node's processes, because the kernel syncs the disk when it unmounts their files."""
        directory = os.open(self.mount, os.O_RDONLY)
        try:
            # A full disk has no room for it.
            with suppress(OSError):
                (self.mount / "unsynced").write_bytes(UNSYNCED)
            fcntl.ioctl(directory, EXT4_IOC_SHUTDOWN, NO_LOG_FLUSH)
        finally:
            os.close(directory)

    def restore_power(self) -> None:
        """Mounts a copy, because the other nodes' mount namespaces keep the dead file system and its device open."""
        self.detach()
        dead = self.image
        self.image = next(self.images)
        execute("cp", "--sparse=always", dead, self.image)
        dead.unlink()
        self.attach()
        witness = self.mount / "unsynced"
        if witness.exists() and witness.read_bytes() == UNSYNCED:
            raise LabError(f"the power cut has kept {witness}, although that file was never synced")
        witness.unlink(missing_ok=True)

    @contextmanager
    def frozen(self) -> Iterator[None]:
        """The shell thaws the disk when its input ends, so also if this process is killed."""
        script = 'fsfreeze --freeze "$0" || exit; echo; read -r _; fsfreeze --unfreeze "$0"'
        words = ["sh", "-c", script, str(self.mount)]
        with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True) as shell:
            if not (shell.stdout and shell.stdout.readline()):
                raise LabError(f"can't freeze {self.mount}")
            yield

    def fill(self) -> None:
        with (self.mount / "filler").open("wb") as file:
            for size in (1 << 28, 1 << 20, 1 << 12):
                with suppress(OSError):
                    while True:
                        os.posix_fallocate(file.fileno(), os.fstat(file.fileno()).st_size, size)

    def free(self) -> None:
        (self.mount / "filler").unlink(missing_ok=True)
        # Otherwise a power cut would bring the file back.
        self.sync()

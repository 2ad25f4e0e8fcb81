"""Makes the root file systems of the images, as a lab cannot pull any."""

import io
import re
import shutil
import tarfile
import threading
from pathlib import Path

from programs import execute
from scenario import TRAEFIK_IMAGE

SCRIPTS = ("serve", "tunnel")
# The name of a program's dynamic loader is within this many bytes of its start.
ELF_HEADER_BYTES = 4096


class Images:
    def __init__(self, folder: Path, traefik: Path) -> None:
        self.folder = folder
        self.traefik = traefik
        self.lock = threading.Lock()

    def archive(self, image: str) -> Path:
        """The file for `docker import`, which is made on first use."""
        path = self.folder / f"{image.partition(':')[0]}.tar"
        with self.lock:
            if not path.exists():
                with tarfile.open(path, "w", dereference=True) as archive:
                    add_busybox(archive)
                    if image == TRAEFIK_IMAGE:
                        add_program(archive, self.traefik, "bin/traefik")
        return path


def add_busybox(archive: tarfile.TarFile) -> None:
    busybox = shutil.which("busybox")
    archive.add(busybox, "bin/busybox")
    for applet in sorted(set(execute(busybox, "--list").stdout.split()) - {"busybox"}):
        link = tarfile.TarInfo(f"bin/{applet}")
        link.type = tarfile.SYMTYPE
        link.linkname = "busybox"
        archive.addfile(link)
    for name in SCRIPTS:
        text = Path(__file__).with_name(f"{name}.sh").read_bytes()
        script = tarfile.TarInfo(f"bin/{name}")
        script.size = len(text)
        script.mode = 0o755
        archive.addfile(script, io.BytesIO(text))


def add_program(archive: tarfile.TarFile, program: Path, name: str) -> None:
    """Also adds its libraries and its loader, which `ldd` omits for a program without libraries."""
    archive.add(program, name)
    with program.open("rb") as file:
        loaders = re.findall(r"/lib\w*/ld-[\w.-]+", file.read(ELF_HEADER_BYTES).decode("latin-1"))
    libraries = re.findall(r"=> (/\S+)", execute("ldd", program, check=False).stdout)
    for path in loaders + libraries:
        archive.add(path, path.lstrip("/"))

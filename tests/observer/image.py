"""The application's image, made of this machine's programs and the scripts in app/."""

import io
import re
import shutil
import tarfile
from pathlib import Path

from lab import Lab
from programs import LabError, execute

IMAGE = "shop:1"
APPLETS = "cat chown cp ls mkdir mv rm sh sleep su sync touch true wc wget".split()
POSTGRES_PROGRAMS = "initdb pg_ctl pg_dump pg_dumpall pg_isready postgres psql".split()
FILES = {
    "etc/passwd": "root:x:0:0::/:/bin/sh\npostgres:x:999:999::/:/bin/sh\n",
    "etc/group": "root:x:0:\npostgres:x:999:\n",
}


def build_image(lab: Lab, node: str, database: str) -> None:
    """Creates the image on a node, and saves it for `load_image`."""
    programs, data = postgres_files() if database == "postgres" else ([find_program("sqlite3")], [])
    libraries = {Path(path) for path in re.findall(r"(/\S+) \(0x", execute("ldd", *programs).stdout)}
    with tarfile.open(lab.dir / "root.tar", "w", dereference=True) as archive:
        archive.add(Path(__file__).parent / "app", "app")
        for path in [*programs, *libraries, *data]:
            archive.add(path)
        add_base(archive, FILES)
    import_image(lab, node, database, IMAGE)
    lab.on(node, "docker", "save", "--output", lab.dir / "image.tar", IMAGE)


def add_base(archive: tarfile.TarFile, files: dict[str, str]) -> None:
    """Adds busybox, /tmp, and files with these texts."""
    archive.add(find_program("busybox"), "bin/busybox")
    for name in APPLETS:
        archive.addfile(entry(f"bin/{name}", type=tarfile.SYMTYPE, linkname="busybox"))
    archive.addfile(entry("tmp", type=tarfile.DIRTYPE, mode=0o1777))
    for name, text in files.items():
        archive.addfile(entry(name, size=len(text)), io.BytesIO(text.encode()))


def import_image(lab: Lab, node: str, database: str, name: str) -> None:
    """Each import has an id of its own, which no other node has."""
    programs = postgres_files()[0][0].parent if database == "postgres" else find_program("sqlite3").parent
    environment = f"ENV PATH=/bin:{programs} DATABASE={database} TZ=UTC"
    lab.on(node, "docker", "import", "--change", environment, lab.dir / "root.tar", name)
    lab.sync_disk(node)


def load_image(lab: Lab, node: str) -> None:
    """Docker does not sync the files of an image, so a power cut could otherwise leave them empty."""
    lab.on(node, "docker", "load", "--input", lab.dir / "image.tar")
    lab.sync_disk(node)


def postgres_files() -> tuple[list[Path], list[Path]]:
    """The programs and the data files of the newest installed PostgreSQL."""
    versions = sorted(Path("/usr/lib/postgresql").glob("*/bin/postgres"))
    if not versions:
        raise LabError("PostgreSQL is missing; install the package postgresql")
    home = versions[-1].parent.parent
    programs = [home / "bin" / name for name in POSTGRES_PROGRAMS] + [home / "lib/plpgsql.so", home / "lib/dict_snowball.so"]
    share = Path("/usr/share/postgresql", home.name)
    return programs, [path for path in share.iterdir() if path.name != "man"] + [Path("/usr/share/zoneinfo/UTC")]


def find_program(name: str) -> Path:
    path = shutil.which(name)
    if path is None:
        raise LabError(f"`{name}` is missing; tests/run.sh installs it")
    return Path(path)


def entry(name: str, **fields: object) -> tarfile.TarInfo:
    info = tarfile.TarInfo(name)
    for field, value in fields.items():
        setattr(info, field, value)
    return info

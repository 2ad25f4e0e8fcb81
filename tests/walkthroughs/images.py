"""Stand-ins for the images that the pages name, made of busybox, PostgreSQL, Python and the scripts in programs/."""

import io
import os
import re
import shlex
import tarfile
from pathlib import Path

from image import FILES, entry, find_program
from lab import execute
from machines import Machines

PROGRAMS = Path(__file__).parent / "programs"
POSTGRES_PROGRAMS = "initdb pg_ctl pg_dump pg_dumpall pg_isready pg_resetwal postgres psql".split()
POSTGRES_MODULES = "lib/plpgsql.so lib/dict_snowball.so".split()
POSTGRES_DATA = "*.sql *.txt *.bki *.sample extension timezonesets tsearch_data zoneinfo/UTC".split()
# PGDATA and VOLUME of the official images.
POSTGRES_PATHS = {
    "17": ("/var/lib/postgresql/data", "/var/lib/postgresql/data"),
    "18": ("/var/lib/postgresql/18/docker", "/var/lib/postgresql"),
}
# A lab can't reach PyPI, so the stand-in for Python's image has the wheels that the pages install.
PYTHON_PACKAGES = ("flask", "gunicorn", "alembic", "psycopg[binary]")
# Wheels expect these on every system.
WHEEL_LIBRARIES = ("libdl.so.2", "libm.so.6", "libpthread.so.0", "libresolv.so.2", "librt.so.1")


def create_image(machines: Machines, node: str, image: str) -> None:
    files, instructions = recipe(machines, image)
    archive = machines.disk(node) / "root.tar"
    write_archive(archive, files)
    changes = " ".join(f"--change {shlex.quote(instruction)}" for instruction in instructions)
    machines.shell(node, f"docker import {changes} {archive} {image}")


def recipe(machines: Machines, image: str) -> tuple[list[Path], list[str]]:
    """The files that an image has besides busybox and programs/, and its Dockerfile instructions."""
    match image.split(":"):
        case ["busybox", "latest"]:
            return [], ["ENV PATH=/bin", 'CMD ["sh"]']
        case ["nginx", "alpine"]:
            return [], ["ENV PATH=/programs:/bin", "EXPOSE 80", 'CMD ["web"]']
        case ["postgres", version]:
            prefix = machines.tools.prefix(f"postgresql-{version}")
            programs = [prefix / "bin" / name for name in POSTGRES_PROGRAMS]
            files = with_libraries(programs + [prefix / name for name in POSTGRES_MODULES])
            files += [path for pattern in POSTGRES_DATA for path in (prefix / "share").glob(pattern)]
            data, volume = POSTGRES_PATHS[version]
            environment = f"ENV PATH=/programs:/bin:{prefix}/bin PGDATA={data} TZ=UTC"
            return files, [environment, f"VOLUME {volume}", "EXPOSE 5432", 'CMD ["database"]']
        case ["shop/app", version]:
            prefix = machines.tools.prefix("postgresql-17")
            login = "ENV PGHOST=db PGUSER=postgres PGPASSWORD=example"
            environment = f"ENV PATH=/programs:/bin:{prefix}/bin VERSION={version}"
            return with_libraries([prefix / "bin/psql"]), [environment, login, 'CMD ["web"]']
        case ["python", "3.13-slim"]:
            return python_recipe(machines.tools.prefix("python-3.13"))
    raise AssertionError(f"there is no stand-in for the image {image}")


def python_recipe(prefix: Path) -> tuple[list[Path], list[str]]:
    python, modules, wheels = prefix / "bin/python3.13", prefix / "lib/python3.13", prefix / "wheels"
    execute(python, "-m", "pip", "download", "--only-binary", ":all:", "--dest", wheels, *PYTHON_PACKAGES)
    files = with_libraries([python, prefix / "bin/python", *modules.glob("lib-dynload/*.so")])
    system = next(file.parent for file in files if file.name == "libc.so.6")
    files += [system / name for name in WHEEL_LIBRARIES if system / name not in files]
    # The folder `config-…` has only what compiles extensions.
    files += [path for path in modules.iterdir() if not path.name.startswith(("config-", "lib-dynload"))]
    environment = f"ENV PATH={prefix}/bin:/bin PIP_NO_INDEX=1 PIP_FIND_LINKS={wheels}"
    return [*files, prefix / "bin/pip", wheels], [environment, 'CMD ["python"]']


def with_libraries(programs: list[Path]) -> list[Path]:
    libraries = re.findall(r"(/\S+) \(0x", execute("ldd", *programs).stdout)
    return programs + sorted({Path(os.path.normpath(path)) for path in libraries})


def write_archive(path: Path, files: list[Path]) -> None:
    busybox = find_program("busybox")
    with tarfile.open(path, "w", dereference=True) as archive:
        archive.addfile(entry("tmp", type=tarfile.DIRTYPE, mode=0o1777))
        archive.add(PROGRAMS, "programs")
        archive.add(busybox, "bin/busybox")
        for name in sorted(set(execute(busybox, "--list").stdout.split()) - {"busybox"}):
            archive.addfile(entry(f"bin/{name}", type=tarfile.SYMTYPE, linkname="busybox"))
        for file in files:
            archive.add(file)
        for name, text in FILES.items():
            archive.addfile(entry(name, size=len(text)), io.BytesIO(text.encode()))

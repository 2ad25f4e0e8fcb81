"""A lab of one node, on whose engine both Fizz and Docker's own tools run."""

import contextlib
import json
import shutil
import subprocess
import sys
import tarfile
from collections.abc import Iterator
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parent.parent / "lab"))
from lab import Lab, temporary_name
from programs import execute
from unix_http import UnixHttp

IMAGE = "busybox:1"
COMMAND_SECONDS_MAX = 300
ACCOUNTS = {
    "etc/passwd": "root:x:0:0::/root:/bin/sh\napp:x:1000:1000::/home/app:/bin/sh\nnobody:x:65534:65534::/:/bin/false\n",
    "etc/group": "root:x:0:\napp:x:1000:\nnogroup:x:65534:\n",
}


class Machine:
    def __init__(self, fizz: Path) -> None:
        self.lab = Lab(fizz, name=temporary_name("differential"))
        self.lab.command_seconds_max = COMMAND_SECONDS_MAX
        # On the node's disk, so that it is deleted with the lab.
        self.dir = self.lab.disk("a") / "projects"

    def run(self, folder: Path, *words: object, check: bool = True) -> subprocess.CompletedProcess[str]:
        """Runs a command on the node. It may begin with variables."""
        return self.lab.on("a", "env", "-C", folder, f"DOCKER_CONFIG={self.dir}/docker", *words, check=check)

    def request(self, path: str) -> bytes:
        """Reads from Docker's API. The result is empty if the object is gone."""
        connection = UnixHttp(self.lab.engine_socket("a"), COMMAND_SECONDS_MAX)
        with contextlib.closing(connection):
            connection.request("GET", path)
            response = connection.getresponse()
            return b"" if response.status == 404 else response.read()

    def get(self, path: str):
        return json.loads(self.request(path) or "null")

    def import_busybox(self) -> None:
        files = self.dir / "busybox"
        for name in ("bin", "etc", "tmp", "root", "usr/local/bin"):
            (files / name).mkdir(parents=True)
        (files / "tmp").chmod(0o1777)
        shutil.copy(shutil.which("busybox"), files / "bin/busybox")
        for applet in set(execute(files / "bin/busybox", "--list").stdout.split()) - {"busybox"}:
            (files / "bin" / applet).symlink_to("busybox")
        for name, text in ACCOUNTS.items():
            (files / name).write_text(text)
        with tarfile.open(self.dir / "busybox.tar", "w") as archive:
            archive.add(files, ".")
        self.run(self.dir, "docker", "import", "--change", "ENV PATH=/usr/local/bin:/bin", "busybox.tar", IMAGE)
        # On an engine that can run nothing, both tools would fail alike.
        self.run(self.dir, "docker", "run", "--rm", IMAGE, "true")


@contextlib.contextmanager
def start_machine(fizz: Path, in_cluster: bool) -> Iterator[Machine]:
    machine = Machine(fizz)
    try:
        machine.lab.start(1, "docker", *([] if in_cluster else ["--no-cluster"]))
        machine.dir.mkdir()
        machine.import_busybox()
        yield machine
    finally:
        machine.lab.down()

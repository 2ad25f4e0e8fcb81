"""A lab of one node, on whose engine both Fizz and Docker's own tools run."""

import contextlib
import http.client
import itertools
import json
import os
import shlex
import shutil
import socket
import subprocess
import tarfile
from collections.abc import Iterator
from pathlib import Path

IMAGE = "busybox:1"
COMMAND_SECONDS_MAX = 300
ACCOUNTS = {
    "etc/passwd": "root:x:0:0::/root:/bin/sh\napp:x:1000:1000::/home/app:/bin/sh\nnobody:x:65534:65534::/:/bin/false\n",
    "etc/group": "root:x:0:\napp:x:1000:\nnogroup:x:65534:\n",
}
NUMBERS = itertools.count()


class Machine:
    def __init__(self, fizz: Path, name: str) -> None:
        self.fizz = fizz
        self.name = name
        # On the node's disk, so that it is deleted with the lab.
        self.dir = Path("/var/lib/fizz-lab", name, "a", "projects")
        self.socket = f"/run/fizz-lab/{name}/a/runtime.sock"

    def run(self, folder: Path, *words: object, check: bool = True) -> subprocess.CompletedProcess[str]:
        """Runs a command on the node. It may begin with variables."""
        env = ["env", "-C", folder, f"DOCKER_CONFIG={self.dir}/docker"]
        return execute(self.fizz, "lab", "exec", "--name", self.name, "a", "--", *env, *words, check=check)

    def request(self, path: str) -> bytes:
        """Reads from Docker's API. The result is empty if the object is gone."""
        connection = http.client.HTTPConnection("docker")
        connection.sock = socket.socket(socket.AF_UNIX)
        with contextlib.closing(connection):
            connection.sock.connect(self.socket)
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
    # tests/run.sh removes labs with such a name once their process is gone.
    machine = Machine(fizz, f"e2e-differential-{os.getpid()}-{next(NUMBERS)}")
    lab = lambda command, *words: execute(fizz, "lab", command, "--name", machine.name, *words)
    try:
        lab("up", "--nodes", 1, "--runtime", "docker", *([] if in_cluster else ["--no-cluster"]))
        machine.dir.mkdir()
        machine.import_busybox()
        yield machine
    finally:
        lab("down")


def execute(*words: object, check: bool = True) -> subprocess.CompletedProcess[str]:
    command = [str(word) for word in words]
    done = subprocess.run(command, capture_output=True, text=True, stdin=subprocess.DEVNULL, timeout=COMMAND_SECONDS_MAX)
    if check and done.returncode:
        raise RuntimeError(f"{shlex.join(command)}: {done.stderr}{done.stdout}")
    return done

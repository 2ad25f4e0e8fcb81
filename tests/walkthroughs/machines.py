"""The machines of a page: standalone nodes with Docker, and one more that stands in for the internet.

A lab has no way out. Its machines get their own /etc/hosts and their own trusted certificates, so that names such as
s3.example.com lead to the stand-ins.
"""

import json
import os
import shutil
import signal
import string
import time
from collections.abc import Callable
from pathlib import Path

from journal import Journal
from lab import RUN_DIR, Lab, execute, temporary_name
from terminal import run_in_terminal
from tools import Tools

# Beside other tests, a new node takes three minutes to pull the image of PostgreSQL.
WAIT_SECONDS_MAX = 600
# The names that the certificate of the stand-ins is valid for.
HOSTS = ("registry-1.docker.io", "s3.example.com", "acme-v02.api.letsencrypt.org", "git.example.com")
MOUNTS = 'mount --bind "$0/hosts" /etc/hosts && mount --bind "$0/certs" /etc/ssl/certs && exec "$@"'


class Machines(Lab):
    def __init__(self, fizz: Path, work: Path, page: str, tools: Tools) -> None:
        super().__init__(fizz, Journal(work / page / "transcript.log", page), temporary_name("guide"))
        self.work = work
        self.dir = work / page
        self.tools = tools
        self.internet = ""
        # The working directory of the reader's shell on each machine.
        self.folders: dict[str, Path] = {}
        self.variables = {
            "PATH": f"{self.dir}/bin:{os.environ['PATH']}",
            "HOME": f"{self.dir}/home",
            "TERM": "xterm",
            "LANG": "C.UTF-8",
        }
        for name in ("bin", "certs", "home"):
            (self.dir / name).mkdir(parents=True)
        (self.dir / "bin/fizz").symlink_to(fizz)
        # The test runs as root, and the real sudo would drop the variables that select the node's daemons.
        (self.dir / "bin/sudo").write_text('#!/bin/sh\nexec "$@"\n')
        (self.dir / "bin/sudo").chmod(0o755)

    def start_with_internet(self, count: int) -> None:
        """Boots so many nodes, from `a` on, and the machine for the stand-ins."""
        self.internet = string.ascii_lowercase[count]
        (self.dir / "hosts").write_text("127.0.0.1 localhost\n")
        self.create_certificate()
        self.boot_with_mounts("up", "--nodes", count + 1, "--runtime", "docker", "--no-cluster")
        for node in self.machines:
            self.enter_empty_folder(node)

    def boot_with_mounts(self, command: str, *words: object) -> None:
        """Nodes inherit the mounts of the command that boots them. The rest of this machine does not see those."""
        private = ("unshare", "--mount", "--propagation", "private", "sh", "-c", MOUNTS, self.dir)
        execute(*private, *self.words(command, *words))
        self.refresh()

    def create_certificate(self) -> None:
        request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2".split()
        authority = self.dir / "ca.pem"
        execute(*request, "-subj", "/CN=authority", "-keyout", self.dir / "ca.key", "-out", authority)
        names = "subjectAltName=" + ",".join(f"DNS:{host}" for host in HOSTS)
        extensions = ("-addext", names, "-addext", "basicConstraints=CA:FALSE")
        issuer = ("-CA", authority, "-CAkey", self.dir / "ca.key")
        files = ("-keyout", self.dir / "tls.key", "-out", self.dir / "tls.pem")
        execute(*request, "-subj", "/CN=stand-in", *extensions, *issuer, *files)
        self.trust(authority)

    def install_compose(self) -> None:
        plugins = self.dir / "home/.docker/cli-plugins"
        plugins.mkdir(parents=True)
        (plugins / "docker-compose").symlink_to(self.tools.prefix("docker-compose") / "bin/docker-compose")

    def trust(self, certificate: Path) -> None:
        with (self.dir / "certs/ca-certificates.crt").open("a") as bundle:
            bundle.write(certificate.read_text())

    def resolve(self, host: str, address: str) -> None:
        with (self.dir / "hosts").open("a") as hosts:
            hosts.write(f"{address} {host}\n")

    def reinstall(self, node: str) -> None:
        """Makes a node a new machine with an empty disk."""
        self.power_off(node)
        self.erase_disk(node)
        self.boot_with_mounts("start", node)
        self.enter_empty_folder(node)

    def rename(self, node: str, name: str) -> None:
        """Sets `node.name`, and restarts the daemon."""
        settings = next((RUN_DIR / self.name / node).glob("*.yaml"))
        settings.write_text(settings.read_text().replace(f"name: {node}\n", f"name: {name}\n"))
        daemon = self.machines[node]["daemon"]
        os.kill(daemon, signal.SIGTERM)
        wait_until(f"the daemon of {node} has ended", lambda: not Path(f"/proc/{daemon}").exists())
        self.boot_with_mounts("start", node)

    def form_cluster(self, first: str, *others: str) -> None:
        self.shell(first, "fizz init")
        self.join(first, *others)

    def join(self, member: str, *others: str) -> None:
        for node in others:
            self.shell(node, f"fizz join {self.address(member)} --token {self.shell(member, 'fizz token create')}")

    def enter_empty_folder(self, node: str, name: str = "project") -> None:
        self.folders[node] = self.dir / node / name
        shutil.rmtree(self.folders[node], ignore_errors=True)
        self.folders[node].mkdir(parents=True)

    def write(self, node: str, name: str, text: str) -> None:
        (self.folders[node] / name).write_text(text)

    def type(self, node: str, command: str, answers: dict[str, str] | None = None, status: int = 0) -> str:
        """Runs a command as the reader does: in a terminal, in a shell that keeps its working directory."""
        folder = self.dir / "folder"
        actual, output = run_in_terminal(self.shell_words(node, f"{command}\npwd >{folder}"), answers or {})
        self.journal.log(f"{node}$ {command}", output)
        assert actual == status, f"`{command}` on {node}: expected exit status {status}, but got: {actual}\n{output}"
        if status == 0:
            self.folders[node] = Path(folder.read_text().strip())
        return output

    def shell(self, node: str, command: str, check: bool = True) -> str:
        """Runs a command of the script, which prepares or checks something. Returns its standard output."""
        done = execute(*self.shell_words(node, command), check=False)
        self.journal.log(f"({node}: {command})", done.stdout + done.stderr)
        assert not (check and done.returncode), f"`{command}` on {node} failed:\n{done.stdout}{done.stderr}"
        return done.stdout.strip()

    def ask(self, node: str, command: str):
        return json.loads(self.shell(node, f"fizz {command} -o json"))

    def shell_words(self, node: str, script: str) -> list[str]:
        variables = [f"{name}={value}" for name, value in self.variables.items()]
        shell = ("env", "-C", self.folders[node], "bash", "-e", "-o", "pipefail", "-c", script)
        return ["env", "-i", *variables, *self.words_on(node, *shell)]


def wait_until(state: str, is_reached: Callable[[], object]) -> None:
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while not is_reached():
        assert time.monotonic() < deadline, f"timed out waiting until {state}"
        time.sleep(0.5)

"""A lab that runs a web service, and clients that count the requests that fail: what several benches share.

Run as a program, this is the clients' side: `service_lab.py PORT close|keep-alive ADDRESS...`.
"""

import http.client
import json
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parent.parent / "lab"))
from lab import Lab
from programs import execute

CLIENTS = 4
REQUEST_TIMEOUT = 10.0
WAIT_TIMEOUT = 1800.0
PROJECT = "busy"


class ServiceLab(Lab):
    """A cluster with Docker and the service's image. It boots with one program and runs commands with another."""

    # A bench measures how long a command takes.
    command_seconds_max = None

    def __init__(self, name: str, nodes: int, daemon: Path, cli: Path) -> None:
        super().__init__(daemon.resolve(), name=name)
        self.nodes = nodes
        self.cli = cli.resolve()
        self.dir = Path(tempfile.mkdtemp(prefix=f"fizz-{name}-"))
        self.names: list[str] = []

    def boot_cluster(self, runtime: str) -> None:
        self.start(self.nodes, runtime)
        self.names = [node["name"] for node in self.json("nodes")]

    def up(self) -> None:
        self.boot_cluster("docker")
        # Each import would give the image another id, so the other nodes load a copy.
        saved = self.dir / "saved.tar"
        self.output("a", "docker", "import", "--change", "ENV PATH=/bin", self.image(), "busy:1")
        self.output("a", "docker", "save", "--output", saved, "busy:1")
        for node in self.names:
            if node != "a":
                self.output(node, "docker", "load", "--input", saved)

    def down(self) -> None:
        super().down()
        shutil.rmtree(self.dir)

    def deploy(self, keys: dict) -> None:
        """Deploys a web server with a replica on each node and these further keys, and waits for it."""
        service = {
            "image": "busy:1",
            "command": ["httpd", "-f", "-p", "80", "-h", "/www"],
            "pull_policy": "never",
            "healthcheck": {"test": ["CMD", "true"], "interval": "1s"},
            "deploy": {"replicas": self.nodes, "placement": {"max_replicas_per_node": 1}},
        }
        self.must("-p", PROJECT, "up", "-f", self.compose_file(PROJECT, {"web": service | keys}), "--wait")

    def compose_file(self, project: str, services: dict, **sections: object) -> Path:
        file = self.dir / f"{project}.yaml"
        file.write_text(json.dumps({"services": services} | sections))
        return file

    def image(self) -> Path:
        root = self.dir / "image"
        for folder in ("bin", "tmp", "www"):
            (root / folder).mkdir(parents=True)
        busybox = shutil.which("busybox")
        if busybox is None:
            raise RuntimeError("busybox is missing: install busybox-static")
        shutil.copy(busybox, root / "bin")
        for name in ("date", "false", "httpd", "sh", "sleep", "tail", "test", "true", "wget"):
            (root / "bin" / name).symlink_to("busybox")
        (root / "www/index.html").write_text("served\n")
        archive = root.with_suffix(".tar")
        run(["tar", "-C", root, "-cf", archive, "."])
        return archive

    def must(self, *words: object) -> str:
        """Runs `fizz` on node a, and returns its output."""
        return self.output("a", self.cli, *words)

    def attempt(self, *words: object, stdin: str = "") -> subprocess.CompletedProcess[str]:
        """Like `must`, but a failure is a result."""
        command = self.words_on("a", self.cli, *words)
        return subprocess.run(command, capture_output=True, text=True, input=stdin, check=False)

    def json(self, *words: object) -> list[dict]:
        return json.loads(self.must(*words, "-o", "json"))

    def addresses(self) -> list[str]:
        return [node["address"].rsplit(":", 1)[0] for node in self.json("nodes")]

    def upgrade_status(self) -> dict:
        """From the first node that answers; one may be between two programs."""
        for node in self.names[:3]:
            try:
                return json.loads(self.output(node, self.cli, "cluster", "upgrade", "status", "-o", "json"))
            except RuntimeError:
                pass
        return {"state": "unknown", "nodes": []}

    def upgrade(self, program: Path, expected: str) -> dict:
        """Starts an upgrade, and returns its status once it is in the expected state."""
        self.must("cluster", "upgrade", "--file", program)
        wait_until(f"the upgrade is {expected}", lambda: self.upgrade_status()["state"] == expected)
        return self.upgrade_status()


@contextmanager
def running_lab(name: str, nodes: int, binary: Path, runtime: str = "docker") -> Iterator[ServiceLab]:
    """A lab that is removed at the end. With Docker, its nodes have the image."""
    lab = ServiceLab(name, nodes, binary, binary)
    try:
        if runtime == "docker":
            lab.up()
        else:
            lab.boot_cluster(runtime)
        yield lab
    finally:
        lab.down()


def idle_service(keys: dict | None = None, script: str = "") -> dict:
    """A service with these further keys that runs a script, and then sleeps until it is stopped."""
    command = ["sh", "-c", f"trap 'exit 0' TERM; {script}\nsleep 1000000 & wait"]
    return {"image": "busy:1", "command": command} | (keys or {})


def report_figure(figure: str, goal: str, is_met: bool) -> bool:
    """Prints a figure with its goal, and returns whether that is met."""
    print(f"{figure} (goal: {goal}){'' if is_met else ' MISSED'}", flush=True)
    return is_met


class Clients:
    """Clients on node a that request the addresses in turn, with a new connection each time unless `keep_alive`."""

    def __init__(self, lab: ServiceLab, port: int, addresses: list[str], keep_alive: bool = False) -> None:
        mode = "keep-alive" if keep_alive else "close"
        words = lab.words_on("a", sys.executable, Path(__file__).resolve(), port, mode, *addresses)
        self.process = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def counts(self) -> dict:
        """`requests`, `connections`, `failures`, the first `reasons` of those, and the `slowest` request in seconds."""
        assert self.process.stdout is not None
        print(file=self.process.stdin, flush=True)
        return json.loads(self.process.stdout.readline())

    def stop_after(self, requests: int) -> dict:
        """Lets the clients go on until they have made so many requests, and returns the last counts."""
        wait_until(f"{requests} requests are made", lambda: requests <= self.counts()["requests"])
        return self.stop()

    def stop(self) -> dict:
        """Returns the last counts."""
        return json.loads(self.process.communicate()[0])


class KeptConnection(http.client.HTTPConnection):
    """A connection that is opened again only after a failure or `Connection: close`. It retries no request."""

    opened = 0

    def connect(self) -> None:
        self.opened += 1
        super().connect()

    def get(self) -> str | None:
        """Why a request failed, or `None`."""
        try:
            self.request("GET", "/", headers={"Host": "busy.test"})
            response = self.getresponse()
            body = response.read()
            return None if (response.status, body) == (200, b"served\n") else f"responded {response.status} {body!r}"
        except (OSError, http.client.HTTPException) as error:
            self.close()
            return repr(error)


def make_requests(port: int, addresses: list[str], keep_alive: bool) -> None:
    """Prints the counts for each line of input, and once more after the input and the last request have ended."""
    over, made, failed, slowest = threading.Event(), [0] * CLIENTS, [], [0.0] * CLIENTS
    kept = {
        (number, address): KeptConnection(address, port, REQUEST_TIMEOUT)
        for number in range(CLIENTS)
        for address in addresses
    }

    def client(number: int) -> None:
        while not over.is_set():
            address = addresses[(made[number] + number) % len(addresses)]
            started = time.monotonic()
            reason = kept[number, address].get() if keep_alive else get(address, port)
            slowest[number] = max(slowest[number], time.monotonic() - started)
            made[number] += 1
            if reason:
                failed.append(f"{address}: {reason}")

    def report() -> None:
        counts = {"requests": sum(made), "failures": len(failed), "reasons": failed[:20], "slowest": max(slowest)}
        counts["connections"] = sum(connection.opened for connection in kept.values()) if keep_alive else sum(made)
        print(json.dumps(counts), flush=True)

    threads = [threading.Thread(target=client, args=(number,)) for number in range(CLIENTS)]
    for thread in threads:
        thread.start()
    for _ in sys.stdin:
        report()
    over.set()
    for thread in threads:
        thread.join()
    report()


def get(address: str, port: int) -> str | None:
    """Why a request failed, or `None`."""
    try:
        with socket.create_connection((address, port), REQUEST_TIMEOUT) as connection:
            connection.sendall(b"GET / HTTP/1.1\r\nHost: busy.test\r\nConnection: close\r\n\r\n")
            response = b""
            while part := connection.recv(4096):
                response += part
            return None if b" 200 " in response and response.endswith(b"served\n") else f"responded {response!r}"
    except OSError as error:
        return str(error)


def wait_until(state: str, is_reached: Callable[[], bool]) -> None:
    deadline = time.monotonic() + WAIT_TIMEOUT
    while not is_reached():
        if deadline < time.monotonic():
            raise RuntimeError(f"timed out waiting until {state}")
        time.sleep(1)


def run(words: list[object]) -> str:
    return execute(*words, timeout=None).stdout


if __name__ == "__main__":
    make_requests(int(sys.argv[1]), sys.argv[3:], sys.argv[2] == "keep-alive")

"""A TLS client in a lab that finds when each node begins to serve a new certificate, for `certificates.py`.

Run as a program, this is the client's side: `handshakes.py PEBBLE_LOG ROOT_PEM ADDRESS...`.
"""

import json
import socket
import ssl
import subprocess
import sys
import time
from pathlib import Path

sys.dont_write_bytecode = True
from service_lab import REQUEST_TIMEOUT, ServiceLab

PAUSE_SECONDS = 0.01
WATCH_SECONDS_MAX = 60.0


class Handshakes:
    """The client, on node a. To save processor time, it makes no handshake until Pebble logs a new certificate."""

    def __init__(self, lab: ServiceLab, log: Path, root: Path, addresses: list[str]) -> None:
        words = lab.words_on("a", sys.executable, Path(__file__).resolve(), log, root, *addresses)
        self.process = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def watch(self, host: str) -> None:
        """Returns once the client waits for the certificate of this host."""
        print(host, file=self.process.stdin, flush=True)
        self.process.stdout.readline()

    def result(self) -> tuple[float, list[float]]:
        """When the certificate was issued, and when each node first served it, by `time.monotonic`."""
        line = self.process.stdout.readline()
        if not line:
            raise RuntimeError("the TLS client has failed")
        issued, served = json.loads(line)
        return issued, served

    def stop(self) -> None:
        self.process.communicate()


def watch_hosts(log: Path, root: Path, addresses: list[str]) -> None:
    """For each host in the input, prints an empty line at once, and the times when all nodes serve its certificate."""
    context = ssl.create_default_context(cafile=root)
    for host in map(str.strip, sys.stdin):
        deadline, offset = time.monotonic() + WATCH_SECONDS_MAX, log.stat().st_size
        print(flush=True)
        while b"Issued certificate" not in read_from(log, offset):
            pause(deadline, f"Pebble has issued no certificate for {host}")
        issued = time.monotonic()
        served: dict[str, float] = {}
        while pending := [address for address in addresses if address not in served]:
            for address in pending:
                if serves(context, address, host):
                    served[address] = time.monotonic()
            pause(deadline, f"{pending} do not serve the certificate of {host}")
        print(json.dumps([issued, list(served.values())]), flush=True)


def serves(context: ssl.SSLContext, address: str, host: str) -> bool:
    """Whether a handshake succeeds, with a certificate that is trusted and valid for the host."""
    try:
        with socket.create_connection((address, 443), REQUEST_TIMEOUT) as connection:
            context.wrap_socket(connection, server_hostname=host).close()
            return True
    except OSError:
        return False


def read_from(file: Path, offset: int) -> bytes:
    with file.open("rb") as stream:
        stream.seek(offset)
        return stream.read()


def pause(deadline: float, failure: str) -> None:
    if deadline < time.monotonic():
        sys.exit(failure)
    time.sleep(PAUSE_SECONDS)


if __name__ == "__main__":
    watch_hosts(Path(sys.argv[1]), Path(sys.argv[2]), sys.argv[3:])

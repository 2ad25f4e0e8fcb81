"""HTTP on a Unix socket, for the API of a node's daemon or engine."""

import http.client
import socket
from pathlib import Path

REQUEST_SECONDS_MAX = 30.0


class UnixHttp(http.client.HTTPConnection):
    def __init__(self, path: Path, timeout: float = REQUEST_SECONDS_MAX) -> None:
        super().__init__("fizz", timeout=timeout)
        self.path = str(path)

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(self.timeout)
        self.sock.connect(self.path)

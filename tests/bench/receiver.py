"""A webhook channel of a lab, with a receiver on the loopback interface of each node.

Run as a program, this is the receiver of one node: `receiver.py FILE`. It appends each message to FILE as a line of
JSON, and ends with its node.
"""

import http.server
import json
import socket
import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path

sys.dont_write_bytecode = True
from service_lab import ServiceLab

CHANNEL = "bench"
PORT = 9000


@dataclass
class Message:
    """A notification, with the Unix time of its arrival and the node that sent it."""

    at: float
    node: str
    firing: list[dict]
    resolved: list[dict]

    def mentions(self, subject: str) -> bool:
        return any(alert["subject"] == subject for alert in self.firing + self.resolved)

    def __str__(self) -> str:
        news = [f"{alert['title']} ({alert.get('cause')})" for alert in self.firing]
        news += [f"resolved: {alert['title']}" for alert in self.resolved]
        return f"{time.strftime('%T', time.localtime(self.at))} from {self.node}: {'; '.join(news)}"


class Receiver:
    """Adds the channel to a lab, and collects its messages."""

    def __init__(self, lab: ServiceLab) -> None:
        self.file = lab.dir / "messages.jsonl"
        self.file.touch()
        self.processes = [self.listen_on(lab, node) for node in lab.names]
        added = lab.attempt("notify", "add", CHANNEL, "--type", "webhook", stdin=f"http://127.0.0.1:{PORT}/")
        if added.returncode:
            raise RuntimeError(f"can't add the channel: {added.stderr}")
        # A count of zero messages means something only if messages can arrive.
        lab.must("notify", "test", CHANNEL)
        if not self.file.read_text():
            raise RuntimeError("the test message did not arrive")
        self.file.write_text("")

    def listen_on(self, lab: ServiceLab, node: str) -> subprocess.Popen[bytes]:
        words = lab.words_on(node, sys.executable, Path(__file__).resolve(), self.file)
        process = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE)
        if process.stdout is None or not process.stdout.readline():
            raise RuntimeError(f"the receiver on node {node} did not start")
        return process

    def messages(self) -> list[Message]:
        # The last element is empty, or a line that is being written.
        return [Message(**json.loads(line)) for line in self.file.read_text().split("\n")[:-1]]


class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        data = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["data"]
        message = Message(time.time(), socket.gethostname(), data.get("firing", []), data.get("resolved", []))
        # One write for each line keeps the lines of several nodes apart.
        with open(sys.argv[1], "ab", buffering=0) as file:
            file.write(json.dumps(vars(message)).encode() + b"\n")
        self.send_response_only(204)
        self.end_headers()


if __name__ == "__main__":
    with http.server.HTTPServer(("127.0.0.1", PORT), Handler) as server:
        print("listening", flush=True)
        server.serve_forever(poll_interval=60)

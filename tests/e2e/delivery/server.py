"""Serves the Git repositories of a folder on loopback, and relays `/v2/` to a registry: `server.py FOLDER`.

Files in the folder change its responses:

    NAME.git.down   the repository responds with 503
    limited         the registry responds with 429
    NAME.open       `/NAME.open` responds with 200 instead of 404, for builds that wait

It appends each request to `requests.log`.
"""

import http.client
import os
import subprocess
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

FOLDER = Path(sys.argv[1])
PORT = 8000
REGISTRY_PORT = 5000


class Handler(BaseHTTPRequestHandler):
    def handle_request(self) -> None:
        with (FOLDER / "requests.log").open("a") as log:
            print(self.command, self.path, file=log)
        name = self.path.split("/")[1]
        if name == "v2":
            self.relay()
        elif name.endswith(".open"):
            self.respond(200 if (FOLDER / name).exists() else 404)
        elif (FOLDER / f"{name}.down").exists():
            self.respond(503)
        else:
            self.run_git()

    do_GET = do_HEAD = do_POST = handle_request

    def relay(self) -> None:
        if (FOLDER / "limited").exists():
            return self.respond(429, {"Retry-After": "3600"})
        registry = http.client.HTTPConnection("127.0.0.1", REGISTRY_PORT)
        registry.request(self.command, self.path, headers={"Accept": ", ".join(self.headers.get_all("Accept", []))})
        response = registry.getresponse()
        self.respond(response.status, dict(response.headers), response.read())

    def run_git(self) -> None:
        path, _, query = self.path.partition("?")
        variables = {
            "PATH": os.environ["PATH"],
            "GIT_PROJECT_ROOT": str(FOLDER),
            "GIT_HTTP_EXPORT_ALL": "1",
            "GIT_PROTOCOL": self.headers.get("Git-Protocol", ""),
            "REQUEST_METHOD": self.command,
            "PATH_INFO": path,
            "QUERY_STRING": query,
            "CONTENT_TYPE": self.headers.get("Content-Type", ""),
            "HTTP_CONTENT_ENCODING": self.headers.get("Content-Encoding", ""),
        }
        request = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        output = subprocess.run(["git", "http-backend"], input=request, env=variables, capture_output=True, check=False)
        head, _, body = output.stdout.partition(b"\r\n\r\n")
        headers = dict(line.split(": ", 1) for line in head.decode().splitlines())
        self.respond(int(headers.pop("Status", "200").split()[0]), headers, body)

    def respond(self, status: int, headers: dict[str, str] | None = None, body: bytes = b"") -> None:
        self.send_response_only(status)
        for name, value in ({"Content-Length": str(len(body))} | (headers or {})).items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)


ThreadingHTTPServer(("127.0.0.1", PORT), Handler).serve_forever()

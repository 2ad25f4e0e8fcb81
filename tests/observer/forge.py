"""The forge serves the shop's Git repository on the outside machine, and sends its webhooks."""

import hmac
import http.client
import http.server
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit

from files import write_files
from judge import Judge
from lab import OUTSIDE, Lab
from programs import execute

PORT = 3000
WEBHOOK_SECONDS_MAX = 30
# Git ignores this machine's settings.
ENVIRONMENT = {"PATH": os.environ["PATH"], "GIT_CONFIG_NOSYSTEM": "1", "GIT_CONFIG_GLOBAL": os.devnull}


class Forge:
    def __init__(self, lab: Lab, judge: Judge) -> None:
        self.lab = lab
        self.judge = judge
        self.folder = lab.dir / "forge" / "shop"
        self.url = f"http://{lab.address(OUTSIDE)}:{PORT}/shop"
        self.is_failing = False
        self.folder.mkdir(parents=True)
        self.git("init", "--initial-branch", "main")
        judge.spawn(self.serve)

    def git(self, *words: str) -> str:
        variables = [f"{name}={value}" for name, value in ENVIRONMENT.items()]
        author = ("-c", "user.name=Operator", "-c", "user.email=operator@shop.test")
        return execute("env", "-i", *variables, "git", "-C", self.folder, *author, *words).stdout.strip()

    def push(self, files: dict[str, str], subject: str) -> str:
        """Returns the commit's id."""
        write_files(self.folder, files)
        self.git("add", *files)
        self.git("commit", "--allow-empty", "--message", subject)
        commit = self.git("rev-parse", "HEAD")
        self.lab.journal.action(f": push {commit[:7]}, {subject}")
        return commit

    def send_webhook(self, node: str, url: str, secret: str) -> int | None:
        """Signs it as GitHub does. Returns the response's status, if there is one."""
        body = b'{"ref": "refs/heads/main"}'
        signature = hmac.new(secret.encode(), body, "sha256").hexdigest()
        headers = {"Host": urlsplit(url).netloc, "X-Hub-Signature-256": f"sha256={signature}"}

        def post() -> int | None:
            connection = http.client.HTTPConnection(self.lab.address(node), 80, timeout=WEBHOOK_SECONDS_MAX)
            try:
                connection.request("POST", urlsplit(url).path, body, headers)
                return connection.getresponse().status
            except (OSError, http.client.HTTPException):
                return None
            finally:
                connection.close()

        self.lab.journal.action(f": send the webhook to {node}")
        with ThreadPoolExecutor(1, initializer=self.lab.enter_outside_network) as outside:
            return outside.submit(post).result()

    def serve(self) -> None:
        respond = self.respond

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                respond(self)

            do_POST = do_GET

        self.lab.enter_outside_network()
        with http.server.ThreadingHTTPServer((self.lab.address(OUTSIDE), PORT), Handler) as server:
            server.timeout = 0.5
            # A node may lose power in the middle of a request.
            server.handle_error = lambda *_: None
            while not self.judge.ended.is_set():
                server.handle_request()

    def respond(self, request: http.server.BaseHTTPRequestHandler) -> None:
        path, _, query = request.path.partition("?")
        variables = ENVIRONMENT | {
            "GIT_PROJECT_ROOT": str(self.folder.parent),
            "GIT_HTTP_EXPORT_ALL": "1",
            "GIT_PROTOCOL": request.headers.get("Git-Protocol", ""),
            "REQUEST_METHOD": request.command,
            "PATH_INFO": path,
            "QUERY_STRING": query,
            "CONTENT_TYPE": request.headers.get("Content-Type", ""),
            "HTTP_CONTENT_ENCODING": request.headers.get("Content-Encoding", ""),
        }
        body = request.rfile.read(int(request.headers.get("Content-Length", 0)))
        if self.is_failing:
            output = b"Status: 503\r\n\r\n"
        else:
            output = subprocess.run(["git", "http-backend"], input=body, env=variables, capture_output=True).stdout
        # The output has its own headers, and the end of the connection ends the response.
        request.send_response_only(int(output.split()[1]) if output.startswith(b"Status:") else 200)
        request.flush_headers()
        request.wfile.write(output)

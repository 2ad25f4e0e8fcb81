"""Serves Git repositories with git-http-backend(1).

Run as a program, it serves them over HTTPS: `git_http.py FOLDER ADDRESS CERTIFICATE KEY`.
"""

import http.server
import os
import ssl
import subprocess
import sys
from pathlib import Path

# Git ignores this machine's settings.
ENVIRONMENT = {"PATH": os.environ["PATH"], "GIT_CONFIG_NOSYSTEM": "1", "GIT_CONFIG_GLOBAL": os.devnull}


def read_body(request: http.server.BaseHTTPRequestHandler) -> bytes:
    return request.rfile.read(int(request.headers.get("Content-Length", 0)))


def respond(request: http.server.BaseHTTPRequestHandler, folder: Path) -> None:
    """Answers a request for one of the repositories in a folder."""
    path, _, query = request.path.partition("?")
    variables = ENVIRONMENT | {
        "GIT_PROJECT_ROOT": str(folder),
        "GIT_HTTP_EXPORT_ALL": "1",
        "GIT_PROTOCOL": request.headers.get("Git-Protocol", ""),
        "REQUEST_METHOD": request.command,
        "PATH_INFO": path,
        "QUERY_STRING": query,
        "CONTENT_TYPE": request.headers.get("Content-Type", ""),
        "HTTP_CONTENT_ENCODING": request.headers.get("Content-Encoding", ""),
    }
    output = subprocess.run(["git", "http-backend"], input=read_body(request), env=variables, capture_output=True).stdout
    # The output has its own headers, except for the length.
    request.send_response_only(int(output.split()[1]) if output.startswith(b"Status:") else 200)
    request.send_header("Content-Length", str(len(output.partition(b"\r\n\r\n")[2])))
    request.flush_headers()
    request.wfile.write(output)


def serve_https(folder: str, address: str, certificate: str, key: str) -> None:
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            respond(self, Path(folder))

        do_POST = do_GET

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, key)
    with http.server.ThreadingHTTPServer((address, 443), Handler) as server:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        server.serve_forever()


if __name__ == "__main__":
    serve_https(*sys.argv[1:])

"""The least HTTP that the programs need. Python's own modules for it would double the time of each start."""

import socket
import socketserver
import threading
from collections.abc import Callable

PORT = 80
CALL_SECONDS_MAX = 5


def serve(answer: Callable[..., str]) -> None:
    """`answer` gets the parts of the path. If it raises `OSError`, the request fails."""

    class Handler(socketserver.StreamRequestHandler):
        def handle(self) -> None:
            words = self.rfile.readline().decode().split()
            while self.rfile.readline().strip():
                pass
            if not words:
                return
            try:
                status, body = 200, answer(*words[1].strip("/").split("/"))
            except OSError as error:
                status, body = 502, repr(error)
            self.wfile.write(f"HTTP/1.0 {status} -\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())

    socketserver.ThreadingTCPServer.allow_reuse_address = True
    socketserver.ThreadingTCPServer.request_queue_size = 128
    server = socketserver.ThreadingTCPServer(("", PORT), Handler)
    threading.Thread(target=server.serve_forever, args=(60,)).start()


def call(host: str, *parts: object) -> str:
    with socket.create_connection((host, PORT), CALL_SECONDS_MAX) as connection:
        connection.sendall(f"GET /{'/'.join(map(str, parts))} HTTP/1.0\r\n\r\n".encode())
        head, _, body = connection.makefile(newline="").read().partition("\r\n\r\n")
    if not head.startswith("HTTP/1.0 200") or not head.endswith(f": {len(body)}"):
        raise OSError(f"{host} answers {head[:12]!r}: {body}")
    return body

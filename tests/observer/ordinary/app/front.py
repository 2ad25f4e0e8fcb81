"""Like nginx with a plain `proxy_pass`, it looks up its backend once, at its start."""

import os
import socket

import log
import web


def resolve(name: str) -> str:
    while True:
        try:
            return socket.gethostbyname(name)
        except OSError:
            log.beat()


log.begin(files=len(os.listdir("/site")) if os.path.exists("/site") else None)
backend = resolve(os.environ["BACKEND"])
web.serve(lambda *_: web.call(backend))
log.work()

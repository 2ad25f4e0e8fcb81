"""The website. The names of its static files have a hash of their content."""

import hashlib
import logging
import os
import signal
import sys
import threading
import time
from pathlib import Path

from flask import Flask, abort, url_for
from werkzeug.serving import make_server

import log

app = Flask(__name__, static_folder=None)
SOURCES = {"css": f"body::after {{ content: '{log.RELEASE}' }}", "js": f"const release = {log.RELEASE}"}
FILES = {f"app.{hashlib.sha256(text.encode()).hexdigest()[:8]}.{suffix}": text for suffix, text in SOURCES.items()}


@app.get("/")
def page() -> str:
    style, script = (url_for("static_file", name=name) for name in FILES)
    footer = f"<footer>{os.environ['SERVICE']} {log.RELEASE}.{log.EDITION} {log.TOKEN}</footer>"
    return f'<link rel="stylesheet" href="{style}"><script src="{script}"></script>{footer}'


@app.get("/static/<name>")
def static_file(name: str) -> str:
    return FILES.get(name) or abort(404)


def crash_later() -> None:
    while not log.log("may-crash"):
        time.sleep(1)
    print(f"release {log.RELEASE} has run out of connections", file=sys.stderr, flush=True)
    os._exit(1)


signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
logging.getLogger("werkzeug").setLevel(logging.ERROR)
server = make_server("0.0.0.0", 80, app, threaded=True)
# Closing the server then waits for the requests in progress.
server.daemon_threads = False
log.begin("web")
threading.Thread(target=server.serve_forever).start()
if Path("/app/bug").read_text() == "crash":
    threading.Thread(target=crash_later, daemon=True).start()
signal.sigwait([signal.SIGTERM])
log.log("stopping")
server.shutdown()
server.server_close()
log.log("end", status=0)

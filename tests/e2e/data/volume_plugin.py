"""A volume plugin for Docker with the scope `local`. It keeps each volume in a directory of the node's own /run."""

import json
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingUnixStreamServer

ROOT = Path("/run/disks")
SOCKET = Path("/run/docker/plugins/disks.sock")


def answer(method: str, name: str) -> dict:
    directory = ROOT / name
    match method:
        case "Activate":
            return {"Implements": ["VolumeDriver"]}
        case "Capabilities":
            return {"Capabilities": {"Scope": "local"}}
        case "Create":
            directory.mkdir(exist_ok=True)
        case "Get":
            return {"Volume": {"Name": name}} if directory.exists() else {"Err": "no such volume"}
        case "List":
            return {"Volumes": [{"Name": it.name} for it in ROOT.iterdir()]}
        case "Mount" | "Path":
            return {"Mountpoint": str(directory)}
    return {}


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))) or "null") or {}
        body = json.dumps(answer(self.path.rsplit(".", 1)[-1], request.get("Name", ""))).encode()
        self.send_response_only(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


ROOT.mkdir(exist_ok=True)
SOCKET.parent.mkdir(parents=True, exist_ok=True)
ThreadingUnixStreamServer(str(SOCKET), Handler).serve_forever()

"""The containers that run on a lab's Docker engines, followed through the engines' events.

Listing hundreds of containers again and again would take CPU time from what is measured.
"""

import http.client
import json
import sys
import threading
import time
from pathlib import Path
from typing import Any
from urllib.parse import quote

sys.path.append(str(Path(__file__).resolve().parent.parent / "lab"))
from unix_http import UnixHttp

# Only containers with this label are followed. Its value is the version of their service.
VERSION_LABEL = "bench.version"
REPAIR_SECONDS = 20


def get_json(socket: Path, path: str) -> Any:
    connection = UnixHttp(socket)
    try:
        connection.request("GET", path)
        response = connection.getresponse()
        if response.status != 200:
            raise RuntimeError(f"GET {path} on {socket}: {response.status} {response.read()[:300]!r}")
        return json.load(response)
    finally:
        connection.close()


class Engine:
    """Follows an engine that has no containers yet, until it ends."""

    def __init__(self, socket: Path) -> None:
        self.socket = socket
        # The version of each running container, by its id.
        self.running: dict[str, str] = {}
        self.start_times: list[float] = []
        self.change_time = 0.0
        self.repair_time = 0.0
        filters = {"type": ["container"], "event": ["start", "die"], "label": [VERSION_LABEL]}
        connection = UnixHttp(socket, timeout=None)
        connection.request("GET", f"/events?filters={quote(json.dumps(filters))}")
        threading.Thread(target=self.follow, args=(connection.getresponse(),), daemon=True).start()

    def follow(self, events: http.client.HTTPResponse) -> None:
        try:
            for event in map(json.loads, events):
                self.change_time = time.monotonic()
                if event["Action"] == "start":
                    self.start_times.append(self.change_time)
                    self.running[event["Actor"]["ID"]] = event["Actor"]["Attributes"][VERSION_LABEL]
                else:
                    self.running.pop(event["Actor"]["ID"], None)
        except (OSError, http.client.HTTPException):
            pass  # The node was powered off.

    def versions(self) -> list[str]:
        """The version of each running container, according to the events."""
        return list(self.running.values())

    def listed(self) -> dict[str, str]:
        """The version of each running container by its id, according to the engine's list."""
        labels = {container["Id"]: container["Labels"] for container in get_json(self.socket, "/containers/json")}
        return {key: it[VERSION_LABEL] for key, it in labels.items() if VERSION_LABEL in it}

    def repair(self) -> None:
        """Corrects the running containers once no event has arrived for a while: an overloaded Docker drops events."""
        if time.monotonic() < max(self.change_time, self.repair_time) + REPAIR_SECONDS:
            return
        self.repair_time = time.monotonic()
        listed = self.listed()
        if self.change_time < self.repair_time:
            self.running = listed

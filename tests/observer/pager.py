"""The pager receives the webhook on the outside machine."""

import http.server
import json
import math
import time
from dataclasses import dataclass

from journal import Journal
from judge import Judge
from lab import OUTSIDE, Lab

PORT = 9000


@dataclass
class Page:
    """A firing alert, and the Unix times at which it and its resolution arrived."""

    at: float
    alert: dict
    resolved: float = math.inf


class Pager:
    def __init__(self, lab: Lab, judge: Judge, journal: Journal) -> None:
        self.lab = lab
        self.judge = judge
        self.journal = journal
        self.url = f"http://{lab.address(OUTSIDE)}:{PORT}/"
        self.pages: list[Page] = []
        judge.spawn(self.serve)

    def serve(self) -> None:
        receive = self.receive

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                receive(json.loads(self.rfile.read(int(self.headers["Content-Length"])))["data"])
                self.send_response_only(204)
                self.end_headers()

        self.lab.enter_outside_network()
        with http.server.ThreadingHTTPServer((self.lab.address(OUTSIDE), PORT), Handler) as server:
            server.timeout = 0.5
            while not self.judge.ended.is_set():
                server.handle_request()

    def receive(self, message: dict) -> None:
        for alert in message.get("firing", []):
            self.pages.append(Page(time.time(), alert))
            self.journal.log(f"page: {alert['kind']}: {alert['title']}: {alert['cause']}")
        for alert in message.get("resolved", []):
            for page in self.pages:
                if page.alert["id"] == alert["id"]:
                    page.resolved = min(page.resolved, time.time())
            self.journal.log(f"resolved: {alert['kind']}: {alert['title']}")

    def alerts(self, since: float = 0) -> list[dict]:
        return [page.alert for page in self.pages if since <= page.at]

    def open_alerts(self, at: float) -> list[dict]:
        """The alerts that had arrived by then, and whose resolution had not."""
        return [page.alert for page in self.pages if page.at <= at < page.resolved]

"""The customer orders through every living node all the time, and remembers each answer."""

import http.client
import itertools
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial

from application import HOST
from judge import Judge
from lab import NODES, Lab

PAUSE_SECONDS = 0.8
REQUEST_SECONDS_MAX = 15


@dataclass(frozen=True)
class Request:
    """An order, with Unix times. `version` and `token` are the web server's, or `None` if the request failed."""

    row: int
    sent: float
    answered: float
    version: str | None
    token: str | None


class Customer:
    def __init__(self, lab: Lab, judge: Judge) -> None:
        self.lab = lab
        self.judge = judge
        self.rows = itertools.count(1)
        # The nodes that the site's name points to.
        self.entrances: set[str] = set()
        self.requests: dict[str, list[Request]] = {entrance: [] for entrance in self.all_entrances()}
        self.acknowledged: list[Request] = []
        for entrance in self.requests:
            judge.spawn(partial(self.order_through, entrance))

    def all_entrances(self) -> tuple[str, ...]:
        return NODES

    def order_through(self, entrance: str) -> None:
        self.lab.enter_outside_network()
        while True:
            self.judge.sleep(PAUSE_SECONDS)
            if entrance in self.living_entrances():
                self.order(entrance)

    def order(self, entrance: str) -> None:
        row = next(self.rows)
        sent = time.time()
        words = self.ask(self.address(entrance), row)
        version, token = words[-2:] if words else (None, None)
        request = Request(row, sent, time.time(), version, token)
        self.requests[entrance].append(request)
        if words:
            self.acknowledged.append(request)

    def address(self, entrance: str) -> str:
        return self.lab.address(entrance)

    def ask(self, address: str, query: int | str) -> list[str] | None:
        """Stores the row with a number, or lists the table with a name."""
        return send(http.client.HTTPConnection(address, 80, timeout=REQUEST_SECONDS_MAX), "GET", query)

    def living_entrances(self) -> list[str]:
        return sorted(self.entrances - self.lab.off - self.lab.unplugged)

    def latest(self, since: float) -> list[Request]:
        """The last two requests through each living node. Empty until all of those were sent after `since`."""
        nodes = self.living_entrances()
        requests = [request for node in nodes for request in self.requests[node][-2:] if since < request.sent]
        return requests if len(requests) == 2 * len(nodes) else []

    def is_served(self, since: float, **expected: str) -> bool:
        """Whether the site answers through every living node, with the expected fields of `Request`."""
        requests = self.latest(since)
        return bool(requests) and all(it.version and expected.items() <= vars(it).items() for it in requests)

    def last_success(self) -> float:
        return self.acknowledged[-1].answered if self.acknowledged else 0

    def last_failure(self) -> float:
        failures = (next((it for it in reversed(requests) if not it.version), None) for requests in self.requests.values())
        return max((it.answered for it in failures if it), default=0)

    def read(self, table: str, address: str = "") -> list[str] | None:
        """The rows of a table as the site lists them, or `None` if it does not answer."""
        with ThreadPoolExecutor(1, initializer=self.lab.enter_outside_network) as outside:
            words = outside.submit(self.ask, address or self.address(self.living_entrances()[0]), table).result()
        return words[:-2] if words else None


def send(connection: http.client.HTTPConnection, method: str, query: int | str) -> list[str] | None:
    """The words of a complete answer."""
    try:
        connection.request(method, f"/cgi-bin/shop?{query}", headers={"Host": HOST})
        response = connection.getresponse()
        words = response.read().decode().split()
        return words[:-1] if response.status == 200 and words[-1:] == ["done"] else None
    except (OSError, http.client.HTTPException):
        return None
    finally:
        connection.close()

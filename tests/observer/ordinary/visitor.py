"""The project's customer writes rows to all its stores in turn, through the published ports of every node."""

import http.client
from concurrent.futures import ThreadPoolExecutor

from customer import REQUEST_SECONDS_MAX, Customer
from judge import Judge
from lab import Lab

from .project import PORTS


class Visitor(Customer):
    def __init__(self, lab: Lab, judge: Judge, stores: list[str]) -> None:
        self.stores = stores
        super().__init__(lab, judge)

    def ask(self, address: str, query: int | str) -> list[str] | None:
        store = self.stores[int(query) % len(self.stores)]
        service, path = ("media", f"/write/1/{query}") if store == "media" else ("api", f"/{store}/write/{query}")
        return [store, "written"] if get(address, service, path) else None

    def fetch(self, node: str, service: str, path: str = "/") -> str | None:
        with ThreadPoolExecutor(1, initializer=self.lab.enter_outside_network) as outside:
            return outside.submit(get, self.address(node), service, path).result()

    def listing(self, node: str, store: str) -> str | None:
        return self.fetch(node, "media", "/list") if store == "media" else self.fetch(node, "api", f"/{store}/list")


def get(address: str, service: str, path: str) -> str | None:
    """The body, or `None` if the request fails."""
    connection = http.client.HTTPConnection(address, PORTS[service], timeout=REQUEST_SECONDS_MAX)
    try:
        connection.request("GET", path)
        response = connection.getresponse()
        return response.read().decode() if response.status == 200 else None
    except (OSError, http.client.HTTPException):
        return None
    finally:
        connection.close()

"""The site's customer, who knows only the floating address, and verifies the certificate."""

import http.client
import socket
import ssl
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from application import HOST
from customer import REQUEST_SECONDS_MAX, Customer, send

ENTRANCE = "address"
PAUSE_SECONDS = 0.25
ORDER_SECONDS_MAX = 5
# Enough for all orders to wait for the connection and then for the answer.
THREADS_MAX = int(2 * ORDER_SECONDS_MAX / PAUSE_SECONDS)


class Visitor(Customer):
    tls: ssl.SSLContext

    def all_entrances(self) -> tuple[str, ...]:
        return (ENTRANCE,)

    def begin(self, root_certificate: str) -> None:
        self.tls = ssl.create_default_context(cadata=root_certificate)
        self.entrances = {ENTRANCE}

    @contextmanager
    def away(self) -> Iterator[None]:
        """Surrounds commands that deploy the database before the site. Fizz cannot know that a site is missing then."""
        self.entrances = set()
        try:
            yield
            self.judge.expect(4, self.order_once, "the site is deployed again, but takes no orders")
        finally:
            self.entrances = {ENTRANCE}

    def order_once(self) -> bool:
        began = time.time()
        with ThreadPoolExecutor(1, initializer=self.lab.enter_outside_network) as outside:
            outside.submit(self.order, ENTRANCE).result()
        return self.last_success() > began

    def order_through(self, entrance: str) -> None:
        """Does not wait for an answer before the next order, so that no timeout adds to an outage."""
        self.lab.enter_outside_network()
        with ThreadPoolExecutor(THREADS_MAX) as threads:
            while True:
                self.judge.sleep(PAUSE_SECONDS)
                if self.entrances:
                    threads.submit(self.order, entrance)

    def address(self, entrance: str) -> str:
        return self.lab.floating_address()

    def ask(self, address: str, query: int | str) -> list[str] | None:
        is_order = isinstance(query, int)
        connection = http.client.HTTPConnection(HOST)
        try:
            with socket.create_connection((address, 443), ORDER_SECONDS_MAX if is_order else REQUEST_SECONDS_MAX) as plain:
                connection.sock = self.tls.wrap_socket(plain, server_hostname=HOST)
        except OSError:
            return None
        # The proxy repeats a GET that has failed, which would hide the failure.
        return send(connection, "POST" if is_order else "GET", query)

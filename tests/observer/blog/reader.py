"""Rules 13 and 15: the blog's visitor loads a page, and then the files that it names."""

import http.client
import re
from collections import Counter

from application import HOST
from customer import REQUEST_SECONDS_MAX, Customer
from judge import Judge, stretched
from lab import Lab

from .logbook import Logbook


class Reader(Customer):
    def __init__(self, lab: Lab, judge: Judge, logbook: Logbook) -> None:
        super().__init__(lab, judge)
        self.logbook = logbook
        self.figures: Counter[str] = Counter({"page views": 0, "page views that lacked a file": 0})

    def ask(self, address: str, query: int | str) -> list[str] | None:
        # From the first crash until the operator has rolled back, there may be no server.
        is_excused = self.logbook.crashing is not None
        status, page = get(address, "/")
        files = re.findall(r'(?:href|src)="([^"]+)"', page) if status == 200 else []
        missing = {path: answer for path in files if (answer := get(address, path))[0] != 200}
        if is_excused or self.logbook.crashing is not None:
            return None
        if status != 200:
            self.judge.report(13, f"the page failed through {address} with {status}: {page[:200]!r}; {self.logbook}")
            return None
        service, version, token = re.search(r"<footer>(.*)</footer>", page)[1].split()
        self.figures["page views"] += 1
        if missing:
            self.figures["page views that lacked a file"] += 1
            statuses = {path: status or text for path, (status, text) in missing.items()}
            self.judge.report(15, f"a page of {service} {version} lacked its files through {address}: {statuses}")
        return [version, token]


def get(address: str, path: str) -> tuple[int | None, str]:
    """The status and the body, or else the error."""
    connection = http.client.HTTPConnection(address, 80, timeout=stretched(REQUEST_SECONDS_MAX))
    try:
        connection.request("GET", path, headers={"Host": HOST})
        response = connection.getresponse()
        return response.status, response.read().decode()
    except (OSError, http.client.HTTPException) as error:
        return None, repr(error)
    finally:
        connection.close()

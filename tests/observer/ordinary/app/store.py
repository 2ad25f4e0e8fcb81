"""A service with data in /data: the database, the cache, the archive, or a replica that takes uploads."""

import os
import sys
import time

import log
import web

# The database's images have it. A newer one converts the data, and an older one then refuses it.
FORMAT = int(os.environ.get("FORMAT", 0))
IMPORTED_ROWS = int(os.environ.get("IMPORTED_ROWS", 0))

orders = []


def append(name: str, text: str) -> None:
    with open(name, "a") as file:
        file.write(f"{text}\n")
        file.flush()
        os.fsync(file.fileno())
    directory = os.open(".", os.O_RDONLY)
    os.fsync(directory)
    os.close(directory)


def read(name: str) -> list[str]:
    with open(name) as file:
        return file.read().split()


def tables() -> list[str]:
    return [name for name in os.listdir() if name.startswith("table")]


def write(table: str, row: object) -> None:
    append(f"table{table}", str(row))
    log.log("write", row=f"table{table}/{row}")


def answer(verb: str, *arguments: str) -> str:
    if verb == "write":
        write(*arguments)
    elif verb == "list":
        return " ".join([directory, *(f"{table}/{row}" for table in tables() for row in read(table))])
    elif verb == "migrate":
        # Like a tool that makes the schema equal to the code's, it drops what it does not know.
        for table in tables():
            if int(arguments[0]) < int(table.removeprefix("table")):
                os.remove(table)
    elif "fail-checks" in orders:
        raise OSError("busy")
    return "ok"


os.chdir("/data")
is_new = not os.path.exists("identity")
if is_new:
    # Of two replicas that do this at once, the first line counts.
    append("identity", log.PROCESS)
directory = read("identity")[0]
append("formats", str(FORMAT))
data_format = max(map(int, read("formats")))
log.begin(directory=directory, format=FORMAT, data_format=data_format, is_importing=is_new and IMPORTED_ROWS > 0)
if FORMAT < data_format or "crash" in sys.argv:
    log.end(1)

# Like the official images, it imports only into an empty directory, and opens its port afterwards.
for number in range(IMPORTED_ROWS if is_new else 0):
    write("0", f"imported-{number}")
    time.sleep(1)
web.serve(answer)
while True:
    orders = log.beat(is_importing=False)

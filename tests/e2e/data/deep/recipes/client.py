"""A client of a recipe's primary. `write` keeps adding rows and logs the acknowledged ones, and `read` prints all rows.

It keeps its connection for as long as it can, and has no timeout for an answer, as many applications do.
"""

import os
import socket
import sys
import time

PASSWORD = os.environ["PASSWORD"]


class Postgres:
    def __init__(self):
        import psycopg2

        connection = psycopg2.connect(host="primary.db", user="postgres", password=PASSWORD, connect_timeout=2)
        connection.autocommit = True
        self.cursor = connection.cursor()
        self.cursor.execute("CREATE TABLE IF NOT EXISTS rows (id text)")

    def write(self, row):
        self.cursor.execute("INSERT INTO rows VALUES (%s)", [row])
        return True

    def read(self):
        self.cursor.execute("SELECT id FROM rows")
        return [row for (row,) in self.cursor]


class Redis:
    def __init__(self):
        connection = socket.create_connection(("primary.redis", 6379), timeout=2)
        connection.settimeout(None)
        self.stream = connection.makefile("rw")
        self.ask(f"AUTH {PASSWORD}")

    def ask(self, command):
        print(command, file=self.stream, flush=True)
        return self.answer()

    def answer(self):
        line = self.stream.readline().strip()
        if line.startswith("*"):
            return [self.answer() for _ in range(int(line[1:]))]
        if line.startswith("$"):
            return self.stream.readline().strip()
        if not line.startswith(("+", ":")):
            raise ConnectionError(line or "closed")
        return line[1:]

    def write(self, row):
        self.ask(f"SADD rows {row}")
        is_alone = self.ask("CONFIG GET min-replicas-to-write")[1] == "0"
        return is_alone or self.ask("WAIT 1 1000") != "0"

    def read(self):
        return self.ask("SMEMBERS rows")


def write(database, node):
    with open(f"/acknowledged/{node}", "a", buffering=1) as log:
        while True:
            try:
                client = database()
                while True:
                    row = f"{node}-{time.time_ns()}"
                    if client.write(row):
                        log.write(f"{row} {time.time_ns() // 1_000_000}\n")
                    time.sleep(0.1)
            except Exception as error:
                print(str(error).strip(), flush=True)
                time.sleep(0.2)


if __name__ == "__main__":
    chosen = {"postgres": Postgres, "redis": Redis}[os.environ["RECIPE"]]
    if sys.argv[1] == "write":
        write(chosen, os.environ["NODE"])
    else:
        print("\n".join(chosen().read()))

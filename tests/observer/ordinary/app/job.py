"""The migration or the seed. It takes as long as the observer wants."""

import os
import sys

import log
import web

schema = int(os.environ.get("SCHEMA", 0))
log.begin(schema=schema)
while "take-long" in log.beat():
    pass
if "crash" in sys.argv:
    log.end(1)

# Like most such tools, it waits for the database.
while True:
    try:
        web.call("db", *(("migrate", schema) if log.SERVICE == "migrate" else ("write", 0, f"seeded-{log.PROCESS}")))
        log.end(0)
    except OSError:
        log.beat()

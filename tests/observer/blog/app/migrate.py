"""`alembic upgrade head`, which fails if the database has a revision that this release does not know."""

import os
import signal
import sys

import log

# A `pre_start` step has no init process. It would ignore the signal, and a short migration would then outlast it.
signal.signal(signal.SIGTERM, lambda *_: os._exit(143))
log.begin("migration")

from alembic import command, config

settings = config.Config()
settings.set_main_option("script_location", "/app/migrations")
try:
    command.upgrade(settings, "head")
    status, line = 0, f"the schema is that of release {log.RELEASE}.{log.EDITION}"
except Exception as error:
    status, line = 1, f"release {log.RELEASE}.{log.EDITION} can't migrate: {str(error).splitlines()[0]}"
print(line, file=sys.stderr, flush=True)
log.log("end", status=status, line=line)
os._exit(status)

"""Works on one job after another, and finishes the current one after SIGTERM. The argument is a job's seconds."""

import os
import signal
import sys
import threading
from contextlib import closing

import psycopg2

import log

is_stopping = threading.Event()


def work() -> None:
    with closing(psycopg2.connect(os.environ["DATABASE_URL"])) as database:
        database.autocommit = True
        while not is_stopping.is_set():
            database.cursor().execute("SELECT pg_sleep(%s)", [float(sys.argv[1])])


signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
log.begin("worker")
jobs = threading.Thread(target=work)
jobs.start()
signal.sigwait([signal.SIGTERM])
log.log("stopping")
is_stopping.set()
jobs.join()
log.log("end", status=0)

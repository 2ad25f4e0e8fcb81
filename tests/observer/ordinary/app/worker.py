"""A worker or a scheduler, which nobody connects to."""

import sys

import log

log.begin()
if "crash" in sys.argv:
    log.beat()
    log.end(1)
log.work()

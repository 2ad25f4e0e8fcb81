"""A one-off command that takes a while."""

import os
import signal

import log

signal.signal(signal.SIGTERM, lambda *_: os._exit(143))
log.begin("one-off")
log.work_slowly()
log.log("end", status=0)

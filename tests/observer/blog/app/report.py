"""A one-off command that takes a while."""

import log

log.begin("one-off")
log.work_slowly()
log.log("end", status=0)

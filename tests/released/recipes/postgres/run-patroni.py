"""Runs Patroni with two changes for which it has no settings."""

import time
from functools import partialmethod

from patroni.__main__ import main
from patroni.api import RestApiHandler
from patroni.dcs.etcd import DnsCachingResolver

# After a switchover, commits wait for a moment until a standby has connected. Clients keep their connections meanwhile.
BLOCKED_SECONDS_MAX = 10

ARE_COMMITS_BLOCKED = """
    SELECT NOT pg_is_in_recovery() AND current_setting('synchronous_standby_names') <> ''
        AND NOT EXISTS (SELECT FROM pg_stat_replication WHERE sync_state IN ('sync', 'quorum') AND state = 'streaming')
"""

blocked_since: float | None = None


def are_commits_blocked(request: RestApiHandler) -> bool:
    try:
        return bool(request.query(ARE_COMMITS_BLOCKED)[0][0])
    except Exception:
        # PostgreSQL is not running, so Patroni alone decides on the role.
        return False


def get_writable(request: RestApiHandler) -> None:
    """Answers `GET /writable` like `GET /primary`, but fails while commits wait for a standby that is not there."""
    global blocked_since
    now = time.monotonic()
    if not are_commits_blocked(request):
        blocked_since = None
    elif blocked_since is None:
        blocked_since = now
    elif now - blocked_since > BLOCKED_SECONDS_MAX:
        request.send_error(503, "Commits wait for a synchronous standby")
        return
    request.path = "/primary"
    request.do_GET()


if __name__ == "__main__":
    RestApiHandler.do_GET_writable = get_writable
    # Patroni keeps the address of a name for ten minutes. A replaced container has a new address, so Patroni would reach
    # neither a replaced member of etcd, nor a replaced replica for a switchover.
    DnsCachingResolver.__init__ = partialmethod(DnsCachingResolver.__init__, cache_time=0)
    main()

"""Starts a member of etcd.

The first member founds the cluster, and the others join it as learners, which cannot cost it its quorum. An empty member
never takes silence for a new cluster, because two clusters would choose two primaries.
"""

import os
import shutil
import socket
import time
from pathlib import Path
from typing import Any

from . import etcd, settings
from .problems import Interruption, log

DATA = Path("/var/lib/etcd/data")
PEER_URL = f"http://{settings.MEMBER}:2380"
# A member listens here for as long as it has no data and has not joined.
EMPTY_PORT = 2381
RETRY_SECONDS = 0.3

OPTIONS = {
    "ETCD_NAME": settings.MEMBER,
    "ETCD_DATA_DIR": str(DATA),
    "ETCD_AUTO_COMPACTION_RETENTION": "1h",
    "ETCD_LISTEN_PEER_URLS": "http://0.0.0.0:2380",
    "ETCD_INITIAL_ADVERTISE_PEER_URLS": PEER_URL,
    "ETCD_LISTEN_CLIENT_URLS": f"http://0.0.0.0:{etcd.PORT}",
    "ETCD_ADVERTISE_CLIENT_URLS": f"http://{settings.MEMBER}:{etcd.PORT}",
    # An election delays a failover. Double these times in `environment` if the nodes are more than 50 ms apart.
    "ETCD_ELECTION_TIMEOUT": "500",
    "ETCD_HEARTBEAT_INTERVAL": "50",
}


def main() -> None:
    if has_data() and has_left():
        shutil.rmtree(DATA)
    options = OPTIONS if has_data() else OPTIONS | found_or_join()
    if os.fork() == 0:
        # etcd would never wait for a child, but the container's init process does for a grandchild.
        if os.fork() == 0:
            become_voter()
        return
    os.wait()
    os.execvpe("etcd", ["etcd"], options | dict(os.environ))


def has_data() -> bool:
    return any(DATA.glob("member/wal/*.wal"))


def has_left() -> bool:
    """A member leaves when the database shrinks, and keeps its volume."""
    try:
        return own_entry() is None
    except Interruption:
        return False


def own_entry() -> dict[str, Any] | None:
    return next((member for member in etcd.members() if PEER_URL in member["peerURLs"]), None)


def found_or_join() -> dict[str, str]:
    """Waits until this empty member can start, and returns the options for that."""
    shutil.rmtree(DATA, ignore_errors=True)
    last_reason = ""
    with socket.create_server(("", EMPTY_PORT)) as listener:
        listener.settimeout(RETRY_SECONDS)
        while True:
            if settings.IS_FIRST_MEMBER and all(is_empty(host) for host in settings.ETCD_HOSTS[1:]):
                return {"ETCD_INITIAL_CLUSTER": f"{settings.MEMBER}={PEER_URL}"}
            try:
                return join()
            except Interruption as reason:
                if str(reason) != last_reason:
                    log(f"waiting to join the other members: {reason}")
                last_reason = str(reason)
            close_connections(listener)


def close_connections(listener: socket.socket) -> None:
    """Returns once no connection has arrived within the listener's timeout."""
    try:
        while True:
            listener.accept()[0].close()
    except TimeoutError:
        pass


def is_empty(host: str) -> bool:
    try:
        socket.create_connection((host, EMPTY_PORT), etcd.TIMEOUT_SECONDS).close()
    except OSError:
        return False
    return True


def join() -> dict[str, str]:
    entry = own_entry()
    # A member that has run and lost its data, as on a new machine, must join under a new ID.
    if entry and entry.get("clientURLs"):
        etcd.request("cluster/member/remove", {"ID": entry["ID"]})
        entry = None
    if not entry:
        etcd.request("cluster/member/add", {"peerURLs": [PEER_URL], "isLearner": True})
    urls = [member["peerURLs"][0] for member in etcd.members()]
    cluster = ",".join(f"{url.removeprefix('http://').partition(':')[0]}={url}" for url in urls)
    return {"ETCD_INITIAL_CLUSTER": cluster, "ETCD_INITIAL_CLUSTER_STATE": "existing"}


def become_voter() -> None:
    """etcd refuses until the learner has caught up."""
    while True:
        time.sleep(RETRY_SECONDS)
        try:
            entry = own_entry()
            if entry and entry.get("isLearner"):
                etcd.request("cluster/member/promote", {"ID": entry["ID"]})
            return
        except Interruption:
            continue


if __name__ == "__main__":
    main()

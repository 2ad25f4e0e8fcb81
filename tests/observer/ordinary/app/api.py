"""The service without data. It looks up a store's name for each request."""

import os
import socket
import threading
import time

import log
import web

GROUP = ("224.2.2.3", 54327)
PEER_SECONDS = 5

# When each replica was last heard.
peers: dict[bytes, float] = {}


def answer(name: str, *parts: str) -> str:
    if name == "":
        return os.environ["RELEASE"]
    if name == "resolve":
        return socket.gethostbyname(parts[0])
    if parts[0] == "write":
        return web.call(name, "write", os.environ["SCHEMA"], parts[1])
    return web.call(name, *parts)


def discover() -> None:
    """Finds the other replicas by multicast, as Hazelcast and JGroups do."""
    link = socket.socket(type=socket.SOCK_DGRAM)
    link.bind(("", GROUP[1]))
    link.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, socket.inet_aton(GROUP[0]) + bytes(4))
    link.settimeout(1)
    sent = 0.0
    while True:
        try:
            if sent + 1 < time.time():
                sent = time.time()
                link.sendto(log.PROCESS.encode(), GROUP)
            peer = link.recv(100)
            peers[peer] = time.time()
        except OSError:
            time.sleep(0.1)


log.begin()
if os.environ["DISCOVERY"] == "multicast":
    threading.Thread(target=discover).start()
web.serve(answer)
log.work(lambda: {"peers": sum(time.time() - heard < PEER_SECONDS for heard in list(peers.values()))})

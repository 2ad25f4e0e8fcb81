#!/usr/bin/env python3
"""From the power failure of a volume's node until its service runs from a standby copy, in a lab of three nodes.

    sudo tests/bench/standby.py target/release/fizz

Prints the events of the node that takes over, with the seconds since the failure.
"""

import argparse
import json
import time
from datetime import datetime
from pathlib import Path

from service_lab import ServiceLab, wait_until

GOAL_SECONDS = 15
VOLUME = "shop_data"


def standby_copy(lab: ServiceLab) -> tuple[str, str] | None:
    """The volume's owner and the node with a complete copy, once there is one."""
    for volume in lab.json("volume", "ls"):
        for holder, copied_ms in (volume.get("standby") or {}).get("copies_ms", {}).items():
            if volume["name"] == VOLUME and copied_ms:
                return volume["node_name"], holder
    return None


def resumed_at(lab: ServiceLab, node: str) -> float | None:
    """When the service printed its line on a node, in Unix seconds."""
    for container in lab.output(node, "docker", "ps", "-q", "--filter", "name=shop-db").split():
        if line := lab.output(node, "docker", "logs", "--timestamps", container):
            return datetime.fromisoformat(line.split()[0]).timestamp()
    return None


def measure(lab: ServiceLab) -> None:
    # The service prints a line only if it has the data of an earlier start.
    service = {
        "image": "busy:1",
        "volumes": ["data:/data"],
        "command": ["busybox", "sh", "-c", "[ -e /data/mark ] && echo resumed; : >/data/mark; exec httpd -f"],
    }
    volume = {"x-fizz": {"standby": {"every": "5s"}}}
    file = lab.dir / "compose.yaml"
    file.write_text(json.dumps({"name": "shop", "services": {"db": service}, "volumes": {"data": volume}}))
    lab.must("-f", file, "up", "--wait")
    wait_until("there is a copy", lambda: standby_copy(lab) is not None)
    owner, holder = standby_copy(lab)
    killed = time.time()
    lab.command("kill", owner)
    wait_until("the service runs again", lambda: resumed_at(lab, holder) is not None)
    for line in lab.output(holder, lab.cli, "events", "--since", "1h", "--until", "0s", "--json").splitlines():
        event = json.loads(line)
        if killed < event["at_ms"] / 1000:
            print(f"{event['at_ms'] / 1000 - killed:5.1f} s  {event['kind']} {event.get('name')}: {event.get('state')}")
    print(f"the service runs from the copy after {resumed_at(lab, holder) - killed:.1f} s (goal {GOAL_SECONDS} s)")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("fizz", type=Path)
    args = parser.parse_args()
    lab = ServiceLab("bench-standby", 3, args.fizz, args.fizz)
    try:
        lab.up()
        measure(lab)
    finally:
        lab.down()


if __name__ == "__main__":
    main()

#!/usr/bin/env python3
"""From a changed file to running on three nodes: `fizz up --build` beside `docker save | docker load` to each node.

    sudo tests/bench/images.py target/release/fizz

Both ways build on node a and end with `fizz up -d`, which returns when the new containers run. The image has a large
layer that stays, and a smaller one that changes in each round. Half of each layer's bytes are random, so that it can be
compressed like a program.

With `--fan-out`, ten nodes take the image from an eleventh at once, and the bytes that each sends are counted.
"""

import argparse
import json
import os
import statistics
import time
from pathlib import Path

from service_lab import ServiceLab, run

MB = 1_000_000
TIME_GOAL, BYTES_GOAL, FAN_OUT_GOAL = 0.5, 1.05, 2.5


class Project:
    """A project whose service runs on all nodes, from an image that is built from its folder."""

    def __init__(self, lab: ServiceLab, name: str, keys: dict, base_mb: int) -> None:
        self.lab, self.name, self.folder = lab, name, lab.dir / name
        self.folder.mkdir()
        (self.folder / "Dockerfile").write_text("FROM busy:1\nCOPY base /base\nCOPY app /app\n")
        (self.folder / "base").write_bytes(content(base_mb))
        service = {
            "image": f"{name}:1",
            "command": ["httpd", "-f", "-h", "/www"],
            "stop_signal": "SIGKILL",
            "deploy": {"mode": "global", "update_config": {"parallelism": 0, "monitor": "1ms"}},
        }
        (self.folder / "compose.yaml").write_text(json.dumps({"services": {"web": service | keys}}))

    def up(self, *flags: str) -> None:
        self.lab.must("-f", self.folder / "compose.yaml", "up", "-d", *flags)

    def save_and_load(self) -> None:
        """Builds with Docker, sends the image to both other nodes at once, and deploys it."""
        self.lab.output("a", "docker", "build", "-q", "-t", f"{self.name}:1", self.folder)
        sockets = [f"unix:///run/fizz-lab/{self.lab.name}/{node}/runtime.sock" for node in self.lab.names]
        copies = [f"docker -H {sockets[0]} save {self.name}:1 | docker -H {to} load &" for to in sockets[1:]]
        run(["sh", "-c", " ".join([*copies, "wait"])])
        self.up()


def content(megabytes: int) -> bytes:
    return b"".join(os.urandom(500) + bytes(500) for _ in range(megabytes * 1000))


def image_bytes(lab: ServiceLab, node: str, direction: str) -> int:
    """The bytes of images that a node has `sent` or `received`."""
    address = lab.addresses()[lab.names.index(node)]
    metrics = lab.output(node, "curl", "-sS", "--noproxy", "*", f"http://{address}:9464/metrics").splitlines()
    return next(int(line.split()[1]) for line in metrics if line.startswith(f"fizz_image_{direction}_bytes_total"))


def newest_layer_bytes(lab: ServiceLab) -> int:
    """The compressed size of the largest blob that node a got last."""
    blobs = [path.stat() for path in Path(f"/var/lib/fizz-lab/{lab.name}/a/fizz/images").rglob("*") if path.is_file()]
    return max((blob for blob in blobs if MB // 10 < blob.st_size), key=lambda blob: blob.st_mtime).st_size


def measure(lab: ServiceLab, args: argparse.Namespace) -> None:
    ours = Project(lab, "ours", {"build": "."}, args.base_mb)
    theirs = Project(lab, "theirs", {"pull_policy": "never"}, args.base_mb)
    ways = [(ours, lambda: ours.up("--build")), (theirs, theirs.save_and_load)]
    time_ratios, byte_ratios = [], []
    for number in range(args.rounds + 1):
        seconds, before = [], image_bytes(lab, "b", "received")
        for project, deploy in ways:
            (project.folder / "app").write_bytes(content(args.changed_mb))
            started = time.monotonic()
            deploy()
            seconds.append(time.monotonic() - started)
        label = f"change {number}" if number else "first deployment"
        print(f"{label}: {seconds[0]:.1f} s, save and load {seconds[1]:.1f} s", flush=True)
        if number:
            time_ratios.append(seconds[0] / seconds[1])
            byte_ratios.append((image_bytes(lab, "b", "received") - before) / newest_layer_bytes(lab))
    print(f"time of a change, beside save and load: {statistics.median(time_ratios):.2f} (goal {TIME_GOAL})")
    print(f"bytes to a node, beside the compressed layer: {max(byte_ratios):.4f} (goal {BYTES_GOAL})")


def measure_fan_out(lab: ServiceLab, args: argparse.Namespace) -> None:
    project = Project(lab, "ours", {"build": "."}, args.base_mb)
    (project.folder / "app").write_bytes(content(args.changed_mb))
    project.up("--build")
    sent = [image_bytes(lab, node, "sent") for node in lab.names]
    received = [image_bytes(lab, node, "received") for node in lab.names[1:]]
    size = min(received)
    print(f"{len(received)} nodes have received {size / MB:.1f} to {max(received) / MB:.1f} MB each")
    print(f"bytes from the first node, beside the image: {sent[0] / size:.2f} (goal {FAN_OUT_GOAL})")
    print(f"from any other, at most: {max(sent[1:]) / size:.2f}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("fizz", type=Path)
    parser.add_argument("--base-mb", type=int, default=300)
    parser.add_argument("--changed-mb", type=int, default=10)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--fan-out", action="store_true")
    args = parser.parse_args()
    lab = ServiceLab("bench-images", 11 if args.fan_out else 3, args.fizz, args.fizz)
    try:
        lab.up()
        (measure_fan_out if args.fan_out else measure)(lab, args)
    finally:
        lab.down()


if __name__ == "__main__":
    main()

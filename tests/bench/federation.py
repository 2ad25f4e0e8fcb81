#!/usr/bin/env python3
"""Connections from one cluster to a service of another, through faults, and the throughput of the link.

    sudo tests/bench/federation.py FIZZ [faults] [throughput]

Boots two labs with the program FIZZ, and removes them at the end. Paris is behind NAT, and imports a web server from
Rome. The round trip is 50 ms. Clients in a container in Paris resolve the import's name and open a new connection for
each request, and retry nothing but the name's other addresses, as `socket.create_connection` does.

Fails if a goal is missed. Needs docker.io, busybox-static and iperf3.
"""

import argparse
import json
import socket
import statistics
import subprocess
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path

sys.dont_write_bytecode = True
from service_lab import ServiceLab, get, idle_service, report_figure, run, running_lab

CLIENTS = 16
CONNECTIONS = 10_000
ROUND_TRIP = 0.05
IPERF_PORT = 5201
HOST_PROGRAMS = ["/usr/lib:/lib:ro", "/usr/lib64:/lib64:ro", "/usr/lib:/usr/lib:ro", "/usr/bin:/usr/bin:ro"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", type=Path, metavar="FIZZ")
    parser.add_argument("parts", nargs="*", default=["faults", "throughput"])
    options = parser.parse_args()
    with running_lab("rome", 3, options.program) as rome, running_lab("paris", 3, options.program) as paris:
        connect(rome, paris, "0%")
        joined = paris.attempt("federation", "join", "rome", stdin=rome.must("federation", "invite", "paris"))
        if joined.returncode:
            sys.exit(joined.stderr)
        deploy_server(rome, "first")
        deploy_client(paris)
        results = [{"faults": faults, "throughput": throughput}[part](rome, paris) for part in options.parts]
    sys.exit(not all(results))


def connect(rome: ServiceLab, paris: ServiceLab, loss: str) -> None:
    paris.command("connect", rome.name, "--nat", "--delay", f"{ROUND_TRIP * 500:.0f}ms", "--rate", 1000, "--loss", loss)


def deploy_server(rome: ServiceLab, version: str) -> None:
    """The replicas are on nodes a and b, so that node c is only a gateway."""
    web = {
        "image": "busy:1",
        "command": ["httpd", "-f", "-p", "80", "-h", "/www"],
        "environment": {"VERSION": version},
        "stop_grace_period": "1s",
        "healthcheck": {"test": ["CMD", "true"], "interval": "1s"},
        "deploy": {"replicas": 2},
        "x-fizz": {"placement": {"nodes": ["a", "b"]}, "export": {"to": ["paris"], "ports": [80]}},
    }
    iperf = {
        "image": "busy:1",
        "command": ["/usr/bin/iperf3", "-4", "-s"],
        "volumes": HOST_PROGRAMS,
        "ports": [f"{IPERF_PORT}:{IPERF_PORT}"],
        "x-fizz": {"placement": {"nodes": ["a"]}, "export": {"to": ["paris"], "ports": [IPERF_PORT]}},
    }
    rome.must("-p", "shop", "up", "-f", rome.compose_file("shop", {"web": web, "iperf": iperf}), "--wait")


def deploy_client(paris: ServiceLab) -> None:
    mounts = [*HOST_PROGRAMS, f"{Path(__file__).resolve().parent}:/bench:ro"]
    client = idle_service({"volumes": mounts, "x-fizz": {"placement": {"nodes": ["a"]}}})
    imports = {name: {"service": f"shop/{name}", "from": ["rome"]} for name in ("web", "iperf")}
    file = paris.compose_file("app", {"client": client}, **{"x-fizz": {"import": imports}})
    paris.must("-p", "app", "up", "-f", file, "--wait")
    seconds_until(lambda: source(paris) == "rome")


def in_client(paris: ServiceLab, *words: object) -> list[str]:
    command = [paris.cli, "--host", paris.machine("a")["host"], "-p", "app", "exec", "-T", "client", *words]
    return [str(word) for word in command]


def federation(lab: ServiceLab) -> dict:
    """Asks the API itself, as a command would take longer than what is measured."""
    with socket.socket(socket.AF_UNIX) as api:
        api.connect(f"/run/fizz-lab/{lab.name}/a/fizz.sock")
        api.sendall(b"GET /v1/federation HTTP/1.0\r\n\r\n")
        return json.loads(api.makefile("rb").read().split(b"\r\n\r\n", 1)[1])


def source(paris: ServiceLab) -> str | None:
    return next(it["source"] for it in federation(paris)["imports"] if it["name"] == "app/web")


def seconds_until(is_reached: Callable[[], bool]) -> float:
    started = time.monotonic()
    while not is_reached():
        if 120 < time.monotonic() - started:
            raise RuntimeError("timed out")
        time.sleep(0.02)
    return time.monotonic() - started


def under_load(paris: ServiceLab, connections: int, fault: Callable[[], object]) -> tuple[int, str]:
    """Repeats a fault until the clients have made so many connections. Returns the failures, and a description."""
    command = in_client(paris, "/usr/bin/python3", "/bench/federation.py", "--clients")
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as clients:

        def made() -> int:
            assert clients.stdout is not None
            print(file=clients.stdin, flush=True)
            return int(clients.stdout.readline())

        seconds_until(lambda: 100 < made())
        rounds = 0
        while not rounds or made() < connections:
            fault()
            rounds += 1
        counts = json.loads(clients.communicate()[0])
    failures = sum(counts["reasons"].values())
    text = f"{failures} of {counts['made']} failed in {rounds} rounds, slowest {counts['slowest']:.1f} s"
    return failures, f"{text} {counts['reasons'] or ''}".rstrip()


def faults(rome: ServiceLab, paris: ServiceLab) -> bool:
    failures, text = under_load(paris, CONNECTIONS, lambda: deploy_server(rome, str(time.time())))
    results = [report_figure(f"While the service is updated: {text}", "0 of 10,000", not failures)]
    for lab in (rome, paris):
        print(f"While a gateway in {lab.name} is killed: {under_load(paris, 0, lambda it=lab: reboot(it))[1]}", flush=True)

    times: list[float] = []

    def cut() -> None:
        for loss, expected in (("100%", None), ("0%", "rome")):
            connect(rome, paris, loss)
            times.append(seconds_until(lambda it=expected: source(paris) == it))
            time.sleep(3)

    print(f"While the link is cut and restored: {under_load(paris, 0, cut)[1]}", flush=True)
    figure = f"Failover after the cut: {times[0]:.1f} s; back {times[1]:.1f} s after its end"
    results.append(report_figure(figure, "under 10 s", times[0] < 10))
    delays = [health_delay(rome, paris, verb) for verb in ("stop", "start") * 5]
    figure = f"A change of health arrives after {statistics.median(delays):.2f} s, at worst {max(delays):.2f} s"
    return all([*results, report_figure(figure, "2 s plus the round trip", max(delays) <= 2 + ROUND_TRIP)])


def reboot(lab: ServiceLab) -> None:
    """Cuts the power of node c for twenty seconds."""
    lab.command("kill", "c")
    time.sleep(20)
    lab.command("start", "c")
    seconds_until(lambda: len(federation(lab)["neighbours"][0]["gateways"]) == 3)


def health_delay(rome: ServiceLab, paris: ServiceLab, verb: str) -> float:
    """The time from when Rome sees the new health of the service until Paris routes by it."""
    is_up = verb == "start"
    command = threading.Thread(target=rome.must, args=("-p", "shop", verb, "web"))
    command.start()
    seconds_until(lambda: (federation(rome)["exports"][1]["health"] == "healthy") == is_up)
    delay = seconds_until(lambda: (source(paris) == "rome") == is_up)
    command.join()
    return delay


def throughput(rome: ServiceLab, paris: ServiceLab) -> bool:
    """One connection from the same container, to the import and to the published port, in turns."""
    results = []
    for direction, options in (("Sending", []), ("Receiving", ["--reverse"])):
        rates: dict[str, list[float]] = {"iperf": [], rome.machine("a")["address"]: []}
        for host in [*rates] * 3:
            report = run([*in_client(paris, "/usr/bin/iperf3", "-c", host, "-J", "-t", 6, "-O", 2, *options)])
            rates[host].append(json.loads(report)["end"]["sum_received"]["bits_per_second"] / 1e6)
            time.sleep(1)
        relayed, direct = map(statistics.median, rates.values())
        figure = f"{direction}: {relayed:.0f} Mbit/s, directly {direct:.0f} Mbit/s, ratio {relayed / direct:.2f}"
        results.append(report_figure(figure, "at least 0.8", 0.8 <= relayed / direct))
    return all(results)


def make_connections() -> None:
    """Prints the number of connections for each line of input, and all counts after its end."""
    over, durations, reasons = threading.Event(), [], []

    def client() -> None:
        while not over.is_set():
            started = time.monotonic()
            reason = get("web", 80)
            durations.append(time.monotonic() - started)
            if reason:
                reasons.append(reason)
                time.sleep(2 * ROUND_TRIP)

    threads = [threading.Thread(target=client) for _ in range(CLIENTS)]
    for thread in threads:
        thread.start()
    for _ in sys.stdin:
        print(len(durations), flush=True)
    over.set()
    for thread in threads:
        thread.join()
    print(json.dumps({"made": len(durations), "slowest": max(durations), "reasons": Counter(reasons)}))


if __name__ == "__main__":
    if sys.argv[1:] == ["--clients"]:
        make_connections()
    else:
        main()

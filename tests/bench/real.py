#!/usr/bin/env python3
"""Many real daemons on this machine: the cost of each, and the time until all know of a change.

    sudo tests/bench/real.py [--fizz target/release/fizz] [--nodes 50] [--rounds 40] [TABLE...]

Starts its own lab (`fizz lab`, runtime `none`), and removes it at the end. The lab's data is in memory, as that many
databases would otherwise share one disk. The tables, in this order: form, idle, change, watch, commands, start, forged,
quiet. Without arguments all are printed. `--keep` keeps the lab, and an existing lab of that name is used unchanged.
Each table has the machine's load average before and after it: on a busy machine the figures are upper bounds.
"""

import argparse
import atexit
import ctypes
import http.client
import json
import os
import pickle
import random
import selectors
import socket
import statistics
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parent.parent / "lab"))
from lab import DATA_DIR, RUN_DIR, Lab
from unix_http import UnixHttp

PORT = 7780
TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")
TIMEOUT = 30.0
FORGED_DATAGRAMS = 100_000
FORGED_PER_SECOND = 25_000
REJECTED_METRIC = "fizz_datagrams_rejected_total{"
SENDER = """
import pickle, socket, sys, time
datagrams, address, count, rate = pickle.load(sys.stdin.buffer)
sender = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
start = time.monotonic()
for number in range(count):
    sender.sendto(datagrams[number % len(datagrams)], address)
    if number % 100 == 99:
        time.sleep(max(0, start + number / rate - time.monotonic()))
"""


def main():
    options = parse_options()
    keep_data_in_memory()
    lab = Lab(Path(options.fizz), name=options.name)
    tables = [form, idle, change, watch, commands, start, forged, quiet]
    unknown = set(options.tables) - {table.__name__ for table in tables}
    if unknown:
        sys.exit(f"there is no table {', '.join(sorted(unknown))}")
    try:
        if (RUN_DIR / lab.name).exists():
            lab.refresh()
        # The table `form` starts the lab itself.
        elif options.tables and "form" not in options.tables:
            boot(lab, options.nodes)
        for table in tables:
            if not options.tables or table.__name__ in options.tables:
                load_before = load_average()
                table(lab, options)
                print(f"  (load {load_before} before, {load_average()} after; {time.strftime('%T')})\n", flush=True)
    finally:
        if not options.keep:
            lab.down()


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    repository = Path(__file__).resolve().parents[2]
    parser.add_argument("--fizz", default=str(repository / "target/release/fizz"))
    parser.add_argument("--nodes", type=int, default=50)
    parser.add_argument("--rounds", type=int, default=40)
    parser.add_argument("--quiet", type=int, default=600, help="seconds of the table `quiet`")
    parser.add_argument("--name", default="real")
    parser.add_argument("--keep", action="store_true")
    parser.add_argument("tables", nargs="*")
    return parser.parse_args()


def keep_data_in_memory():
    """Restarts this program in a mount namespace where the data of labs is in memory. The kernel frees it with the last
    process."""
    # `fizz lab down` removes the directory if it is empty, and the kernel then detaches the mount in every namespace.
    marker = f".mounted-by-{os.getpid()}"
    if os.environ.get("IN_MEMORY") == str(os.getpid()):
        atexit.register(os.unlink, marker, dir_fd=int(os.environ["LAB_DATA_FD"]))
        os.set_inheritable(int(os.environ["LAB_DATA_FD"]), False)
    else:
        DATA_DIR.mkdir(parents=True, exist_ok=True)
        (DATA_DIR / marker).touch()
        directory = os.open(DATA_DIR, os.O_RDONLY)
        os.set_inheritable(directory, True)
        os.environ["LAB_DATA_FD"] = str(directory)
        script = f'export IN_MEMORY=$$; mount -t tmpfs -o mode=755 fizz-real {DATA_DIR} && exec "$0" "$@"'
        unshare = ["unshare", "--mount", "--propagation", "private", "sh", "-c", script]
        os.execvp("unshare", [*unshare, sys.executable, *sys.argv])


def load_average():
    return " ".join(Path("/proc/loadavg").read_text().split()[:2])


def format_percentiles(times, factor=1e3):
    """The median, the 99th percentile and the maximum, in milliseconds."""
    times = sorted(times)
    percentile = lambda share: times[round((len(times) - 1) * share)] * factor
    return f"p50 {percentile(0.5):8.1f}  p99 {percentile(0.99):8.1f}  max {percentile(1):8.1f}"


def boot(lab: Lab, count: int, *flags: str) -> float:
    """Returns the duration of `lab up`, which waits until all nodes of a cluster see all alive."""
    start_time = time.monotonic()
    lab.command("up", "--nodes", count, "--runtime", "none", *flags)
    seconds = time.monotonic() - start_time
    lab.refresh()
    return seconds


def metrics(lab: Lab, node: str) -> dict[str, float]:
    """The values of a node's metrics: of each series, and the sum of each metric's series."""
    values: dict[str, float] = {}
    for line in lab.request(node, "/metrics").splitlines():
        if line and not line.startswith("#"):
            series, value = line.rsplit(" ", 1)
            for name in {series, series.split("{")[0]}:
                values[name] = values.get(name, 0) + float(value)
    return values


def metric_sums(lab: Lab, *names: str) -> dict[str, float]:
    """The sums of metrics over all nodes."""
    node_metrics = [metrics(lab, node) for node in lab.machines]
    return {name: sum(values.get(name, 0) for values in node_metrics) for name in names}


def all_see_alive(lab: Lab, count: int) -> bool:
    """Whether each node sees this number of nodes alive."""
    return all(
        sum(member["state"] == "alive" for member in lab.request(node, "/v1/nodes")) == count for node in lab.machines
    )


def daemon_cpu_seconds(lab: Lab, node: str) -> float:
    """The processor time of a node's daemon so far."""
    fields = Path(f"/proc/{lab.machines[node]['daemon']}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / TICKS_PER_SECOND


def memory_mib(lab: Lab, node: str) -> tuple[float, float, float]:
    """RSS, PSS and anonymous memory of a node's daemon, in MiB."""
    lines = Path(f"/proc/{lab.machines[node]['daemon']}/smaps_rollup").read_text().splitlines()[1:]
    kibibytes = {line.split(":")[0]: int(line.split()[1]) for line in lines}
    return kibibytes["Rss"] / 1024, kibibytes["Pss"] / 1024, kibibytes["Anonymous"] / 1024


def form(lab, options):
    """Forms the cluster twice: the nodes join a few at a time, and then all at once."""
    print(f"form: {options.nodes} nodes", flush=True)
    if lab.machines:
        lab.down()
    seconds = boot(lab, options.nodes)
    print(
        f"  `lab up`, a few joining at a time, until all see all alive: {seconds:.1f} s   (load {load_average()})",
        flush=True,
    )
    lab.down()
    seconds = boot(lab, options.nodes, "--no-cluster")
    print(f"  the same without a cluster: {seconds:.1f} s   (load {load_average()})", flush=True)
    first, *others = lab.machines
    lab.client(first, "init")
    token = lab.client(first, "token", "create", "--uses", "0").strip()
    address = f"{lab.machines[first]['address']}:{PORT}"
    start_time = time.monotonic()
    with ThreadPoolExecutor(len(others)) as pool:
        list(pool.map(lambda node: lab.client(node, "join", address, "--token", token), others))
    join_seconds = time.monotonic() - start_time
    wait("all nodes see all alive", lambda: all_see_alive(lab, len(lab.machines)))
    total_seconds = time.monotonic() - start_time
    print(
        f"  all join the first at once: commands done after {join_seconds:.2f} s, "
        f"all see all after {total_seconds:.2f} s"
    )


def wait(condition_text, condition, timeout=120.0, interval=0.05):
    deadline = time.monotonic() + timeout
    while not condition():
        if deadline < time.monotonic():
            raise RuntimeError(f"timeout before {condition_text}")
        time.sleep(interval)


def idle(lab, options):
    """The cost of each daemon in an idle cluster."""
    print("idle: each daemon, for 60 s; goal: 15 MB of anonymous memory, 0.1 % of a core")
    time.sleep(15)
    traffic_before = metric_sums(lab, "fizz_datagrams_sent_bytes_total", "fizz_datagrams_sent_total")
    start_time = time.monotonic()
    cpu_before = {node: daemon_cpu_seconds(lab, node) for node in lab.machines}
    time.sleep(60)
    seconds = time.monotonic() - start_time
    cpu_shares = sorted((daemon_cpu_seconds(lab, node) - cpu_before[node]) / seconds * 100 for node in lab.machines)
    memory = [memory_mib(lab, node) for node in lab.machines]
    rss, pss, anonymous = map(sorted, zip(*memory))
    traffic = metric_sums(lab, *traffic_before)
    rows = [("CPU", cpu_shares, "%"), ("RSS", rss, "MiB"), ("PSS", pss, "MiB"), ("anonymous", anonymous, "MiB")]
    for name, figures, unit in rows:
        median, smallest, largest = statistics.median(figures), figures[0], figures[-1]
        print(
            f"  {name:<9} median {median:6.2f} {unit}, max {largest:6.2f}, min {smallest:6.2f}, sum {sum(figures):7.1f}"
        )
    rates = [(traffic[metric] - traffic_before[metric]) / seconds / len(lab.machines) for metric in traffic_before]
    print(
        f"  sent by each: {rates[0]:.0f} bytes/s in {rates[1]:.2f} datagrams/s; with 28 of IP and UDP for each: ",
        end="",
    )
    print(f"{rates[0] + 28 * rates[1]:.0f} bytes/s")
    largest_node = max(lab.machines, key=lambda node: memory_mib(lab, node)[0])
    threads = len(list(Path(f"/proc/{lab.machines[largest_node]['daemon']}/task").iterdir()))
    print(f"  most memory: {largest_node}, {threads} threads")


class EventStreams:
    """The event streams of all nodes, read by one thread."""

    def __init__(self, lab):
        self.selector, self.events, self.connections = selectors.DefaultSelector(), [], []
        for node in lab.machines:
            connection = UnixHttp(lab.daemon_socket(node))
            connection.request("GET", "/v1/events", headers={"Accept": "text/event-stream"})
            connection.getresponse()
            connection.sock.setblocking(False)
            self.connections.append(connection)
            self.selector.register(connection.sock, selectors.EVENT_READ, [node, b""])

    def wait_for(self, is_expected, count, timeout=TIMEOUT):
        """Reads events until this number of nodes has sent an expected one. Returns the time of the first one of each
        node."""
        times, deadline = {}, time.monotonic() + timeout
        while len(times) < count and time.monotonic() < deadline:
            for key, _ in self.selector.select(0.5):
                now = time.monotonic()
                node, incomplete_line = key.data
                try:
                    *lines, key.data[1] = (incomplete_line + key.fileobj.recv(65536)).split(b"\n")
                except BlockingIOError:
                    continue
                for line in lines:
                    if line.startswith(b"data:"):
                        event = json.loads(line[5:])
                        self.events.append((node, event))
                        if node not in times and is_expected(event):
                            times[node] = now
        return times

    def close(self):
        for connection in self.connections:
            connection.close()


def change(lab, options):
    """Deployments of a project with a new label at random nodes, until the event streams of all nodes have them."""
    print("change: a deployment, from the request at one node until each of the others says so; goal: p99 1 s")
    names, node_times, cluster_times, response_times = list(lab.machines), [], [], []
    version = deploy(lab, names[0], -1)
    wait("all nodes have the deployment", lambda: all(versions(lab, node) == [version] for node in names))
    streams = EventStreams(lab)
    for number in range(options.rounds):
        writer, version = random.choice(names), version + 1
        is_expected = lambda event: event["kind"] == "deployment.changed" and event.get("state") == str(version)
        streams.wait_for(is_expected, 1, random.uniform(0.2, 1.0))
        start_time = time.monotonic()
        request = threading.Thread(
            target=lambda: (deploy(lab, writer, number), response_times.append(time.monotonic() - start_time))
        )
        request.start()
        event_times = streams.wait_for(is_expected, len(names) - 1)
        request.join()
        if len(event_times) < len(names) - 1:
            print(f"  version {version} of {writer}: seen in {TIMEOUT} s by {len(event_times)} only")
        times = [event_time - start_time for event_time in event_times.values()]
        node_times += times
        cluster_times.append(max(times))
    streams.close()
    print(f"  {len(cluster_times)} changes; each node ms {format_percentiles(node_times)}")
    print(f"          all nodes ms {format_percentiles(cluster_times)}")
    print(f"    answer to writer ms {format_percentiles(response_times)}")


def deploy(lab, node, number):
    service = {"image": "nothing", "deploy": {"replicas": 0}, "labels": {"round": str(number)}}
    service |= {"command": None, "entrypoint": None, "network_mode": "none"}
    lab.request(node, "/v1/deployments", "POST", {"model": {"name": "news", "services": {"s": service}}})
    return versions(lab, node)[0]


def versions(lab, node):
    return [deployment["version"] for deployment in lab.request(node, "/v1/deployments")]


def watch(lab, options):
    """`fizz node label` at random nodes. All nodes are polled until each has the label."""
    print("watch: `fizz lab exec NODE -- fizz node label`, until each node shows it; goal: p99 1 s")
    names = list(lab.machines)
    connections = {node: UnixHttp(lab.daemon_socket(node)) for node in names}
    node_times, last_times, first_times, poll_times = [], [], [], []
    for number in range(options.rounds):
        writer = random.choice(names)
        paths = {node: f"/v1/nodes/{writer}" for node in names}
        time.sleep(random.uniform(0.2, 1.0))
        words = lab.words_on(writer, lab.fizz, "node", "label", writer, f"round={number}")
        start_time = time.monotonic()
        command = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE)
        times, waiting = {}, set(names)
        while waiting and time.monotonic() < start_time + TIMEOUT:
            poll_start = time.monotonic()
            for node in sorted(waiting):
                labels = lab.request(node, paths[node], connection=connections[node])["labels"]
                if labels.get("round") == str(number):
                    times[node] = time.monotonic() - start_time
            waiting -= set(times)
            poll_times.append(time.monotonic() - poll_start)
            if not times:
                time.sleep(0.005)
        if command.wait():
            raise RuntimeError(command.stderr.read())
        if waiting:
            print(f"  label round={number} of {writer}: not seen in {TIMEOUT} s by {sorted(waiting)}")
        node_times += times.values()
        last_times.append(max(times.values()))
        first_times.append(min(times.values()))
    print(f"  {len(last_times)} changes; each node ms {format_percentiles(node_times)}")
    print(f"          all nodes ms {format_percentiles(last_times)}")
    print(
        f"  first to last node ms {format_percentiles([last - first for first, last in zip(first_times, last_times)])}"
    )
    print(f"  of that, command until the first node shows it ms {format_percentiles(first_times)}")
    print(
        f"  resolution: asking all takes {statistics.median(poll_times) * 1e3:.1f} ms (max {max(poll_times) * 1e3:.1f})"
    )


def commands(lab, options):
    """The duration of commands at random nodes."""
    print("commands: each 40 times, at some node each time")
    names = list(lab.machines)
    deploy(lab, names[0], -2)
    time.sleep(1)
    for arguments in [
        ["version"],
        ["nodes"],
        ["nodes", "-o", "json"],
        ["ps", "-p", "news"],
        ["cluster", "status"],
    ]:
        times = []
        for _ in range(40):
            start_time = time.monotonic()
            lab.client(random.choice(names), *arguments)
            times.append(time.monotonic() - start_time)
        print(f"  fizz {' '.join(arguments):<16} ms {format_percentiles(times)}")
    for path in ["/v1/nodes", "/v1/containers", "/v1/cluster"]:
        times = []
        for _ in range(200):
            node = random.choice(names)
            start_time = time.monotonic()
            lab.request(node, path)
            times.append(time.monotonic() - start_time)
        print(f"  GET {path:<17} ms {format_percentiles(times)}")


def start(lab, options):
    """A daemon is killed and started again."""
    print(
        "start: a killed daemon is started, until it answers, is ready (its state compared), and all see all alive"
    )
    names = list(lab.machines)
    for downtime, rounds in [(0.0, 10), (15.0, 3)]:
        response_times, ready_times, alive_times = [], [], []
        for _ in range(rounds):
            node, other = random.sample(names, 2)
            machine, daemon = lab.machines[node]["pid"], lab.machines[node]["daemon"]
            os.kill(daemon, 9)
            wait("the daemon ended", lambda: not Path(f"/proc/{daemon}").exists(), interval=0.001)
            time.sleep(downtime)
            start_time = time.monotonic()
            os.kill(machine, 1)
            for times, path in [(response_times, "/healthz"), (ready_times, "/readyz")]:
                wait(f"{node} answers {path}", lambda: succeeds(lab, node, path), interval=0.002)
                times.append(time.monotonic() - start_time)
            wait(f"all nodes see {node}", lambda: all_see_alive(lab, len(names)))
            alive_times.append(time.monotonic() - start_time)
            lab.refresh()
        print(f"  away for {downtime:.0f} s, {rounds} times: answers ms      {format_percentiles(response_times)}")
        print(f"                         /readyz is 200 ms  {format_percentiles(ready_times)}")
        print(f"                         all see all ms     {format_percentiles(alive_times)}", flush=True)


def succeeds(lab, node, path):
    try:
        lab.request(node, path)
        return True
    except (OSError, RuntimeError, http.client.HTTPException):
        return False


class NodeNetwork:
    """Runs functions in the network namespace of a node, each on a separate thread."""

    def __init__(self, lab, node):
        self.namespace = open(lab.network(node))

    def __call__(self, function):
        with ThreadPoolExecutor(1) as pool:
            return pool.submit(self.enter_and_call, function).result()

    def enter_and_call(self, function):
        if ctypes.CDLL(None, use_errno=True).setns(self.namespace.fileno(), 0x40000000):
            raise OSError(ctypes.get_errno(), "setns")
        return function()


def capture_datagrams(count, port=PORT):
    """Captures the payloads of datagrams to a port of this network namespace."""
    raw_socket = socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_UDP)
    raw_socket.settimeout(5)
    datagrams = []
    while len(datagrams) < count:
        packet = raw_socket.recv(2048)
        header = (packet[0] & 15) * 4
        if int.from_bytes(packet[header + 2 : header + 4], "big") == port:
            datagrams.append(packet[header + 8 :])
    return datagrams


def forged(lab, options):
    """The cost of 100,000 datagrams that no member has sent, and the packets that the daemon sends back."""
    print(
        f"forged: {FORGED_DATAGRAMS:,} datagrams of no member, {FORGED_PER_SECOND:,} a second; "
        "processor time of the daemon"
    )
    names = list(lab.machines)
    target = names[0]
    address = (lab.machines[target]["address"], PORT)
    run_in_target = NodeNetwork(lab, target)
    captured = run_in_target(lambda: capture_datagrams(20))[0]
    with_unused_counter = lambda number: (
        captured[:12] + (2**32 + number).to_bytes(5, "big") + os.urandom(len(captured) - 17)
    )
    suspicions_metric = "fizz_suspicions_total"
    suspicions = metric_sums(lab, suspicions_metric)[suspicions_metric]
    with OutsideHost(lab) as sender:
        for name, make_datagram, rate in [
            ("random, 100 bytes", lambda _: os.urandom(100), FORGED_PER_SECOND),
            ("random, 1,100 bytes", lambda _: os.urandom(1100), FORGED_PER_SECOND),
            (
                f"a member's header, wrong seal, {len(captured)} bytes",
                lambda _: captured[:17] + os.urandom(len(captured) - 17),
                FORGED_PER_SECOND,
            ),
            ("... 1,100 bytes", lambda _: captured[:17] + os.urandom(1100 - 17), FORGED_PER_SECOND),
            ("... each with a count that was never used", with_unused_counter, FORGED_PER_SECOND),
            ("... as fast as one process can", with_unused_counter, 1e9),
            ("one that was real, again", lambda _: captured, FORGED_PER_SECOND),
        ]:
            datagrams = [make_datagram(number) for number in range(2000)]
            idle_share = cpu_share(lab, target, 5)
            cpu_before, metrics_before, start_time = daemon_cpu_seconds(lab, target), metrics(lab, target), time.monotonic()
            sender.send(datagrams, address, FORGED_DATAGRAMS, rate)
            send_seconds = time.monotonic() - start_time
            time.sleep(2)
            cpu_seconds = daemon_cpu_seconds(lab, target) - cpu_before - idle_share * (time.monotonic() - start_time)
            rejections = {
                series: value - metrics_before.get(series, 0)
                for series, value in metrics(lab, target).items()
                if REJECTED_METRIC in series
            }
            reasons = {series.split('"')[1]: round(value) for series, value in rejections.items() if value}
            read_count = max(1, sum(reasons.values()))
            datagram_cost = f"{cpu_seconds / read_count * 1e6:5.1f} us for each that was read"
            print(
                f"  {name:<46} {datagram_cost}, {cpu_seconds:.2f} s in all; sent in {send_seconds:.1f} s, "
                f"refused {reasons}",
                flush=True,
            )
        print(f"  what came back to that machine: {sender.received()}")
        suspicions = metric_sums(lab, suspicions_metric)[suspicions_metric] - suspicions
        print(f"  suspicions at all nodes: {suspicions:.0f}; all see all alive: {all_see_alive(lab, len(names))}")


def cpu_share(lab, node, seconds):
    cpu_before = daemon_cpu_seconds(lab, node)
    time.sleep(seconds)
    return (daemon_cpu_seconds(lab, node) - cpu_before) / seconds


class OutsideHost:
    """A host on the lab's switch that is no member, in its own network namespace. It counts the IP packets that it
    receives."""

    def __init__(self, lab):
        status = subprocess.run(
            ["pgrep", "-f", f"^fizz lab machine {lab.name} switch$"], capture_output=True, text=True
        )
        self.switch = status.stdout.split()[0]
        self.address = lab.machines[next(iter(lab.machines))]["address"].rsplit(".", 1)[0] + ".254"

    def __enter__(self):
        process = subprocess.Popen(["unshare", "--net", "sleep", "3600"])
        time.sleep(0.3)
        self.process = process
        run = lambda *command: subprocess.run(command, check=True, capture_output=True)
        in_switch, in_host = ["nsenter", f"--net=/proc/{self.switch}/ns/net"], [
            "nsenter",
            f"--net=/proc/{process.pid}/ns/net",
        ]
        bridge = json.loads(run(*in_switch, "ip", "-j", "link", "show", "type", "bridge").stdout)[0]["ifname"]
        run(
            *in_switch,
            "ip",
            "link",
            "add",
            "outside",
            "type",
            "veth",
            "peer",
            "name",
            "card",
            "netns",
            str(process.pid),
        )
        run(*in_switch, "ip", "link", "set", "outside", "master", bridge, "up")
        run(*in_host, "ip", "address", "add", f"{self.address}/24", "dev", "card")
        run(*in_host, "ip", "link", "set", "card", "up")
        run(*in_host, "nft", "add table ip count; add chain ip count in { type filter hook input priority 0; }")
        run(*in_host, "nft", "add rule ip count in counter")
        self.in_host = in_host
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()

    def send(self, datagrams, address, count, rate):
        """Sends datagrams from a separate process, at most `rate` per second."""
        parameters = pickle.dumps((datagrams, address, count, rate))
        subprocess.run([*self.in_host, sys.executable, "-c", SENDER], input=parameters, check=True)

    def received(self):
        text = subprocess.run(
            [*self.in_host, "nft", "list", "table", "ip", "count"], capture_output=True, text=True
        ).stdout
        return next(line.strip() for line in text.splitlines() if "counter" in line)


def quiet(lab, options):
    """False suspicions in an idle cluster."""
    seconds = options.quiet
    print(f"quiet: {seconds} s in which nothing happens; goal: nobody is suspected")
    names = (
        "fizz_suspicions_total",
        "fizz_refutations_total",
        "fizz_state_fetches_total",
        "fizz_datagrams_rejected_total",
    )
    streams = EventStreams(lab)
    sums_before, start_time, loads = metric_sums(lab, *names), time.monotonic(), []
    cpu_before = {node: daemon_cpu_seconds(lab, node) for node in lab.machines}
    while time.monotonic() < start_time + seconds:
        streams.wait_for(lambda _: False, 1, min(30, start_time + seconds - time.monotonic()))
        loads.append(float(load_average().split()[0]))
    sums = metric_sums(lab, *names)
    event_counts = {}
    for node, event in streams.events:
        key = f"{event['kind']} {event.get('state', '')}"
        event_counts[key] = event_counts.get(key, 0) + 1
        if event.get("state") in ("suspicious", "dead"):
            print(f"    {node} at {event['at_ms']}: {event.get('name')} is {event['state']}")
    streams.close()
    for name in names:
        print(f"  {name}, all nodes: {sums[name] - sums_before[name]:.0f}")
    elapsed = time.monotonic() - start_time
    cpu_shares = sorted((daemon_cpu_seconds(lab, node) - cpu_before[node]) / elapsed * 100 for node in lab.machines)
    rss = sorted(memory_mib(lab, node)[0] for node in lab.machines)
    print(f"  events: {event_counts or 'none'}; load {min(loads)} to {max(loads)}")
    print(f"  CPU median {statistics.median(cpu_shares):.2f} %, max {cpu_shares[-1]:.2f} %")
    print(f"  RSS median {statistics.median(rss):.1f} MiB, max {rss[-1]:.1f}")


if __name__ == "__main__":
    main()

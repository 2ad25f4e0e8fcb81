#!/usr/bin/env python3
"""The mesh: its throughput compared with its device alone and with wireguard-go, the time to join, and restarts.

    sudo tests/bench/mesh.py [--fizz target/release/fizz] [--rounds 7] [--nodes 50] [--newcomers 5] [TABLE...]

Starts its own labs (`fizz lab`) with their data in memory, and removes them at the end. The tables, in this order;
without arguments all are printed:

  throughput  TCP and ping between containers on two nodes, compared with the same WireGuard device without Fizz:
              between the nodes of a second lab, whose daemons are paused
  devices     the same without containers: Fizz's userspace device compared with Debian's wireguard-go, on the same
              nodes
  joining     new nodes join a cluster of `--nodes` real daemons, one after the other: the time from the end of `fizz
              join` until each of the others has answered a ping to its address in the mesh, which takes a handshake
  restarts    a ping each 20 ms between containers on two nodes, while both daemons are killed and started, and while
              both are stopped and started from another copy of the binary: the number of lost packets

Compared devices are measured alternately, and each round starts with another one. The ratios count, as machines are
shared. Each device runs in its node's control groups, and the measuring programs run in the caller's.

Needs docker.io, busybox-static, iperf3, iputils-ping, wireguard-tools, and for `devices` wireguard-go. `throughput`
compares the same kind of device only if the kernel has no WireGuard, as Fizz prefers that of the kernel.
"""

import argparse
import base64
import json
import os
import re
import shutil
import signal
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parent.parent / "lab"))
import real
from lab import Lab
from real import all_see_alive, keep_data_in_memory, load_average, wait

MTU = 1420
PORT = 51820
PING_REPLY = re.compile(r"icmp_seq=(\d+) ttl=\d+ time=([\d.]+) ms")
# Sends echo requests to all addresses until each has replied, or until the timeout. The kernel adds the checksum.
PINGER = """
import json, select, socket, struct, sys, time
waiting, deadline = set(sys.argv[2:]), time.monotonic() + float(sys.argv[1])
raw_socket, times, number = socket.socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6), {}, 0
raw_socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 20)
print("ready", flush=True)
while waiting and time.monotonic() < deadline:
    number, next_time = number + 1, time.monotonic() + 0.05
    for address in waiting:
        try:
            raw_socket.sendto(struct.pack("!BBHHH", 128, 0, 0, 7781, number & 0xffff), (address, 0))
        except OSError:
            pass
    while select.select([raw_socket], [], [], max(0, next_time - time.monotonic()))[0]:
        packet, (sender, *_) = raw_socket.recvfrom(2048)
        if packet[0] == 129 and packet[4:6] == struct.pack("!H", 7781) and sender in waiting:
            waiting.discard(sender)
            times[sender] = time.monotonic()
print(json.dumps(times))
"""


def main():
    options = parse_options()
    tables = {table.__name__: table for table in (throughput, devices, joining, restarts)}
    unknown = set(options.tables) - set(tables)
    if unknown:
        sys.exit(f"there is no table {', '.join(sorted(unknown))}")
    if not Path(options.fizz).is_file():
        sys.exit(f"there is no {options.fizz}; run `cargo build --release`")
    keep_data_in_memory()
    bench = Bench(options)
    try:
        for name in options.tables or tables:
            load_before = load_average()
            tables[name](bench)
            print(f"  (load {load_before} before, {load_average()} after; {time.strftime('%T')})\n", flush=True)
    finally:
        bench.down()


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    repository = Path(__file__).resolve().parents[2]
    parser.add_argument("--fizz", default=str(repository / "target/release/fizz"))
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--seconds", type=int, default=5, help="of TCP in each round")
    parser.add_argument("--nodes", type=int, default=50)
    parser.add_argument("--newcomers", type=int, default=5)
    parser.add_argument("--restarts", type=int, default=5, help="of each kind")
    parser.add_argument("--name", default="mesh", help="what the labs' names begin with")
    parser.add_argument("tables", nargs="*")
    options = parser.parse_args()
    # Commands on the nodes have another working directory.
    options.fizz = str(Path(options.fizz).resolve())
    return options


def run(*command, **options):
    result = subprocess.run(command, capture_output=True, text=True, **{"stdin": subprocess.DEVNULL, **options})
    if result.returncode:
        raise RuntimeError(f"{' '.join(command)}: {result.stderr or result.stdout}")
    return result.stdout


def stop_process(process, stop_signal=signal.SIGKILL):
    process.send_signal(stop_signal)
    return process.wait()


class Bench:
    """The labs, which are started when they are needed, and the processes of the bench."""

    def __init__(self, options):
        self.options, self.dir, self.labs = options, Path(tempfile.mkdtemp(prefix="fizz-mesh-")), {}
        self.processes = []

    def lab(self, name, set_up):
        if name not in self.labs:
            self.labs[name] = lab = Lab(Path(self.options.fizz), name=f"{self.options.name}-{name}")
            set_up(lab)
        return self.labs[name]

    def down(self):
        for process in self.processes:
            stop_process(process)
        for lab in self.labs.values():
            lab.down()
        shutil.rmtree(self.dir)

    def start_process(self, *command, **options):
        no_streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
        process = subprocess.Popen(command, **{**no_streams, **options})
        self.processes.append(process)
        return process

    def containers(self):
        """Two containers of one network, each on its own node."""
        lab = self.lab("meshed", self.deploy)
        containers = json.loads(lab.client("a", "-p", "bench", "ps", "-o", "json"))
        addresses = {
            container["node_name"]: next(iter(container["addresses"].values())) for container in containers
        }
        return DataPath("containers", *(self.container_network(lab, node) for node in ("a", "b")), addresses["b"])

    def deploy(self, lab):
        lab.start(2, "docker")
        root, archive = self.dir / "image", self.dir / "image.tar"
        (root / "bin").mkdir(parents=True)
        shutil.copy(shutil.which("busybox"), root / "bin")
        (root / "bin/sleep").symlink_to("busybox")
        run("tar", "-C", str(root), "-cf", str(archive), ".")
        change = ["--change", 'CMD ["/bin/sleep", "1000000"]']
        lab.output("a", "docker", "import", *change, str(archive), "mesh:1")
        lab.output("a", "docker", "save", "-o", str(archive), "mesh:1")
        lab.output("b", "docker", "load", "-i", str(archive))
        # JSON is valid YAML.
        one_per_node = {"replicas": 2, "placement": {"max_replicas_per_node": 1}}
        service = {"image": "mesh:1", "stop_signal": "SIGKILL", "deploy": one_per_node}
        file = self.dir / "compose.yaml"
        file.write_text(json.dumps({"services": {"web": service}}))
        lab.client("a", "-p", "bench", "up", "-f", str(file), "--wait")

    def container_network(self, lab, node):
        """The path of the network namespace of the service's only container on a node."""
        process_ids = []

        def is_running():
            containers = lab.output(node, "docker", "ps", "-q", "--filter", "label=fizz.service=web").split()
            process_ids[:] = (
                containers and lab.output(node, "docker", "inspect", "-f", "{{.State.Pid}}", *containers).split()
            )
            return len(process_ids) == 1

        wait(f"one container runs on {node}", is_running)
        return f"/proc/{lab.machines[node]['pid']}/root/proc/{process_ids[0]}/ns/net"

    def device(self, kind):
        """Two nodes without a cluster and with paused daemons, which are connected by WireGuard devices."""
        lab = self.lab("bare", self.boot_paused)
        name, number = {"fizz": ("bare", 1), "wireguard-go": ("gone", 2)}[kind]
        data_path = DataPath(kind, *(lab.network(node) for node in ("a", "b")), f"10.21{number}.0.2")
        if run("nsenter", f"--net={data_path.client}", "ip", "-br", "link", "show", "type", "tun").find(name) < 0:
            keys = [os.urandom(32) for _ in range(2)]
            for index, node in enumerate(("a", "b")):
                self.create_device(
                    lab, node, kind, name, PORT + number, keys[index], keys[1 - index], f"10.21{number}.0"
                )
        return data_path

    @staticmethod
    def boot_paused(lab):
        lab.start(2, "none", "--no-cluster")
        lab.command("pause", "a", "b")

    def create_device(self, lab, node, kind, name, port, private_key, peer_private_key, prefix):
        """Creates a device on a node, and configures it with WireGuard's cross-platform protocol."""
        socket_path = "/run/wireguard/" + name + ".sock"
        lab.output(node, "mkdir", "-p", "/run/wireguard", "/var/run/wireguard")
        fizz_command = [self.options.fizz, "wireguard-device", "--name", name, "--control", socket_path]
        command = fizz_command if kind == "fizz" else ["env", "LOG_LEVEL=error", "wireguard-go", "-f", name]
        lab_exec = self.start_process(*lab.words_on(node, *command))
        host_path = f"/proc/{lab.machines[node]['pid']}/root{socket_path}"
        wait(f"{kind} listens on {node}", lambda: os.path.exists(host_path))
        for process in run("pgrep", "-P", str(lab_exec.pid)).split():
            join_cgroups(process, lab.machines[node]["daemon"])
        host_number, peer_number = ("1", "2") if node == "a" else ("2", "1")
        peer_address = next(peer["address"] for peer in lab.machines.values() if peer["name"] != node)
        peer_public_key = run("wg", "pubkey", stdin=None, input=base64.b64encode(peer_private_key).decode())
        with socket.socket(socket.AF_UNIX) as stream:
            stream.settimeout(10)
            stream.connect(host_path)
            lines = [
                "set=1",
                f"private_key={private_key.hex()}",
                f"listen_port={port}",
                f"public_key={base64.b64decode(peer_public_key).hex()}",
                f"endpoint={peer_address}:{port}",
                "persistent_keepalive_interval=25",
                f"allowed_ip={prefix}.{peer_number}/32",
            ]
            stream.sendall("".join(f"{line}\n" for line in [*lines, ""]).encode())
            response = stream.recv(4096).decode()
        if not response.startswith("errno=0"):
            raise RuntimeError(f"{kind} on {node} responds {response}")
        ip_command = ["nsenter", f"--net={lab.network(node)}", "ip"]
        run(*ip_command, "address", "add", f"{prefix}.{host_number}/24", "dev", name)
        run(*ip_command, "link", "set", name, "mtu", str(MTU), "up")


def join_cgroups(process, other_process):
    """Moves a process into the cgroups of another one, because the kernel divides the processor time among cgroups."""
    groups = {}
    for line in Path(f"/proc/{other_process}/cgroup").read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        groups |= {controller: path for controller in controllers.split(",")}
    for line in Path("/proc/self/mounts").read_text().splitlines():
        _, mount_point, kind, options, *_ = line.split()
        controller = "" if kind == "cgroup2" else "cpu"
        if kind in ("cgroup", "cgroup2") and controller in ["", *options.split(",")] and controller in groups:
            Path(f"{mount_point}{groups[controller]}/cgroup.procs").write_text(process)


class DataPath:
    """A data path: the network namespaces of a client and a server, and the server's address."""

    def __init__(self, name, client, server, address):
        self.name, self.client, self.server, self.address = name, client, server, address

    def start_server(self, bench):
        """Starts iperf3 on the server, and waits until the client reaches it."""
        bench.start_process("nsenter", f"--net={self.server}", "iperf3", "-s")
        wait(f"{self.name}: a ping is answered", lambda: self.answers_ping(), interval=0.5)
        wait(f"{self.name}: TCP passes", lambda: self.try_tcp(1), interval=0.5)

    def answers_ping(self):
        command = ["ping", "-c", "1", "-W", "1", self.address]
        return not subprocess.run(self.client_command(*command), capture_output=True).returncode

    def try_tcp(self, seconds):
        try:
            return self.tcp_rate(seconds)
        except RuntimeError:
            return None

    def client_command(self, *command):
        return ["nsenter", f"--net={self.client}", *command]

    def tcp_rate(self, seconds):
        """The received data rate, in Gbit/s."""
        timeout = str(seconds + 20)
        report = run(
            "timeout", timeout, *self.client_command("iperf3", "-c", self.address, "-t", str(seconds), "-J")
        )
        return json.loads(report)["end"]["sum_received"]["bits_per_second"] / 1e9

    def ping_micros(self):
        """The median of 200 round-trip times, in microseconds."""
        output = run("timeout", "60", *self.client_command("ping", "-n", "-c", "200", "-i", "0.01", self.address))
        return statistics.median(float(reply[1]) for reply in PING_REPLY.findall(output)) * 1e3


def throughput(bench):
    """Containers on two nodes, compared with the mesh's device alone."""
    print("throughput: container to container on another node, beside its device without Fizz; goal: 0.97")
    data_paths = [bench.containers(), bench.device("fizz")]
    data_paths[1].name = "device"
    driver = bench.labs["meshed"].request("a", "/v1/nodes")[0]["mesh"]["driver"]
    if driver != "userspace":
        print(f"  the mesh's device is {driver}: not the one that it is compared with")
    compare(bench, data_paths, 0.97)


def devices(bench):
    """Fizz's userspace device compared with wireguard-go, on the same nodes."""
    print("devices: Fizz's userspace device beside Debian's wireguard-go; goal: 1.5")
    version = run("dpkg-query", "-W", "-f", "${Package} ${Version}", "wireguard-go")
    print(f"  {version}")
    compare(bench, [bench.device("fizz"), bench.device("wireguard-go")], 1.5)


def compare(bench, data_paths, goal):
    rounds, seconds = bench.options.rounds, bench.options.seconds
    print(f"  {rounds} rounds of {seconds} s of TCP and 200 pings each 10 ms", flush=True)
    for data_path in data_paths:
        data_path.start_server(bench)
    rates, latencies = (
        {data_path.name: [] for data_path in data_paths},
        {data_path.name: [] for data_path in data_paths},
    )
    for number in range(rounds):
        load_before = load_average()
        ordered = data_paths if number % 2 == 0 else data_paths[::-1]
        for data_path in ordered:
            rates[data_path.name].append(data_path.tcp_rate(seconds))
        for data_path in ordered:
            latencies[data_path.name].append(data_path.ping_micros())
        results = "; ".join(
            f"{data_path.name} {rates[data_path.name][-1]:.3f} Gbit/s, {latencies[data_path.name][-1]:.0f} us"
            for data_path in data_paths
        )
        print(f"  round {number + 1}: {results}   (load {load_before} to {load_average()})", flush=True)
    print(f"  {'median (least to most)':<24} {'TCP, Gbit/s':>26} {'ping, us':>26}")
    for data_path in data_paths:
        print(
            f"  {data_path.name:<24} {format_range(rates[data_path.name], 3):>26} "
            f"{format_range(latencies[data_path.name], 0):>26}"
        )
    measured, baseline = (data_path.name for data_path in data_paths)
    print_ratio(f"TCP of {baseline}'s", rates[measured], rates[baseline], goal)
    print_ratio(f"ping of {baseline}'s", latencies[measured], latencies[baseline], None)


def format_range(figures, decimals):
    median, smallest, largest = (
        f"{figure:.{decimals}f}" for figure in (statistics.median(figures), min(figures), max(figures))
    )
    return f"{median} ({smallest} to {largest})"


def print_ratio(title, figures, baseline, goal):
    ratios = [figure / baseline_figure for figure, baseline_figure in zip(figures, baseline)]
    ratio = statistics.median(figures) / statistics.median(baseline)
    verdict = "" if goal is None else f"; goal {goal}: {'met' if goal <= ratio else 'missed'}"
    print(
        f"  {title}: ratio of medians {ratio:.2f}; of rounds {min(ratios):.2f} to {max(ratios):.2f}, "
        f"median {statistics.median(ratios):.2f}{verdict}"
    )


def joining(bench):
    """New nodes join a large cluster, one after the other."""
    nodes, newcomers = bench.options.nodes, bench.options.newcomers
    print(f"joining: {newcomers} newcomers to {nodes} real daemons and more; goal: all others reached in 2 s")
    lab = bench.lab("many", lambda lab: lab.start(nodes + newcomers, "none", "--no-cluster"))
    first, *others = list(lab.machines)[:nodes]
    new_nodes = list(lab.machines)[nodes:]
    lab.client(first, "init")
    token = lab.client(first, "token", "create", "--uses", "0").strip()
    address = f"{lab.machines[first]['address']}:{real.PORT}"
    start_time = time.monotonic()
    # The initial cluster is formed like in `lab up`. The measured joins follow.
    for node in others:
        lab.client(node, "join", address, "--token", token)
    members = [first, *others]
    wait("all nodes see all in the mesh", lambda: all_in_mesh(lab, members), 300)
    print(
        f"  {nodes} are one cluster after {time.monotonic() - start_time:.1f} s   (load {load_average()})", flush=True
    )
    last_times = []
    for node in new_nodes:
        # Before the next join, the cluster becomes idle, and all tunnels are established.
        time.sleep(20)
        load_before = load_average()
        addresses = {member["mesh"]["address"]: member["name"] for member in lab.request(first, "/v1/nodes")}
        command = ["nsenter", f"--net={lab.network(node)}", sys.executable, "-c", PINGER, "60", *addresses]
        pinger = bench.start_process(*command, stdout=subprocess.PIPE, text=True)
        pinger.stdout.readline()
        start_time = time.monotonic()
        lab.client(node, "join", address, "--token", token)
        join_end = time.monotonic()
        reply_times = json.loads(pinger.stdout.readline())
        times = sorted(reply_time - join_end for reply_time in reply_times.values())
        members.append(node)
        if len(times) < len(addresses):
            unreached = [name for mesh_address, name in addresses.items() if mesh_address not in reply_times]
            print(f"  {node}: never reached {', '.join(unreached)}")
            times.append(float("inf"))
        last_times.append(times[-1])
        print(
            f"  {node}: `join` took {join_end - start_time:.2f} s; after it {len(reply_times)} of {len(addresses)} "
            f"reached: median {statistics.median(times):.2f} s, within 2 s {sum(seconds <= 2 for seconds in times)}, "
            f"last {times[-1]:.2f} s   (load {load_before} to {load_average()})",
            flush=True,
        )
        wait("all nodes see all in the mesh", lambda: all_in_mesh(lab, members), 120)
    median = statistics.median(last_times)
    print(
        f"  the last is reached after {format_range(last_times, 2)} s; goal 2 s: {'met' if median <= 2 else 'missed'}"
    )


def all_in_mesh(lab, members):
    """Whether each member sees all members alive and in the mesh."""

    def sees_all(node):
        nodes = lab.request(node, "/v1/nodes")
        return sum(member["state"] == "alive" and member.get("mesh") is not None for member in nodes) == len(members)

    return all(sees_all(node) for node in members)


def restarts(bench):
    """Daemons are killed and replaced during a ping."""
    count = bench.options.restarts
    print(f"restarts: a ping each 20 ms between containers, {count} restarts of both daemons each way; goal: 0 lost")
    data_path = bench.containers()
    lab = bench.labs["meshed"]
    wait("a ping is answered", data_path.answers_ping, interval=0.5)
    other_binary = bench.dir / "another-fizz"
    shutil.copy(bench.options.fizz, other_binary)
    # The content differs, too. Bytes after the sections of an ELF file have no effect.
    with other_binary.open("ab") as file:
        file.write(b"another")
    process_ids = [mesh_process_id(lab, node) for node in ("a", "b")]
    for action, binary, stop_signal in [
        ("killed", bench.options.fizz, signal.SIGKILL),
        ("replaced", other_binary, signal.SIGTERM),
    ]:
        output_path = bench.dir / f"{action}.txt"
        with output_path.open("w") as output:
            ping = bench.start_process(
                *data_path.client_command("ping", "-n", "-i", "0.02", data_path.address), stdout=output
            )
            time.sleep(2)
            downtimes = [
                restart(bench, lab, stop_signal, binary if number % 2 == 0 else bench.options.fizz)
                for number in range(count)
            ]
            time.sleep(2)
            stop_process(ping, signal.SIGINT)
        replies = PING_REPLY.findall(output_path.read_text())
        received = {int(reply[0]) for reply in replies}
        # Requests after the last reply do not count, as their replies may have been on the way.
        lost = set(range(1, max(received) + 1)) - received
        slow_count = sum(20 < float(reply[1]) for reply in replies)
        print(
            f"  {action} {count} times, both at once, away for {format_range(downtimes, 2)} s: {len(lost)} of "
            f"{max(received)} packets lost, slowest {max(float(reply[1]) for reply in replies):.1f} ms, "
            f"{slow_count} over 20 ms: {'met' if not lost else 'missed'}",
            flush=True,
        )
    is_same = process_ids == [mesh_process_id(lab, node) for node in ("a", "b")]
    print(f"  the devices' processes are {'the same as before' if is_same else 'other ones'}")
    if bench.options.restarts % 2:
        restart(bench, lab, signal.SIGTERM, bench.options.fizz)


def mesh_process_id(lab, node):
    """The process id of a node's WireGuard device, or an empty string if the device is in the kernel."""
    return lab.output(node, "sh", "-c", "cat $(find /run/fizz -name 'fizz-mesh.pid')")


def restart(bench, lab, stop_signal, binary):
    """Stops the daemons of both nodes, and starts them from a binary. Returns the downtime in seconds."""
    lab.refresh()
    daemons = {node: lab.machines[node]["daemon"] for node in lab.machines}
    start_time = time.monotonic()
    for daemon in daemons.values():
        os.kill(daemon, stop_signal)
    wait(
        "the daemons have ended", lambda: not any(os.path.exists(f"/proc/{daemon}") for daemon in daemons.values())
    )
    for node in lab.machines:
        # A node always starts its daemon from the same path, so the other binary is mounted there.
        node_binary = Path(f"/proc/{lab.machines[node]['pid']}/root{bench.options.fizz}")
        if not node_binary.samefile(bench.options.fizz):
            lab.output(node, "umount", bench.options.fizz)
        if binary != bench.options.fizz:
            lab.output(node, "mount", "--bind", str(binary), bench.options.fizz)
    time.sleep(1)
    lab.command("start", *lab.machines)
    wait("the daemons respond", lambda: all_see_alive(lab, 2), interval=0.1)
    downtime = time.monotonic() - start_time
    lab.refresh()
    inode = Path(binary).stat().st_ino
    for name, node in lab.machines.items():
        if node["daemon"] == daemons[name] or os.stat(f"/proc/{node['daemon']}/exe").st_ino != inode:
            raise RuntimeError(f"{name}'s daemon was not restarted from {binary}")
    time.sleep(1)
    return downtime


if __name__ == "__main__":
    main()

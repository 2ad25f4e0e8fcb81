//! Machines without a daemon, so `fizz doctor` examines them itself. Each is a set of namespaces with a fault.

use std::process::{Command, Output, Stdio};

use serde_json::Value;

use super::{check_result, cures};
use crate::wait::shell_poll_until;

/// Runs a shell script on a machine with one network link, a default route, and mounts of its own. `$fizz` in the script is
/// `fizz doctor`.
fn run_on_machine(script: &str) -> Output {
    let setup = "set -e; ip link set lo up; ip link add eth0 type veth peer name peer0; \
                 ip addr add 192.0.2.7/24 dev eth0; ip link set eth0 up; ip link set peer0 up; \
                 ip route add default via 192.0.2.1";
    let mut unshare = Command::new("unshare");
    unshare
        .args(["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"])
        .args(["--propagation", "private", "sh", "-c"])
        .arg(format!("{setup}; {script}"))
        .env("fizz", format!("{} doctor --config /dev/null", env!("CARGO_BIN_EXE_fizz")))
        .stdin(Stdio::null());
    unshare.output().unwrap()
}

/// A server that answers as a Docker does that is too old.
const OLD_DOCKER: &str = r#"
import socketserver
class Old(socketserver.StreamRequestHandler):
    def handle(self):
        while self.rfile.readline().strip(): pass
        body = b"{\"Version\": \"18.09.1\", \"ApiVersion\": \"1.39\"}"
        head = b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % len(body)
        self.wfile.write(head + body)
socketserver.UnixStreamServer("/run/d.sock", Old).serve_forever()
"#;

/// Runs a script on a machine, and then `fizz doctor` with these options. Returns its report.
fn examine(script: &str, options: &str) -> Value {
    let output = run_on_machine(&format!("{script}; $fizz --local -o json {options}"));
    let reports: Value = serde_json::from_slice(&output.stdout)
        .unwrap_or_else(|error| panic!("{error}: {}", String::from_utf8_lossy(&output.stderr)));
    // The exit code must tell whether a check failed.
    let failed =
        reports[0]["checks"].as_array().unwrap().iter().any(|check| check["state"] == "failed");
    assert_eq!(output.status.code(), Some(i32::from(failed)), "{reports:#}");
    reports[0].clone()
}

/// The result of a check that failed with this fault.
fn failed(fault: &str) -> (String, Vec<String>) {
    ("failed".to_owned(), vec![fault.to_owned()])
}

#[test]
fn the_command_examines_a_machine_without_a_daemon_and_says_so() {
    let output = run_on_machine("$fizz --host unix:///run/no-fizz.sock --runtime none || true");
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert!(stderr.contains("socket /run/no-fizz.sock does not exist; running the checks locally"));
    let stdout = String::from_utf8(output.stdout).unwrap();
    let header = "This machine (Fizz ";
    assert!(stdout.starts_with(header) && !stdout.contains('\x1b'), "{stdout}");
    let expected_lines = [
        "\nok           udp         UDP 7780, TCP 7780 and UDP 7781 are free; checking other nodes \
         requires the daemon\n",
        "\nok           mtu         this machine can send packets of 1500 bytes\n",
        "\nok           range       10.100.0.0/16 is used only by this cluster\n",
        "\nok           runtime     disabled (`runtime.kind: none`)\n",
        "\n17 checks: ",
    ];
    for expected in expected_lines {
        assert!(stdout.contains(expected), "{expected}{stdout}");
    }
}

#[test]
fn a_port_in_use_is_reported_with_the_program_and_its_pid() {
    let program = "python3 -c '
import socket, time
sockets = [socket.socket(socket.AF_INET, kind) for kind in (socket.SOCK_DGRAM, socket.SOCK_STREAM)]
[s.bind((\"127.0.0.1\", 7780)) for s in sockets]
sockets[1].listen()
time.sleep(600)'";
    let script = format!("{program} & {}", shell_poll_until("grep -q :1E64 /proc/net/tcp"));
    let report = examine(&script, "");
    let (state, faults) = check_result(&report, "udp");
    assert_eq!((state.as_str(), faults.len()), ("failed", 2), "{faults:?}");
    assert!(faults[0].starts_with("UDP port 7780 is in use by python3 (process "), "{faults:?}");
    assert!(faults[1].starts_with("TCP port 7780 is in use by python3 (process "), "{faults:?}");
    assert!(cures(&report, "udp").contains("set `cluster.listen`"));
    // The ports are in use at another address than this one.
    assert_eq!(check_result(&examine(&script, "--cluster-listen 192.0.2.7:7780"), "udp").0, "ok");
}

#[test]
fn a_link_with_a_too_small_mtu_is_reported() {
    let report = examine("ip link set eth0 mtu 1300", "");
    let fault = "this machine's MTU is 1300 bytes, so large packets of the mesh are fragmented";
    assert_eq!(check_result(&report, "mtu"), ("warning".to_owned(), vec![fault.to_owned()]));
}

#[test]
fn a_userspace_wireguard_device_needs_dev_net_tun() {
    let script = "mount -t tmpfs none /dev/net";
    let report = examine(script, "--network-driver userspace");
    assert_eq!(check_result(&report, "wireguard"), failed("userspace WireGuard is not available"));
    assert!(cures(&report, "wireguard").contains("modprobe tun"));
    let report = examine(script, "--network-driver auto");
    // The result depends on this machine's kernel.
    let kernel = Command::new("unshare")
        .args(["--net", "ip", "link", "add", "x", "type", "wireguard"])
        .stderr(Stdio::null())
        .status()
        .unwrap();
    if kernel.success() {
        assert_eq!(check_result(&report, "wireguard").0, "ok");
    } else {
        assert_eq!(
            check_result(&report, "wireguard"),
            failed("neither kernel nor userspace WireGuard is available")
        );
        assert!(cures(&report, "wireguard").contains("linux-modules-extra-$(uname -r)"));
    }
    assert_eq!(check_result(&examine(script, "--network-driver bridge"), "wireguard").0, "ok");
}

#[test]
fn missing_requirements_of_bpf_are_reported() {
    let report = examine("mount -t tmpfs none /sys/kernel; mount -t tmpfs none /sys/fs/bpf", "");
    let (state, faults) = check_result(&report, "bpf");
    let expected = ["the kernel has no BTF type information", "/sys/fs/bpf is not mounted"];
    assert_eq!((state.as_str(), faults), ("warning", expected.map(str::to_owned).to_vec()));
    let with_bpffs = examine("mount -t bpf bpf /sys/fs/bpf", "");
    let (state, faults) = check_result(&with_bpffs, "bpf");
    assert_eq!(state, "ok", "{faults:?}");
    // Most kernels require capabilities for BPF.
    let unprivileged_disabled =
        std::fs::read_to_string("/proc/sys/kernel/unprivileged_bpf_disabled").unwrap();
    if unprivileged_disabled.trim() != "0" {
        let script = "mount -t bpf bpf /sys/fs/bpf; fizz=\"setpriv --bounding-set -all --inh-caps -all $fizz\"";
        let report = examine(script, "--network-driver bridge");
        assert_eq!(check_result(&report, "bpf").1, ["the kernel does not accept BPF programs"]);
    }
}

#[test]
fn routes_addresses_and_docker_ranges_that_overlap_with_the_mesh_are_reported() {
    let report = examine("ip route add 10.100.7.0/24 dev eth0", "");
    let fault = "10.100.0.0/16 overlaps with the route to 10.100.7.0/24 (eth0)";
    assert_eq!(check_result(&report, "range"), failed(fault));
    assert!(cures(&report, "range").contains("ip route del 10.100.7.0/24 dev eth0"));
    let report = examine("ip addr add 10.100.3.1/32 dev lo", "");
    let fault = "10.100.0.0/16 overlaps with the address 10.100.3.1/32 (lo)";
    assert_eq!(check_result(&report, "range"), failed(fault));
    let report = examine("ip addr add 10.100.3.1/24 dev eth0", "");
    let fault = "10.100.0.0/16 overlaps with the route to 10.100.3.0/24 (eth0)";
    assert_eq!(check_result(&report, "range"), failed(fault));
    let other_range =
        examine("ip route add 10.100.7.0/24 dev eth0", "--network-overlay 10.200.0.0/16");
    assert_eq!(check_result(&other_range, "range").0, "ok");
    let script = "mkdir -p /etc/docker; mount -t tmpfs none /etc/docker; \
                  echo '{\"default-address-pools\": [{\"base\": \"10.96.0.0/12\", \"size\": 24}]}' >/etc/docker/daemon.json";
    let (state, faults) = check_result(&examine(script, ""), "range");
    let fault = "10.100.0.0/16 overlaps with a Docker address pool: 10.96.0.0/12";
    assert_eq!((state.as_str(), faults), ("warning", vec![fault.to_owned()]));
}

#[test]
fn a_machine_without_a_machine_id_is_reported() {
    let script = ": >/run/empty; [ -e /etc/machine-id ] || touch /etc/machine-id; mount --bind /run/empty /etc/machine-id";
    let script = format!("mount -t tmpfs none /run; {script}");
    let (state, faults) = check_result(&examine(&script, ""), "identity");
    assert_eq!(
        (state.as_str(), faults),
        ("warning", vec!["this machine has no machine-id".to_owned()])
    );
}

#[test]
fn a_missing_a_silent_and_an_outdated_runtime_are_reported() {
    let report = examine("mount -t tmpfs none /run; mount -t tmpfs none /var/run", "");
    let (state, faults) = check_result(&report, "runtime");
    assert_eq!(
        (state.as_str(), faults),
        ("failed", vec!["no container runtime was found".to_owned()])
    );
    let report = examine("true", "--runtime docker --runtime-socket /nowhere.sock");
    assert_eq!(check_result(&report, "runtime"), failed("the container runtime does not respond"));
    let script = format!(
        "mount -t tmpfs none /run; python3 -c '{OLD_DOCKER}' & {}",
        shell_poll_until("[ -S /run/d.sock ]")
    );
    let report = examine(&script, "--runtime docker --runtime-socket /run/d.sock");
    assert_eq!(check_result(&report, "runtime"), failed("the container runtime is not supported"));
    assert!(cures(&report, "runtime").contains("Docker 20.10 or newer"));
}

#[test]
fn a_firewall_that_drops_forwarded_packets_is_reported() {
    let table = |policy: &str| {
        format!(
            "nft 'add table inet site; add chain inet site onward {{ type filter hook forward priority 0; policy {policy}; }}'"
        )
    };
    let (state, faults) = check_result(&examine(&table("drop"), ""), "forwarding");
    let fault = "a firewall drops containers' packets: chain onward of table inet site";
    assert_eq!((state.as_str(), faults), ("warning", vec![fault.to_owned()]));
    assert_eq!(check_result(&examine(&table("accept"), ""), "forwarding").0, "ok");
    let accepting = format!(
        "{0}; for l in 'fz*' fizz-mesh; do nft insert rule inet site onward iifname \"\\\"$l\\\"\" accept; nft insert rule inet site onward oifname \"\\\"$l\\\"\" accept; done",
        table("drop")
    );
    assert_eq!(check_result(&examine(&accepting, ""), "forwarding").0, "ok");
    let (state, faults) = check_result(&examine("iptables -P FORWARD DROP", ""), "forwarding");
    assert_eq!(state, "ok", "the daemon adds a rule to this firewall: {faults:?}");
    let without_nft = "mkdir /run/bin; PATH=/run/bin";
    let without_nft = format!("mount -t tmpfs none /run; {without_nft}");
    assert_eq!(
        check_result(&examine(&without_nft, ""), "forwarding").1,
        ["`nft` is not installed"]
    );
}

#[test]
fn a_silent_resolver_and_a_file_without_resolvers_are_reported() {
    let check_resolv_conf = |content: &str| {
        let script = format!(
            "mount -t tmpfs none /run; printf '{content}' >/run/resolv.conf; mount --bind /run/resolv.conf /etc/resolv.conf"
        );
        check_result(&examine(&script, ""), "dns")
    };
    let (state, faults) = check_resolv_conf("nameserver 127.0.0.9\\n");
    let fault = "the resolver 127.0.0.9 does not respond";
    assert_eq!((state.as_str(), faults), ("warning", vec![fault.to_owned()]));
    assert_eq!(check_resolv_conf("search example.com\\n").1, ["the host has no resolver"]);
}

#[test]
fn a_full_disk_missing_inodes_and_a_read_only_disk_are_reported() {
    let check_disk = |options: &str, setup: &str| {
        let script = format!(
            "mount -t tmpfs none /run; mkdir /run/d; mount -t tmpfs -o {options} none /run/d; {setup}"
        );
        let report = examine(&script, "--data-dir /run/d/fizz");
        (check_result(&report, "disk"), cures(&report, "disk"))
    };
    let (full, cures) = check_disk("size=2m", "cat /dev/zero >/run/d/filled 2>/dev/null || true");
    assert_eq!(full, failed("the disk with the daemon's data is full (/run/d)"));
    assert!(cures.contains("set `data_dir` in /etc/fizz/config.yaml"), "{cures}");
    let create_files = "for i in $(seq 40); do touch /run/d/$i 2>/dev/null || break; done";
    let (no_inodes, _) = check_disk("nr_inodes=20", create_files);
    assert_eq!(no_inodes, failed("the disk with the daemon's data has no inodes left (/run/d)"));
    let (read_only, _) = check_disk("size=2m", "mount -o remount,ro /run/d");
    assert_eq!(read_only, failed("the daemon's data are on a read-only file system (/run/d)"));
    assert_eq!(check_disk("size=2m", "true").0.0, "ok");
}

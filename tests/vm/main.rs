//! Fizz as it is installed: three virtual machines with Debian's kernel, systemd, Docker, Podman and containerd, the
//! kernel's WireGuard between them, and the unit of `packaging/`. `sudo tests/vm/run.sh cluster` runs it as one long
//! test, and `package`, `swap` and `network-volumes` run others on one machine.
//!
//! Cargo runs it only by name (`test = false`), as it needs root, a disk that the script creates, and minutes.
#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod cluster;
mod lan;
mod machine;
mod network_volumes;
mod package;
mod swap;

use std::collections::{BTreeMap, BTreeSet};

use cluster::{Cluster, EXAMPLES, text, wait_until};
use machine::Machine;
use serde_json::Value;
use tokio::time::Instant;

const NAMES: [&str; 3] = ["a", "b", "c"];
const ALIVE: [(&str, &str); 3] = [("a", "alive"), ("b", "alive"), ("c", "alive")];

/// An emulated processor may pause for seconds on a busy host, so timeouts are longer than the `wan` profile's.
const CONFIG: &str = "cluster: {membership: {profile: wan, period: 8s, answer_max: 2s, doubt: 12s, dead_after: 30s}}";

/// The daemon's capabilities under the unit, as CAP_ bits of linux/capability.h: CHOWN, DAC_OVERRIDE, DAC_READ_SEARCH,
/// FOWNER, FSETID, KILL, SETGID, SETUID, NET_BIND_SERVICE, NET_ADMIN, NET_RAW, SYS_CHROOT, SYS_PTRACE, SYS_ADMIN,
/// SYS_NICE, MKNOD, SETFCAP and MAC_ADMIN.
const CAPABILITIES: u64 = 0b1111_1111
    | 1 << 10
    | 1 << 12
    | 1 << 13
    | 1 << 18
    | 1 << 19
    | 1 << 21
    | 1 << 23
    | 1 << 27
    | 1 << 31
    | 1 << 33;

fn main() {
    let mut progress = Progress { start: Instant::now(), step_start: Instant::now() };
    match std::env::args().nth(1).as_deref() {
        Some("package") => package::test_package(&mut progress),
        Some("swap") => swap::test_swap(&mut progress),
        Some("network-volumes") => network_volumes::test_network_volumes(&mut progress),
        _ => test_cluster(&mut progress),
    }
    progress.finish();
}

fn test_cluster(progress: &mut Progress) {
    let mut cluster = Cluster::boot(&NAMES);
    progress.step("three machines boot");
    install(&cluster);
    progress.step("the unit runs on each");
    check_unit(cluster.machine("a"));
    progress.step("the daemon has only the privileges that it needs");
    join(&cluster);
    progress.step("they form a cluster");
    deploy_hello(&cluster);
    progress.step("examples/hello is up on all of them");
    check_names(&cluster);
    progress.step("containers reach each other by name, through WireGuard only");
    for name in NAMES {
        check_wireguard(&cluster, name);
    }
    progress.step("`wg show` agrees with Fizz");
    check_daemon_restarts(&cluster);
    progress.step("no packet is lost while the daemon is restarted or killed");
    check_daemon_stop(&cluster);
    progress.step("containers keep running while the daemon is stopped");
    check_names_during_restart(cluster.machine("b"));
    progress.step("a DNS query that arrives during a restart is answered");
    let is_short = std::env::var_os("FIZZ_VM_SHORT").is_some();
    let larger_examples = if is_short { &[] } else { &EXAMPLES[1..] };
    build_images(&cluster, larger_examples);
    progress.step("images are built on one machine and loaded on all");
    if !is_short {
        deploy(&cluster, progress);
        let failed = check_power_loss(&mut cluster, progress);
        check_return(&mut cluster, &failed);
        progress.step("it comes back, and its surplus containers are removed");
    }
    check_other_runtimes(&cluster);
    progress.step("Podman and containerd find the networks that the daemon makes");
}

/// Prints each step of a test with its duration.
struct Progress {
    start: Instant,
    step_start: Instant,
}

#[expect(
    clippy::print_stdout,
    reason = "without a test harness, the test itself prints its progress"
)]
impl Progress {
    fn step(&mut self, description: &str) {
        println!("{:6.1} s  {description}", self.step_start.elapsed().as_secs_f32());
        self.step_start = Instant::now();
    }

    fn finish(&self) {
        println!("{:6.1} s  in all", self.start.elapsed().as_secs_f32());
    }
}

/// Installs Fizz with the script that users have for their own machines.
fn install(cluster: &Cluster) {
    cluster.on_all_machines(|machine| {
        // Waits for the end of the boot, and fails if a unit has failed.
        assert_eq!(machine.run("systemctl is-system-running --wait").stdout, "running");
        machine.shell(&format!("mkdir /etc/fizz && echo '{CONFIG}' >/etc/fizz/config.yaml"));
        machine.shell(&format!("/mnt/share/node.sh install {}", machine.address));
        machine.fizz("nodes");
    });
}

fn check_unit(machine: &Machine) {
    // The image has no manual pages.
    assert_eq!(machine.shell("systemd-analyze verify --man=no fizz.service 2>&1"), "");
    // The exposure level from 0 to 100, lower is better. The remaining points are privileges that the daemon needs.
    machine.shell("systemd-analyze security --threshold=63 fizz.service");
    let pid = machine.shell("systemctl show -P MainPID fizz");
    let status = machine.shell(&format!("cat /proc/{pid}/status"));
    let field = |name: &str| {
        let line = status.lines().find_map(|line| line.strip_prefix(name)).unwrap();
        line.trim_start_matches(':').trim().to_owned()
    };
    assert_eq!(u64::from_str_radix(&field("CapBnd"), 16).unwrap(), CAPABILITIES, "{status}");
    assert_eq!((field("NoNewPrivs"), field("Seccomp")), ("1".to_owned(), "2".to_owned()));
    // The daemon's mounts are visible to the machine.
    machine.shell(&format!("test $(readlink /proc/1/ns/mnt) = $(readlink /proc/{pid}/ns/mnt)"));
    // The data directory keeps its owners, whatever its group.
    machine.shell(
        "cd /var/lib/fizz; touch owned; chown 70:71 owned; chgrp root .; systemctl restart fizz
         test $(stat -c %u:%g owned) = 70:71 && rm owned",
    );
    // A script under the unit's restrictions: first what must work, then what must fail.
    let script = "
        set -e
        unshare --net true
        mount -t tmpfs none /mnt
        mknod /mnt/character c 60 1
        mknod /mnt/disk b 60 1
        head -c 1 /mnt/disk 2>&1 | grep 'not permitted'
        umount /mnt
        for command in 'unshare --mount true' 'unshare --pid true' 'modprobe dummy' 'date -s 2000-01-01' 'dmesg' \
            'head -c 1 /dev/vda' 'hostname other' 'reboot -ff'
        do
            ! $command || exit 9
        done";
    machine.shell(&format!(
        "cat >/run/restrictions <<'SCRIPT'\n{script}\nSCRIPT\n
         sed -e 's|^ExecStart=.*|ExecStart=/bin/bash /run/restrictions|; s|^Type=.*|Type=oneshot|; /^Restart=/d' \
             -e 's|^ConfigurationDirectory=.*|ConfigurationDirectory=restrictions|' \
             $(systemctl show -P FragmentPath fizz) >/run/systemd/system/restrictions.service
         systemctl daemon-reload; systemctl start restrictions || {{ journalctl -u restrictions -o cat; exit 1; }}"
    ));
}

fn join(cluster: &Cluster) {
    let a = cluster.machine("a");
    let hint = a.shell("/mnt/share/node.sh init 2>&1");
    assert!(hint.contains(&format!("fizz join {}:7780 --token TOKEN", a.address)), "{hint}");
    for name in ["b", "c"] {
        let token = a.fizz("token create");
        cluster.machine(name).shell(&format!("/mnt/share/node.sh join {} <<<{token}", a.address));
    }
    cluster.wait_until_members(&NAMES, &ALIVE);
    cluster.on_all_machines(|machine| {
        let link = machine.shell("ip -d link show fizz-mesh");
        assert!(link.contains("wireguard"), "{link}");
        let log = machine.shell("journalctl -u fizz -o cat");
        assert!(log.contains("the mesh uses kernel WireGuard"), "{log}");
        let nodes = machine.json("nodes");
        let drivers = nodes.as_array().unwrap().iter().map(|node| &node["mesh"]["driver"]);
        assert_eq!(drivers.collect::<Vec<_>>(), ["wireguard"; 3]);
    });
}

/// Builds the images on one node, as a user does, and copies them to the others, as there is no registry.
fn build_images(cluster: &Cluster, examples: &[&str]) {
    let a = cluster.machine("a");
    for example in examples {
        a.shell(&format!("cd /mnt/share/examples/{example} && fizz build"));
    }
    let list = "docker images --filter dangling=false --format '{{.Repository}}:{{.Tag}}' | grep /";
    a.shell(&format!("docker save $({list}) >/mnt/share/images.tar"));
    cluster.on_all_machines(|machine| {
        machine.name == "a" || !machine.shell("docker load -i /mnt/share/images.tar").is_empty()
    });
}

fn deploy(cluster: &Cluster, progress: &mut Progress) {
    for example in &EXAMPLES[1..] {
        cluster
            .machine("a")
            .shell(&format!("cd /mnt/share/examples/{example} && fizz up -d --wait"));
        progress.step(&format!("examples/{example} is up"));
    }
    for machine in &cluster.machines {
        let url = format!("http://{}:8080/", machine.address);
        wait_until(&format!("the shop answers at {url}"), || {
            let output =
                std::process::Command::new("curl").args(["-sS", "-m", "20", &url]).output();
            String::from_utf8(output.unwrap().stdout).unwrap().contains("<h1>Shop</h1>")
        });
    }
    progress.step("the shop answers on every machine's port");
}

fn deploy_hello(cluster: &Cluster) {
    cluster.machine("a").shell("/mnt/share/node.sh deploy");
    wait_until_spread(cluster);
}

/// Waits until each machine has a greeter. Rebalances if a machine that did not answer in time got none.
fn wait_until_spread(cluster: &Cluster) -> BTreeMap<u64, Value> {
    let mut greeters = BTreeMap::new();
    wait_until("each machine has a greeter", || {
        greeters = cluster.wait_until_healthy("a", "hello", "greeter", 3);
        let node_names: BTreeSet<String> =
            greeters.values().map(|greeter| text(greeter, "node_name")).collect();
        if node_names.len() < 3 {
            cluster.machine("a").fizz("rebalance");
        }
        node_names.len() == 3
    });
    greeters
}

fn check_names(cluster: &Cluster) {
    let before = lan::packet_counts();
    cluster.assert_replicas_reach_each_other("hello", "greeter", 3);
    let after = lan::packet_counts();
    assert!(before.mesh + 20 < after.mesh, "{before:?}, then {after:?}");
    // Not compared with 0: before the mesh was up, kernels may have sent ICMP errors for closed ports.
    assert_eq!(after.other, before.other, "there was traffic outside the mesh");
}

fn check_wireguard(cluster: &Cluster, name: &str) {
    wait_until(&format!("`wg show` on {name} agrees with Fizz"), || {
        cluster.wireguard_peers(name) == cluster.expected_peers(name)
    });
    wait_until(&format!("{name} has exchanged handshakes with both peers"), || {
        let handshakes = cluster.machine(name).shell("wg show fizz-mesh latest-handshakes");
        handshakes.lines().count() == 2 && !handshakes.contains("\t0")
    });
}

/// The runtime ID of the greeter on `node`, and the address of another node's greeter.
fn greeter_and_peer(cluster: &Cluster, node: &str) -> (String, String) {
    let greeters = cluster.wait_until_healthy(node, "hello", "greeter", 3);
    let greeter = greeters.values().find(|greeter| greeter["node_name"] == node).unwrap();
    let peer = greeters.values().find(|greeter| greeter["node_name"] != node).unwrap();
    let address = peer["addresses"].as_object().unwrap().values().next().unwrap();
    (text(greeter, "runtime_id"), address.as_str().unwrap().to_owned())
}

fn check_daemon_restarts(cluster: &Cluster) {
    let (id, address) = greeter_and_peer(cluster, "b");
    let b = cluster.machine("b");
    b.shell(&format!("docker exec -d {id} sh -c 'ping -q -i 0.2 -W 10 {address} >/tmp/pings'"));
    for action in ["restart", "kill -s KILL"] {
        cluster.on_all_machines(|machine| {
            let pid = machine.shell("systemctl show -P MainPID fizz");
            machine.shell(&format!("systemctl {action} fizz"));
            wait_until("the new daemon answers", || {
                machine.shell("systemctl show -P MainPID fizz") != pid
                    && machine.run("fizz nodes").code == 0
            });
        });
    }
    let script = "kill -INT $(pidof ping); sleep 1; cat /tmp/pings";
    let output = b.shell(&format!("docker exec {id} sh -c '{script}'"));
    let counts = output.lines().find(|line| line.contains("packets transmitted")).unwrap();
    let counts: Vec<u64> = counts.split(' ').filter_map(|word| word.parse().ok()).collect();
    // The answer to the last ping may still be on its way.
    assert!(20 < counts[0] && counts[0] <= counts[1] + 1, "{output}");
    assert_eq!(greeter_and_peer(cluster, "b").0, id, "the container was replaced");
    cluster.wait_until_members(&NAMES, &ALIVE);
}

fn check_daemon_stop(cluster: &Cluster) {
    let (id, address) = greeter_and_peer(cluster, "b");
    let b = cluster.machine("b");
    let list_running = "docker ps -q --no-trunc | sort";
    let before = b.shell(list_running);
    b.shell("systemctl stop fizz");
    assert_eq!(b.shell(list_running), before);
    b.shell(&format!("docker exec {id} ping -q -c 3 -W 5 {address}"));
    b.shell("systemctl start fizz");
    cluster.wait_until_members(&NAMES, &ALIVE);
    check_wireguard(cluster, "b");
}

/// systemd keeps the DNS sockets open while the daemon restarts.
fn check_names_during_restart(machine: &Machine) {
    let lookup = "busybox nslookup -timeout=120 -retry=1 greeter.hello.fizz.internal 169.254.53.53";
    let output = machine.shell(&format!("systemctl kill -s KILL fizz && {lookup}"));
    assert!(output.contains("Address: 10.100."), "{output}");
}

/// Cuts the power of a node without the shop's data, and returns its name.
fn check_power_loss(cluster: &mut Cluster, progress: &mut Progress) -> String {
    cluster.wait_until_healthy("a", "hello", "greeter", 3);
    let data_node = text(&cluster.healthy_replicas("a", "shop", "db")[&1], "node_name");
    let failed = ["c", "b"].into_iter().find(|name| **name != data_node).unwrap();
    let survivors: Vec<&str> = NAMES.into_iter().filter(|name| *name != failed).collect();
    cluster.kill(failed);
    let states: Vec<(&str, &str)> = ALIVE
        .iter()
        .map(|member| if member.0 == failed { (failed, "dead") } else { *member })
        .collect();
    cluster.wait_until_members(&survivors, &states);
    progress.step(&format!("{failed} loses its power, and the others see it as dead"));
    cluster.wait_until_healthy("a", "hello", "greeter", 3);
    progress.step("its replicas run on the others");
    cluster.assert_replicas_reach_each_other("hello", "greeter", 3);
    let shop = cluster.machine("a").shell("busybox wget -q -O - http://127.0.0.1:8080/");
    assert!(shop.contains("<h1>Shop</h1>"), "{shop}");
    progress.step("and are found by name");
    failed.to_owned()
}

fn check_return(cluster: &mut Cluster, failed: &str) {
    cluster.start(failed);
    cluster.wait_until_members(&NAMES, &ALIVE);
    for name in NAMES {
        check_wireguard(cluster, name);
    }
    // Docker has only those Fizz containers that the cluster knows.
    let cluster = &*cluster;
    wait_until("surplus containers are removed", || {
        let known =
            EXAMPLES.map(|project| cluster.machine("a").json(&format!("-p {project} ps -a")));
        let known: BTreeSet<String> = known
            .iter()
            .flat_map(|containers| containers.as_array().unwrap())
            .filter(|container| container["node_name"] == failed)
            .filter_map(|container| Some(container["runtime_id"].as_str()?.to_owned()))
            .collect();
        let command = "docker ps -aq --no-trunc --filter label=fizz.service";
        let actual = cluster.machine(failed).shell(command);
        known == actual.lines().map(str::to_owned).collect()
    });
    assert_eq!(cluster.healthy_replicas("a", "hello", "greeter").len(), 3);
    cluster.assert_replicas_reach_each_other("hello", "greeter", 3);
}

/// Changes one node to Podman and one to containerd. Both start containers in network namespaces that the daemon has
/// mounted, which they find only if the daemon shares the machine's mount namespace.
fn check_other_runtimes(cluster: &Cluster) {
    let a = cluster.machine("a");
    for project in EXAMPLES {
        a.fizz(&format!("-p {project} down -v"));
    }
    let (b, c) = (cluster.machine("b"), cluster.machine("c"));
    b.shell("podman load -q -i /mnt/share/images.tar && systemctl enable --now podman.socket");
    c.shell("ctr --namespace fizz images import /mnt/share/images.tar");
    for (machine, kind) in [(b, "podman"), (c, "containerd")] {
        machine.shell(&format!(
            "systemctl disable --now docker.socket docker
             echo 'runtime: {{kind: {kind}}}' >>/etc/fizz/config.yaml && systemctl restart fizz"
        ));
    }
    cluster.wait_until_members(&NAMES, &ALIVE);
    // Podman's containers may not ping without this capability.
    let add_capability = "sed -i 's/^    image: .*/&\\n    cap_add: [NET_RAW]/' compose.yaml";
    a.shell(&format!("cd /mnt/share/examples/hello && {add_capability} && fizz up -d --wait"));
    let greeters = wait_until_spread(cluster);
    cluster.assert_replicas_reach_each_other("hello", "greeter", 3);
    for machine in [b, c] {
        let mounts = machine.shell("findmnt -rno TARGET | grep ^/run/netns/fizz-");
        assert_eq!(mounts.lines().count(), 1, "{mounts}");
        machine.shell("systemctl restart fizz && fizz nodes");
    }
    // `cp` keeps the setgid bit, also where the daemon itself writes the file.
    let slot = greeters.iter().find(|greeter| greeter.1["node_name"] == "c").unwrap().0;
    c.shell("install -m 2755 /bin/true /run/tool");
    c.fizz(&format!("-p hello cp --index {slot} /run/tool greeter:/tmp/tool"));
    let mode = format!("-p hello exec -T --index {slot} greeter stat -c %a /tmp/tool </dev/null");
    assert_eq!(c.fizz(&mode), "2755");
    let after = cluster.wait_until_healthy("a", "hello", "greeter", 3);
    let ids = |greeters: &BTreeMap<u64, Value>| {
        greeters.values().map(|greeter| text(greeter, "id")).collect::<Vec<_>>()
    };
    assert_eq!(ids(&after), ids(&greeters), "restarts of the daemon replaced containers");
    cluster.assert_replicas_reach_each_other("hello", "greeter", 3);
    a.fizz("-p hello down");
}

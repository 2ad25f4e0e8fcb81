//! Virtual machines on one switch, and their state as Fizz and the kernel report it.

use std::{
    collections::{BTreeMap, BTreeSet},
    env, fs,
    path::PathBuf,
    process::Command,
    thread::{self, sleep},
    time::Duration,
};

use fizz_cluster::topology::AddressLayout;
use fizz_model::{ClusterId, NodeId};
use ipnet::{IpNet, Ipv4Net};
use serde_json::Value;
use tokio::time::Instant;

use crate::{
    lan,
    machine::{CommandOutput, Image, Machine},
};

/// The stacks of `examples/`.
pub(crate) const EXAMPLES: [&str; 4] = ["hello", "shop", "queue", "telemetry"];

/// Limit of [`poll_until`], and its pause between two checks.
const TIMEOUT: Duration = Duration::from_secs(600);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Machines on one switch. If a test fails, dropping the cluster prints their diagnostics.
pub(crate) struct Cluster {
    image: Image,
    pub(crate) machines: Vec<Machine>,
}

impl Cluster {
    /// Creates the switch and the machines, and boots them in parallel.
    pub(crate) fn boot(names: &[&'static str]) -> Self {
        let directory = |name: &str| {
            let path = std::env::var_os(name).map(PathBuf::from);
            path.unwrap_or_else(|| panic!("{name} is not set; run: sudo tests/vm/run.sh cluster"))
        };
        let (image, work) = (Image(directory("FIZZ_VM_IMAGE")), directory("FIZZ_VM_WORK"));
        lan::create_switch(names);
        prepare_share(&work.join("share"));
        let machines = (1..)
            .zip(names.iter().copied())
            .map(|(number, name)| Machine::new(&image, &work, name, number));
        let mut cluster = Self { machines: machines.collect(), image };
        for machine in &mut cluster.machines {
            machine.start(&cluster.image);
        }
        for machine in &mut cluster.machines {
            machine.wait_until_booted();
        }
        cluster
    }

    pub(crate) fn machine(&self, name: &str) -> &Machine {
        self.machines.iter().find(|machine| machine.name == name).unwrap()
    }

    /// Cuts the power of a machine.
    pub(crate) fn kill(&mut self, name: &str) {
        self.machines.iter_mut().find(|machine| machine.name == name).unwrap().kill();
    }

    pub(crate) fn start(&mut self, name: &str) {
        let machine = self.machines.iter_mut().find(|machine| machine.name == name).unwrap();
        machine.start(&self.image);
        machine.wait_until_booted();
    }

    /// Calls `action` for all machines in parallel, and returns the results in the order of the machines.
    pub(crate) fn on_all_machines<T: Send>(&self, action: impl Fn(&Machine) -> T + Sync) -> Vec<T> {
        thread::scope(|scope| {
            let action = &action;
            let threads: Vec<_> =
                self.machines.iter().map(|machine| scope.spawn(move || action(machine))).collect();
            threads.into_iter().map(|thread| thread.join().unwrap()).collect()
        })
    }

    /// Waits until each of `observers` sees exactly these members: name and state.
    pub(crate) fn wait_until_members(&self, observers: &[&str], members: &[(&str, &str)]) {
        let expected: BTreeMap<String, String> =
            members.iter().map(|(name, state)| ((*name).to_owned(), (*state).to_owned())).collect();
        for name in observers {
            wait_until(&format!("{name} sees {members:?}"), || {
                let nodes = self.machine(name).json("nodes");
                let nodes = nodes.as_array().unwrap().iter();
                let actual = nodes.map(|node| (text(node, "name"), text(node, "state"))).collect();
                expected == actual
            });
        }
    }

    /// The healthy replicas of a service by slot, as the node `observer` sees them. Replicas of dead nodes are left out.
    pub(crate) fn healthy_replicas(
        &self,
        observer: &str,
        project: &str,
        service: &str,
    ) -> BTreeMap<u64, Value> {
        let containers = self.machine(observer).json(&format!("-p {project} ps {service}"));
        let containers = containers.as_array().unwrap().iter().cloned();
        let healthy = containers.filter(|container| {
            container["state"] == "healthy" && container["node_state"].is_null()
        });
        healthy.map(|container| (container["slot"].as_u64().unwrap(), container)).collect()
    }

    /// Waits until `count` replicas are healthy, and returns them.
    pub(crate) fn wait_until_healthy(
        &self,
        observer: &str,
        project: &str,
        service: &str,
        count: usize,
    ) -> BTreeMap<u64, Value> {
        let description = format!("{count} replicas of {service} are healthy");
        wait_until(&description, || {
            self.healthy_replicas(observer, project, service).len() == count
        });
        self.healthy_replicas(observer, project, service)
    }

    /// The cluster's address plan.
    pub(crate) fn plan(&self) -> AddressLayout {
        let id: ClusterId = text(&self.machine("a").json("cluster status"), "id").parse().unwrap();
        AddressLayout::new(id, "10.100.0.0/16".parse().unwrap(), 24).unwrap()
    }

    /// The WireGuard peers that a machine should have, from what Fizz reports on its nodes: public key to endpoint and
    /// allowed IPs.
    pub(crate) fn expected_peers(&self, name: &str) -> BTreeMap<String, (String, BTreeSet<IpNet>)> {
        let plan = self.plan();
        let nodes = self.machine(name).json("nodes");
        let peers = nodes.as_array().unwrap().iter().filter(|node| node["is_self"] == false);
        let peers = peers.map(|node| {
            let mesh = &node["mesh"];
            let id: NodeId = text(node, "id").parse().unwrap();
            let blocks = mesh["blocks"].as_array().unwrap().iter();
            let blocks = blocks.map(|block| block.as_str().unwrap().parse::<Ipv4Net>().unwrap());
            let allowed_ips =
                blocks.flat_map(|block| [IpNet::V4(block), plan.v6_block(block).into()]);
            let allowed_ips =
                allowed_ips.chain([IpNet::from(std::net::IpAddr::V6(plan.node_address(id)))]);
            let endpoint = mesh["endpoints"][0].as_str().unwrap().to_owned();
            (text(mesh, "key"), (endpoint, allowed_ips.collect()))
        });
        peers.collect()
    }

    /// The WireGuard peers that `wg show` reports on a machine, like [`Self::expected_peers`].
    pub(crate) fn wireguard_peers(
        &self,
        name: &str,
    ) -> BTreeMap<String, (String, BTreeSet<IpNet>)> {
        let output = self.machine(name).shell("wg show fizz-mesh dump");
        let peers = output.lines().skip(1).map(|line| {
            let fields: Vec<&str> = line.split('\t').collect();
            let allowed_ips =
                fields[3].split(',').map(|network| network.parse().unwrap()).collect();
            (fields[0].to_owned(), (fields[2].to_owned(), allowed_ips))
        });
        peers.collect()
    }

    /// Asserts that each replica reaches all replicas by name and by address, with ping and HTTP, over IPv4 and IPv6.
    pub(crate) fn assert_replicas_reach_each_other(
        &self,
        project: &str,
        service: &str,
        count: u64,
    ) {
        let plan = self.plan();
        let replicas = self.healthy_replicas("a", project, service);
        let addresses = replicas.values().map(|replica| {
            let address = replica["addresses"].as_object().unwrap().values().next().unwrap();
            plan.v6(address.as_str().unwrap().parse().unwrap()).to_string()
        });
        let urls: Vec<String> = addresses.map(|address| format!("http://[{address}]/")).collect();
        let names: Vec<String> = (1..=count).map(|slot| format!("{slot}.{service}")).collect();
        let script = format!(
            "set -e; for name in {}; do ping -4 -q -c 1 -W 5 $name; ping -6 -q -c 1 -W 5 $name; \
             wget -q -O - http://$name/; done >/tmp/output; for url in {}; do wget -q -O - $url; done; \
             wget -q -O - http://{service}/; wget -q -O - http://{service}.{project}.fizz.internal/",
            names.join(" "),
            urls.join(" "),
        );
        for slot in 1..=count {
            let args = format!(
                "-p {project} exec -T --index {slot} {service} sh -c '{script}' </dev/null"
            );
            let mut last_output = None;
            let is_reached = poll_until(|| {
                let output: CommandOutput = self.machine("a").run(&format!("fizz {args}"));
                let has_all = output.code == 0 && output.stdout.lines().count() as u64 == count + 2;
                last_output = Some(output);
                has_all
            });
            assert!(is_reached, "{slot}.{service} does not reach all replicas: {last_output:?}");
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if thread::panicking() {
            for machine in &mut self.machines {
                print(&machine.diagnostics());
            }
        }
    }
}

#[expect(
    clippy::print_stderr,
    reason = "without a test harness, the test itself prints its diagnostics"
)]
fn print(text: &str) {
    eprintln!("{text}");
}

/// Fills the directory that all machines have at /mnt/share with the stripped binary, the packaging and the examples.
fn prepare_share(folder: &std::path::Path) {
    fs::create_dir_all(folder).unwrap();
    let fizz = folder.join("fizz");
    let binary = env::var_os("FIZZ_VM_FIZZ").unwrap_or_else(|| env!("CARGO_BIN_EXE_fizz").into());
    let strip = Command::new("strip").arg("-o").arg(&fizz).arg(binary).status();
    assert!(strip.unwrap().success());
    let sources = ["packaging", "examples", "vagrant/node.sh"];
    let status = Command::new("cp").arg("-r").args(sources).arg(folder).status();
    assert!(status.unwrap().success());
    // On an emulated processor, a process in a container takes seconds to start.
    let longer_checks =
        ["-i", "-e", "s/ timeout: 2s/ timeout: 60s/", "-e", "s/ interval: [12]s/ interval: 15s/"];
    let files = EXAMPLES.map(|name| folder.join("examples").join(name).join("compose.yaml"));
    assert!(Command::new("sed").args(longer_checks).args(files).status().unwrap().success());
}

pub(crate) fn text(value: &Value, key: &str) -> String {
    value[key].as_str().unwrap_or_else(|| panic!("no {key} in {value}")).to_owned()
}

/// Waits until `condition` holds. Panics after [`TIMEOUT`].
pub(crate) fn wait_until(description: &str, condition: impl FnMut() -> bool) {
    assert!(poll_until(condition), "timed out waiting until {description}");
}

fn poll_until(mut condition: impl FnMut() -> bool) -> bool {
    let start = Instant::now();
    while start.elapsed() < TIMEOUT {
        if condition() {
            return true;
        }
        sleep(POLL_INTERVAL);
    }
    false
}

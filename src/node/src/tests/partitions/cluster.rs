//! A simulated cluster in virtual time: the nodes, a network that can be partitioned, and a runtime that carries out
//! all operations at once.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::Arc,
};

use fizz_cluster::{
    gossip::{Epoch, Fetched, Key, Keyring},
    state::{
        Availability, Change, ClusterState, DataFinding, DataIdentity, EncodingVersion, NodeRecord,
        WriterId,
    },
    swim::Config,
};
use fizz_model::{
    ContainerState, NodeId, NodeState, ObservedContainer, PublicKey, Random, RuntimeId,
    RuntimeState, WallTime, spec::HealthTest,
};
use fizz_testing::{MILLI, Partitions, Queue, SECOND};
use serde_json::{Value, json};

use crate::{
    ClusterConfig, DataReport, DeployRequest, Effect, Event, Fetch, HealthCheckResult, Node,
    NodeInventory, NodeView, Now, Request, RequestId, Response, Underlay, tests::runtime,
};

/// The latency of a datagram, in milliseconds.
const LATENCY: u64 = 2;
/// The duration of a health check, in milliseconds.
const CHECK_DURATION: u64 = 50;

/// The id of requests that must be refused.
const REFUSED_REQUEST: RequestId = RequestId(2);

/// Whether a container gets connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Traffic {
    Served,
    Withheld,
}

pub(super) struct Cluster {
    last_refusal: Option<String>,
    last_response: Option<Response>,
    /// The wall clock at the virtual time zero, in milliseconds.
    wall_start_ms: u64,
    machines: Vec<Machine>,
    /// The events to deliver, each with the machine's index and the id of its run.
    queue: Queue<(usize, u32, Event)>,
    partitions: Partitions,
    stops_hang: bool,
    /// The machine whose runtime creates containers, but fails to start them.
    failing_starts: Option<usize>,
    start_count: u32,
    /// The machines that have prefetched images.
    prefetches: Vec<usize>,
    kill_count: u32,
    running_max: usize,
    /// The duration of a commit to the disk, in milliseconds.
    commit_delay: u64,
    /// The maximum additional delay of datagrams, in milliseconds. Some datagrams are then lost, too.
    disturbance: Option<(Random, usize)>,
}

struct Machine {
    id: NodeId,
    address: SocketAddr,
    node: Option<Node>,
    /// The state on its disk.
    state: ClusterState,
    /// The cluster's keys on its disk.
    keys: Keyring,
    run_id: u32,
    containers: BTreeMap<RuntimeId, ObservedContainer>,
    labels: BTreeMap<String, String>,
    /// The newest encoding version that its release of Fizz can read.
    encoding_version_max: EncodingVersion,
    /// Whether it has lost power since its daemon last started.
    was_off: bool,
    persisted_groups: u64,
    /// Its API events about deployments and nodes since the last [`Cluster::take_api_events`], and whether it has left.
    api_events: Vec<String>,
}

fn address(index: usize) -> SocketAddr {
    format!("10.0.0.{}:7780", index + 1).parse().unwrap()
}

fn record(index: usize) -> NodeRecord {
    NodeRecord {
        address: Some(address(index)),
        writer: WriterId(index as u64 + 1),
        cpus: 1,
        memory_bytes: 1 << 30,
        ..NodeRecord::without_machine_facts(
            format!("n{index}").parse().unwrap(),
            NodeState::Alive,
            WallTime(0),
        )
    }
}

impl Cluster {
    /// A cluster of this many nodes.
    pub(super) fn new(nodes: usize) -> Self {
        Self::on_day(nodes, 0)
    }

    /// The same, with clocks that show a day after 1970. The slots of scheduled runs need a realistic time.
    pub(super) fn on_day(nodes: usize, day: u64) -> Self {
        let queue = Queue::starting_at(SECOND);
        let wall_start_ms = 999_000 + day * 24 * 3_600_000;
        let now = queue.clocks(wall_start_ms);
        let id = |index: usize| NodeId((index as u128 + 1) << 96 | 7 << (index * 3));
        let mut states = vec![];
        let mut writes = vec![];
        for index in 0..nodes {
            let mut state = ClusterState::new(WriterId(index as u64 + 1));
            let node = Change::Node(id(index), Some(Arc::new(record(index))));
            writes.extend(state.write_change(node, now.wall).new_writes().iter().cloned());
            states.push(state);
        }
        for state in &mut states {
            for write in &writes {
                drop(state.apply_write(write.clone(), now.wall));
            }
        }
        let machines = states.into_iter().enumerate().map(|(index, state)| Machine {
            id: id(index),
            address: address(index),
            node: None,
            state,
            keys: Keyring::new(Epoch(0), Key::new([7; 32])),
            run_id: 1,
            containers: BTreeMap::new(),
            labels: BTreeMap::new(),
            encoding_version_max: EncodingVersion::FIRST,
            persisted_groups: 0,
            was_off: false,
            api_events: vec![],
        });
        let mut cluster = Self {
            wall_start_ms,
            machines: machines.collect(),
            queue,
            partitions: Partitions::default(),
            stops_hang: false,
            failing_starts: None,
            start_count: 0,
            prefetches: vec![],
            kill_count: 0,
            running_max: 1,
            commit_delay: 0,
            last_refusal: None,
            last_response: None,
            disturbance: None,
        };
        for index in 0..nodes {
            cluster.boot_daemon(index, 0);
        }
        cluster
    }

    // Requests, faults and other events.

    pub(super) fn up(&mut self, index: usize, services: Value) {
        self.up_project("shop", index, services);
    }

    pub(super) fn up_project(&mut self, project: &str, index: usize, services: Value) {
        let model = json!({"name": project, "services": services,
                           "networks": {"default": {"name": "shop_default"}},
                           "volumes": {"data": {"name": "shop_data"}}});
        let request = DeployRequest { model, ..DeployRequest::default() };
        self.request(index, Request::Deploy(Box::new(request)));
    }

    pub(super) fn drain(&mut self, index: usize) {
        self.request(index, Request::SetAvailability(Availability::Draining));
    }

    pub(super) fn uncordon(&mut self, index: usize) {
        self.request(index, Request::SetAvailability(Availability::Schedulable));
    }

    pub(super) fn request(&mut self, index: usize, request: Request) {
        self.handle_event(index, Event::Requested(RequestId(1), request));
    }

    /// Sends a request that the node must accept, and returns the response.
    pub(super) fn response(&mut self, index: usize, request: Request) -> Response {
        self.last_response = None;
        self.request(index, request);
        self.advance(100);
        self.last_response.take().unwrap()
    }

    /// Sends a request that the node must refuse, and returns the reason.
    pub(super) fn refusal(&mut self, index: usize, request: Request) -> String {
        self.handle_event(index, Event::Requested(REFUSED_REQUEST, request));
        self.advance(100);
        self.last_refusal.take().unwrap()
    }

    /// Partitions these nodes from the others. Replaces an earlier partition.
    pub(super) fn partition(&mut self, nodes: &[usize]) {
        self.heal();
        self.partitions.split(self.machines.len(), |index| nodes.contains(&index));
    }

    /// From now on, datagrams have an additional random delay of less than `delay` milliseconds, and one in 20 is lost.
    pub(super) fn disturb_network(&mut self, delay: usize, seed: u64) {
        self.disturbance = Some((Random::new(seed), delay));
    }

    pub(super) fn heal(&mut self) {
        self.partitions.heal();
    }

    /// Turns off a machine, which ends all its containers.
    pub(super) fn power_off(&mut self, index: usize) {
        self.stop_daemon(index);
        self.machines[index].was_off = true;
        let finished_at = self.wall();
        for container in self.machines[index].containers.values_mut() {
            container.state = RuntimeState::Exited { code: 255, oom_killed: false, finished_at };
        }
    }

    pub(super) fn boot(&mut self, index: usize) {
        self.boot_before_runtime(index, 0);
    }

    /// Turns on a machine, whose runtime starts this many milliseconds after its daemon.
    pub(super) fn boot_before_runtime(&mut self, index: usize, millis: u64) {
        self.machines[index].run_id += 1;
        self.boot_daemon(index, millis);
    }

    /// Turns a machine off, and gives it a copy of the data directory of another one, which keeps running if it does.
    pub(super) fn copy_disk(&mut self, from: usize, to: usize) {
        self.power_off(to);
        let original = &self.machines[from];
        let state = original.node.as_ref().map_or(&original.state, |node| &**node.state()).clone();
        let id = original.id;
        let run_id = original.run_id + self.machines[to].run_id;
        let copy = &mut self.machines[to];
        copy.id = id;
        copy.state = state;
        copy.run_id = run_id;
    }

    /// Gives all machines new addresses at once, and then tells the daemons that run.
    pub(super) fn change_all_addresses(&mut self) {
        for (index, machine) in self.machines.iter_mut().enumerate() {
            machine.address = address(index + 100);
        }
        for index in 0..self.machines.len() {
            let underlay = Underlay {
                address: Some(self.machines[index].address),
                key: PublicKey([0; 32]),
                endpoints: vec![],
                observed_endpoints: BTreeMap::new(),
                peers_without_direct_path: BTreeSet::new(),
                ingress_degraded: None,
            };
            self.handle_event(index, Event::Underlay(Box::new(underlay)));
        }
    }

    /// Tells a node where another one is, as `fizz join` on a member does.
    pub(super) fn locate(&mut self, index: usize, other: usize) {
        let Machine { id, address, .. } = self.machines[other];
        self.handle_event(index, Event::MemberLocated(id, address));
    }

    /// Adds a volume to a machine.
    pub(super) fn add_volume(&mut self, index: usize, name: &str) {
        let project_volumes = [name.to_owned()].into();
        self.set_resources(index, NodeInventory { project_volumes, ..NodeInventory::default() });
    }

    /// Sets the local resources of a machine.
    pub(super) fn set_resources(&mut self, index: usize, resources: NodeInventory) {
        self.handle_event(index, Event::NodeInventory(resources));
    }

    /// Reports that a recorded path of a machine has content.
    pub(super) fn fill_path(&mut self, index: usize, path: &str) {
        let since = self.view(index).state.data(path, self.machines[index].id).unwrap().since;
        let finding = DataFinding::Filled(DataIdentity::MountPoint("/".to_owned()));
        let findings = [(path.to_owned(), (since, finding))].into();
        self.handle_event(
            index,
            Event::DataReported(Box::new(DataReport { findings, survey: None })),
        );
    }

    /// Reports that the only container of a machine has written to an anonymous volume.
    pub(super) fn fill_anonymous_volume(&mut self, index: usize) {
        let name = "a".repeat(64);
        let Machine { id, containers, .. } = &self.machines[index];
        let id = *id;
        let container = containers.values().next().unwrap().container;
        let anonymous_mounts = [(container, [("/d".to_owned(), name.clone())].into())].into();
        let survey = Some(crate::DataSurvey { anonymous_mounts, ..crate::DataSurvey::default() });
        let report = DataReport { findings: BTreeMap::new(), survey };
        self.handle_event(index, Event::DataReported(Box::new(report)));
        let since = self.view(index).state.data(&name, id).unwrap().since;
        let finding = DataFinding::Filled(DataIdentity::Volume(String::new()));
        let report = DataReport { findings: [(name, (since, finding))].into(), survey: None };
        self.handle_event(index, Event::DataReported(Box::new(report)));
    }

    /// Sets a label of a machine. It takes effect with the next start of its daemon.
    pub(super) fn label(&mut self, index: usize, name: &str, value: &str) {
        self.machines[index].labels.insert(name.to_owned(), value.to_owned());
    }

    pub(super) fn restart_daemon(&mut self, index: usize, downtime: u64) {
        self.stop_daemon(index);
        self.advance(downtime);
        self.boot(index);
    }

    /// Upgrades a machine to a release that can read encoding versions up to this one.
    pub(super) fn upgrade(&mut self, index: usize, encoding_version_max: EncodingVersion) {
        self.machines[index].encoding_version_max = encoding_version_max;
        self.restart_daemon(index, 100);
    }

    /// Advances the wall clocks of all machines.
    pub(super) fn advance_days(&mut self, days: u64) {
        self.wall_start_ms += days * 24 * 3_600_000;
    }

    /// Sets how many containers may run at once. The default is 1.
    pub(super) fn set_running_max(&mut self, count: usize) {
        self.running_max = count;
    }

    /// From now on, each commit to a disk takes this long.
    pub(super) fn set_commit_delay(&mut self, millis: u64) {
        self.commit_delay = millis;
    }

    /// From now on, containers do not stop when they are asked to.
    pub(super) fn hang_stops(&mut self) {
        self.stops_hang = true;
    }

    /// Starts an outage of a machine's runtime. Its containers keep running.
    pub(super) fn lose_runtime(&mut self, index: usize) {
        self.handle_event(index, Event::RuntimeLost("no such socket".into()));
    }

    /// Lets a machine's runtime fail to start containers.
    pub(super) fn fail_starts(&mut self, index: usize) {
        self.failing_starts = Some(index);
    }

    pub(super) fn report_full_disk(&mut self, index: usize, is_full: bool) {
        self.handle_event(index, Event::DiskFull(is_full));
    }

    pub(super) fn restore_runtime(&mut self, index: usize) {
        let containers = self.machines[index].containers.values().cloned().collect();
        self.handle_event(index, Event::RuntimeFound("docker 1".into()));
        self.handle_event(index, Event::ContainersListed(containers, BTreeMap::new()));
    }

    /// Ends the containers of a machine with exit code 0.
    pub(super) fn complete_containers(&mut self, index: usize) {
        self.complete_where(index, |_| true);
    }

    /// Ends the selected containers of a machine with exit code 0.
    pub(super) fn complete_where(
        &mut self,
        index: usize,
        is_selected: fn(&ObservedContainer) -> bool,
    ) {
        self.exit_where(index, 0, is_selected);
    }

    /// Ends the selected containers of a machine with an exit code.
    pub(super) fn exit_where(
        &mut self,
        index: usize,
        code: i64,
        is_selected: fn(&ObservedContainer) -> bool,
    ) {
        let finished_at = self.wall();
        let mut completed = vec![];
        for container in self.machines[index].containers.values_mut().filter(|it| is_selected(it)) {
            container.state = RuntimeState::Exited { code, oom_killed: false, finished_at };
            completed.push(container.container);
        }
        for container in completed {
            let observation = runtime::observe(&self.machines[index].containers, container);
            self.handle_event(index, Event::ContainerObserved(container, observation));
        }
    }

    /// Freezes the running containers of a machine, as `docker pause` does.
    pub(super) fn pause_containers(&mut self, index: usize) {
        let mut ids = vec![];
        for container in self.machines[index].containers.values_mut() {
            if let RuntimeState::Running { paused, .. } = &mut container.state {
                *paused = true;
                ids.push(container.container);
            }
        }
        for container in ids {
            let observation = runtime::observe(&self.machines[index].containers, container);
            self.handle_event(index, Event::ContainerObserved(container, observation));
        }
    }

    /// Adds the record of a node that has not joined yet, as the restore of a backup does.
    pub(super) fn add_expected_node(&mut self, index: usize, name: &str) {
        self.stop_daemon(index);
        let now = self.wall();
        let saved = NodeRecord::without_machine_facts(name.parse().unwrap(), NodeState::Left, now);
        let change = Change::Node(NodeId(u128::MAX), Some(Arc::new(saved)));
        drop(self.machines[index].state.write_change(change, now));
        self.boot(index);
    }

    /// Removes a node, which is off, from the cluster by a request to another one.
    pub(super) fn remove_node(&mut self, by: usize, index: usize) {
        let node = self.machines[index].id;
        self.request(by, Request::RemoveNode { node, force: false, rotation: None });
    }

    // Observations.

    /// The indexes of the machines that run containers, once for each container.
    pub(super) fn running(&self) -> Vec<usize> {
        let mut running = vec![];
        for (index, machine) in self.machines.iter().enumerate() {
            for container in machine.containers.values() {
                if matches!(container.state, RuntimeState::Running { .. }) {
                    running.push(index);
                }
            }
        }
        running
    }

    pub(super) fn view(&self, index: usize) -> NodeView {
        self.machines[index].node.as_ref().unwrap().view()
    }

    pub(super) fn keys_on_disk(&mut self, index: usize) -> &mut Keyring {
        &mut self.machines[index].keys
    }

    pub(super) fn wall(&self) -> WallTime {
        self.now().wall
    }

    /// The encoding version that each running node writes.
    pub(super) fn encoding_versions(&self) -> Vec<EncodingVersion> {
        let nodes = self.machines.iter().filter_map(|machine| machine.node.as_ref());
        nodes.map(|node| node.state().encoding_version()).collect()
    }

    /// Whether all running nodes have the same state.
    pub(super) fn has_converged(&self) -> bool {
        let nodes = self.machines.iter().filter_map(|machine| machine.node.as_ref());
        let contents: BTreeSet<_> = nodes
            .map(|node| (node.state().digest(), node.state().content_hash().unwrap()))
            .collect();
        contents.len() == 1
    }

    /// The images of the running containers, by service.
    pub(super) fn images(&self) -> BTreeMap<String, String> {
        let containers = self.machines.iter().flat_map(|machine| machine.containers.values());
        let running =
            containers.filter(|container| matches!(container.state, RuntimeState::Running { .. }));
        running
            .map(|container| (container.service.to_string(), container.image.0.to_string()))
            .collect()
    }

    pub(super) fn start_count(&self) -> u32 {
        self.start_count
    }

    /// The API events of each node about deployments and nodes since the last call.
    pub(super) fn take_api_events(&mut self) -> Vec<Vec<String>> {
        self.machines.iter_mut().map(|machine| std::mem::take(&mut machine.api_events)).collect()
    }

    pub(super) fn prefetches(&self) -> &[usize] {
        &self.prefetches
    }

    pub(super) fn kill_count(&self) -> u32 {
        self.kill_count
    }

    /// The names of all nodes in the state of the first one.
    pub(super) fn node_names(&self) -> Vec<String> {
        let state = self.machines[0].node.as_ref().unwrap().state();
        state.nodes().iter().map(|(_, node)| node.name.to_string()).collect()
    }

    /// Whether a running node has tombstones that it still keeps for other members.
    pub(super) fn has_collectable_tombstones(&self) -> bool {
        let mut nodes = self.machines.iter().filter_map(|machine| machine.node.as_ref());
        nodes.any(|node| node.state().has_collectable_tombstones())
    }

    pub(super) fn container_count(&self) -> usize {
        self.machines[0].node.as_ref().unwrap().state().containers().count()
    }

    pub(super) fn service_count(&self) -> usize {
        self.machines[0].node.as_ref().unwrap().state().services().iter().count()
    }

    pub(super) fn stuck_reasons(&self, index: usize) -> String {
        let view = self.machines[index].node.as_ref().unwrap().view();
        view.stuck.values().map(ToString::to_string).collect()
    }

    /// Whether all services are ready in the view of a node.
    pub(super) fn is_ready(&self, index: usize) -> bool {
        let view = self.machines[index].node.as_ref().unwrap().view();
        view.state.services().iter().all(|(key, _)| view.ready.contains(key))
    }

    /// The state of each container in the view of a node, and whether the container gets connections.
    pub(super) fn container_states(&self, index: usize) -> Vec<(ContainerState, Traffic)> {
        let view = self.machines[index].node.as_ref().unwrap().view();
        let containers = view.state.containers();
        let states = containers.map(|container| {
            let traffic =
                if view.is_serving(container) { Traffic::Served } else { Traffic::Withheld };
            (container.state, traffic)
        });
        states.collect()
    }

    /// The view of each node, for the messages of failed tests.
    pub(super) fn describe(&self) -> String {
        let nodes = self.machines.iter().map(|machine| {
            let Some(node) = &machine.node else { return "off".to_owned() };
            let view = node.view();
            let members =
                view.cluster.as_ref().map(|cluster| (cluster.ready, cluster.members.clone()));
            let containers: Vec<_> = view
                .state
                .containers()
                .map(|container| (&container.name, container.node, container.state))
                .collect();
            format!("{containers:?} {:?} {:?} {members:?}", view.activities, view.stuck)
        });
        nodes.collect::<Vec<_>>().join("\n")
    }

    // The simulation.

    /// Advances the time, and handles all events until then. Checks that not too many containers run at any time.
    pub(super) fn advance(&mut self, millis: u64) {
        let end = self.queue.now + millis * MILLI;
        loop {
            let wakes = self.machines.iter().enumerate().filter_map(|(index, machine)| {
                let due = machine.node.as_ref()?.next_wake()?.0.saturating_mul(MILLI);
                Some((due.max(self.queue.now + MILLI), index))
            });
            let wake = wakes.min().filter(|(due, _)| *due <= end);
            match (self.queue.next(wake.map_or(end, |(due, _)| due)), wake) {
                (Some((index, run_id, event)), _) if self.machines[index].run_id == run_id => {
                    self.handle_event(index, event);
                }
                (Some(_), _) => {}
                (None, Some((_, index))) => self.handle_event(index, Event::Tick),
                (None, None) => return,
            }
            let running = self.running();
            let time = self.queue.now / MILLI;
            assert!(running.len() <= self.running_max, "too many run at {time}: {running:?}");
        }
    }

    fn now(&self) -> Now {
        self.queue.clocks(self.wall_start_ms)
    }

    fn boot_daemon(&mut self, index: usize, runtime_delay: u64) {
        let now = self.now();
        let machine = &mut self.machines[index];
        let keys = machine.keys.clone();
        let config =
            ClusterConfig { keys, incarnation: machine.run_id, config: Config::lan(), mesh: None };
        let seed = index as u64 + 100 * u64::from(machine.run_id);
        let labels = machine.labels.clone();
        let version = machine.encoding_version_max.advertised_version("0");
        let startup_record =
            NodeRecord { labels, version, address: Some(machine.address), ..record(index) };
        let state = machine.state.clone().with_encoding_version_max(machine.encoding_version_max);
        let node = Node::new(machine.id, startup_record, state, seed);
        let node = if std::mem::take(&mut machine.was_off) { node.after_reboot() } else { node };
        machine.node = Some(node.with_cluster(config, now));
        machine.persisted_groups = 0;
        let containers = machine.containers.values().cloned().collect();
        let runtime_found = Event::RuntimeFound("docker 1".into());
        let listing = Event::ContainersListed(containers, BTreeMap::new());
        if runtime_delay == 0 {
            self.handle_event(index, runtime_found);
            return self.handle_event(index, listing);
        }
        self.schedule(runtime_delay, index, runtime_found);
        self.schedule(runtime_delay + 5, index, listing);
    }

    fn stop_daemon(&mut self, index: usize) {
        let machine = &mut self.machines[index];
        if let Some(node) = machine.node.take() {
            machine.state = (**node.state()).clone();
        }
        machine.run_id += 1;
    }

    fn schedule(&mut self, delay: u64, index: usize, event: Event) {
        let run_id = self.machines[index].run_id;
        self.queue.schedule(self.queue.now + delay * MILLI, (index, run_id, event));
    }

    fn handle_event(&mut self, index: usize, event: Event) {
        let now = self.now();
        let Some(node) = &mut self.machines[index].node else { return };
        for effect in node.handle(event, now) {
            self.carry_out(index, effect);
        }
    }

    fn carry_out(&mut self, index: usize, effect: Effect) {
        match effect {
            Effect::Persist(_) => {
                self.machines[index].persisted_groups += 1;
                let groups = self.machines[index].persisted_groups;
                self.schedule(self.commit_delay, index, Event::Persisted(groups));
            }
            Effect::Reply(REFUSED_REQUEST, reply) => {
                self.last_refusal = Some(reply.unwrap_err().to_string())
            }
            Effect::Reply(_, reply) => self.last_response = Some(reply.unwrap()),
            Effect::Notify(api_event) => {
                let is_of_node = ["node.changed", "node.duplicate"].contains(&api_event.kind);
                if api_event.kind.starts_with("deployment.") || is_of_node {
                    let state = api_event.state.unwrap_or_else(|| "-".to_owned());
                    self.machines[index].api_events.push(format!("{} {state}", api_event.kind));
                }
            }
            Effect::Send { to, datagram, once_durable } => {
                let receiver = self.machines.iter().position(|other| other.address == to);
                let Some(receiver) = receiver else { return };
                if self.partitions.reaches(index, receiver) {
                    let commit_delay = if once_durable { self.commit_delay } else { 0 };
                    let Some(delay) = self.datagram_delay() else { return };
                    let event = Event::Datagram(self.machines[index].address, datagram);
                    self.schedule(commit_delay + LATENCY + delay, receiver, event);
                }
            }
            Effect::Fetch(fetch) => self.fetch(index, fetch),
            Effect::PrefetchImage(_) => self.prefetches.push(index),
            Effect::ReattachOverlay { .. } => {}
            Effect::LeftCluster => self.machines[index].api_events.push("left".to_owned()),
            // No member is locked out here, so the answer would change nothing.
            Effect::Reconnect(_) => {}
            Effect::UnwrapKey(..)
            | Effect::WrapKey(..)
            | Effect::RotateKey
            | Effect::RestartAbove(_)
            | Effect::FetchLockKey(_)
            | Effect::SetSecretsKey(_) => unreachable!(),
            Effect::Launch(launch) | Effect::Start(launch)
                if self.failing_starts == Some(index) =>
            {
                self.fail_start(index, *launch);
            }
            Effect::Launch(ref launch)
            | Effect::Start(ref launch)
            | Effect::ReconnectNetworks(ref launch) => {
                self.start_count += u32::from(!launch.no_start);
                self.run_operation(index, effect);
            }
            Effect::Stop { .. } if self.stops_hang => {}
            Effect::Signal { container, .. } => {
                self.kill_count += 1;
                let now = self.wall();
                runtime::stop(&mut self.machines[index].containers, container, now);
                self.run_operation(index, effect);
            }
            Effect::Stop { .. }
            | Effect::Remove { .. }
            | Effect::TearDown { .. }
            | Effect::Inspect(..) => self.run_operation(index, effect),
            Effect::ProbePrimary { .. } => unreachable!("primary checks need a mesh"),
            Effect::Probe { container, test, .. } => {
                let passed = test == HealthTest::Shell("true".into());
                let result = HealthCheckResult { passed, output: "checked".into() };
                self.schedule(CHECK_DURATION, index, Event::HealthChecked(container, Some(result)));
            }
        }
    }

    /// Creates a container, and reports that it could not be started.
    fn fail_start(&mut self, index: usize, mut launch: crate::Launch) {
        let now = self.wall();
        launch.base.no_start = true;
        let creation = Effect::Launch(Box::new(launch));
        let result = runtime::apply(&mut self.machines[index].containers, creation, now);
        let Some(Event::OperationFinished(id, _, observation)) = result else { unreachable!() };
        let failure = crate::Failure { reason: "no space left".into(), is_transient: false };
        self.schedule(1, index, Event::OperationFinished(id, Err(failure), observation));
    }

    /// The additional delay of a datagram. `None` if it is lost.
    fn datagram_delay(&mut self) -> Option<u64> {
        let Some((random, delay)) = &mut self.disturbance else { return Some(0) };
        (random.below(20) != 0).then(|| random.below(*delay) as u64)
    }

    fn fetch(&mut self, index: usize, fetch: Fetch) {
        let sender = self.machines.iter().position(|machine| machine.id == fetch.from).unwrap();
        let is_connected = self.partitions.connects(index, sender);
        let node = self.machines[sender].node.as_ref();
        let state = if is_connected { node.map(|node| node.state().clone()) } else { None };
        let fetched = state.map(|state| {
            let writes = state.writes_since(&fetch.version_vector).collect();
            self.schedule(LATENCY, index, Event::WritesFetched(fetch.from, writes));
            Fetched::Delta(state.version_vector().clone())
        });
        self.schedule(LATENCY, index, Event::FetchEnded(fetch.from, fetched));
    }

    /// Lets a machine's runtime carry out an effect. The node gets the result a millisecond later.
    fn run_operation(&mut self, index: usize, effect: Effect) {
        let now = self.wall();
        let result = runtime::apply(&mut self.machines[index].containers, effect, now).unwrap();
        self.schedule(1, index, result);
    }
}

//! The scenario of a database whose operator gives random commands, while its data disappears in random ways. No
//! container starts on empty data where used data existed, unless the operator has reset or deleted that.

use fizz_cluster::state::{Availability, ClusterState, EncodingVersion};
use fizz_model::NodeId;
use fizz_node::{DeployRequest, DownRequest, Request, ServiceVerb, VolumeRequest};
use fizz_scheduler::is_path;
use fizz_testing::{MILLI, Micros, SECOND};
use serde_json::json;

use crate::{
    data_disks::Places,
    machine::{Disk, Membership, NEWEST_ENCODING},
    simulation::Simulation,
    users::Purpose,
    volume_disks::is_writing,
};

/// What a short run must cover.
pub(crate) const REQUIRED: &[&str] = &[
    "copies installed",
    "data found lost",
    "disks not mounted",
    "leaves",
    "lost data reset",
    "lost data restored",
    "machines reinstalled",
    "machines set back",
    "uses of other data refused",
    "volumes removed by hand",
];

const PATH: &str = "/srv/logs";

/// The number of commands and faults in one run.
const ACTIONS: usize = 14;

/// What the operator's Compose file and the snapshots of machines have.
struct Operator {
    service: &'static str,
    volume: &'static str,
    has_standby: bool,
    snapshots: Vec<Option<(Disk, Places)>>,
    /// The machines that no fault hits.
    spared: usize,
}

impl Operator {
    fn up(&self) -> Request {
        let extension =
            if self.has_standby { json!({"standby": {"every": "5s"}}) } else { json!({}) };
        let volume = json!({"type": "volume", "source": "data", "target": "/data"});
        let path = json!({"type": "bind", "source": PATH, "target": "/logs"});
        let model = json!({
            "name": "shop",
            "services": {self.service: {"image": "db", "restart": "always", "volumes": [volume, path]}},
            "networks": {"default": {"name": "shop_default"}},
            "volumes": {"data": {"name": self.volume, "x-fizz": extension}},
        });
        Request::Deploy(Box::new(DeployRequest {
            model,
            remove_orphans: true,
            ..DeployRequest::default()
        }))
    }
}

impl Simulation {
    /// Runs a whole scenario. With `has_old_member`, one member has version 0.2, so that no data is recorded.
    pub(crate) fn run_data(&mut self, has_old_member: bool) {
        let count = self.machines.len();
        self.data_disks().machines = vec![Places::default(); count];
        self.machines.iter_mut().for_each(|machine| machine.encoding_max = NEWEST_ENCODING);
        if has_old_member {
            self.machines[0].encoding_max = EncodingVersion(6);
        }
        self.bootstrap();
        for newcomer in 1..count {
            self.advance(SECOND / 2);
            self.join(newcomer, 0);
        }
        self.advance_with_data(3 * SECOND);
        let (has_standby, spared) = (self.random.below(3) == 0, usize::from(has_old_member));
        let snapshots = vec![None; count];
        let mut operator =
            Operator { service: "db", volume: "shop_data", has_standby, snapshots, spared };
        self.take_snapshots(&mut operator);
        self.command(operator.up());
        self.advance_with_data(8 * SECOND);
        for _ in 0..ACTIONS {
            match self.random.below(2) {
                0 => self.random_command(&mut operator),
                _ => self.random_data_fault(&mut operator),
            }
            let pause = self.random_time_within(12 * SECOND) - self.queue.now;
            self.advance_with_data(pause);
        }
        self.expect_recovery(&operator);
    }

    pub(crate) fn advance_with_data(&mut self, micros: Micros) {
        for _ in 0..micros.div_ceil(200 * MILLI) {
            self.advance(200 * MILLI);
            if self.failure.is_none() {
                (0..self.machines.len()).for_each(|index| self.watch_data(index));
            }
        }
    }

    pub(crate) fn working_member(&mut self, except: Option<usize>) -> Option<usize> {
        self.random_machine(|machine| {
            machine.is_member() && machine.is_running() && Some(machine.index) != except
        })
    }

    pub(crate) fn command(&mut self, request: Request) {
        if let Some(index) = self.working_member(None) {
            self.send_request(index, request, Purpose::Other);
        }
    }

    pub(crate) fn volume_command(&mut self, index: usize, request: VolumeRequest) {
        self.send_request(index, Request::Volume(Box::new(request)), Purpose::Other);
    }

    fn random_command(&mut self, operator: &mut Operator) {
        let Some(index) = self.working_member(None) else { return };
        let project = "shop".parse().unwrap();
        match self.random.below(12) {
            0 | 1 => self.command(operator.up()),
            2 => {
                operator.service = ["db", "pg"][self.random.below(2)];
                operator.volume = ["shop_data", "shop_db"][self.random.below(2)];
                self.command(operator.up());
            }
            3 => {
                let volumes = self.random.below(3) == 0;
                self.data_disks().give_up(|name| volumes && !is_path(name));
                self.command(Request::Down(DownRequest {
                    project,
                    services: vec![],
                    volumes,
                    images: None,
                    grace: None,
                }));
                self.advance_with_data(4 * SECOND);
                self.command(operator.up());
            }
            4 => self.command(Request::Services(
                project,
                vec![],
                ServiceVerb::Restart { grace: None, no_deps: false },
            )),
            5 => {
                let availability =
                    [Availability::Draining, Availability::Schedulable][self.random.below(2)];
                self.send_request(index, Request::SetAvailability(availability), Purpose::Other);
            }
            6 | 7 => {
                let (volume, to) = (operator.volume.to_owned(), self.machines[index].id);
                for index in 0..self.machines.len() {
                    self.volume_command(index, VolumeRequest::Move { volume: volume.clone(), to });
                }
            }
            8 => self.take_snapshots(operator),
            _ => self.recover_lost_data(index),
        }
    }

    fn take_snapshots(&mut self, operator: &mut Operator) {
        for index in 0..self.machines.len() {
            let disk = self.machines[index].is_member().then(|| self.machines[index].disk.clone());
            operator.snapshots[index] = disk.map(|disk| (disk, self.places(index).clone()));
        }
    }

    /// Restores the data that a node knows to be lost on one node, or resets it.
    fn recover_lost_data(&mut self, index: usize) {
        let Some(state) = self.machines[index].run.as_ref().map(|run| run.view.clone()) else {
            return;
        };
        let lost = lost_data(&state);
        // The group of a service's data must be restored on one node, and that is where the rest of it is.
        let holder = state.all_data().find(|(key, record)| {
            record.is_needed() && state.is_current_data(key) && !state.has_left(key.node)
        });
        let holder = self
            .machines
            .iter()
            .position(|machine| holder.is_some_and(|(key, _)| key.node == machine.id));
        let (target, restores) = (holder.unwrap_or(index), self.random.below(2) == 0);
        for (volume, _) in lost {
            self.counters.count("data found lost");
            if restores && self.machines[target].is_running() && !is_writing(&self.machines[target])
            {
                self.counters.count("lost data restored");
                let wall = self.machines[target].now(self.queue.now).wall;
                self.places(target).ensure(&volume, wall).has_content = true;
                self.volume_command(
                    target,
                    VolumeRequest::Restored { volume, replicas: [].into() },
                );
            } else {
                self.counters.count("lost data reset");
                self.data_disks().give_up(|name| name == volume);
                self.volume_command(index, VolumeRequest::Reset { volume, node: None });
            }
        }
    }

    /// A fault of the machine that runs the database, or of another. The machine is off for some time.
    fn random_data_fault(&mut self, operator: &mut Operator) {
        let owner = self.machines.iter().position(is_writing).filter(|_| self.random.below(4) != 0);
        let Some(index) =
            owner.or_else(|| self.working_member(None)).filter(|index| operator.spared <= *index)
        else {
            return;
        };
        let Some(other) = self.working_member(Some(index)) else { return };
        let kind = self.random.below(8);
        self.log_message(|| format!("n{index} has fault {kind}"));
        if kind == 0 {
            self.request_removal(other, index, true);
            self.advance_with_data(12 * SECOND);
            return self.rejoin(index, other, operator);
        }
        self.cut_machine_power(index);
        let pause = self.random_time_within(if operator.has_standby { 50 } else { 15 } * SECOND)
            - self.queue.now;
        self.advance_with_data(SECOND + pause);
        let wall = self.machines[index].now(self.queue.now).wall;
        match kind {
            1 => {
                self.counters.count("volumes removed by hand");
                self.machines[index].containers.clear();
                self.places(index).live.retain(|name, _| is_path(name));
            }
            2 => self.places(index).empty(operator.volume, wall),
            3 => {
                self.counters.count("disks not mounted");
                self.places(index).set_mounted(false);
            }
            4 => self.set_back(index, operator),
            5 => {
                self.counters.count("machines reinstalled");
                self.request_removal(other, index, false);
                self.advance_with_data(12 * SECOND);
                *self.places(index) = Places::default();
                self.machines[index].id = NodeId(self.random.next_u128());
                return self.rejoin(index, other, operator);
            }
            _ => self.places(index).set_mounted(true),
        }
        self.boot(index);
        self.advance_with_data(4 * SECOND);
    }

    fn rejoin(&mut self, index: usize, introducer: usize, operator: &mut Operator) {
        // A snapshot is of no use once the members have changed.
        operator.snapshots.fill(None);
        self.wipe_and_join(index, introducer);
    }

    pub(crate) fn wipe_and_join(&mut self, index: usize, introducer: usize) {
        self.wipe_machine(index);
        match self.machines[index].membership {
            Membership::Outside => self.join(index, introducer),
            Membership::Joining | Membership::Member | Membership::Leaving => self.boot(index),
        }
        self.advance_with_data(4 * SECOND);
    }

    /// Sets a machine back to its snapshot: its state, and all its data.
    fn set_back(&mut self, index: usize, operator: &Operator) {
        let Some((mut disk, places)) = operator.snapshots[index].clone() else { return };
        self.counters.count("machines set back");
        *self.places(index) = places;
        let machine = &mut self.machines[index];
        self.history
            .lossy_writers
            .extend([machine.disk.state().writer_id(), disk.state().writer_id()]);
        disk.keys = machine.disk.keys.clone();
        (machine.disk, machine.was_restored) = (disk, true);
        machine.containers.clear();
    }

    /// Ends all faults, resets what is lost, and expects the database to run again.
    fn expect_recovery(&mut self, operator: &Operator) {
        for index in 0..self.machines.len() {
            self.send_request(
                index,
                Request::SetAvailability(Availability::Schedulable),
                Purpose::Other,
            );
        }
        for _ in 0..12 {
            self.command(operator.up());
            self.advance_with_data(10 * SECOND);
            if self.failure.is_some() || self.machines.iter().any(is_writing) {
                return;
            }
            let Some(index) = self.working_member(None) else { continue };
            self.recover_lost_data(index);
        }
        let view = self.machines.iter().find_map(|machine| Some(machine.run.as_ref()?.node.view()));
        let Some(view) = view else { return };
        // The volume and the path may be on two nodes after a rename, or be ambiguous. Then a person is told.
        if view.stuck.is_empty() {
            let (data, volumes) =
                (Vec::from_iter(view.state.all_data()), Vec::from_iter(view.state.volumes()));
            self.fail(format!(
                "the database does not run, and no reason is given: {data:?} {volumes:?}"
            ));
        }
        self.counters.count("runs that end with a reason to wait");
    }
}

/// The lost data, with its nodes.
pub(crate) fn lost_data(state: &ClusterState) -> Vec<(String, NodeId)> {
    let lost = state.all_data().filter(|(key, _)| state.data_loss(key).is_some());
    lost.map(|(key, _)| (key.name.clone(), key.node)).collect()
}

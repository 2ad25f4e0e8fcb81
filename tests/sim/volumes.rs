//! The scenario of a project whose data moves between the nodes during faults. The data never has two writers, and no
//! write is lost, except those since the standby copy with which another node takes over.

use fizz_cluster::state::MovePhase;
use fizz_node::{DeployRequest, Request, VolumeRequest};
use fizz_testing::{MILLI, Micros, SECOND};
use serde_json::json;

use crate::{
    events::SimEvent,
    machine::NEWEST_ENCODING,
    simulation::Simulation,
    users::Purpose,
    volume_disks::{DataDisk, PATH, VOLUME, is_writing},
};

/// What a short run must cover.
pub(crate) const REQUIRED: &[&str] =
    &["moves done", "moves failed", "volumes set aside", "failovers"];

/// How often containers write, and daemons look at their tasks.
const STEP: Micros = 100 * MILLI;

/// The time of a failover without other faults, with the slowest installation and start.
const FAILOVER_TIME_MAX: Micros = 50 * SECOND;

/// A version of the project. `every` is the interval of its standby copies.
pub(crate) fn deployment(every: Option<&str>, version: u32) -> Request {
    let extension = every.map_or(json!({}), |every| json!({"standby": {"every": every}}));
    let volume = json!({"type": "volume", "source": "data", "target": "/data"});
    let path = json!({"type": "bind", "source": PATH, "target": "/logs"});
    let model = json!({
        "name": "shop",
        "services": {
            "db": {"image": format!("db:{version}"), "restart": "always", "volumes": [volume, path],
                   "x-fizz": {"update": {"snapshot": true}}},
            "logs": {"image": "logs", "restart": "always", "volumes": [path]},
        },
        "networks": {"default": {"name": "shop_default"}},
        "volumes": {"data": {"name": VOLUME, "x-fizz": extension}},
    });
    Request::Deploy(Box::new(DeployRequest { model, ..DeployRequest::default() }))
}

impl Simulation {
    /// Runs a whole scenario.
    pub(crate) fn run_volumes(&mut self) {
        let has_standby = self.random.below(2) == 0;
        self.deploy_with_data(has_standby.then_some("10s"));
        if has_standby {
            self.check_failover_time();
        }
        self.volumes().is_flaky = true;
        for _ in 0..12 {
            if self.random.below(3) != 0 {
                self.request_move();
            }
            let pause = self.random_time_within(6 * SECOND) - self.queue.now;
            self.advance_with_volumes(pause);
            self.inject_volume_fault();
            let pause = self.random_time_within(self.fault_time_max()) - self.queue.now;
            self.advance_with_volumes(pause);
            self.count_last_move();
        }
        self.volumes().is_flaky = false;
        self.end_faults();
        self.advance_with_volumes(2 * SECOND);
        self.await_settled_data("the faults");
        self.check_notices();
    }

    /// Forms the cluster, and deploys the project.
    pub(crate) fn deploy_with_data(&mut self, every: Option<&str>) {
        self.workload();
        self.volumes().disks = self.machines.iter().map(|_| DataDisk::default()).collect();
        self.machines.iter_mut().for_each(|machine| machine.encoding_max = NEWEST_ENCODING);
        self.bootstrap();
        for newcomer in 1..self.machines.len() {
            self.advance(SECOND / 2);
            self.join(newcomer, 0);
        }
        self.advance_with_volumes(3 * SECOND);
        self.volumes().has_standby = every.is_some();
        self.send_request(0, deployment(every, 0), Purpose::Other);
        self.await_settled_data("the deployment");
    }

    /// Turns the owner off, and expects its services on another node as soon as any singleton.
    fn check_failover_time(&mut self) {
        let Some(owner) = self.machines.iter().position(is_writing) else { return };
        self.cut_machine_power(owner);
        self.advance_with_volumes(FAILOVER_TIME_MAX);
        if !self.machines.iter().any(is_writing) {
            self.fail("no service runs from the standby copy in time".to_owned());
        }
        self.boot(owner);
    }

    pub(crate) fn advance_with_volumes(&mut self, micros: Micros) {
        for _ in 0..micros.div_ceil(STEP) {
            if self.failure.is_some() {
                return;
            }
            self.advance(STEP);
            self.write_to_volumes();
            (0..self.machines.len()).for_each(|index| self.run_volume_tasks(index));
        }
    }

    /// Asks every node to move the data to one of them. Only those that believe to have it may accept.
    pub(crate) fn request_move(&mut self) {
        let to = self.machines[self.random.below(self.machines.len())].id;
        let volume = [VOLUME, PATH][self.random.below(2)];
        for index in 0..self.machines.len() {
            let request = VolumeRequest::Move { volume: volume.to_owned(), to };
            self.send_request(index, Request::Volume(Box::new(request)), Purpose::Other);
        }
    }

    /// A fault of a random machine, and every other time of the one that has the data.
    pub(crate) fn inject_volume_fault(&mut self) {
        let random = self.random.below(self.machines.len());
        let record = self.machines[random].run.as_ref().and_then(|run| run.view.volume(VOLUME));
        let owner =
            self.machines.iter().position(|machine| record.is_some_and(|r| r.owner == machine.id));
        let index = owner.filter(|_| self.random.below(2) == 0).unwrap_or(random);
        let end = self.random_time_within(self.fault_time_max() * 3 / 2);
        // A singleton is not protected while its daemon does not run.
        let kinds = if self.volumes().has_standby { 3 } else { 8 };
        match self.random.below(kinds) {
            0 => {
                self.cut_machine_power(index);
                self.queue.schedule(end, SimEvent::Boot(index));
            }
            1 => {
                self.log_message(|| format!("n{index} is on the small side of a partition"));
                let side = [index, random];
                self.network.partitions.split(self.machines.len(), |other| side.contains(&other));
                self.queue.schedule(end, SimEvent::HealPartitions);
            }
            2 => self.network.lost = [0, 50, 250][self.random.below(3)],
            3 => {
                self.crash(index);
                self.queue.schedule(end, SimEvent::Boot(index));
            }
            4 => self.machines[index].paused_until = self.random_time_within(8 * SECOND),
            5 => self.machines[index].commit_max = [4 * MILLI, SECOND][self.random.below(2)],
            _ => {}
        }
    }

    /// About the longest time of a fault. A failover begins only after 35 s.
    fn fault_time_max(&self) -> Micros {
        if self.volumes.as_ref().is_some_and(|volumes| volumes.has_standby) {
            60 * SECOND
        } else {
            15 * SECOND
        }
    }

    fn count_last_move(&mut self) {
        let mut runs = self.machines.iter().filter_map(|machine| machine.run.as_ref());
        match runs.find_map(|run| Some(&run.view.volume(VOLUME)?.last_move.as_ref()?.phase)) {
            Some(MovePhase::Done) => self.counters.count("moves done"),
            Some(MovePhase::Failed(_)) => self.counters.count("moves failed"),
            Some(MovePhase::Precopy | MovePhase::LastPass | MovePhase::Installing) | None => {}
        }
    }

    /// Waits until both services run where the data is, and no other machine has anything left.
    pub(crate) fn await_settled_data(&mut self, after: &str) {
        for _ in 0..180 {
            self.advance_with_volumes(SECOND);
            if self.failure.is_some() || self.unsettled_data().is_none() {
                return;
            }
        }
        let problem = self.unsettled_data().unwrap_or_default();
        let runs = self.machines.iter().filter_map(|machine| machine.run.as_ref());
        let views = runs.map(|run| run.node.view());
        let views: Vec<_> = views
            .map(|view| (view.base.volume_tasks, view.base.stuck, view.base.activities))
            .collect();
        self.fail(format!("after {after}: {problem}: {views:?}"));
    }

    fn unsettled_data(&self) -> Option<String> {
        let Some(owner) = self.machines.iter().find(|machine| is_writing(machine)) else {
            return Some("no service runs".to_owned());
        };
        self.machines.iter().zip(&self.volumes.as_ref()?.disks).find_map(|(machine, disk)| {
            let Some(run) = &machine.run else { return Some(format!("n{} is off", machine.index)) };
            let (view, is_owner) = (run.node.view(), machine.id == owner.id);
            let record = view.state.volume(VOLUME);
            let problem = if record
                .is_some_and(|record| record.owner != owner.id || !record.has_stable_owner())
            {
                "has another record"
            } else if view.ready.size() != 2 {
                "does not see both services ready"
            } else if !is_owner
                && (disk.live.contains_key(VOLUME) || !machine.containers.is_empty())
            {
                "still has the volume or containers"
            } else if disk.copies.is_empty()
                == record.is_some_and(|record| record.standby.contains_key(&machine.id))
            {
                "lacks its copy or has one too many"
            } else if self.volumes.as_ref()?.has_standby
                && record.is_none_or(|record| {
                    view.state.standby_copies(record).filter(|it| it.is_ready()).count() != 1
                })
            {
                "knows of no standby copy"
            } else {
                return None;
            };
            Some(format!("n{} {problem}: {record:?}", machine.index))
        })
    }
}

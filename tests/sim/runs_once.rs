//! A project without `x-fizz.partition` whose services must not run twice: a migration, a schedule, a writer of network storage
//! and a worker. Users update and drain, while the network splits, daemons die and machines lose power.

use std::collections::BTreeMap;

use fizz_cluster::state::Availability;
use fizz_model::{ContainerId, ObservedContainer, RuntimeState, Slot};
use fizz_node::{DeployRequest, Request};
use fizz_testing::{Micros, SECOND};
use serde_json::json;

use crate::{machine::NEWEST_ENCODING, simulation::Simulation, slow_runtime::TASK, users::Purpose};

/// The events that must happen in at least one of the seeds.
pub(crate) const REQUIRED: &[&str] = &[
    "partitions",
    "power losses",
    "crashes",
    "nodes drained",
    "ticks started",
    "workers taken over",
];

const PROJECT: &str = "once";

/// The number of faults and requests in a scenario.
const STEPS: usize = 10;

/// What the check remembers.
#[derive(Default)]
pub(crate) struct Starts {
    /// The container that has started each tick of the schedule.
    ticks: BTreeMap<Slot, ContainerId>,
    last_worker_machine: Option<usize>,
}

fn deployment(version: u32) -> Request {
    let migrated =
        json!({"migrate": {"condition": "service_completed_successfully", "required": true}});
    let volumes = json!([{"type": "volume", "source": "share", "target": "/data"}]);
    let nfs = json!({"type": "nfs", "o": "addr=192.0.2.1", "device": ":/share"});
    let model = json!({
        "name": PROJECT,
        "services": {
            "migrate": {"image": format!("{TASK}:{version}"), "restart": "on-failure"},
            "writer": {
                "image": format!("writer:{version}"), "restart": "always", "expose": ["5432"],
                "volumes": volumes, "depends_on": migrated,
            },
            "worker": {"image": format!("worker:{version}"), "restart": "always"},
            "report": {"image": format!("{TASK}:{version}"), "x-fizz": {"cron": {"schedule": "* * * * *"}}},
        },
        "volumes": {"share": {"name": "once_share", "driver_opts": nfs}},
    });
    Request::Deploy(Box::new(DeployRequest { model, ..DeployRequest::default() }))
}

fn is_running(container: &ObservedContainer) -> bool {
    matches!(container.state, RuntimeState::Running { .. })
}

impl Simulation {
    /// Runs a whole scenario. [`Self::check_single_run`] has its invariant.
    pub(crate) fn run_services_that_run_once(&mut self) {
        self.workload();
        self.machines.iter_mut().for_each(|machine| machine.encoding_max = NEWEST_ENCODING);
        self.bootstrap();
        for newcomer in 1..self.machines.len() {
            self.advance(SECOND / 2);
            self.join(newcomer, 0);
        }
        self.advance(3 * SECOND);
        self.send_request(0, deployment(0), Purpose::Other);

        let mut version = 0;
        for _ in 0..STEPS {
            // Many steps follow each other so closely that a fault strikes in the middle of a change.
            let pause_max =
                [SECOND / 10, 3 * SECOND, 30 * SECOND, 70 * SECOND][self.random.below(4)];
            self.advance_up_to(pause_max);
            let index = self.random.below(self.machines.len());
            match self.random.below(8) {
                0 | 1 => self.split_network(),
                2 => self.heal_partitions(),
                3 => {
                    self.cut_machine_power(index);
                    self.advance_up_to(60 * SECOND);
                    self.boot(index);
                }
                4 => self.kill_daemon(index),
                5 => self.drain_briefly(index),
                _ if self.reaches_majority(index) => {
                    version += 1;
                    self.send_request(index, deployment(version), Purpose::Other);
                }
                _ => {}
            }
        }

        self.heal_partitions();
        self.await_writer_and_worker();
    }

    fn advance_up_to(&mut self, duration_max: Micros) {
        let pause = self.random_time_within(duration_max) - self.queue.now;
        self.advance(pause);
    }

    fn split_network(&mut self) {
        self.counters.count("partitions");
        let sides: Vec<bool> = self.machines.iter().map(|_| self.random.below(2) == 0).collect();
        self.heal_partitions();
        self.network.partitions.split(sides.len(), |index| sides[index]);
    }

    /// Whether a user may deploy on a machine without the other side doing the same.
    fn reaches_majority(&self, index: usize) -> bool {
        let count = self.machines.len();
        let reached = (0..count).filter(|other| self.network.partitions.connects(index, *other));
        2 * reached.count() > count
    }

    /// Leaves a machine's containers without their daemon for a while. Only a worker depends on it.
    fn kill_daemon(&mut self, index: usize) {
        if self.machines[index].containers.values().any(|it| it.service.as_str() == "worker") {
            return;
        }
        self.crash(index);
        self.advance_up_to(90 * SECOND);
        self.boot(index);
    }

    fn drain_briefly(&mut self, index: usize) {
        self.counters.count("nodes drained");
        self.send_request(index, Request::SetAvailability(Availability::Draining), Purpose::Other);
        self.advance_up_to(3 * SECOND);
        if self.random.below(2) == 0 {
            self.split_network();
        }
        let uncordon = Request::SetAvailability(Availability::Schedulable);
        self.send_request(index, uncordon, Purpose::Other);
    }

    /// The machines that run a container of a service, once for each container.
    fn machines_running(&self, service: &str) -> Vec<usize> {
        let mut running = vec![];
        for machine in &self.machines {
            for container in machine.containers.values() {
                if is_running(container) && container.service.as_str() == service {
                    running.push(machine.index);
                }
            }
        }
        running
    }

    fn await_writer_and_worker(&mut self) {
        self.advance(30 * SECOND);
        for _ in 0..120 {
            if ["writer", "worker"].iter().all(|it| self.machines_running(it).len() == 1) {
                return;
            }
            self.advance(SECOND);
        }
        self.log_nodes();
        self.fail("the writer and the worker do not run after the last fault".to_owned());
    }

    /// Checks a container that has just started: no other one of its service runs, and no other one has started its tick.
    pub(crate) fn check_single_run(&mut self, index: usize, id: ContainerId) {
        let mut containers = self.machines[index].containers.values();
        let started = containers.find(|it| it.container == id && it.project.as_str() == PROJECT);
        let Some(started) = started.cloned() else { return };
        let running = self.machines_running(started.service.as_str());
        if running.len() > 1 {
            return self.fail(format!("{} must run once, and runs on {running:?}", started.name));
        }

        let starts = &mut self.workload().guarantees.starts;
        match started.service.as_str() {
            "report" => {
                if starts.ticks.insert(started.slot, id).is_some_and(|earlier| earlier != id) {
                    self.fail(format!("the tick of {} has started twice", started.name));
                }
                self.counters.count("ticks started");
            }
            "worker" => {
                let last = starts.last_worker_machine.replace(index);
                if last.is_some_and(|last| !self.network.partitions.connects(index, last)) {
                    self.counters.count("workers taken over");
                }
            }
            _ => {}
        }
    }
}

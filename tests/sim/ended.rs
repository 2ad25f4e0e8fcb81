//! A project whose services end: a seed, tasks, a job, a migration, and a container that lends its volumes. Once they have ended,
//! with any status, only a user's command may start one again. No fault, drain or rotated secret does.

use fizz_cluster::state::{Availability, SealedSecret, SecretPath};
use fizz_model::SecretScope;
use fizz_node::{
    DeployRequest, Request, RotateSecretRequest, ServiceVerb, deployments_for_rotation,
    pin_secret_versions,
};
use fizz_testing::{Micros, SECOND};
use serde_json::{Value, json};

use crate::{simulation::Simulation, slow_runtime::TASK, users::Purpose};

/// The events that must happen in at least one of the seeds.
pub(crate) const REQUIRED: &[&str] = &[
    "containers that exited by themselves",
    "drains",
    "partitions",
    "power losses",
    "removals of members",
    "runs requested again",
    "secrets rotated",
];

const STEPS: u8 = 10;

/// How long it takes until a node is dead, or is back, and all that follows from it has run.
const SETTLING_TIME: Micros = 45 * SECOND;

fn model() -> Value {
    let secrets = json!([{"source": "token", "target": "/run/secrets/token"}]);
    let after = |service: &str| json!({service: {"condition": "service_completed_successfully", "required": true}});
    json!({
        "name": "shop",
        "services": {
            "seed": {"image": TASK, "restart": "no", "secrets": secrets},
            "tasks": {"image": TASK, "scale": 2, "restart": "on-failure", "secrets": secrets},
            "job": {"image": TASK, "x-fizz": {"job": {"retries": 0}}, "secrets": secrets},
            "migrate": {"image": TASK, "secrets": secrets},
            "assets": {"image": TASK},
            "web": {
                "image": "web", "restart": "always", "secrets": secrets,
                "depends_on": after("migrate"), "volumes_from": ["assets:ro"],
            },
        },
        "secrets": {"token": {"name": "token", "external": true}},
        "networks": {"default": {"name": "shop_default"}},
    })
}

fn secret_path() -> SecretPath {
    SecretPath::External(SecretScope::Cluster, "token".parse().unwrap())
}

fn secret(version: u8) -> SealedSecret {
    SealedSecret { ciphertext: b"age-token".to_vec(), fingerprint: [version; 16] }
}

impl Simulation {
    /// Runs a whole scenario. [`Self::record_start`] has its invariant.
    pub(crate) fn run_ended(&mut self) {
        self.workload();
        self.bootstrap();
        for newcomer in 1..self.machines.len() {
            self.advance(SECOND / 2);
            self.join(newcomer, 0);
        }
        self.advance(3 * SECOND);
        self.upgrade_members();
        self.advance(10 * SECOND);

        self.send_request(0, Request::PutSecret(secret_path(), Some(secret(0))), Purpose::Other);
        self.advance(SECOND);
        let mut model = model();
        let state = self.machines[0].run.as_ref().unwrap().node.state();
        pin_secret_versions(state, &"shop".parse().unwrap(), &mut model, &[].into());
        let request = DeployRequest { model, ..DeployRequest::default() };
        self.request_runs(0, Request::Deploy(Box::new(request)));

        for step in 1..=STEPS {
            let Some(index) = self.random_machine(|it| it.is_member() && it.is_running()) else {
                return self.fail("no member runs".to_owned());
            };
            self.disturb_ended_services(index, step);
            self.advance(SETTLING_TIME);
            self.note_ended_replicas();
        }
    }

    /// Sends a command that starts the services, and waits until they have ended. Those that must not run twice may wait
    /// for a dead node instead.
    fn request_runs(&mut self, index: usize, request: Request) {
        self.workload().guarantees.ended.clear();
        self.send_request(index, request, Purpose::Other);
        self.advance(2 * SETTLING_TIME);

        self.note_ended_replicas();
        if self.workload().guarantees.ended.is_empty() {
            self.fail("no task has run after a command".to_owned());
        }
    }

    /// Notes the replicas that have ended on running members since the last command.
    fn note_ended_replicas(&mut self) {
        let mut ended = vec![];
        for machine in self.machines.iter().filter(|machine| machine.is_member()) {
            let Some(run) = &machine.run else { continue };
            let state = run.node.state();
            for container in state.containers_on(machine.id) {
                let key = &container.service;
                let is_at_rest =
                    state.services().get(key).is_some_and(|it| container.is_at_rest(it));
                let is_restarted = match key.service.as_str() {
                    "web" => true,
                    "tasks" => !container.has_completed(),
                    _ => false,
                };
                if is_at_rest && container.exit_code.is_some() && !is_restarted {
                    ended.push((key.clone(), container.slot));
                }
            }
        }
        self.workload().guarantees.ended.extend(ended);
    }

    /// Takes a random step on a running member.
    fn disturb_ended_services(&mut self, index: usize, step: u8) {
        let other =
            self.random_machine(|it| it.is_member() && it.is_running() && it.index != index);
        let members = self.machines.iter().filter(|machine| machine.is_member()).count();
        match (self.random.below(9), other) {
            (0 | 1, Some(_)) => self.cut_machine_power(index),
            (2, Some(other)) if members > 2 => {
                self.cut_machine_power(index);
                self.advance(SETTLING_TIME);
                self.request_removal(other, index, false);
            }
            (3, _) => {
                self.counters.count("drains");
                self.set_availability(index, Availability::Draining);
                self.advance(SETTLING_TIME);
                self.set_availability(index, Availability::Schedulable);
                self.advance(SECOND);
                self.send_request(index, Request::Rebalance { dry_run: false }, Purpose::Other);
            }
            (4, _) => {
                self.counters.count("partitions");
                self.network.partitions.split(self.machines.len(), |it| it == index);
                self.advance(SETTLING_TIME);
                self.heal_partitions();
            }
            (5, _) => self.rotate_token(index, step),
            (6, _) => {
                self.counters.count("runs requested again");
                let start = Request::Services("shop".parse().unwrap(), vec![], ServiceVerb::Start);
                self.request_runs(index, start);
            }
            _ => {
                for machine in 0..self.machines.len() {
                    if self.machines[machine].is_member() {
                        self.boot(machine);
                    }
                }
            }
        }
    }

    fn set_availability(&mut self, index: usize, availability: Availability) {
        self.send_request(index, Request::SetAvailability(availability), Purpose::Other);
    }

    fn rotate_token(&mut self, index: usize, version: u8) {
        self.counters.count("secrets rotated");
        let sealed = secret(version);
        let state = self.machines[index].run.as_ref().unwrap().node.state();
        let name = "token".parse().unwrap();
        let deployments =
            deployments_for_rotation(state, &SecretScope::Cluster, &name, sealed.version())
                .unwrap();
        let request =
            RotateSecretRequest { secret: secret_path(), sealed, deployments, dry_run: false };
        self.send_request(index, Request::RotateSecret(Box::new(request)), Purpose::Other);
    }
}

//! Faults that last: one member is away for up to a year, returns from an old snapshot, or runs with a clock that is up to a
//! year off. Meanwhile the others remove projects, secrets and members, and rotate the key.
//!
//! A minute after the last fault, all members must agree without a command, and nothing that was removed may be back.

use std::collections::{BTreeMap, BTreeSet};

use fizz_cluster::state::SecretPath;
use fizz_model::{NodeId, ObservedContainer, RuntimeId};
use fizz_node::{DeployRequest, DownRequest, Request};
use fizz_testing::{Micros, SECOND};
use serde_json::json;

use crate::{
    events::SimEvent,
    machine::{Disk, Membership, NEWEST_ENCODING},
    reconnects::{RAISED_INCARNATIONS, RECONNECTS},
    simulation::Simulation,
    users::{self, Purpose},
};

const HOUR: Micros = 3_600 * SECOND;
const YEAR: Micros = 365 * 24 * HOUR;

const LONG_ABSENCES: &str = "long absences";
const LONG_PARTITIONS: &str = "long partitions";
const HUNG_DISKS: &str = "disks that hung";
const WRONG_CLOCKS: &str = "clocks that were hours or a year off";
const SNAPSHOTS: &str = "snapshots restored";
const ISOLATED_SNAPSHOTS: &str = "snapshots restored in a partition";
const MANY_ROTATIONS: &str = "absences during 34 rotations";

/// The events that must happen in at least one of the seeds.
pub(crate) const REQUIRED: &[&str] = &[
    LONG_ABSENCES,
    LONG_PARTITIONS,
    HUNG_DISKS,
    WRONG_CLOCKS,
    SNAPSHOTS,
    ISOLATED_SNAPSHOTS,
    MANY_ROTATIONS,
    RECONNECTS,
    RAISED_INCARNATIONS,
    "removals of members",
];

/// The member that the faults strike, and the one at which the operator works.
const VICTIM: usize = 0;
const DESK: usize = 1;

/// The number of faults in a scenario.
const FAULTS: usize = 3;

/// A machine as its provider has saved it.
struct Snapshot {
    disk: Disk,
    incarnation: u32,
    containers: BTreeMap<RuntimeId, ObservedContainer>,
}

/// What the operator has asked for. Each name is that of a project and of a secret, and is used once.
#[derive(Default)]
struct Wishes {
    present: BTreeSet<String>,
    created_count: usize,
}

impl Simulation {
    /// Runs a whole scenario.
    pub(crate) fn run_time_passes(&mut self) {
        self.machines.iter_mut().for_each(|machine| machine.encoding_max = NEWEST_ENCODING);
        self.bootstrap();
        for newcomer in 1..self.machines.len() {
            self.advance(SECOND);
            self.join(newcomer, VICTIM);
        }
        self.queue.schedule(self.queue.now, SimEvent::CheckMembers);
        self.advance(3 * SECOND);
        let mut wishes = Wishes::default();
        for _ in 0..3 {
            self.create(DESK, &mut wishes);
        }
        self.expect_return(&wishes);
        let snapshot = self.take_snapshot();
        for _ in 0..FAULTS {
            match self.random.below(6) {
                0 => self.stay_away(&mut wishes),
                1 => self.stay_apart(&mut wishes),
                2 => self.hang_disk(&mut wishes),
                3 => self.misread_clocks(&mut wishes),
                _ => self.return_to(&snapshot, &mut wishes),
            }
            self.expect_return(&wishes);
        }
        self.await_convergence();
    }

    fn take_snapshot(&self) -> Snapshot {
        let machine = &self.machines[VICTIM];
        let (disk, containers) = (machine.disk.clone(), machine.containers.clone());
        Snapshot { disk, incarnation: machine.incarnation, containers }
    }

    fn stay_away(&mut self, wishes: &mut Wishes) {
        self.counters.count(LONG_ABSENCES);
        self.crash(VICTIM);
        self.carry_on(wishes);
        if self.random.below(3) == 0 {
            self.counters.count(MANY_ROTATIONS);
            for _ in 0..34 {
                self.rotate_key(DESK);
                self.advance(SECOND / 4);
            }
        }
        self.let_time_pass();
        self.boot(VICTIM);
    }

    fn stay_apart(&mut self, wishes: &mut Wishes) {
        self.counters.count(LONG_PARTITIONS);
        self.isolate_victim();
        self.carry_on(wishes);
        self.create(VICTIM, wishes);
        self.let_time_pass();
        self.heal_partitions();
    }

    fn hang_disk(&mut self, wishes: &mut Wishes) {
        self.counters.count(HUNG_DISKS);
        let usual = std::mem::replace(&mut self.machines[VICTIM].commit_max, 40 * SECOND);
        self.carry_on(wishes);
        self.machines[VICTIM].commit_max = usual;
        self.advance(40 * SECOND);
    }

    /// The victim runs with a wrong clock. Only it may be found wrong, and by the true amount.
    fn misread_clocks(&mut self, wishes: &mut Wishes) {
        self.counters.count(WRONG_CLOCKS);
        let size = [3 * HOUR, 8 * HOUR, (1 << 24) * 1_000, YEAR][self.random.below(4)];
        let skew = i64::try_from(size / 1_000).unwrap() * [-1, 1][self.random.below(2)];
        self.log_message(|| format!("the clock of n{VICTIM} is {skew} ms ahead"));
        self.machines[VICTIM].skew = skew;
        if self.random.below(2) == 0 {
            self.restart_victim();
        }
        self.advance(10 * SECOND);
        for index in 0..self.machines.len() {
            let Some(run) = &self.machines[index].run else { continue };
            let error = run.node.view().base.cluster.and_then(|cluster| cluster.clock_error_ms);
            let expected = if index == VICTIM { skew } else { 0 };
            if error.is_none_or(|error| 100 < error.abs_diff(expected)) {
                self.fail(format!(
                    "n{index} takes its clock to be {error:?} ms ahead, not {expected}"
                ));
            }
        }
        // It must not forget that, or its changes would win against the operator's later ones.
        if self.random.below(2) == 0 {
            self.isolate_victim();
        }
        self.carry_on(wishes);
        let victim = self.machines[VICTIM].run.as_ref().map(|run| run.node.view().base.cluster);
        if victim.flatten().is_some_and(|cluster| cluster.clock_error_ms.is_none()) {
            self.fail(format!("n{VICTIM} has forgotten that its clock is wrong"));
        }
        self.heal_partitions();
        self.machines[VICTIM].skew = 0;
    }

    fn return_to(&mut self, snapshot: &Snapshot, wishes: &mut Wishes) {
        self.counters.count(SNAPSHOTS);
        // A start with a clock that is ahead leaves an incarnation that the snapshot lacks.
        if self.random.below(3) == 0 {
            self.machines[VICTIM].skew = i64::try_from(YEAR / 1_000).unwrap();
            self.restart_victim();
            self.machines[VICTIM].skew = 0;
        }
        self.carry_on(wishes);
        self.crash(VICTIM);
        self.advance(SECOND);
        self.log_message(|| format!("n{VICTIM} returns to its snapshot"));
        let machine = &mut self.machines[VICTIM];
        self.history
            .lossy_writers
            .extend([machine.disk.state().writer_id(), snapshot.disk.state().writer_id()]);
        machine.disk = snapshot.disk.clone();
        machine.containers.clone_from(&snapshot.containers);
        (machine.incarnation, machine.was_restored) = (snapshot.incarnation, true);
        if self.random.below(2) == 0 {
            return self.boot(VICTIM);
        }
        self.counters.count(ISOLATED_SNAPSHOTS);
        self.isolate_victim();
        self.boot(VICTIM);
        self.advance(15 * SECOND);
        if self.random.below(2) == 0 {
            self.create(VICTIM, wishes);
        }
        // This wraps the snapshot's secrets again, and gives the new key to members that were removed.
        if self.random.below(3) == 0 {
            self.rotate_key(VICTIM);
        }
        self.advance(5 * SECOND);
        self.heal_partitions();
    }

    fn restart_victim(&mut self) {
        self.crash(VICTIM);
        self.boot(VICTIM);
        self.advance(5 * SECOND);
    }

    fn isolate_victim(&mut self) {
        self.log_message(|| format!("n{VICTIM} is cut off"));
        self.network.partitions.split(self.machines.len(), |index| index == VICTIM);
    }

    fn let_time_pass(&mut self) {
        self.advance(5 * SECOND);
        let span = [HOUR, 25 * HOUR, YEAR][self.random.below(3)];
        self.queue.skip(span);
        self.advance(5 * SECOND);
    }

    /// The operator removes a project and adds one, and may replace the key or remove a member.
    fn carry_on(&mut self, wishes: &mut Wishes) {
        self.advance(8 * SECOND);
        if let Some(name) = wishes.present.pop_first() {
            let project = name.parse().unwrap();
            let down = DownRequest {
                project,
                services: vec![],
                volumes: false,
                images: None,
                grace: None,
            };
            self.send_request(DESK, Request::Down(down), Purpose::Other);
            self.send_request(
                DESK,
                Request::PutSecret(SecretPath::Registry(name), None),
                Purpose::Other,
            );
        }
        self.create(DESK, wishes);
        // Three members stay, so that a wrong clock is outvoted.
        let spare = self.random_machine(|machine| machine.is_member() && machine.index > 2);
        match (self.random.below(3), spare) {
            (0, Some(spare)) => self.request_removal(DESK, spare, false),
            (0 | 1, _) => self.rotate_key(DESK),
            _ => {}
        }
        self.advance(15 * SECOND);
    }

    fn create(&mut self, index: usize, wishes: &mut Wishes) {
        let name = format!("p{:02}", wishes.created_count);
        let model = json!({
            "name": name,
            "services": {"web": {"image": "web", "scale": 3, "restart": "always"}},
            "networks": {"default": {"name": format!("{name}_default")}},
        });
        let deploy = Request::Deploy(Box::new(DeployRequest { model, ..DeployRequest::default() }));
        self.send_request(index, deploy, Purpose::Other);
        let secret = users::random_secret(&mut self.random, 32);
        self.send_request(
            index,
            Request::PutSecret(SecretPath::Registry(name.clone()), Some(secret)),
            Purpose::Other,
        );
        wishes.present.insert(name);
        wishes.created_count += 1;
        self.advance(SECOND);
    }

    /// Waits for up to a minute until all members have what the operator has asked for, and nothing else.
    fn expect_return(&mut self, wishes: &Wishes) {
        self.log_message(|| "the fault has ended".to_owned());
        let mut fault = None;
        for _ in 0..60 {
            self.advance(SECOND);
            fault = self.first_disagreement().or_else(|| self.first_deviation(wishes));
            if fault.is_none() || self.failure.is_some() {
                return;
            }
        }
        self.log_nodes();
        self.fail(format!("a minute after the fault: {}", fault.unwrap_or_default()));
    }

    fn first_deviation(&self, wishes: &Wishes) -> Option<String> {
        let state = self.machines[DESK].run.as_ref()?.node.state();
        let projects: BTreeSet<String> =
            state.deployments().iter().map(|(name, _)| name.to_string()).collect();
        let secrets = state.secrets().iter().filter_map(|(path, _)| {
            let SecretPath::Registry(name) = path else { return None };
            Some(name.clone())
        });
        let secrets: BTreeSet<String> = secrets.collect();
        if projects != wishes.present || secrets != wishes.present {
            return Some(format!(
                "there are the projects {projects:?} and secrets {secrets:?}, not {:?}",
                wishes.present
            ));
        }
        let members =
            self.machines.iter().filter(|machine| machine.membership == Membership::Member);
        let containers: BTreeMap<NodeId, usize> =
            members.map(|it| (it.id, it.containers.len())).collect();
        let is_complete = containers.values().sum::<usize>() == 3 * wishes.present.len();
        (!is_complete)
            .then(|| format!("{:?} have these containers: {containers:?}", wishes.present))
    }
}

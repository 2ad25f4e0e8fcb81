//! The scenario of an operator who maintains a database with a standby copy. It has the rules of the observer: only an
//! unplanned failure loses writes, and a notice says where they are; the data has one writer; the database recovers by
//! itself; and what a command has announced is true.

use std::collections::BTreeSet;

use fizz_cluster::state::{Availability, NoticeKind, RevertStage};
use fizz_model::WallTime;
use fizz_node::{
    NodeView, Request, RollbackRequest, ServiceVerb, VolumeRequest, last_version_with_data,
    leftover_data_name,
};
use fizz_testing::{MILLI, Micros, SECOND};

use crate::{
    simulation::Simulation,
    users::Purpose,
    volume_disks::{PATH, VOLUME, is_writing},
    volumes::deployment,
};

/// What a short run must cover.
pub(crate) const REQUIRED: &[&str] =
    &["planned stops", "drains", "updates", "reverts", "rollbacks with data", "notices checked"];

const STEPS: u32 = 8;

/// The interval of the copies. It is so long that a step that forgets a copy loses writes.
const EVERY: &str = "5m";

/// How long a step, or the recovery after the last fault, may take.
const DEADLINE: Micros = 60 * SECOND;

impl Simulation {
    /// Runs a whole scenario.
    pub(crate) fn run_operator(&mut self) {
        self.deploy_with_data(Some(EVERY));
        for step in 1..=STEPS {
            self.advance_with_volumes(3 * SECOND);
            let owner = self.machines.iter().position(is_writing);
            let Some(owner) = owner.filter(|_| self.failure.is_none()) else { break };
            match self.random.below(7) {
                0 => self.stop_for_maintenance(owner),
                1 => self.drain_owner(owner),
                2 => self.update(step),
                3 => self.revert_to_earlier_copy(),
                4 => {
                    self.update(step);
                    self.await_settled_data("an update");
                    self.roll_back_with_data();
                }
                5 => self.request_move(),
                _ => self.cut_machine_power(owner),
            }
            self.strike_and_recover();
        }
        self.check_notices();
    }

    /// Lets a fault strike during or right after a step. Then all faults end, and the database must return.
    fn strike_and_recover(&mut self) {
        self.advance_randomly(4 * SECOND);
        if self.random.below(3) != 0 {
            self.inject_volume_fault();
        }
        self.advance_randomly(60 * SECOND);
        self.end_faults();
        self.advance_with_volumes(2 * SECOND);
        self.await_state("the database runs after the faults", |it| {
            it.machines.iter().any(is_writing)
        });
        self.await_settled_data("the faults");
    }

    /// Stops the services and turns their machine off, perhaps at once. They may be started before it is back.
    fn stop_for_maintenance(&mut self, owner: usize) {
        let terminal = self.random.below(self.machines.len());
        self.apply_verb(terminal, ServiceVerb::Stop(None));
        self.await_state("the services have stopped", |it| {
            it.view_of(terminal).state.containers().all(|container| !container.state.is_up())
        });
        let volumes = self.volumes();
        volumes.ledger.safe_count = volumes.latest.len();
        self.counters.count("planned stops");
        self.advance_randomly(6 * SECOND);
        self.cut_machine_power(owner);
        self.advance_randomly(60 * SECOND);
        if self.random.below(2) == 0 {
            self.boot(owner);
            self.advance_with_volumes(5 * SECOND);
        }
        self.apply_verb((owner + 1) % self.machines.len(), ServiceVerb::Start);
        self.advance_with_volumes(5 * SECOND);
    }

    /// Drains the database's machine, and reboots it.
    fn drain_owner(&mut self, owner: usize) {
        self.send_request(owner, Request::SetAvailability(Availability::Draining), Purpose::Other);
        self.await_state("the drained node is empty, and the database runs", |it| {
            it.machines[owner].containers.is_empty() && it.machines.iter().any(is_writing)
        });
        let volumes = self.volumes();
        volumes.ledger.safe_count = volumes.ledger.safe_count.max(volumes.disks[owner].write_count);
        self.counters.count("drains");
        self.cut_machine_power(owner);
        self.advance_randomly(60 * SECOND);
        self.boot(owner);
        self.advance_with_volumes(5 * SECOND);
        self.send_request(
            owner,
            Request::SetAvailability(Availability::Schedulable),
            Purpose::Other,
        );
        self.advance_with_volumes(SECOND);
    }

    fn update(&mut self, version: u32) {
        self.volumes().ledger.awaits_snapshot = true;
        let terminal = self.random.below(self.machines.len());
        self.send_request(terminal, deployment(Some(EVERY), version), Purpose::Other);
        self.advance_with_volumes(SECOND);
        self.counters.count("updates");
    }

    /// Reverts to a random copy on a random machine, if there is one.
    fn revert_to_earlier_copy(&mut self) {
        let disks = self.volumes().disks.iter().enumerate();
        let copies = disks.flat_map(|(index, disk)| {
            let filled = disk.kept.iter().filter(|(_, content)| !content.is_empty());
            filled.filter_map(move |(name, _)| Some((index, name.strip_prefix(VOLUME)?.to_owned())))
        });
        let mut copies: Vec<(usize, String)> = copies.collect();
        if copies.is_empty() {
            return;
        }
        let (index, suffix) = copies.swap_remove(self.random.below(copies.len()));
        let available = BTreeSet::from([VOLUME.to_owned(), PATH.to_owned()]);
        let request = VolumeRequest::Revert { volume: VOLUME.to_owned(), suffix, available };
        self.send_and_await_revert(index, Request::Volume(Box::new(request)));
        self.counters.count("reverts");
    }

    fn roll_back_with_data(&mut self) {
        let terminal = self.random.below(self.machines.len());
        let project = "shop".parse().unwrap();
        let Ok(target) = last_version_with_data(&self.view_of(terminal).state, &project) else {
            return;
        };
        let request = RollbackRequest {
            project,
            service: None,
            version: Some(target.version),
            content: None,
            runs_migrations: false,
            if_version: None,
            dry_run: false,
        };
        self.volumes().ledger.checks_version_after_revert = true;
        self.send_and_await_revert(terminal, Request::RollbackWithData(Box::new(request)));
        self.counters.count("rollbacks with data");
    }

    /// Sends a request that reverts the data. Once that is done, no failure may bring the replaced data back.
    fn send_and_await_revert(&mut self, terminal: usize, request: Request) {
        let last_revert =
            |it: &Self| it.view_of(terminal).state.reverts().get(&VOLUME.to_owned()).cloned();
        let earlier = last_revert(self).map_or(WallTime(0), |revert| revert.time);
        self.send_request(terminal, request, Purpose::Other);
        self.await_state("the revert is done", |it| {
            last_revert(it)
                .is_some_and(|revert| earlier < revert.time && revert.stage == RevertStage::Done)
        });
        let volumes = self.volumes();
        if let Some(content) = &volumes.ledger.reverted {
            volumes.latest.clone_from(content);
            volumes.ledger.safe_count = content.len();
        }
    }

    /// Checks that the writes that each failover has lost are in the period and in the copy that a notice names.
    pub(crate) fn check_notices(&mut self) {
        if self.failure.is_some() {
            return;
        }
        let state = self.view_of(0).base.state;
        for lost in std::mem::take(&mut self.volumes().ledger.losses) {
            let is_reported = state.notices().iter().any(|(_, notice)| {
                let NoticeKind::WritesLost { copy, kept } = &notice.kind else { return false };
                let index = self.machines.iter().position(|it| it.id == notice.node).unwrap();
                let wall = |write: &Micros| self.machines[index].now(*write).wall;
                let disk = &self.volumes.as_ref().unwrap().disks[index];
                let named = disk.set_aside.get(&leftover_data_name(VOLUME, notice.at));
                kept.iter().any(|name| name == VOLUME)
                    && lost.iter().all(|write| (*copy..=notice.at).contains(&wall(write)))
                    && named.is_some_and(|content| content.ends_with(&lost))
            });
            if !is_reported {
                let period = (lost.first(), lost.last());
                self.fail(format!(
                    "no notice has the lost writes {period:?}: {:?}",
                    state.notices()
                ));
            }
            self.counters.count("notices checked");
        }
    }

    fn apply_verb(&mut self, terminal: usize, verb: ServiceVerb) {
        let request = Request::Services("shop".parse().unwrap(), vec![], verb);
        self.send_request(terminal, request, Purpose::Other);
    }

    fn view_of(&self, index: usize) -> NodeView {
        self.machines[index].run.as_ref().unwrap().node.view()
    }

    /// Advances by a time below a limit, and often by none.
    fn advance_randomly(&mut self, limit: Micros) {
        if self.random.below(4) != 0 {
            let pause = self.random_time_within(limit) - self.queue.now;
            self.advance_with_volumes(pause);
        }
    }

    fn await_state(&mut self, state: &str, is_reached: impl Fn(&Self) -> bool) {
        let deadline = self.queue.now + DEADLINE;
        while self.failure.is_none() {
            self.advance_with_volumes(100 * MILLI);
            if is_reached(self) {
                return;
            }
            if deadline < self.queue.now {
                let runs = self.machines.iter().filter_map(|machine| machine.run.as_ref());
                let views =
                    runs.map(|run| run.node.view()).map(|it| (it.base.volume_tasks, it.base.stuck));
                let views: Vec<_> = views.collect();
                self.fail(format!("after a minute, it is not true that {state}: {views:?}"));
            }
        }
    }
}

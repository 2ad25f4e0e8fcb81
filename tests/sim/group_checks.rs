//! The rule of groups, checked against what really runs on the machines: no member is stopped or paused while another is
//! away.

use std::collections::{BTreeMap, BTreeSet};

use fizz_model::{ContainerId, ObservedContainer, RuntimeState};
use fizz_node::{Effect, Event, HealthCheckResult, Request};
use fizz_testing::{MILLI, Micros, SECOND};

use crate::{events::SimEvent, runtime, simulation::Simulation, users::Purpose};

/// The number of members.
pub(crate) const MEMBERS: usize = 3;

/// How long a fault may go unnoticed: it may strike just after its node has confirmed a turn.
const NOTICE_TIME: Micros = 5 * SECOND;

/// How long a member that was stopped counts as away after its start. It is less than the monitor period.
const RETURN_TIME: Micros = 3 * SECOND;

const PAUSE_TIME: Micros = 2 * SECOND;

/// What has happened to the members, which are named like `db-1`.
#[derive(Default)]
pub(crate) struct GroupHistory {
    /// When each member last ran and passed its check.
    last_seen: BTreeMap<String, Micros>,
    /// The members that Fizz has stopped or paused, each with the time from which it counts as back, once that is known.
    taken: BTreeMap<String, Option<Micros>>,
    /// The containers that fail their health check.
    pub(crate) sick: BTreeSet<ContainerId>,
    /// The containers that a daemon wants to pause.
    pub(crate) pause_requests: BTreeSet<ContainerId>,
    /// The paused containers, with their machines and the ends of their pauses.
    paused: BTreeMap<ContainerId, (usize, Micros)>,
}

pub(crate) fn member_name(container: &ObservedContainer) -> String {
    format!("{}-{}", container.service, container.slot)
}

impl Simulation {
    pub(crate) fn group(&mut self) -> &mut GroupHistory {
        self.group.get_or_insert_default()
    }

    /// The containers that run and are neither paused nor sick, with their machines.
    pub(crate) fn working_members(&self) -> Vec<(usize, ObservedContainer)> {
        let is_sick = |id| self.group.as_ref().is_some_and(|group| group.sick.contains(&id));
        let all = self.machines.iter().flat_map(|machine| {
            machine.containers.values().map(|container| (machine.index, container.clone()))
        });
        let working = all.filter(|(_, it)| {
            matches!(it.state, RuntimeState::Running { paused: false, .. })
                && !is_sick(it.container)
        });
        working.collect()
    }

    /// Checks a stop, and answers the health check of a sick container. Returns whether the effect is dealt with.
    pub(crate) fn intercept_for_group(
        &mut self,
        index: usize,
        run_id: u64,
        effect: &Effect,
    ) -> bool {
        if let Effect::Stop { container, .. } = effect {
            self.check_taking(index, *container, "stops");
        }
        let Effect::Probe { container, .. } = effect else { return false };
        let is_sick = self.group().sick.contains(container);
        if is_sick {
            let result = HealthCheckResult { passed: false, output: "sick".into() };
            let event = Event::HealthChecked(*container, Some(result));
            self.queue
                .schedule(self.queue.now + MILLI, SimEvent::DeliverEvent(index, run_id, event));
        }
        is_sick
    }

    fn check_taking(&mut self, index: usize, id: ContainerId, verb: &str) {
        self.watch_members();
        let working = self.working_members();
        let Some((_, container)) = working.iter().find(|(_, it)| it.container == id) else {
            return self.counters.count("broken members replaced");
        };
        let name = member_name(container);
        if 1 < working.iter().filter(|(_, other)| member_name(other) == name).count() {
            return;
        }
        self.log_message(|| format!("n{index} {verb} {name}"));
        self.counters.count("members taken away");
        let now = self.queue.now;
        let group = self.group();
        let taken = group.taken.keys().find(|other| **other != name);
        let mut lost = group.last_seen.iter().filter(|(_, seen)| **seen + NOTICE_TIME < now);
        let away = taken.or_else(|| Some(lost.next()?.0)).cloned();
        group.taken.insert(name.clone(), None);
        if let Some(other) = away {
            self.fail(format!("n{index} {verb} {name} while {other} is away"));
        }
    }

    fn watch_members(&mut self) {
        let now = self.queue.now;
        let working: BTreeSet<String> =
            self.working_members().iter().map(|(_, it)| member_name(it)).collect();
        let group = self.group();
        for name in working {
            if let Some(back) = group.taken.get_mut(&name)
                && *back.get_or_insert(now + RETURN_TIME) <= now
            {
                group.taken.remove(&name);
            }
            group.last_seen.insert(name, now);
        }
    }

    /// Advances the time, in which the daemons copy data and pause members for that.
    pub(crate) fn advance_with_group(&mut self, micros: Micros) {
        for _ in 0..micros.div_ceil(200 * MILLI) {
            self.advance_with_data(200 * MILLI);
            self.watch_members();
            let now = self.queue.now;
            let ended: Vec<_> =
                self.group().paused.extract_if(.., |_, (_, end)| *end <= now).collect();
            for (id, (index, _)) in ended {
                if let Some(name) = self.set_paused(index, id, false) {
                    self.group().taken.remove(&name);
                }
            }
            let working = self.working_members();
            let requests = &mut self.group().pause_requests;
            requests.retain(|id| working.iter().any(|(_, it)| it.container == *id));
            for (index, container) in working {
                if self.group().pause_requests.contains(&container.container) {
                    let purpose = Purpose::Pause(container.container);
                    self.send_request(index, Request::Pause(vec![container.runtime_id]), purpose);
                }
            }
        }
    }

    /// Pauses a container, as its node has allowed that.
    pub(crate) fn pause_member(&mut self, index: usize, id: ContainerId) {
        let is_working = self.working_members().iter().any(|(_, it)| it.container == id);
        if self.group().pause_requests.remove(&id) && is_working {
            self.check_taking(index, id, "pauses");
            self.counters.count("members paused");
            self.set_paused(index, id, true);
            let end = self.queue.now + PAUSE_TIME;
            self.group().paused.insert(id, (index, end));
        }
    }

    /// Pauses or unpauses a container, and returns its member if that has changed anything.
    fn set_paused(&mut self, index: usize, id: ContainerId, is_paused: bool) -> Option<String> {
        let machine = &mut self.machines[index];
        let container = machine.containers.values_mut().find(|it| it.container == id)?;
        let RuntimeState::Running { paused, .. } = &mut container.state else { return None };
        let name =
            (std::mem::replace(paused, is_paused) != is_paused).then(|| member_name(container));
        let event = Event::ContainerObserved(id, runtime::observe(&machine.containers, id));
        if let Some(run_id) = machine.run.as_ref().map(|run| run.id) {
            self.queue
                .schedule(self.queue.now + MILLI, SimEvent::DeliverEvent(index, run_id, event));
        }
        name
    }
}

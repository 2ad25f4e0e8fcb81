//! Lets this node stop or pause a member of a group only if the group's rule allows it.
//!
//! The gate sees the final steps of a plan, so it covers every cause that stops a container. The daemon asks before it
//! pauses one.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fizz_cluster::state::{Change, ContainerRecord, Disruption, MemberId, TurnKey, TurnRecord};
use fizz_model::{GroupName, Millis, ProjectName, RuntimeId, ServiceName};
use fizz_reconcile::{Group, Obstacle, Plan, Step, Taking};

use super::{
    ContainerAgent,
    group_memory::{GroupGate, PauseRequest},
    hold::{Forbidden, Hold, Impact},
    local_containers::LocalContainers,
};
use crate::{
    GroupStatus, GroupWait, Now, Refusal, Response,
    data::view::DataView,
    groups::{
        GROUPS,
        members::{cause_of, group_of, member_of, responds, settling_time, taking_of},
        obstacles::{describe_obstacle, needs_help},
        separation::{places_of, shared_fate},
    },
    placement::services::colocation_group_of,
    store::Store,
};

/// How often a node looks again while its containers wait. Not everything that ends a wait changes the project.
const RECHECK_INTERVAL: Millis = Millis::from_secs(1);

/// How long the request for a pause lasts unless the daemon repeats it.
const PAUSE_REQUEST_TIME: Millis = Millis::from_secs(5);

/// How long the turn for a pause lasts if the container is never seen paused.
const PAUSE_TURN_TIME: Millis = Millis::from_secs(30);

/// The result of the gate.
#[derive(Debug, Default)]
pub(super) struct Turns {
    pub(super) holds: Vec<Hold>,
    /// The time until the gate must be asked again.
    pub(super) wake: Option<Millis>,
}

impl ContainerAgent {
    /// The status of each group, from the last reconcile pass.
    pub(crate) fn group_statuses(&self, store: &Store) -> Vec<GroupStatus> {
        let statuses = self.groups.statuses.values();
        statuses.filter(|status| exists(store, status)).cloned().collect()
    }

    /// Answers whether the daemon may pause these containers now. If not, it asks again.
    pub(crate) fn request_pause(
        &mut self,
        store: &mut Store,
        ids: &[RuntimeId],
        now: Now,
    ) -> Result<Response, Refusal> {
        let asked = store
            .state
            .containers_on(store.me)
            .filter(|it| it.runtime_id.as_ref().is_some_and(|id| ids.contains(id)));
        let members: Vec<_> = asked.filter(|it| group_name(store, it).is_some()).cloned().collect();
        let mut awaited = None;
        for container in &members {
            let request = self.groups.pauses.entry(container.id).or_insert_with(|| PauseRequest {
                expires: now.monotonic,
                awaited: Some("its turn".into()),
                is_granted: false,
            });
            request.is_granted = request.awaited.is_none();
            let time = if request.is_granted { PAUSE_TURN_TIME } else { PAUSE_REQUEST_TIME };
            request.expires = now.monotonic + time;
            if awaited.is_none()
                && let Some(it) = &request.awaited
            {
                awaited = Some(format!("{} can't be paused, as it waits for {it}", container.name));
            }
            store.work_queue.enqueue(&container.service.project);
        }
        awaited.map_or(Ok(Response::Done), |reason| Err(Refusal::Conflict(reason)))
    }
}

impl GroupGate {
    /// Writes this node's part in the turns of the groups, and returns the holds on the members that must wait.
    pub(super) fn take_turns(
        &mut self,
        store: &mut Store,
        local: &LocalContainers,
        (project, services): (&ProjectName, &BTreeSet<ServiceName>),
        plan: &Plan,
        now: Now,
    ) -> Turns {
        self.statuses.retain(|_, status| exists(store, status));
        // A paused member counts as missing, so it needs the turn no longer.
        self.pauses.retain(|id, request| {
            let container = store.state.container(*id);
            now.monotonic < request.expires && container.is_some_and(|it| !it.is_paused())
        });
        let mut turns = Turns::default();
        let Some(groups) = store.projects.get(project).map(|it| Arc::clone(&it.groups)) else {
            return turns;
        };
        for (name, members) in groups.iter().filter(|(_, it)| !it.is_disjoint(services)) {
            let key = TurnKey { project: project.clone(), group: name.clone(), node: store.me };
            let mut group = group_of(store, project, name, now);
            if store.host.runtime.is_up() && store.can_write(GROUPS) {
                let turn = self.next_turn(store, local, &key, &group, services, plan);
                if group.turns.get(&store.me).cloned().unwrap_or_default() != turn {
                    store.write(Change::Turn(key.clone(), Some(Arc::new(turn.clone()))), now);
                    group.turns.insert(store.me, turn);
                }
            }
            turns.holds.extend(self.ask_rule(store, &key, &group, plan));
            let status = report(store, &key, &group, &mut turns.holds);
            self.statuses.insert((project.clone(), name.clone()), status);
            let own = group.turns.get(&store.me);
            let is_active = own.is_some_and(|it| it.ticket.is_some() || !it.waiting.is_empty());
            let settling = store.containers.of_services(project, members);
            let settling =
                settling.map(|it| settling_time(store, it, now)).filter(|it| *it != Millis(0));
            turns.wake =
                settling.chain(is_active.then_some(RECHECK_INTERVAL)).chain(turns.wake).min();
        }
        turns
    }

    /// This node's next record for a group. `services` are those that the plan covers.
    fn next_turn(
        &self,
        store: &Store,
        local: &LocalContainers,
        key: &TurnKey,
        group: &Group,
        services: &BTreeSet<ServiceName>,
        plan: &Plan,
    ) -> TurnRecord {
        let before = group.turns.get(&store.me).map(|turn| &turn.waiting);
        let mut waiting = BTreeMap::new();
        let mut takings: Vec<Taking> = vec![];
        let mut busy: BTreeSet<MemberId> = BTreeSet::new();
        for container in own_members(store, key) {
            let id = container.id;
            let step =
                plan.steps.iter().map(|(_, step)| step).find(|it| it.container() == Some(id));
            let pause = self.pauses.get(&id);
            let is_stopped = if services.contains(&container.service.service) {
                matches!(step, Some(Step::Stop(_))) && !must_stop_now(store, container)
            } else {
                before.and_then(|it| it.get(&id)).is_some_and(|it| *it != Disruption::Pause)
            };
            let stop = is_stopped.then(|| cause_of(store, container));
            let causes = stop.into_iter().chain(pause.map(|_| Disruption::Pause));
            for cause in causes {
                waiting.entry(id).or_insert(cause);
                takings.push(taking_of(store, container, cause));
            }
            if local.get(&id).is_some_and(|it| it.operation.is_some())
                || pause.is_some_and(|pause| pause.is_granted)
                || matches!(step, Some(Step::Start(..) | Step::Launch { .. } | Step::Remove { .. }))
            {
                busy.insert(member_of(container));
            }
        }
        TurnRecord { waiting, ..group.next_turn(store.me, &takings, &busy) }
    }

    /// Asks the rule for each stop and each pause of this node's members. Returns the holds on the stops.
    fn ask_rule(&mut self, store: &Store, key: &TurnKey, group: &Group, plan: &Plan) -> Vec<Hold> {
        let mut holds = vec![];
        for container in own_members(store, key) {
            let id = container.id;
            let awaited = |cause| -> Option<Arc<str>> {
                let obstacle = group.may_take(&taking_of(store, container, cause)).err()?;
                Some(describe_obstacle(store, &obstacle).into())
            };
            let pause = self.pauses.get_mut(&id);
            if let Some(pause) = pause {
                pause.awaited = awaited(Disruption::Pause);
            }
            if plan.steps.iter().any(|(_, step)| *step == Step::Stop(id))
                && !must_stop_now(store, container)
                && let Some(awaited) = awaited(cause_of(store, container))
            {
                holds.push(Hold::of_container(container, Forbidden::Stop, awaited));
            }
        }
        holds
    }
}

/// The status of a group. It adds holds that report the services of waiting members as not ready, or as stuck if they wait
/// for a user's help. Every node reports the same, as the records of the turns list the containers that wait.
fn report(store: &Store, key: &TurnKey, group: &Group, holds: &mut Vec<Hold>) -> GroupStatus {
    let project = &key.project;
    let mut waits = vec![];
    let mut stuck_services = BTreeSet::new();
    for (id, cause) in group.turns.values().flat_map(|turn| &turn.waiting) {
        let Some(container) = store.state.container(*id) else { continue };
        let Err(obstacle) = group.may_take(&taking_of(store, container, *cause)) else { continue };
        let awaited = describe_obstacle(store, &obstacle);
        let service = container.service.service.clone();
        if *cause != Disruption::Pause {
            let mut hold = Hold::of_container(container, Forbidden::Nothing, awaited.as_str());
            hold.impact = Impact::NotReady;
            if matches!(obstacle, Obstacle::Missing(_, absence) if needs_help(absence))
                && stuck_services.insert(service.clone())
            {
                let text = format!(
                    "{} waits for {awaited}; to continue without it, run `fizz -p {project} rollout force {service}`",
                    member_of(container)
                );
                hold.stuck = Some(text.into());
            }
            holds.push(hold);
        }
        waits.push(GroupWait { container: *id, service, awaited: awaited.into() });
    }
    let placed = store.projects.get(project).zip(store.projects.placements(project));
    let shared_fate = placed.and_then(|(parsed, placements)| {
        shared_fate(
            store,
            parsed,
            places_of(store, project, parsed.groups.get(&key.group)?, placements),
        )
    });
    GroupStatus {
        project: project.clone(),
        name: key.group.clone(),
        members: group.members.len(),
        missing: group.members.iter().filter(|member| member.absence.is_some()).count(),
        waits,
        shared_fate,
    }
}

/// Whether a container is no longer its member: another one serves in its place, or another node owns its data. It does
/// harm for as long as it runs.
fn must_stop_now(store: &Store, container: &ContainerRecord) -> bool {
    let key = &container.service;
    let is_replaced = store.containers.of_service(key).any(|other| {
        other.id != container.id
            && (other.slot, &other.one_off) == (container.slot, &None)
            && other.is_serving()
            && responds(store, other.node)
    });
    let Some(parsed) = store.projects.get(&key.project) else { return is_replaced };
    let view = DataView::new(store, parsed);
    is_replaced
        || !view.owned_data(&colocation_group_of(store, key, parsed)).is_owned_by(store.me)
        || !view.owned_data_of_replica(&key.service, container.slot).is_owned_by(store.me)
}

fn own_members<'a>(
    store: &'a Store,
    key: &'a TurnKey,
) -> impl Iterator<Item = &'a Arc<ContainerRecord>> {
    let containers = store.containers.of_project(&key.project);
    containers.filter(|it| it.node == store.me && group_name(store, it) == Some(&key.group))
}

/// The group of which a container is a member.
fn group_name<'a>(store: &'a Store, container: &ContainerRecord) -> Option<&'a GroupName> {
    if container.one_off.is_some() {
        return None;
    }
    store.projects.spec_of(&container.service)?.x_fizz.group.as_ref()
}

fn exists(store: &Store, status: &GroupStatus) -> bool {
    store.projects.get(&status.project).is_some_and(|it| it.groups.contains_key(&status.name))
}

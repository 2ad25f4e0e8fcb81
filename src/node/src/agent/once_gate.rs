//! Keeps two containers of a replica from running at once where [that may do harm](crate::overlap).
//!
//! No container starts while one on another node [holds](super::rivals) its replica. A node that does not respond keeps its
//! replicas until it returns or is removed, so that this needs no daemon there. Only a worker is taken over, once its
//! [lease](super::majority) has ended. A replica without a container begins on one side of a partition only, with a
//! [claim](super::claims). `docs/decisions/015-singleton.md` has the reasons.

use std::{collections::BTreeSet, sync::Arc};

use fizz_cluster::state::ContainerRecord;
use fizz_model::{
    ContainerId, ContainerState, Millis, ProjectName, ServiceKey, ServiceName, WallTime,
};
use fizz_reconcile::{Assignment, Plan, Step};

use super::{
    ContainerAgent,
    hold::{Forbidden, Hold, Impact},
    local_container::{Claim, OpenClaim},
    majority::{WorkerLease, has_lease},
    members::{Side, other_members},
    rivals::{Replica, is_after},
    singleton::WAITS_FOR_QUORUM,
};
use crate::{
    Now, deployments::replica_requests::is_stopped_replica, overlap::Overlap, store::Store,
};

/// Why a container does not start.
struct Wait {
    /// What it waits for, as it follows "waiting for".
    awaited: Arc<str>,
    /// The time until the next look, unless a record or a member changes when the wait ends.
    wake: Option<Millis>,
}

impl Wait {
    fn new(awaited: impl Into<Arc<str>>, wake: Option<Millis>) -> Self {
        Self { awaited: awaited.into(), wake }
    }
}

/// What the gate has decided for some services.
#[derive(Default)]
struct Verdicts {
    holds: Vec<Hold>,
    waits: Vec<(ContainerId, Wait)>,
    /// The containers that start once other members have confirmed their claims.
    unconfirmed: Vec<ContainerId>,
}

impl ContainerAgent {
    /// The holds on the replicas of `services` that could otherwise run twice.
    pub(super) fn second_runs(
        &mut self,
        store: &mut Store,
        (project, services): (&ProjectName, &BTreeSet<ServiceName>),
        plan: &mut Plan,
        now: Now,
    ) -> Vec<Hold> {
        if !store.cluster.is_joined() || other_members(store).next().is_none() {
            return vec![];
        }
        let mut verdicts = Verdicts::default();
        for service in services {
            let key = ServiceKey { project: project.clone(), service: service.clone() };
            for replica in gated_replicas(store, &key, now) {
                self.judge(replica, &mut verdicts);
            }
        }

        let Verdicts { mut holds, mut waits, unconfirmed } = verdicts;
        for id in unconfirmed {
            let claim = &mut self.containers.entry(id).claim;
            let Some(Claim::Open(open)) = claim else { continue };
            match open.advance(store, now) {
                None => *claim = Some(Claim::Confirmed),
                wake => waits.push((id, Wait::new("other nodes to learn about it", wake))),
            }
        }

        for (id, Wait { awaited, wake }) in waits {
            let Some(container) = store.state.container(id) else { continue };
            plan.wake = plan.wake.into_iter().chain(wake).min();
            holds.push(Hold::of_container(container, Forbidden::Start, awaited));
            // It is created meanwhile, as another node removes its own container only then.
            for (_, step) in &mut plan.steps {
                if let Step::Launch { container, start, .. } = step
                    && *container == id
                {
                    *start = false;
                }
            }
        }
        holds
    }

    /// Adds what a replica and its containers on this node wait for.
    fn judge(&mut self, replica: Replica<'_>, verdicts: &mut Verdicts) {
        let Replica { store, key, overlap, .. } = replica;
        let is_leased = has_lease(store, key, overlap);
        let mut own: Vec<&ContainerRecord> =
            replica.containers().filter(|container| container.node == store.me).collect();
        if is_leased && !own.is_empty() {
            self.majority.note_worker();
        }
        own.retain(|container| !container.state.is_up());
        let replaced_before = own.iter().filter_map(|it| self.make_claim(replica, it)).max();

        let rival = replica.silent_rival(replaced_before);
        let is_taken_over = |rival: &ContainerRecord| {
            is_leased && !store.is_alive(rival.node) && Side::of(store) == Side::Majority
        };
        let has_open_claim = |container: &ContainerRecord| {
            let local = self.containers.get(&container.id);
            local.is_some_and(|local| matches!(local.claim, Some(Claim::Open(_))))
        };
        let lacks_lease = is_leased
            && replica.node == store.me
            && self.majority.worker_lease(replica.now.monotonic) == WorkerLease::Lost;
        let begins = replica.begins_anew() || own.iter().any(|it| has_open_claim(it));

        let stuck = match rival {
            Some(rival) if !is_taken_over(rival) => Some(wait_for_rival(replica, rival)),
            Some(_) | None if lacks_lease || (begins && !replica.may_begin_here()) => {
                Some(wait_for_majority(replica))
            }
            Some(_) | None => None,
        };
        let Some(hold) = stuck else {
            for container in own {
                match self.wait_of(replica, container, rival, is_leased) {
                    Some(wait) => verdicts.waits.push((container.id, wait)),
                    None if overlap == Overlap::Worker => self.confirm_claim(container.id),
                    None => verdicts.unconfirmed.push(container.id),
                }
            }
            return;
        };

        for container in own {
            if overlap == Overlap::Schedule && has_open_claim(container) {
                // The other side may run this tick, and have forgotten it when the partition ends.
                let forbidden = Forbidden::Running { obsolete: [container.id].into() };
                verdicts.holds.push(Hold::of_container(container, forbidden, hold.awaited.clone()));
            } else {
                verdicts.waits.push((container.id, Wait::new(hold.awaited.clone(), None)));
            }
        }
        verdicts.holds.push(hold);
    }

    /// Gives a new container its claim. Returns when its predecessor was created, if it has inherited one.
    fn make_claim(
        &mut self,
        replica: Replica<'_>,
        container: &ContainerRecord,
    ) -> Option<WallTime> {
        let local = self.containers.entry(container.id);
        let is_new = container.state == ContainerState::Pending
            && container.state_since <= container.created
            && local.operation.is_none();
        if is_new && local.claim.is_none() {
            local.claim = Some(match replica.predecessor() {
                Some(predecessor) => Claim::Inherited(predecessor.created),
                None => Claim::Open(OpenClaim::new(replica.now.monotonic)),
            });
        }
        if let Some(Claim::Inherited(created)) = local.claim { Some(created) } else { None }
    }

    /// Ends a claim without asking anybody. If its record gets lost in a partition, the worker's lease ends it.
    fn confirm_claim(&mut self, id: ContainerId) {
        let claim = &mut self.containers.entry(id).claim;
        if matches!(claim, Some(Claim::Open(_))) {
            *claim = Some(Claim::Confirmed);
        }
    }

    /// The wait of a container of this node that ends by itself, apart from that for the confirmation of its claim.
    fn wait_of(
        &self,
        replica: Replica<'_>,
        container: &ContainerRecord,
        dead_rival: Option<&ContainerRecord>,
        is_leased: bool,
    ) -> Option<Wait> {
        let Replica { store, now, .. } = replica;
        let mut others = replica.containers().filter(|other| other.node != store.me);
        if replica.overlap.stops_first(replica.spec)
            && let Some(other) = others.find(|it| store.is_alive(it.node) && replica.is_held_by(it))
        {
            let node = store.state.node_name(other.node);
            return Some(Wait::new(
                format!("{node} to remove its container of this replica"),
                None,
            ));
        }

        let local = self.containers.get(&container.id);
        let is_open = local.is_some_and(|local| matches!(local.claim, Some(Claim::Open(_))));
        if is_open && let Some(until) = store.cluster.eviction_until(now.monotonic) {
            let awaited = "a node that was removed while it ran to stop its containers";
            return Some(Wait::new(awaited, Some(until - now.monotonic)));
        }
        if !is_leased {
            return None;
        }

        if let WorkerLease::Awaited(wake) = self.majority.worker_lease(now.monotonic) {
            return Some(Wait::new(WAITS_FOR_QUORUM, Some(wake)));
        }
        // A node may have begun the replica just before it fell silent, and its record may not have arrived.
        let mut suspects: Vec<_> = dead_rival.iter().map(|rival| rival.node).collect();
        if is_open {
            let deaths = replica.nodes_that_died_since_its_change();
            let earlier =
                deaths.filter(|(_, at)| is_after(container.created + Millis(1), *at, now));
            suspects.extend(earlier.map(|(node, _)| node));
        }
        suspects.into_iter().find_map(|node| {
            let wake = self.majority.fencing_time(store, node, now.monotonic)?;
            let name = store.state.node_name(node);
            Some(Wait::new(
                format!("the failover delay of the dead node {name} to pass"),
                Some(wake),
            ))
        })
    }
}

/// The assigned replicas of a service that is to run, if they must not run twice.
fn gated_replicas<'a>(store: &'a Store, key: &'a ServiceKey, now: Now) -> Vec<Replica<'a>> {
    let overlap = Overlap::of(store, key);
    if !overlap.is_gated() || !store.is_meant_to_run(key) {
        return vec![];
    }
    let (Some(service), Some(spec), Some(placements)) = (
        store.state.services().get(key),
        store.projects.spec_of(key),
        store.projects.placements(&key.project),
    ) else {
        return vec![];
    };
    let mut replicas = vec![];
    for &Assignment { slot, node } in placements.assignments(&key.service) {
        if !is_stopped_replica(store, key, slot) {
            replicas.push(Replica { store, key, service, spec, overlap, slot, node, now });
        }
    }
    replicas
}

/// The hold on a replica that may still run on a node that does not respond.
fn wait_for_rival(replica: Replica<'_>, rival: &ContainerRecord) -> Hold {
    let name = replica.store.state.node_name(rival.node);
    let (awaited, remedy) = if replica.store.is_alive(rival.node) {
        (format!("the container runtime of {name} to respond"), "restart the runtime")
    } else {
        (format!("{name} to respond"), "bring the node back")
    };
    let awaited = format!("{awaited}, because {} may still run there", rival.name);
    let hint = format!("{remedy}, or turn {name} off and run `fizz node rm {name}`");
    wait_for_person(replica, awaited, &hint)
}

/// The hold on a replica that the other side of a partition may run.
fn wait_for_majority(replica: Replica<'_>) -> Hold {
    let hint = "bring the other nodes back, or turn them off and remove them with `fizz node rm`";
    wait_for_person(replica, WAITS_FOR_QUORUM.to_owned(), hint)
}

/// The hold that keeps a replica from getting a container. It is a problem unless the replica has the one that it needs.
fn wait_for_person(replica: Replica<'_>, awaited: String, hint: &str) -> Hold {
    let stuck = format!("waits for {awaited}; {hint}");
    let hold = Hold {
        node: Some(replica.node),
        replica: Some(replica.slot),
        ..Hold::of_service(&replica.key.service, Forbidden::Record, awaited)
    };
    if replica.is_settled() {
        return hold;
    }
    Hold { impact: Impact::Suspended, stuck: Some(stuck.into()), ..hold }
}

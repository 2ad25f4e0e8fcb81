//! The invariants of members: those that always hold, and those that must hold after all faults have ended.

use std::collections::{BTreeMap, BTreeSet};

use fizz_cluster::{
    gossip::Keyring,
    secrets,
    state::{ClusterState, SecretPath, VersionVector},
};
use fizz_model::{NodeId, NodeState};
use fizz_node::{EXTERNAL_SECRETS, NodeView};
use fizz_testing::{MILLI, SECOND};

use crate::{
    events::SimEvent,
    locks::check_locks,
    machine::{Machine, Membership, NEWEST_ENCODING},
    network::Network,
    simulation::Simulation,
    write_history::key_of,
};

const CHECK_INTERVAL: u64 = 100 * MILLI;

/// Checks that a member can unwrap each secret.
fn check_secrets(view: &NodeView) -> Result<(), String> {
    let secrets = view.state.secrets().iter();
    let failures = secrets.filter(|(path, _)| !matches!(path, SecretPath::ClusterKey(..)));
    let mut failures =
        failures.filter_map(|(path, sealed)| Some((path, view.unwrap_secret(sealed).err()?)));
    failures.next().map_or(Ok(()), |(path, error)| Err(format!("{path:?} does not open: {error}")))
}

impl Simulation {
    /// Checks all nodes that have changed since the last check.
    pub(crate) fn check_members(&mut self) {
        self.queue.schedule(self.queue.now + CHECK_INTERVAL, SimEvent::CheckMembers);
        self.check_availability();
        for index in 0..self.machines.len() {
            let Some(run) = self.machines[index].run.as_mut() else { continue };
            let state = run.node.state().clone();
            if *state.version_vector() == run.checked_vector {
                continue;
            }
            let has_grown = state.version_vector().covers(&run.checked_vector);
            run.checked_vector = state.version_vector().clone();
            if !has_grown {
                return self.fail(format!("n{index} has lost writes that it had seen"));
            }
            let view = run.view.clone();
            self.record_witness(&view);
            let result = self.history.check_content(&view);
            self.expect_ok(result, index);
            let secrets = state.secrets();
            let conflicts = secrets.iter().map(|(key, _)| secrets.conflicts(key).count());
            self.counters.add("conflicts", conflicts.sum::<usize>() as u64);
        }
    }

    /// Counts the exchanges of a run that ends, and checks that the node keeps data only of its members.
    pub(crate) fn check_ended_run(&mut self, view: &NodeView) {
        let Some(cluster) = &view.cluster else { return };
        self.counters.add("exchanges", cluster.traffic.comparisons);
        let members = view.state.nodes().iter().count();
        if members < cluster.members.len() || members < cluster.endpoints.len() {
            self.fail(format!("{} keeps data of nodes that are no members", view.me));
        }
    }

    /// Ends all faults.
    pub(crate) fn end_faults(&mut self) {
        self.log_message(|| "all faults end".to_owned());
        self.faults_ended = true;
        self.network = Network::default();
        for index in 0..self.machines.len() {
            let machine = &mut self.machines[index];
            (machine.skew, machine.drift, machine.commit_max) = (0, 0, 4 * MILLI);
            machine.paused_until = 0;
            self.queue.schedule(self.queue.now, SimEvent::Resume(index));
            let when = self.random_time_within(SECOND);
            self.queue.schedule(when, SimEvent::Boot(index));
        }
    }

    /// Waits until all members agree, and checks their state against the history of writes.
    pub(crate) fn await_convergence(&mut self) {
        let machine_count = self.machines.len() as u64;
        let end = self.queue.now + (90 + 8 * machine_count) * SECOND;
        let mut disagreement = None;
        while self.failure.is_none() && self.queue.now < end {
            self.advance(SECOND);
            self.readmit_pending();
            disagreement = self.first_disagreement();
            if disagreement.is_none() {
                break;
            }
        }
        if let Some(disagreement) = disagreement {
            self.log_nodes();
            self.fail(format!("the members do not converge: {disagreement}"));
        }
        if self.failure.is_some() {
            return;
        }
        self.counters.count("scenarios");
        if self
            .machines
            .iter()
            .all(|machine| !machine.is_member() || machine.encoding_max == NEWEST_ENCODING)
        {
            self.counters.count("clusters with a newer encoding version");
        }
        self.counters.add("virtual seconds", self.queue.now / SECOND);
        let states =
            self.machines.iter().filter_map(|machine| Some(machine.run.as_ref()?.view.clone()));
        let states: Vec<_> = states.collect();
        let references: Vec<_> = states.iter().map(AsRef::as_ref).collect();
        let result = self.history.check_acknowledged(&references);
        self.expect_ok(result, 0);
        let removals = self.history.removal_count();
        self.counters.add("removals collected", removals);
        for index in 0..self.machines.len() {
            let Some(run) = &self.machines[index].run else { continue };
            // Writes that are not durable yet are not in the history.
            let (state, view) = (run.view.clone(), run.node.view());
            let result = self.history.check_values(&state);
            self.expect_ok(result, index);
            let result = check_secrets(&view).and_then(|()| check_locks(&view));
            self.expect_ok(result, index);
            let result = self.check_removed_nodes(&view);
            self.expect_ok(result, index);
            self.check_ended_run(&view);
        }
    }

    /// Logs each node's view of the others, to find the cause of a failure.
    pub(crate) fn log_nodes(&self) {
        for machine in &self.machines {
            let Some(view) = machine.run.as_ref().map(|run| run.node.view()) else { continue };
            let name = |id: &NodeId| {
                let machine = self.machines.iter().find(|machine| machine.id == *id);
                machine.map_or(String::new(), |machine| machine.name.to_string())
            };
            let nodes = view.state.nodes().iter().map(|(id, record)| {
                let has_left = view.state.has_left(*id);
                format!(
                    "{} {:?} left={has_left} key={} as {:?}",
                    name(id),
                    record.state,
                    record.key_epoch,
                    record.writer
                )
            });
            let nodes: Vec<String> = nodes.collect();
            self.log_message(|| {
                format!(
                    "n{} {:?} as {:?}",
                    machine.index,
                    machine.membership,
                    view.state.writer_id()
                )
            });
            self.log_message(|| format!("    {nodes:#?}"));
            if let Some(cluster) = &view.cluster {
                let members = cluster.members.iter();
                let members: Vec<_> =
                    members.map(|(id, member)| (name(id), member.state)).collect();
                self.log_message(|| {
                    format!("    ready {} keys {:?} {members:?}", cluster.ready, cluster.keys)
                });
                self.log_message(|| format!("    {:?}", cluster.traffic));
            }
            self.log_message(|| {
                format!("    seen {:?} gaps {}", view.state.version_vector(), view.state.has_gaps())
            });
            for (path, sealed) in view.state.secrets().iter() {
                let (wrapping, dot) =
                    (secrets::wrapping_of(sealed), view.state.secrets().dot(path));
                self.log_message(|| format!("    {path:?} has {wrapping:?}, by {dot:?}"));
            }
            let empty = VersionVector::default();
            let removals = view.state.writes_since(&empty).filter(|write| !key_of(&write.change).1);
            let removals: Vec<_> = removals.map(|removal| (removal.dot, removal.past)).collect();
            self.log_message(|| format!("    removals {removals:?}"));
        }
    }

    /// Lets machines join again that were admitted but did not get the whole state, and repeats an interrupted key
    /// rotation.
    pub(crate) fn readmit_pending(&mut self) {
        let introducer =
            self.machines.iter().find(|machine| machine.is_member() && machine.is_running());
        let Some(introducer) = introducer.map(|machine| machine.index) else { return };
        let Some(run) = &self.machines[introducer].run else { return };
        let state = run.node.state().clone();
        let outside =
            self.machines.iter().filter(|machine| machine.membership == Membership::Outside);
        let admitted = outside.filter(|machine| {
            state.nodes().get(&machine.id).is_some() && !state.has_left(machine.id)
        });
        let admitted: Vec<usize> = admitted.map(|machine| machine.index).collect();
        admitted.into_iter().for_each(|index| self.join(index, introducer));
        self.remove_unrecognized_members();
        if (self.queue.now / SECOND).is_multiple_of(60) {
            let with_newest_key = self.machines.iter().filter(|machine| machine.is_member());
            let with_newest_key = with_newest_key
                .max_by_key(|machine| machine.disk.keys.newest())
                .map(|machine| machine.index);
            let members = self.machines.iter().filter(|machine| machine.is_member());
            let epochs: BTreeSet<_> = members.map(|machine| machine.disk.keys.newest()).collect();
            if let Some(index) = with_newest_key.filter(|_| 1 < epochs.len()) {
                self.rotate_key(index);
            }
        }
    }

    /// Removes members that no longer belong to the largest group of members that recognize each other.
    ///
    /// If a node was removed and admitted at the same time, or admitted by a member that was removed, not all members
    /// recognize it. Groups that do not recognize each other exchange nothing. The largest group continues, and the
    /// members of the others must join again (`docs/protocol/state.md`, "Rules for the layers below", 7). Unless a
    /// member was removed, all must recognize each other.
    fn remove_unrecognized_members(&mut self) {
        let mut machines = self.machines.iter();
        // A leaving member may still pass on its writes.
        if !self.has_removed_members
            || machines.any(|machine| machine.membership == Membership::Leaving)
        {
            return;
        }
        // An admitted node is not a member yet. If that lasts, its introducer has been removed from the cluster.
        let includes_admitted = !(self.queue.now / SECOND).is_multiple_of(60);
        let groups = self.mutual_groups(includes_admitted);
        let largest = groups.iter().map(Vec::len).max();
        let kept = groups.iter().position(|group| Some(group.len()) == largest);
        let groups = groups.into_iter().enumerate().filter(|(group, _)| Some(*group) != kept);
        for index in groups.flat_map(|(_, group)| group) {
            self.counters.count("members disconnected by removals");
            self.remove_member(index, false);
        }
    }

    /// The groups of members that recognize each other. `includes_admitted`: whether nodes that are only admitted
    /// count, too.
    fn mutual_groups(&self, includes_admitted: bool) -> Vec<Vec<usize>> {
        let members = self.machines.iter().filter(|machine| machine.is_member());
        let state = |machine: &Machine| match &machine.run {
            Some(run) => run.node.state().clone(),
            None => machine.disk.state().into(),
        };
        let states: BTreeMap<usize, _> =
            members.map(|machine| (machine.index, state(machine))).collect();
        let recognizes = |member: usize, other: usize| {
            let id = self.machines[other].id;
            let record = states[&member].nodes().get(&id);
            let is_known = record.is_some_and(|record| includes_admitted || record.is_member());
            is_known && !states[&member].has_left(id)
        };
        let mut remaining: BTreeSet<usize> = states.keys().copied().collect();
        let mut groups = vec![];
        while let Some(first) = remaining.pop_first() {
            let (mut group, mut checked_count) = (vec![first], 0);
            while let Some(&member) = group.get(checked_count) {
                checked_count += 1;
                let added = remaining
                    .iter()
                    .copied()
                    .filter(|other| recognizes(member, *other) && recognizes(*other, member));
                group.extend(added.collect::<Vec<_>>());
                remaining.retain(|other| !group.contains(other));
            }
            groups.push(group);
        }
        groups
    }

    /// The first reason why the members do not agree yet.
    pub(crate) fn first_disagreement(&self) -> Option<String> {
        let members: Vec<_> = self.machines.iter().filter(|machine| machine.is_member()).collect();
        if self
            .machines
            .iter()
            .any(|machine| matches!(machine.membership, Membership::Leaving | Membership::Joining))
        {
            return Some("machines are joining or leaving".to_owned());
        }
        let ids: BTreeSet<NodeId> = members.iter().map(|member| member.id).collect();
        let first = members.first()?.run.as_ref()?.node.view();
        let newest = first.cluster.as_ref()?.keys.newest();
        for machine in &members {
            let index = machine.index;
            let Some(run) = &machine.run else { return Some(format!("n{index} is down")) };
            let view = run.node.view();
            let (state, cluster) = (&view.state, view.cluster.as_ref()?);
            if !cluster.ready {
                return Some(format!("n{index} is not ready"));
            }
            let known: BTreeSet<NodeId> = state.nodes().iter().map(|(id, _)| *id).collect();
            if known != ids {
                return Some(format!("n{index} knows the members {known:?}, not {ids:?}"));
            }
            for other in members.iter().filter(|member| member.id != machine.id) {
                let state = cluster.members.get(&other.id).map(|member| member.state);
                if state != Some(NodeState::Alive) {
                    return Some(format!("n{index} considers n{} {state:?}", other.index));
                }
            }
            if run.view.digest() != state.digest() {
                return Some(format!("n{index} has writes that are not durable"));
            }
            if state.digest() != first.state.digest() {
                return Some(format!("n{index} has seen other writes than n{}", members[0].index));
            }
            let encoding_max = members.iter().map(|member| member.encoding_max).min()?;
            if state.encoding_version() != encoding_max {
                return Some(format!(
                    "n{index} writes {:?}, but all members read {encoding_max:?}",
                    state.encoding_version()
                ));
            }
            if !state.allows_tombstone_gc() {
                return Some(format!("n{index} has writes that cannot be garbage-collected"));
            }
            if cluster.keys.newest() != newest || has_unneeded_keys(&cluster.keys, state) {
                return Some(format!("n{index} has {:?}, the newest is {newest:?}", cluster.keys));
            }
            let empty = VersionVector::default();
            let remaining_changes =
                || state.writes_since(&empty).map(|write| (key_of(&write.change), write.past));
            // A removal that is concurrent with a value stays until the next write. A removal also stays for ever if it
            // follows a write of a removed node whose earlier writes are missing.
            let may_stay = remaining_changes()
                .filter(|((_, is_value), past)| *is_value || !state.version_vector().covers(past));
            let may_stay: BTreeSet<_> = may_stay.map(|((key, _), _)| key).collect();
            if let Some(((key, _), _)) =
                remaining_changes().find(|((key, _), _)| !may_stay.contains(key))
            {
                return Some(format!("n{index} still has the removal of {key}"));
            }
            if state.content_hash() != first.state.content_hash() {
                return Some(format!("n{index} has different contents"));
            }
        }
        None
    }
}

/// Whether a member has keys that it should have forgotten. A node of the first release may join while the others begin
/// to wrap secrets. Those secrets then keep their key until that node is upgraded.
fn has_unneeded_keys(keys: &Keyring, state: &ClusterState) -> bool {
    let can_rewrap = state.supports(EXTERNAL_SECRETS).is_ok();
    // The simulator's copies of a cluster key are its random bytes, which may look like a wrapped secret.
    let stored =
        state.secrets().iter().filter(|(path, _)| !matches!(path, SecretPath::ClusterKey(..)));
    let in_use = stored.filter_map(|(_, sealed)| secrets::epoch_of(sealed));
    let oldest_needed = in_use.filter(|_| !can_rewrap).min().unwrap_or(keys.newest());
    keys.iter().any(|(epoch, _)| epoch < oldest_needed)
}

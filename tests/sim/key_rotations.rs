//! Rotations of the cluster's key: on both sides of a partition, and with the removal of a member, whose keys must then
//! open no secret.

use std::collections::BTreeSet;

use fizz_cluster::{
    gossip::{Epoch, Keyring},
    secrets::{self, WrappingKeys},
    state::{Change, ClusterState, Dot, SecretPath, Write, WriterId},
};
use fizz_model::NodeId;
use fizz_node::{EXTERNAL_SECRETS, NodeView, Request};
use fizz_testing::SECOND;

use crate::{
    events::SimEvent,
    machine::NEWEST_ENCODING,
    simulation::Simulation,
    users::{self, Purpose},
};

pub(crate) const CONCURRENT_ROTATIONS: &str = "rotations on both sides of a partition";
pub(crate) const SECRETS_CHECKED: &str = "secrets that a removed node cannot open";

/// A member that was removed with a rotation.
pub(crate) struct RemovedNode {
    index: usize,
    id: NodeId,
    /// The write that removed it.
    removal: Dot,
    /// The writers that have seen that write.
    witnesses: BTreeSet<WriterId>,
    /// The keys on its machine's disk when its node ended; `None` while it runs.
    keys: Option<Keyring>,
}

impl Simulation {
    /// Records that a member has created an epoch.
    pub(crate) fn record_rotation(&mut self, index: usize, epoch: Epoch) {
        self.counters.count("rotations");
        let mut unreachable = self.machines.iter().filter(|other| {
            other.is_member() && !self.network.partitions.connects(index, other.index)
        });
        if unreachable.any(|other| other.disk.keys.newest().number() == epoch.number()) {
            self.counters.count(CONCURRENT_ROTATIONS);
        }
    }

    /// Records that a write has removed a member, with a rotation.
    pub(crate) fn record_removal(&mut self, index: usize, write: &Write) {
        // The machine may have joined again since the request.
        let writer = self.machines[index].disk.writer;
        if let Change::Node(id, Some(record)) = &write.change
            && record.writer == writer
        {
            let (id, removal, witnesses) = (*id, write.dot, BTreeSet::new());
            self.removed_nodes.push(RemovedNode { index, id, removal, witnesses, keys: None });
        }
    }

    /// Records which removals a member has seen.
    pub(crate) fn record_witness(&mut self, state: &ClusterState) {
        for removed in self.removed_nodes.iter_mut().filter(|node| state.has_seen(node.removal)) {
            removed.witnesses.insert(state.writer_id());
        }
    }

    /// Keeps the keys of a removed node that ends.
    pub(crate) fn keep_removed_keys(&mut self, index: usize) {
        for removed in self.removed_nodes.iter_mut().filter(|removed| removed.index == index) {
            removed.keys.get_or_insert_with(|| self.machines[index].disk.keys.clone());
        }
    }

    /// Checks that no removed node opens a secret of a member, even with the keys of all locks.
    pub(crate) fn check_removed_nodes(&mut self, view: &NodeView) -> Result<(), String> {
        // While a member has the first release, secrets are not wrapped.
        let can_wrap = view.state.supports(EXTERNAL_SECRETS).is_ok();
        let Some(cluster) = view.cluster.as_ref().filter(|_| can_wrap) else { return Ok(()) };
        let newest = cluster.keys.newest();
        for RemovedNode { index, id, keys, witnesses, .. } in &self.removed_nodes {
            // A removal is lost if all nodes that have seen it leave before they pass it on.
            if !view.state.nodes().iter().any(|(_, node)| witnesses.contains(&node.writer)) {
                continue;
            }
            let keys = keys.as_ref().ok_or_else(|| format!("the removed n{index} still runs"))?;
            if keys.contains(newest) {
                // A node that has joined again has kept its own keys, so no rotation could keep it out.
                if view.state.is_admitted(*id) {
                    continue;
                }
                return Err(format!("the removed n{index} has the newest key, {newest:?}"));
            }
            let keys = WrappingKeys { cluster: keys, locks: &view.lock_keys };
            let secrets = view.state.secrets().iter();
            for (path, sealed) in
                secrets.filter(|(path, _)| !matches!(path, SecretPath::ClusterKey(..)))
            {
                if secrets::unwrap_secret(keys, sealed).is_ok() {
                    return Err(format!("the removed n{index} opens {path:?}"));
                }
                self.counters.count(SECRETS_CHECKED);
            }
        }
        Ok(())
    }

    /// Runs a scenario of five members. n0 removes n4, which is on the other side of a partition, where n2 rotates the
    /// key. Both sides write a secret.
    pub(crate) fn run_concurrent_rotations(&mut self) {
        self.machines.iter_mut().for_each(|machine| machine.encoding_max = NEWEST_ENCODING);
        self.bootstrap();
        for newcomer in 1..5 {
            self.advance(SECOND);
            self.join(newcomer, 0);
        }
        self.queue.schedule(self.queue.now, SimEvent::CheckMembers);
        self.put_secret(0, "before");
        self.await_convergence();
        self.network.partitions.split(5, |index| index < 2);
        self.rotate_key(2);
        self.advance(SECOND);
        self.request_removal(0, 4, false);
        self.advance(SECOND);
        self.put_secret(1, "left");
        self.put_secret(3, "right");
        self.advance(10 * SECOND);
        self.heal_partitions();
        self.await_convergence();
    }

    fn put_secret(&mut self, index: usize, name: &str) {
        let path = SecretPath::Registry(name.to_owned());
        let key = format!("secret {path:?}");
        let request = Request::PutSecret(path, Some(users::random_secret(&mut self.random, 32)));
        self.send_request(index, request, Purpose::Write { key });
    }
}

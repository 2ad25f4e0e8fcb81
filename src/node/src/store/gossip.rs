//! Gossip with the other members: passes datagrams and events to the protocol, and carries out its outputs.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use fizz_cluster::{
    gossip::{DatagramNumber, Epoch, Input, Output, WholeState},
    state::{ChangedRecord, ContainerRecord, SecretPath, StateUpdate, WriterId},
};
use fizz_model::{ContainerId, NodeId, NodeState, ProjectName};

use super::Store;
use crate::{
    Effect, EventSubject, Now,
    cluster::{Cluster, takeover::Verdict},
};

impl Store {
    /// Handles a datagram. Returns whether a reconcile pass is needed.
    pub(crate) fn datagram_received(
        &mut self,
        from: SocketAddr,
        datagram: &[u8],
        now: Now,
    ) -> bool {
        if let Some((takeover, verdict)) =
            self.cluster.check_takeover(from, datagram, now.monotonic)
            && verdict != Verdict::Restarted
        {
            if verdict == Verdict::Duplicate {
                self.duplicate_found(takeover.node, takeover.from, now);
            }
            return self.handle_gossip(Input::ProbeNow(takeover.node), now);
        }
        let opened = self.cluster.open(from, datagram, now.monotonic);
        opened.is_some_and(|(node, packet)| self.handle_gossip(Input::Packet(node, packet), now))
    }

    /// Probes a member at its new address. Its answer makes the two find each other as after a partition. Returns
    /// whether a reconcile pass is needed.
    pub(crate) fn member_located(&mut self, node: NodeId, address: SocketAddr, now: Now) -> bool {
        self.cluster.set_endpoint(node, address);
        self.probe_members(vec![node], now)
    }

    /// Merges the state of a member that has let this node reconnect. Returns whether a reconcile pass is needed.
    pub(crate) fn reconnected(
        &mut self,
        from: NodeId,
        whole_state: Box<WholeState>,
        last_datagram: DatagramNumber,
        now: Now,
    ) -> bool {
        self.pending_output.extend(self.cluster.overtake(last_datagram));
        let needs_reconcile = self.handle_gossip(Input::Reconnected(from, whole_state), now);
        // The copy of a key may have arrived earlier, and failed to open or to be stored.
        self.unwrap_own_keys();
        needs_reconcile
    }

    /// Probes these members now. Returns whether a reconcile pass is needed.
    pub(crate) fn probe_members(&mut self, nodes: Vec<NodeId>, now: Now) -> bool {
        self.handle_gossip(Input::ProbeMembers(nodes), now)
    }

    /// Reports that the machine at an address has a copy of the data directory of a running node.
    pub(crate) fn duplicate_found(&mut self, node: NodeId, at: IpAddr, now: Now) {
        let Some(name) = self.state.nodes().get(&node).map(|record| record.name.clone()) else {
            return;
        };
        let at = at.to_canonical();
        if self.cluster.note_duplicate(node, at, now.monotonic) {
            let reason = format!(
                "the machine at {at} has a copy of this node's data directory and is not admitted to the cluster; run \
                 `fizz doctor` on that machine"
            );
            let subject = EventSubject::Peer(node, name);
            self.pending_output.notify("node.duplicate", subject, None, Some(reason.into()));
        }
    }

    /// Passes an input to the gossip protocol, and carries out its outputs. Returns whether a reconcile pass is needed.
    pub(crate) fn handle_gossip(&mut self, input: Input, now: Now) -> bool {
        let outputs = self.cluster.handle(input, &mut self.state, now);
        self.apply_gossip_outputs(outputs.into(), now)
    }

    /// Carries out the gossip protocol's outputs. Returns whether a reconcile pass is needed.
    fn apply_gossip_outputs(&mut self, mut outputs: VecDeque<Output>, now: Now) -> bool {
        let mut needs_reconcile = false;
        while let Some(output) = outputs.pop_front() {
            match output {
                Output::Send(to, packet) => {
                    self.pending_output.extend(self.cluster.send(to, &packet, false, &self.state));
                }
                Output::SendAfterPersist(to, packet) => {
                    self.pending_output.extend(self.cluster.send(to, &packet, true, &self.state));
                }
                Output::StateChanged(update) => {
                    needs_reconcile = true;
                    outputs.extend(self.state_updated(update, now));
                }
                Output::MemberChanged(id, state) => {
                    needs_reconcile = true;
                    self.cluster.set_member_state(id, state, now);
                    self.node_cache.mark_dirty([id]);
                    self.notify_node_state(id, state);
                }
                Output::Fetch(from) => {
                    self.pending_output.extend(self.cluster.fetch(from, None, &self.state));
                }
                Output::Rejoin(from) => {
                    let writer = Some(self.state.writer_id());
                    self.pending_output.extend(self.cluster.fetch(from, writer, &self.state));
                }
                Output::RestoredFromBackup => {
                    needs_reconcile = true;
                    self.continue_as_new_writer();
                    let reason = "this node's data directory is outdated, as after a restore: fetching the cluster's state again";
                    let reason = Some(reason.into());
                    self.pending_output.notify("node.set_back", EventSubject::Node, None, reason);
                }
                Output::RestorePossible => self.continue_as_new_writer(),
                Output::Reconnect(through) => {
                    self.pending_output.extend(self.cluster.reconnect(through, &self.state));
                }
                Output::StateMatchesPeer => self.cluster.note_in_sync(now.monotonic),
                Output::ReceivedAllFrom(id) => {
                    if self.cluster.note_caught_up_with(id, now.monotonic) {
                        needs_reconcile = true;
                        // No project could get new containers until now.
                        self.work_queue.enqueue_all();
                    }
                }
                Output::InitialSyncDone => needs_reconcile = true,
            }
        }
        needs_reconcile
    }

    /// Updates the membership, if this node has written records of nodes.
    pub(crate) fn update_members(&mut self, now: Now) {
        let nodes = self.pending_output.take_written_nodes();
        if nodes.is_empty() {
            return;
        }
        let outputs = self.members_changed(nodes, now);
        self.apply_gossip_outputs(outputs.into(), now);
    }

    /// Handles an update of the state that came from other members.
    fn state_updated(&mut self, update: StateUpdate, now: Now) -> Vec<Output> {
        let mut nodes = BTreeSet::new();
        let mut projects: BTreeSet<ProjectName> = BTreeSet::new();
        let mut containers = BTreeSet::new();
        let mut keys = BTreeSet::new();
        let mut have_locks_changed = false;
        for record in update.affected_records() {
            match record {
                ChangedRecord::Node(id) => drop(nodes.insert(id)),
                ChangedRecord::Project(name) => drop(projects.insert(name.clone())),
                ChangedRecord::Container(id) => drop(containers.insert(id)),
                ChangedRecord::Secret(SecretPath::ClusterKey(epoch, node)) if *node == self.me => {
                    keys.insert(Epoch(*epoch));
                }
                ChangedRecord::Secret(SecretPath::Lock(_)) => have_locks_changed = true,
                ChangedRecord::Secret(path) => {
                    if let Some(name) = path.project() {
                        self.work_queue.enqueue(name);
                    }
                }
                ChangedRecord::Volume(name) => self.volume_changed(name),
                ChangedRecord::Data(key) => self.data_changed(key),
                ChangedRecord::Revision(_)
                | ChangedRecord::Address(_)
                | ChangedRecord::Upgrade
                | ChangedRecord::Grant(_)
                | ChangedRecord::Certificate(_) => {}
            }
        }
        self.pending_output.report(self.last_published_status.state_updated(
            &update,
            &self.state,
            self.me,
        ));
        self.pending_output.persist(update);
        for project in &projects {
            self.work_queue.enqueue(project);
        }
        self.projects.mark_dirty(projects);
        for id in containers {
            self.remote_container_changed(id, now);
        }
        for key in keys {
            self.pending_output.extend(self.cluster.unwrap_key(key, &self.state));
        }
        if have_locks_changed {
            self.apply_secrets_lock_records();
        }
        if nodes.contains(&self.me) {
            self.overtake_earlier_runs();
        }
        self.node_cache.mark_dirty(nodes.iter().copied());
        if nodes.is_empty() { vec![] } else { self.members_changed(nodes, now) }
    }

    /// Restarts this node if its record shows a run with a higher incarnation, as the members that have heard that run
    /// reject this one's datagrams.
    fn overtake_earlier_runs(&mut self) {
        let nodes = self.state.nodes();
        let conflicts = nodes.conflicts(&self.me).filter_map(|write| write.value.as_ref());
        let records = nodes.get(&self.me).into_iter().chain(conflicts);
        let incarnation = records.map(|record| record.incarnation).max().unwrap_or_default();
        self.pending_output.extend(self.cluster.overtake(DatagramNumber { incarnation, count: 0 }));
    }

    /// Asks the runtime about a container of this node whose record another member has brought or removed. This node made
    /// that change before it lost its state, so the container may be gone, or be back.
    fn inspect_if_own(&mut self, record: Option<Arc<ContainerRecord>>) {
        let own = record.filter(|it| it.node == self.me && self.host.runtime.is_up());
        let inspect = own.and_then(|it| Some(Effect::Inspect(it.id, it.runtime_id.clone()?)));
        self.pending_output.extend(inspect);
    }

    /// Reports a change of another node's container.
    fn remote_container_changed(&mut self, id: ContainerId, now: Now) {
        let before = self.update_cluster_container(id, now.monotonic);
        self.inspect_if_own(self.state.container(id).cloned().or_else(|| before.clone()));
        let before = before.filter(|container| container.node != self.me);
        let record =
            self.state.container(id).filter(|container| container.node != self.me).cloned();
        match record {
            Some(record) => {
                if before.is_none_or(|container| container.state != record.state) {
                    self.notify_container_state(id, record.state, record.reason.clone());
                }
            }
            None => {
                if let Some(record) = before {
                    self.pending_output.notify(
                        "container.removed",
                        EventSubject::container(&record),
                        None,
                        None,
                    );
                }
            }
        }
    }

    /// Updates the membership after these nodes' records have changed.
    fn members_changed(&mut self, nodes: BTreeSet<NodeId>, now: Now) -> Vec<Output> {
        if let Some(allocator) = &mut self.host.address_allocator {
            allocator.mark_dirty();
        }
        let (departed, outputs) = self.cluster.nodes_changed(nodes, &mut self.state, now);
        for id in departed {
            self.notify_node_state(id, NodeState::Left);
        }
        outputs
    }

    /// Loads the members and the epochs of the cluster's key, which are encrypted for this node, from the state when
    /// the node starts.
    pub(crate) fn join_configured_cluster(&mut self, now: Now) {
        let nodes: BTreeSet<NodeId> = self.state.nodes().iter().map(|(id, _)| *id).collect();
        let mut outputs = VecDeque::new();
        let mut member_states = BTreeMap::new();
        for output in self.members_changed(nodes, now) {
            if let Output::MemberChanged(id, state) = output {
                // This is not reported: the members are not new, and count as alive until this node learns otherwise.
                member_states.insert(id, (state, now.wall));
            } else {
                outputs.push_back(output);
            }
        }
        self.cluster.restore_member_states(member_states);
        self.apply_gossip_outputs(outputs, now);
        self.unwrap_own_keys();
        self.apply_secrets_lock_records();
    }

    /// Has the keys of the cluster unwrapped that this node lacks, and of which the state has a copy for it.
    fn unwrap_own_keys(&mut self) {
        let paths = self.state.secrets().iter().map(|(path, _)| path);
        let epochs = paths.filter_map(|path| match path {
            SecretPath::ClusterKey(epoch, node) if *node == self.me => Some(Epoch(*epoch)),
            SecretPath::ClusterKey(..)
            | SecretPath::Project(..)
            | SecretPath::Registry(_)
            | SecretPath::JoinToken(_)
            | SecretPath::External(..)
            | SecretPath::PastVersion(..)
            | SecretPath::Lock(_)
            | SecretPath::Certificate(_)
            | SecretPath::AcmeAccount
            | SecretPath::Channel(_)
            | SecretPath::DnsProvider(_)
            | SecretPath::Source(_) => None,
        });
        for epoch in epochs {
            self.pending_output.extend(self.cluster.unwrap_key(epoch, &self.state));
        }
    }

    /// Gives this node a new writer id, which its writes to the replicated state carry, because its data directory may
    /// have been restored from a backup. With the old id it could reuse the numbers of writes that other members have already
    /// received.
    fn continue_as_new_writer(&mut self) {
        let writer = WriterId(self.random.next_u64());
        let update = self.state_mut().take_new_writer_id(writer);
        self.pending_output.persist(update);
        self.host.startup_record.writer = writer;
    }

    /// Tells the other members that this node leaves, and ends its membership.
    pub(crate) fn announce_departure(&mut self, now: Now) {
        self.handle_gossip(Input::Leave, now);
        self.cluster = Cluster::default();
        self.mark_all_nodes_dirty();
        self.pending_output.push(Effect::LeftCluster);
    }

    /// Applies the records of `fizz secret lock`: fetches missing lock keys, and gives the daemon the private key that
    /// decrypts secrets.
    pub(crate) fn apply_secrets_lock_records(&mut self) {
        if let Some(cluster_keys) = self.cluster.keys() {
            self.pending_output
                .extend(self.secrets_lock.apply_secrets_lock_records(cluster_keys, &self.state));
        }
    }
}

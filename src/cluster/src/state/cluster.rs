//! The replicated state of the cluster, and how writes change it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fizz_model::{ContentHash, NodeId, NodeState, ProjectName, ServiceKey, TokenId, WallTime};

use super::{
    change::{Change, Collection, RecordKey, Write},
    clock::{Dot, HybridClock, Stamp, WriterId},
    collections::Collections,
    container_index::ContainerIndex,
    context::Context,
    dotted_map::MergeOutcome,
    encoding_version::{EncodingVersion, Feature, MemberEncodingVersions, NodesTooOld},
    journal::{Entry, Journal, StateChanges},
    lww_map::LwwMap,
    or_set::OrSet,
    records::*,
    update::{ApplyOutcome, StateUpdate},
    vector::VersionVector,
};

/// The replicated state of the cluster, as this node knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterState {
    pub(super) writer: WriterId,
    clock: HybridClock,
    pub(super) context: Context,
    /// Records change only through [`Self::change_record`].
    pub(super) collections: Collections,
    pub(super) index: ContainerIndex,
    journal: Journal,
    /// The newest encoding version that this member reads.
    encoding_version_max: EncodingVersion,
    /// The newest encoding versions that the members read, from their records. Copies of the state share them.
    member_encoding_versions: Arc<MemberEncodingVersions>,
}

impl Default for ClusterState {
    fn default() -> Self {
        Self {
            writer: WriterId::default(),
            clock: HybridClock::default(),
            context: Context::default(),
            collections: Collections::default(),
            index: ContainerIndex::default(),
            journal: Journal::default(),
            encoding_version_max: EncodingVersion::NEWEST,
            member_encoding_versions: Arc::default(),
        }
    }
}

impl ClusterState {
    /// An empty state of this writer.
    #[must_use]
    pub fn new(writer: WriterId) -> Self {
        Self { writer, ..Self::default() }
    }

    /// Sets the newest encoding version that this state can read, as an older release has it.
    #[must_use]
    pub fn with_encoding_version_max(self, encoding_version_max: EncodingVersion) -> Self {
        Self { encoding_version_max, ..self }
    }

    /// The id of this node as a writer.
    #[must_use]
    pub fn writer_id(&self) -> WriterId {
        self.writer
    }

    /// An empty update in the encoding version that this member writes.
    pub(super) fn new_update(&self) -> StateUpdate {
        StateUpdate { encoding_version: self.encoding_version(), ..StateUpdate::default() }
    }

    /// Writes a change. It supersedes all writes of the key that this state has. The update must be durable before the
    /// write is sent to others.
    #[doc(hidden)]
    pub fn write_change(&mut self, change: Change, now: WallTime) -> StateUpdate {
        self.write_changes(vec![change], now)
    }

    /// Writes several changes as one update, with one stamp. If two batches are written concurrently, the same batch
    /// wins on all keys that both change.
    #[doc(hidden)]
    pub fn write_changes(&mut self, changes: Vec<Change>, now: WallTime) -> StateUpdate {
        let mut update = self.new_update();
        self.write_into(changes, now, &mut update);
        update
    }

    /// Writes a change that this node has computed from the current value of the key, such as a status. Its stamp is
    /// just after that of the value, so that concurrent writes of others win. Without a current value it is like
    /// [`Self::write_change`].
    #[doc(hidden)]
    pub fn write_derived_change(&mut self, change: Change, now: WallTime) -> StateUpdate {
        let mut update = self.new_update();
        let current = self.collections.latest_write(&change.key()).map(|write| write.stamp);
        let next =
            current.and_then(|stamp| Some(Stamp { count: stamp.count.checked_add(1)?, ..stamp }));
        let stamp = match next {
            // A time from a wrong clock would let this write win over every user's until that time has come.
            Some(next) if next.is_in_future(now) => {
                Stamp { writer: self.writer, ..Stamp::default() }
            }
            Some(next) => Stamp { writer: self.writer, ..next },
            None => self.stamp(now, &mut update),
        };
        self.write_with_stamp(vec![change], stamp, &mut update);
        update
    }

    /// Writes changes with one stamp, and adds them to an update.
    pub(super) fn write_into(
        &mut self,
        changes: Vec<Change>,
        now: WallTime,
        update: &mut StateUpdate,
    ) {
        if !changes.is_empty() {
            let stamp = self.stamp(now, update);
            self.write_with_stamp(changes, stamp, update);
        }
    }

    fn stamp(&mut self, now: WallTime, update: &mut StateUpdate) -> Stamp {
        let stamp = self.clock.stamp(now, self.writer);
        update.clock = Some(self.clock);
        stamp
    }

    fn write_with_stamp(&mut self, changes: Vec<Change>, stamp: Stamp, update: &mut StateUpdate) {
        let writer = self.writer;
        for (change, sequence) in changes.into_iter().zip(self.context.last_sequence(writer) + 1..)
        {
            let past = self.collections.causal_past(&change.key(), writer);
            let write = Write { dot: Dot { writer, sequence }, stamp, past, change };
            let outcome = self.collections.merge_outcome(&write);
            self.merge(write, &outcome, update);
        }
        self.context.advance(writer, update);
    }

    /// Applies a write of a peer. Writes may arrive in any order.
    #[doc(hidden)]
    pub fn apply_write(&mut self, write: Write, now: WallTime) -> ApplyOutcome {
        if self.context.has_seen(write.dot) {
            return ApplyOutcome::AlreadySeen;
        }
        match self.apply_writes(vec![write], now) {
            (update, true) => ApplyOutcome::Applied(update),
            (_, false) => ApplyOutcome::Dropped,
        }
    }

    /// Applies writes of peers as one update. Also returns whether all were applied, and none was
    /// [dropped](ApplyOutcome::Dropped).
    #[doc(hidden)]
    pub fn apply_writes(&mut self, writes: Vec<Write>, now: WallTime) -> (StateUpdate, bool) {
        let mut update = self.new_update();
        let mut all_applied = true;
        let mut writers = BTreeSet::new();
        for write in writes {
            if self.context.has_seen(write.dot) {
                continue;
            }
            let outcome = self.collections.merge_outcome(&write);
            let writer = write.dot.writer;
            if !self.context.cloud_has_space_for(write.dot, &outcome) {
                // The *dot cloud* is a bounded set of superseded writes that the version vector does not cover.
                // Advancing the vector may free capacity in it.
                self.context.advance(writer, &mut update);
            }
            if !self.context.cloud_has_space_for(write.dot, &outcome) {
                all_applied = false;
                continue;
            }
            self.observe(write.stamp, now, &mut update);
            self.merge(write, &outcome, &mut update);
            writers.insert(writer);
        }
        writers.into_iter().for_each(|writer| self.context.advance(writer, &mut update));
        (update, all_applied)
    }

    fn merge(&mut self, write: Write, outcome: &MergeOutcome, update: &mut StateUpdate) {
        let dot = write.dot;
        let record_key = write.change.key();
        if outcome.is_live {
            self.change_record(&record_key, |it| it.insert(&write, Some(outcome)));
            update.writes.push(write);
        } else {
            for dot in &outcome.superseded {
                self.change_record(&record_key, |it| it.drop_write(&record_key, *dot));
            }
        }
        for &dot in &outcome.superseded {
            self.context.drop_write(dot, update);
            update.dropped.push((record_key.clone(), dot));
        }
        self.update_member_encoding_version(&record_key);
        self.context.mark_seen(dot, outcome.is_live.then_some(record_key), update);
    }

    pub(super) fn drop_write(
        &mut self,
        record_key: &RecordKey,
        dot: Dot,
        update: &mut StateUpdate,
    ) {
        self.change_record(record_key, |it| it.drop_write(record_key, dot));
        self.context.drop_write(dot, update);
        update.dropped.push((record_key.clone(), dot));
    }

    /// Changes the writes of a key, and has the indexes and the journal follow.
    fn change_record(&mut self, record_key: &RecordKey, change: impl FnOnce(&mut Collections)) {
        if let RecordKey::Container(id) = *record_key {
            let before = self.container(id).cloned();
            change(&mut self.collections);
            let after = self.container(id).cloned();
            self.index.update_record(id, before.as_deref(), after.as_deref());
            self.journal.push(Entry::Container(id));
        } else if let RecordKey::IpAllocation(allocation) = *record_key {
            change(&mut self.collections);
            self.index.update_allocation(allocation, self.is_allocated(&allocation));
            self.journal.push(Entry::Container(allocation.container));
        } else if let RecordKey::FormerAddress(address) = *record_key {
            change(&mut self.collections);
            self.journal.push(Entry::FormerAddress(address));
        } else {
            change(&mut self.collections);
            self.journal.push(Entry::Other(record_key.collection()));
        }
    }

    /// What has changed since an `earlier` copy of this state was made. `None` if that is not known.
    #[must_use]
    #[doc(hidden)]
    pub fn changes_since(&self, earlier: &Self) -> Option<StateChanges> {
        self.journal.since(&earlier.journal)
    }

    /// Updates the newest encoding version that a node reads, if this is the key of a node.
    pub(super) fn update_member_encoding_version(&mut self, record_key: &RecordKey) {
        let RecordKey::Node(id) = record_key else { return };
        let record = self.joined_node(*id);
        let encoding_version_max = record
            .filter(|node| node.limits_encoding_version())
            .map(|node| node.encoding_version_max());
        if self.member_encoding_versions.get(*id) != encoding_version_max {
            Arc::make_mut(&mut self.member_encoding_versions).set(*id, encoding_version_max);
        }
    }

    fn observe(&mut self, stamp: Stamp, now: WallTime, update: &mut StateUpdate) {
        let old_clock = self.clock;
        self.clock.observe(stamp, now);
        if self.clock != old_clock {
            update.clock = Some(self.clock);
        }
    }

    /// Changes the writer id. A data directory that [was restored from a backup](Self::was_restored_from_backup) needs
    /// a new one, as its next sequence numbers were used already. Then the node must [join the
    /// cluster](Self::join_cluster) again.
    pub fn take_new_writer_id(&mut self, writer: WriterId) -> StateUpdate {
        self.writer = writer;
        StateUpdate { writer: Some(writer), ..self.new_update() }
    }

    /// Whether a peer has seen writes of this writer that this state does not have, because the data directory was
    /// restored from a backup.
    #[must_use]
    pub fn was_restored_from_backup(&self, peer: &VersionVector) -> bool {
        self.context.version_vector().last_sequence(self.writer) < peer.last_sequence(self.writer)
    }

    /// The version vector: for each writer the writes that were seen without a gap.
    #[must_use]
    pub fn version_vector(&self) -> &VersionVector {
        self.context.version_vector()
    }

    /// A shared snapshot of the [version vector](Self::version_vector).
    #[must_use]
    pub fn version_vector_shared(&self) -> Arc<VersionVector> {
        self.context.version_vector().clone()
    }

    /// The newest encoding version that this member reads.
    #[must_use]
    pub fn encoding_version_max(&self) -> EncodingVersion {
        self.encoding_version_max
    }

    /// The encoding version that this member writes: the newest that every member reads.
    #[must_use]
    pub fn encoding_version(&self) -> EncodingVersion {
        self.member_encoding_versions.newest_common().min(self.encoding_version_max)
    }

    /// The encoding version for writes that are sent to a member. It is never newer than that member can read, even if
    /// the member is dead and the others write a newer version.
    #[must_use]
    pub fn encoding_version_for(&self, member: NodeId) -> EncodingVersion {
        self.nodes()
            .get(&member)
            .map_or_else(EncodingVersion::default, |node| node.encoding_version_max())
            .min(self.encoding_version())
    }

    /// The members that keep the cluster at an older encoding version.
    pub fn outdated_members(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.member_encoding_versions.outdated_members()
    }

    /// Whether every member reads the records of a feature. The error names those that do not.
    pub fn supports(&self, feature: Feature) -> Result<(), NodesTooOld> {
        let outdated = self.member_encoding_versions.members_below(feature.encoding_version);
        let records = outdated.filter_map(|id| self.nodes().get(&id));
        let nodes: Vec<_> =
            records.map(|node| (node.name.clone(), node.release().to_owned())).collect();
        if nodes.is_empty() { Ok(()) } else { Err(NodesTooOld { feature, nodes }) }
    }

    /// A node's name, or its id if the node is not known.
    #[must_use]
    pub fn node_name(&self, id: NodeId) -> String {
        self.nodes().get(&id).map_or_else(|| id.to_string(), |node| node.name.to_string())
    }

    /// Whether a node has left or was removed. A removal wins over the node's own concurrent write, and the node must
    /// then join again.
    #[must_use]
    pub fn has_left(&self, node: NodeId) -> bool {
        let nodes = self.nodes();
        nodes.get(&node).is_some_and(|node| has_left_state(node))
            || nodes
                .conflicts(&node)
                .any(|sibling| sibling.value.as_deref().is_some_and(has_left_state))
    }

    /// The record of a node that was admitted (its join was accepted) and has not left.
    #[must_use]
    pub fn joined_node(&self, node: NodeId) -> Option<&Arc<NodeRecord>> {
        if self.has_left(node) { None } else { self.nodes().get(&node) }
    }

    /// The nodes that have joined and have not left, dead ones too.
    pub fn members(&self) -> impl Iterator<Item = (NodeId, &NodeRecord)> {
        let nodes = self.nodes().iter().map(|(id, node)| (*id, &**node));
        nodes.filter(|(id, node)| node.is_member() && !self.has_left(*id))
    }

    /// Whether a node was admitted and has not left.
    #[must_use]
    pub fn is_admitted(&self, node: NodeId) -> bool {
        self.joined_node(node).is_some()
    }

    /// The tombstones of node records that were not collected yet.
    pub fn node_tombstones(&self) -> impl Iterator<Item = Dot> + '_ {
        let siblings = self.nodes().0.iter().flat_map(|(_, siblings)| siblings);
        siblings.filter(|sibling| sibling.value.is_none()).map(|sibling| sibling.dot)
    }

    /// The writes that set the state of a node to left.
    #[must_use]
    pub fn leave_writes(&self, node: NodeId) -> Vec<Dot> {
        let nodes = self.nodes();
        let has_left = nodes.get(&node).is_some_and(|record| has_left_state(record));
        let winner = if has_left { nodes.dot(&node) } else { None };
        let conflicts = nodes.conflicts(&node);
        let conflicts =
            conflicts.filter(|sibling| sibling.value.as_deref().is_some_and(has_left_state));
        winner.into_iter().chain(conflicts.map(|sibling| sibling.dot)).collect()
    }

    /// The number of nodes that joined with each token.
    #[must_use]
    pub fn token_uses(&self) -> BTreeMap<TokenId, usize> {
        let mut uses = BTreeMap::new();
        let admissions = self.nodes().iter().filter_map(|(_, node)| node.admission.as_ref());
        for (token, _) in admissions.filter_map(|admission| admission.token) {
            *uses.entry(token).or_default() += 1;
        }
        uses
    }

    /// Whether a writer id belongs to a node of this state.
    #[must_use]
    pub fn is_known_writer(&self, writer: WriterId) -> bool {
        self.nodes().iter().any(|(_, node)| node.writer == writer)
    }

    /// The last requested upgrade of the cluster.
    #[must_use]
    pub fn upgrade(&self) -> Option<&Arc<UpgradeRecord>> {
        self.upgrades().get(&())
    }

    /// The last requested rolling reboot.
    #[doc(hidden)]
    #[must_use]
    pub fn reboot(&self) -> Option<&Arc<super::RebootRecord>> {
        self.reboots().get(&())
    }

    /// Where the web console is published, if it is.
    #[must_use]
    pub fn console(&self) -> Option<&Arc<super::ConsoleRecord>> {
        self.consoles().get(&())
    }

    /// The identity provider of the published console, if it has one.
    #[must_use]
    #[doc(hidden)]
    pub fn identity_provider(&self) -> Option<&Arc<super::IdentityProviderRecord>> {
        self.identity_providers().get(&())
    }

    /// The services of a project.
    pub fn services_of<'a>(
        &'a self,
        project: &'a ProjectName,
    ) -> impl Iterator<Item = (&'a ServiceKey, &'a Arc<ServiceRecord>)> {
        let first = ServiceKey::lower_bound(project.clone());
        self.services().from(first).take_while(move |(key, _)| key.project == *project)
    }

    /// Whether a project uses the mesh, which spans the nodes.
    #[must_use]
    pub fn uses_overlay(&self, project: &ProjectName) -> bool {
        self.deployments().get(project).is_some_and(|deployment| deployment.overlay)
    }

    /// The past versions of a deployment, the oldest first.
    pub fn revisions_of<'a>(
        &'a self,
        project: &'a ProjectName,
    ) -> impl Iterator<Item = (&'a RevisionKey, &'a Arc<RevisionRecord>)> {
        let first = RevisionKey { project: project.clone(), version: 0, content: ContentHash(0) };
        self.revisions().from(first).take_while(move |(key, _)| key.project == *project)
    }
}

/// Derives the method that returns each collection.
macro_rules! derive_accessors {
    ($(
        $(#[$_doc:meta])*
        $Kind:ident $(($_key:ident: $Key:ty))? => $Record:ty {
            collection: $vis:vis $name:ident as $Crdt:ident, $($_columns:tt)*
        }
    )*) => {
        impl ClusterState {
            $(
                #[doc = concat!("The records that [`Change::", stringify!($Kind), "`] writes.")]
                #[must_use]
                $vis fn $name(&self) -> &$Crdt<key_or_unit!($($Key)?), $Record> {
                    &self.collections.$name
                }
            )*
        }
    };
}
record_kinds!(derive_accessors);

fn has_left_state(record: &NodeRecord) -> bool {
    record.state == NodeState::Left
}

/// Restores a state from its rows on disk.
impl ClusterState {
    pub(super) fn restore_write(&mut self, write: &Write) {
        self.change_record(&write.change.key(), |it| it.insert(write, None));
        self.update_member_encoding_version(&write.change.key());
        self.context.restore_live(write.dot, write.change.key());
    }

    pub(super) fn restore_seen(&mut self, dot: Dot) {
        self.context.restore_seen(dot);
    }

    pub(super) fn restore_cloud(&mut self, dot: Dot) {
        self.context.restore_cloud(dot);
    }

    pub(super) fn restore_gc_watermark(&mut self, collection: Collection, dot: Dot) {
        self.collections.note_collected(collection, &VersionVector::from_iter([dot]));
    }

    pub(super) fn restore_clock(&mut self, clock: HybridClock) {
        self.clock = clock;
    }

    pub(super) fn restore_writer_id(&mut self, writer: WriterId) {
        self.writer = writer;
    }
}

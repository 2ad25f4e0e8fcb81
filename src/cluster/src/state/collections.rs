//! The collections of the replicated state. Each operation selects the collection by the type of the record's key.
//!
//! They are last-writer-wins maps ([`LwwMap`]) and observed-remove sets ([`OrSet`]). A *dot* is the id of a write: the
//! id of the writing node and a sequence number. A write is *live* until a later write of the same key supersedes it.
//! Concurrent live writes of a key are *siblings*. The *causal past* of a write is the earlier writes of the same key
//! that its writer had seen.

use std::sync::Arc;

use fizz_model::{ContainerId, GrantName, NodeId, ProjectName, ServiceKey};

use super::{
    change::{Change, Collection, RecordKey, Write},
    clock::{Dot, WriterId},
    dotted_map::{DottedMap, MergeOutcome, Sibling},
    lww_map::LwwMap,
    or_set::OrSet,
    records::{
        CertificateId, CertificateRecord, ContainerRecord, DataKey, DataRecord, DeploymentRecord,
        GrantRecord, IpAllocation, NodeRecord, RevisionKey, RevisionRecord, SealedSecret,
        SecretPath, ServiceRecord, UpgradeRecord, VolumeRecord,
    },
    vector::VersionVector,
};

/// The twelve collections.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Collections {
    pub(super) nodes: LwwMap<NodeId, NodeRecord>,
    pub(super) services: LwwMap<ServiceKey, ServiceRecord>,
    pub(super) deployments: LwwMap<ProjectName, DeploymentRecord>,
    pub(super) revisions: LwwMap<RevisionKey, RevisionRecord>,
    pub(super) secrets: LwwMap<SecretPath, SealedSecret>,
    pub(super) containers: OrSet<ContainerId, ContainerRecord>,
    pub(super) ip_allocations: OrSet<IpAllocation, ()>,
    pub(super) upgrades: LwwMap<(), UpgradeRecord>,
    pub(super) grants: LwwMap<GrantName, GrantRecord>,
    pub(super) certificates: LwwMap<CertificateId, CertificateRecord>,
    pub(super) volumes: LwwMap<String, VolumeRecord>,
    pub(super) data: LwwMap<DataKey, DataRecord>,
}

impl Collections {
    /// The outcome of merging a write that was not seen yet.
    pub(super) fn merge_outcome(&self, write: &Write) -> MergeOutcome {
        let (dot, past) = (write.dot, &write.past);
        match &write.change {
            Change::Node(key, _) => self.nodes.0.merge_outcome(key, dot, past),
            Change::Service(key, _) => self.services.0.merge_outcome(key, dot, past),
            Change::Deployment(key, _) => self.deployments.0.merge_outcome(key, dot, past),
            Change::Revision(key, _) => self.revisions.0.merge_outcome(key, dot, past),
            Change::Secret(key, _) => self.secrets.0.merge_outcome(key, dot, past),
            Change::Container(key, _) => self.containers.0.merge_outcome(key, dot, past),
            Change::IpAllocation(key, _) => self.ip_allocations.0.merge_outcome(key, dot, past),
            Change::Upgrade(_) => self.upgrades.0.merge_outcome(&(), dot, past),
            Change::Volume(key, _) => self.volumes.0.merge_outcome(key, dot, past),
            Change::Data(key, _) => self.data.0.merge_outcome(key, dot, past),
            Change::Grant(key, _) => self.grants.0.merge_outcome(key, dot, past),
            Change::Certificate(key, _) => self.certificates.0.merge_outcome(key, dot, past),
        }
    }

    /// Inserts a write, and removes those that it supersedes.
    pub(super) fn insert(&mut self, write: &Write, superseded: &[Dot]) {
        match &write.change {
            Change::Node(key, value) => {
                self.nodes.0.insert(*key, sibling(write, value), superseded)
            }
            Change::Service(key, value) => {
                self.services.0.insert(key.clone(), sibling(write, value), superseded)
            }
            Change::Deployment(key, value) => {
                self.deployments.0.insert(key.clone(), sibling(write, value), superseded);
            }
            Change::Revision(key, value) => {
                self.revisions.0.insert(key.clone(), sibling(write, value), superseded)
            }
            Change::Secret(key, value) => {
                self.secrets.0.insert(key.clone(), sibling(write, value), superseded)
            }
            Change::Container(key, value) => {
                self.containers.0.insert(*key, sibling(write, value), superseded)
            }
            Change::IpAllocation(key, value) => {
                self.ip_allocations.0.insert(*key, sibling(write, value), superseded);
            }
            Change::Upgrade(value) => self.upgrades.0.insert((), sibling(write, value), superseded),
            Change::Volume(key, value) => {
                self.volumes.0.insert(key.clone(), sibling(write, value), superseded)
            }
            Change::Data(key, value) => {
                self.data.0.insert(key.clone(), sibling(write, value), superseded)
            }
            Change::Grant(key, value) => {
                self.grants.0.insert(key.clone(), sibling(write, value), superseded)
            }
            Change::Certificate(key, value) => {
                self.certificates.0.insert(key.clone(), sibling(write, value), superseded)
            }
        }
    }

    /// Removes a write.
    pub(super) fn drop_write(&mut self, record_key: &RecordKey, dot: Dot) {
        match record_key {
            RecordKey::Node(key) => self.nodes.0.drop_write(key, dot),
            RecordKey::Service(key) => self.services.0.drop_write(key, dot),
            RecordKey::Deployment(key) => self.deployments.0.drop_write(key, dot),
            RecordKey::Revision(key) => self.revisions.0.drop_write(key, dot),
            RecordKey::Secret(key) => self.secrets.0.drop_write(key, dot),
            RecordKey::Container(key) => self.containers.0.drop_write(key, dot),
            RecordKey::IpAllocation(key) => self.ip_allocations.0.drop_write(key, dot),
            RecordKey::Upgrade => self.upgrades.0.drop_write(&(), dot),
            RecordKey::Grant(key) => self.grants.0.drop_write(key, dot),
            RecordKey::Certificate(key) => self.certificates.0.drop_write(key, dot),
            RecordKey::Volume(key) => self.volumes.0.drop_write(key, dot),
            RecordKey::Data(key) => self.data.0.drop_write(key, dot),
        }
    }

    /// The causal past of the next write of a key by this writer.
    pub(super) fn causal_past(&self, record_key: &RecordKey, writer: WriterId) -> VersionVector {
        match record_key {
            RecordKey::Node(key) => self.nodes.superseded_writes(key, writer),
            RecordKey::Service(key) => self.services.superseded_writes(key, writer),
            RecordKey::Deployment(key) => self.deployments.superseded_writes(key, writer),
            RecordKey::Revision(key) => self.revisions.superseded_writes(key, writer),
            RecordKey::Secret(key) => self.secrets.superseded_writes(key, writer),
            RecordKey::Container(key) => self.containers.0.superseded_writes(key, writer),
            RecordKey::IpAllocation(key) => self.ip_allocations.0.superseded_writes(key, writer),
            RecordKey::Upgrade => self.upgrades.superseded_writes(&(), writer),
            RecordKey::Grant(key) => self.grants.superseded_writes(key, writer),
            RecordKey::Certificate(key) => self.certificates.superseded_writes(key, writer),
            RecordKey::Volume(key) => self.volumes.superseded_writes(key, writer),
            RecordKey::Data(key) => self.data.superseded_writes(key, writer),
        }
    }

    /// The live writes of a key.
    pub(super) fn live_writes(&self, record_key: &RecordKey) -> Vec<Write> {
        match record_key {
            RecordKey::Node(key) => {
                writes(self.nodes.0.siblings_of(key), |value| Change::Node(*key, value))
            }
            RecordKey::Service(key) => writes(self.services.0.siblings_of(key), |value| {
                Change::Service(key.clone(), value)
            }),
            RecordKey::Deployment(key) => writes(self.deployments.0.siblings_of(key), |value| {
                Change::Deployment(key.clone(), value)
            }),
            RecordKey::Revision(key) => writes(self.revisions.0.siblings_of(key), |value| {
                Change::Revision(key.clone(), value)
            }),
            RecordKey::Secret(key) => {
                writes(self.secrets.0.siblings_of(key), |value| Change::Secret(key.clone(), value))
            }
            RecordKey::Container(key) => {
                writes(self.containers.0.siblings_of(key), |value| Change::Container(*key, value))
            }
            RecordKey::IpAllocation(key) => {
                writes(self.ip_allocations.0.siblings_of(key), |value| {
                    Change::IpAllocation(*key, value)
                })
            }
            RecordKey::Upgrade => writes(self.upgrades.0.siblings_of(&()), Change::Upgrade),
            RecordKey::Volume(key) => {
                writes(self.volumes.0.siblings_of(key), |value| Change::Volume(key.clone(), value))
            }
            RecordKey::Data(key) => {
                writes(self.data.0.siblings_of(key), |value| Change::Data(key.clone(), value))
            }
            RecordKey::Grant(key) => {
                writes(self.grants.0.siblings_of(key), |value| Change::Grant(key.clone(), value))
            }
            RecordKey::Certificate(key) => writes(self.certificates.0.siblings_of(key), |value| {
                Change::Certificate(key.clone(), value)
            }),
        }
    }

    /// Whether there is a key with only tombstones.
    pub(super) fn has_collectable_tombstones(&self) -> bool {
        self.nodes.0.has_tombstone_only_keys()
            || self.services.0.has_tombstone_only_keys()
            || self.deployments.0.has_tombstone_only_keys()
            || self.revisions.0.has_tombstone_only_keys()
            || self.secrets.0.has_tombstone_only_keys()
            || self.containers.0.has_tombstone_only_keys()
            || self.ip_allocations.0.has_tombstone_only_keys()
            || self.upgrades.0.has_tombstone_only_keys()
            || self.grants.0.has_tombstone_only_keys()
            || self.certificates.0.has_tombstone_only_keys()
            || self.volumes.0.has_tombstone_only_keys()
            || self.data.0.has_tombstone_only_keys()
    }

    /// The keys with only tombstones, all of which are stable: every node has seen them. Each comes with the tombstones
    /// and their causal pasts.
    pub(super) fn collectable(
        &self,
        is_stable: &dyn Fn(Dot, &VersionVector) -> bool,
    ) -> Vec<(RecordKey, VersionVector)> {
        let mut stable_keys = vec![];
        collectable(&self.nodes.0, is_stable, |key| RecordKey::Node(*key), &mut stable_keys);
        collectable(
            &self.services.0,
            is_stable,
            |key| RecordKey::Service(key.clone()),
            &mut stable_keys,
        );
        collectable(
            &self.deployments.0,
            is_stable,
            |key| RecordKey::Deployment(key.clone()),
            &mut stable_keys,
        );
        collectable(
            &self.revisions.0,
            is_stable,
            |key| RecordKey::Revision(key.clone()),
            &mut stable_keys,
        );
        collectable(
            &self.secrets.0,
            is_stable,
            |key| RecordKey::Secret(key.clone()),
            &mut stable_keys,
        );
        collectable(
            &self.containers.0,
            is_stable,
            |key| RecordKey::Container(*key),
            &mut stable_keys,
        );
        collectable(
            &self.ip_allocations.0,
            is_stable,
            |key| RecordKey::IpAllocation(*key),
            &mut stable_keys,
        );
        collectable(&self.upgrades.0, is_stable, |()| RecordKey::Upgrade, &mut stable_keys);
        collectable(
            &self.grants.0,
            is_stable,
            |key| RecordKey::Grant(key.clone()),
            &mut stable_keys,
        );
        collectable(
            &self.certificates.0,
            is_stable,
            |key| RecordKey::Certificate(key.clone()),
            &mut stable_keys,
        );
        collectable(
            &self.volumes.0,
            is_stable,
            |key| RecordKey::Volume(key.clone()),
            &mut stable_keys,
        );
        collectable(&self.data.0, is_stable, |key| RecordKey::Data(key.clone()), &mut stable_keys);
        stable_keys
    }

    /// The garbage-collected tombstones of a collection, and their causal pasts.
    pub(super) fn collected(&self, collection: Collection) -> &VersionVector {
        match collection {
            Collection::Nodes => self.nodes.0.collected(),
            Collection::Services => self.services.0.collected(),
            Collection::Deployments => self.deployments.0.collected(),
            Collection::Revisions => self.revisions.0.collected(),
            Collection::Secrets => self.secrets.0.collected(),
            Collection::Containers => self.containers.0.collected(),
            Collection::IpAllocations => self.ip_allocations.0.collected(),
            Collection::Upgrades => self.upgrades.0.collected(),
            Collection::Grants => self.grants.0.collected(),
            Collection::Certificates => self.certificates.0.collected(),
            Collection::Volumes => self.volumes.0.collected(),
            Collection::Data => self.data.0.collected(),
        }
    }

    /// Adds writes to the [collected](Self::collected) ones of a collection.
    pub(super) fn note_collected(&mut self, collection: Collection, writes: &VersionVector) {
        match collection {
            Collection::Nodes => self.nodes.0.note_collected(writes),
            Collection::Services => self.services.0.note_collected(writes),
            Collection::Deployments => self.deployments.0.note_collected(writes),
            Collection::Revisions => self.revisions.0.note_collected(writes),
            Collection::Secrets => self.secrets.0.note_collected(writes),
            Collection::Containers => self.containers.0.note_collected(writes),
            Collection::IpAllocations => self.ip_allocations.0.note_collected(writes),
            Collection::Upgrades => self.upgrades.0.note_collected(writes),
            Collection::Grants => self.grants.0.note_collected(writes),
            Collection::Certificates => self.certificates.0.note_collected(writes),
            Collection::Volumes => self.volumes.0.note_collected(writes),
            Collection::Data => self.data.0.note_collected(writes),
        }
    }

    /// The live write of a key with the latest timestamp. For volumes, the later term wins first, as in Raft.
    pub(super) fn latest_write(&self, record_key: &RecordKey) -> Option<Write> {
        let term = |change: &Change| {
            let Change::Volume(_, Some(record)) = change else { return None };
            Some((record.term, record.revision))
        };
        self.live_writes(record_key)
            .into_iter()
            .max_by_key(|write| (term(&write.change), write.stamp, write.dot))
    }
}

fn sibling<V>(write: &Write, value: &Option<Arc<V>>) -> Sibling<V> {
    let (dot, stamp, past) = (write.dot, write.stamp, write.past.clone());
    Sibling { dot, stamp, past, value: value.clone() }
}

fn writes<V>(siblings: &[Sibling<V>], change: impl Fn(Option<Arc<V>>) -> Change) -> Vec<Write> {
    let write = |sibling: &Sibling<V>| Write {
        dot: sibling.dot,
        stamp: sibling.stamp,
        past: sibling.past.clone(),
        change: change(sibling.value.clone()),
    };
    siblings.iter().map(write).collect()
}

fn collectable<K: Ord + Clone, V>(
    map: &DottedMap<K, V>,
    is_stable: &dyn Fn(Dot, &VersionVector) -> bool,
    record_key: impl Fn(&K) -> RecordKey,
    stable_keys: &mut Vec<(RecordKey, VersionVector)>,
) {
    for (key, siblings) in map.collectable(is_stable) {
        let mut collected = VersionVector::default();
        for sibling in siblings {
            collected.advance_to(sibling.dot);
            collected.join(&sibling.past);
        }
        stable_keys.push((record_key(key), collected));
    }
}

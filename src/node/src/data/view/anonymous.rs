//! Which replicas stay with an anonymous volume. One that has content ties its replica to its node, as a named one does.

use std::collections::{BTreeMap, BTreeSet};

use fizz_cluster::state::{DATA_TIES, DataKind, ServiceRecord};
use fizz_model::{
    NodeId, ServiceName, Slot,
    spec::{MountKind, ServiceSpec},
};

use super::DataView;
use crate::data::anonymous::{AnonymousVolume, anonymous_volumes};

impl<'a> DataView<'a> {
    /// The anonymous volumes that the replicas of a service with this record can't do without.
    pub(crate) fn anonymous_ties(
        self,
        service: &ServiceName,
        record: &ServiceRecord,
    ) -> BTreeMap<Slot, Vec<AnonymousVolume<'a>>> {
        let Self { store, parsed } = self;
        let key = self.key(service);
        let mut ties: BTreeMap<Slot, Vec<AnonymousVolume<'a>>> = BTreeMap::new();
        let Some(spec) = parsed.spec.services.get(service) else { return ties };
        // With standby copies the file asks for a failover, and they tie the service until then.
        if record.renew_volumes || spec.deploy.mode.is_global() || parsed.has_standby(service) {
            return ties;
        }

        for volume in anonymous_volumes(store, &key) {
            if volume.record.is_needed()
                && is_kept_by(spec, &volume)
                && self.awaits(service, volume.key.node)
            {
                ties.entry(volume.slot).or_default().push(volume);
            }
        }
        if ties.is_empty() || !store.can_write(DATA_TIES) {
            return BTreeMap::new();
        }

        // A replica that has a container on another node has left the volume behind already, as in a partition.
        let mut nodes: BTreeMap<Slot, BTreeSet<NodeId>> = BTreeMap::new();
        for container in store.containers.of_service(&key) {
            if container.one_off.is_none() && container.runtime_id.is_some() {
                nodes.entry(container.slot).or_default().insert(container.node);
            }
        }
        ties.retain(|slot, volumes| {
            volumes.retain(|it| nodes.get(slot).is_none_or(|nodes| nodes.contains(&it.key.node)));
            !volumes.is_empty()
        });
        ties
    }
}

/// Whether a definition still has an anonymous volume as data. Its node applies a change to the record, but may be dead.
fn is_kept_by(spec: &ServiceSpec, volume: &AnonymousVolume<'_>) -> bool {
    let DataKind::AnonymousVolume { target, .. } = &volume.record.kind else { return false };
    let mut mounts = spec.container.mounts.iter().filter(|mount| mount.target == *target);
    !spec.x_fizz.is_disposable(target)
        && mounts.all(|mount| matches!(mount.kind, MountKind::Volume { name: None, .. }))
}

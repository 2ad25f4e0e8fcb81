//! Records that a copy is wanted, and what has become of it.

use std::{collections::BTreeMap, sync::Arc};

use fizz_cluster::state::{
    Change, ClusterState, DataCondition, DataKind, DataRecord, PreviewCopyKey, PreviewCopyRecord,
    PreviewCopyStage,
};
use fizz_model::{NodeId, ProjectName, WallTime, is_path};

use super::{awaited_origin, copies_of, pending_part};
use crate::{
    Now, Refusal,
    data::records::{data_key, release},
    store::Store,
};

/// The changes that replace the parts of a preview's copy.
pub(in crate::sources) fn request_copy(
    state: &ClusterState,
    preview: &ProjectName,
    parts: BTreeMap<NodeId, PreviewCopyRecord>,
) -> Result<Vec<Change>, Refusal> {
    let origin = awaited_origin(state, preview);
    if origin.is_none() || parts.values().any(|part| Some(&part.origin) != origin) {
        return Err(changed(preview));
    }
    let mut records: BTreeMap<NodeId, _> =
        copies_of(state, preview).map(|(key, _)| (key.node, None)).collect();
    records.extend(parts.into_iter().map(|(node, part)| (node, Some(Arc::new(part)))));
    let changes = records.into_iter().map(|(node, record)| {
        Change::PreviewCopy(PreviewCopyKey { project: preview.clone(), node }, record)
    });
    Ok(changes.collect())
}

/// The changes that record the result of this node's part, unless that is no longer wanted.
pub(in crate::sources) fn finish_copy(
    store: &mut Store,
    preview: &ProjectName,
    requested: WallTime,
    stage: PreviewCopyStage,
    now: Now,
) -> Result<Vec<Change>, Refusal> {
    let key = PreviewCopyKey { project: preview.clone(), node: store.me };
    let record = pending_part(&store.state, &key).filter(|it| it.requested == requested);
    let record = PreviewCopyRecord { stage, ..record.ok_or_else(|| changed(preview))?.clone() };
    let mut changes = vec![];
    if matches!(record.stage, PreviewCopyStage::Done { .. }) {
        for name in record.data.values() {
            store.host.advertised_inventory.add_moved_data(name);
            changes.extend(adoption(store, preview, name, now));
        }
        // The node that deploys the preview must know where its data is.
        store.write_own_record(now);
    }
    changes.push(Change::PreviewCopy(key, Some(Arc::new(record))));
    Ok(changes)
}

/// The changes that make this node's copy the preview's only data of its name.
fn adoption(store: &Store, preview: &ProjectName, name: &str, now: Now) -> Vec<Change> {
    let kind = if is_path(name) { DataKind::Path } else { DataKind::Volume };
    let own = DataRecord {
        is_used: true,
        condition: DataCondition::MayBeEmpty,
        ..DataRecord::new(preview.clone(), kind, now.wall)
    };
    let earlier = store.state.data_named(name).filter(|(key, _)| key.node != store.me);
    earlier
        .map(|(key, record)| release(store, key, record, now))
        .chain(store.state.volume(name).map(|_| Change::Volume(name.to_owned(), None)))
        .chain([Change::Data(data_key(name, store.me), Some(Arc::new(own)))])
        .collect()
}

/// The changes that remove the records of a preview's copy.
pub(in crate::sources) fn forget_copies<'a>(
    state: &'a ClusterState,
    preview: &ProjectName,
) -> impl Iterator<Item = Change> + use<'a> {
    copies_of(state, preview).map(|(key, _)| Change::PreviewCopy(key.clone(), None))
}

fn changed(preview: &ProjectName) -> Refusal {
    Refusal::Conflict(format!("`{preview}` has changed in the meantime"))
}

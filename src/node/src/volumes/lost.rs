//! What the owner of a volume with standby copies does when it has lost the data: it keeps the copies, and hands the
//! volume over to the node with the newest one.

use fizz_cluster::state::{DesiredState, VolumeRecord};
use fizz_model::Millis;

use super::{
    group::{VolumeGroup, check_destination, update_volumes},
    standby_specs::standby_specs,
};
use crate::{Now, data::records::data_key, store::Store};

/// How long data must be lost before a copy takes over. A disk may be mounted a moment after the daemon has started,
/// and a failover loses the writes since the copy.
const FAILOVER_DELAY: Millis = Millis::from_secs(10);

/// Whether this node has lost any of these volumes and paths.
pub(super) fn is_any_lost(store: &Store, volumes: &[String]) -> bool {
    volumes.iter().any(|name| store.state.data_loss(&data_key(name, store.me)).is_some())
}

/// Hands a group of this node over to the newest standby copy, if its services are to run and a volume that asks for
/// copies is lost. Other data of the group that is still here is set aside, as after any failover.
pub(super) fn fail_over_lost_data(
    store: &mut Store,
    record: &VolumeRecord,
    group: &VolumeGroup,
    now: Now,
) {
    let is_due =
        standby_specs(store).filter(|(name, _)| record.group.contains(name)).any(|(name, _)| {
            is_any_lost(store, std::slice::from_ref(name))
                && store
                    .state
                    .data(name, store.me)
                    .is_some_and(|data| data.since + FAILOVER_DELAY <= now.wall)
        });
    let is_wanted = group.services().any(|key| {
        store
            .state
            .services()
            .get(&key)
            .is_some_and(|service| service.desired_state == DesiredState::Run)
    });
    let is_covered = group.volumes.iter().all(|name| record.group.contains(name));
    if !(is_due && is_wanted && is_covered && record.has_stable_owner()) {
        return;
    }
    let copies = record.standby.iter().filter_map(|(node, copy)| Some(((*copy)?, *node)));
    let usable = copies.filter(|(copy, node)| {
        let has_copy = |name: &String| {
            store
                .state
                .volume(name)
                .is_some_and(|other| other.standby.get(node) == Some(&Some(*copy)))
        };
        record.group.iter().all(has_copy)
            && store.cluster.is_alive(*node)
            && check_destination(store, group, (store.me, *node), now).is_ok()
    });
    let Some((copy, holder)) = usable.max() else { return };
    update_volumes(store, &record.group, now, |record| {
        record.hand_over(holder, Some(copy), now.wall);
        (record.failover_copy_time, record.standby_copy_failure) = (Some(copy), None);
    });
}

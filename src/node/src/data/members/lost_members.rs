//! Lets a member whose node was removed start empty, as it can get its data from the other members.

use fizz_cluster::state::{DataKey, DataLoss, DataRecord};

use crate::{
    Now,
    data::{requests::reset_data, users::DataUsers},
    groups::members::group_of,
    store::Store,
};

/// Gives up the data of such members, as `fizz volume reset` does. Only one node of the cluster does that.
pub(crate) fn replace_lost_members(store: &mut Store, now: Now) {
    if !store.cluster.has_lowest_live_id()
        || store.cluster.partition_recovery_until(now.monotonic).is_some()
        || store.projects.iter().all(|(_, parsed)| parsed.groups.is_empty())
    {
        return;
    }
    let lost = store.state.all_data().filter(|(key, record)| {
        store.state.data_loss(key) == Some(DataLoss::NodeRemoved)
            && may_start_empty(store, key, record, now)
    });
    for key in lost.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
        // It refuses only data that is not lost.
        drop(reset_data(store, &key.name, Some(key.node), now));
    }
}

/// Whether lost data belongs to one member, the majority of the others is healthy, and a node without a member can take
/// it. On a node that has one, its new data would tie the two together.
fn may_start_empty(store: &Store, key: &DataKey, record: &DataRecord, now: Now) -> bool {
    let project = &record.project;
    let Some(parsed) = store.projects.get(project) else { return false };
    let mut specs = record.services.iter().filter_map(|service| parsed.spec.services.get(service));
    let found = specs.find_map(|spec| {
        Some((&spec.name, spec.x_fizz.group.as_ref()?, parsed.rules.get(&spec.name)?))
    });
    let Some((service, name, rules)) = found else { return false };
    let has_copies = store.state.volume(&key.name).is_some_and(|it| !it.standby.is_empty());
    if has_copies {
        return false;
    }
    // Nothing replicates what another service has written.
    let has_other_writer = DataUsers::new(store).of(&key.name).iter().any(|(user, data)| {
        let init_of = store.projects.spec_of(user).and_then(|spec| spec.init_container_of());
        let owner = init_of.unwrap_or(user.service.as_str());
        data.is_written && (user.project != *project || owner != service.as_str())
    });
    if has_other_writer {
        return false;
    }
    let group = group_of(store, project, name, now);
    let homeless: Vec<_> = group.members.iter().filter(|it| it.nodes.is_empty()).collect();
    let open_nodes = store.node_cache.nodes().open_to(rules);
    let free_nodes =
        open_nodes.filter(|node| group.members.iter().all(|it| !it.nodes.contains(node)));
    homeless.len() <= free_nodes.count()
        && homeless.iter().any(|member| {
            let is_user = member.id.service == *service
                && rules.replica_of(&key.name).is_none_or(|slot| slot == member.id.slot);
            member.is_wanted && is_user && group.has_healthy_majority_without(&member.id)
        })
}

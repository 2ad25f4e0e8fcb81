//! Removes the records of owners that data no longer [needs](DataView::owner_reason), and the standby copies of that data.

use fizz_cluster::state::Change;

use super::{colocated::update_volumes, dropped_holders::may_drop_holders};
use crate::{
    Now,
    agent::ContainerAgent,
    data::{bindings::can_bind, requests::release_standby_copies, view::DataView},
    store::Store,
};

/// Removes the unneeded records of this node's data. It must precede any step that makes them forget their holders.
pub(crate) fn remove_unneeded_owners(store: &mut Store, agent: &ContainerAgent, now: Now) {
    let own = store.state.volumes().filter(|(_, record)| record.owner == store.me);
    let mut names = vec![];
    let mut changes = vec![];
    for (name, record) in own.filter(|(name, _)| is_unneeded(store, name)) {
        if !record.standby.is_empty() && !may_drop_holders(store, agent, now) {
            continue;
        }
        let Some(data) = store.state.data(name, store.me) else { continue };
        changes.extend(release_standby_copies(store, &data.project, name, record, now));
        changes.push(Change::Volume(name.clone(), None));
        names.push(name.clone());
    }
    if names.is_empty() {
        return;
    }
    // A group cannot fail over while it names data without a record.
    let others = store.state.volumes().map(|(name, _)| name).filter(|name| !names.contains(name));
    let others: Vec<String> = others.cloned().collect();
    update_volumes(store, &others, now, |record| record.group.retain(|it| !names.contains(it)));
    store.write_batch(changes, now);
}

/// Data that no service uses keeps its record, as its project may return with standby copies.
fn is_unneeded(store: &Store, name: &str) -> bool {
    // The project that has created the data comes first, as it mostly ends the search.
    let creator = store.state.data(name, store.me).and_then(|it| store.projects.get(&it.project));
    let mut projects = creator.into_iter().chain(store.projects.iter().map(|(_, parsed)| parsed));
    let user = projects.find(|parsed| parsed.users_of(name).next().is_some());
    user.is_some_and(|parsed| DataView::new(store, parsed).owner_reason(name).is_none())
        && store.host.runtime.is_up()
        && store.projects.awaiting_decode().next().is_none()
        && can_bind(store)
}

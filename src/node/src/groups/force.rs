//! `--force`: lets the pending changes of a group continue without the members that are missing now. The other members
//! are still taken away one at a time.

use std::collections::{BTreeMap, BTreeSet};

use fizz_cluster::state::{Availability, ContainerRecord, Disruption, Forced, MemberId};
use fizz_model::{GroupName, ProjectName, ServiceKey, ServiceName};
use fizz_reconcile::{Absence, Group};

use super::members::{cause_of, group_of};
use crate::{
    Now, Refusal, Response,
    deployments::{lookup::service_keys, replica_requests::update_requests},
    store::Store,
};

/// Forces the pending changes of the groups of these services, or of all.
pub(crate) fn force(
    store: &mut Store,
    project: &ProjectName,
    services: &[ServiceName],
    now: Now,
) -> Result<Response, Refusal> {
    let keys = service_keys(&store.state, project, services)?;
    let groups = keys.iter().filter_map(|key| store.projects.spec_of(key)?.x_fizz.group.clone());
    let version = store.state.deployments().get(project).map_or(0, |it| it.version);
    for name in groups.collect::<BTreeSet<GroupName>>() {
        let group = group_of(store, project, &name, now);
        let missing = group.members.iter().filter(|member| {
            !member.is_wanted || member.absence.is_some_and(|it| it > Absence::Settling)
        });
        let excused: BTreeSet<MemberId> = missing.map(|member| member.id.clone()).collect();
        if excused.is_empty() {
            continue;
        }
        let services: BTreeSet<&ServiceName> =
            group.members.iter().map(|it| &it.id.service).collect();
        for service in services {
            let key = ServiceKey { project: project.clone(), service: service.clone() };
            let containers = store.containers.of_service(&key).filter(|it| it.state.is_up());
            let runs =
                containers.filter_map(|it| Some((it.run(), pending_change(store, &group, it)?)));
            let runs: BTreeMap<_, _> = runs.collect();
            let forced =
                (!runs.is_empty()).then(|| Forced { version, runs, excused: excused.clone() });
            update_requests(store, &key, now, |requests| requests.forced = forced);
        }
    }
    Ok(Response::Done)
}

/// The change that a container waits for, or is known to get.
fn pending_change(store: &Store, group: &Group, container: &ContainerRecord) -> Option<Disruption> {
    let waiting = group.turns.get(&container.node).and_then(|turn| turn.waiting.get(&container.id));
    let node = store.state.nodes().get(&container.node);
    let is_leaving = node.is_some_and(|it| it.settings.availability == Availability::Draining)
        || store
            .state
            .services()
            .get(&container.service)?
            .target_nodes
            .contains_key(&container.slot);
    match cause_of(store, container) {
        Disruption::Replace if !is_leaving => waiting.copied(),
        cause @ (Disruption::Update
        | Disruption::Restart
        | Disruption::Stop
        | Disruption::Replace
        | Disruption::Pause) => Some(cause),
    }
}

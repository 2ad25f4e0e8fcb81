//! API events about deployments, services and nodes. Every node reports each change once, with the same text.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fizz_cluster::state::{
    Availability, CertificateId, CertificateRecord, ChangedRecord, ClusterState, DeploymentRecord,
    NodeRecord, ServiceRecord, StateUpdate,
};
use fizz_model::{ContainerId, NodeId, ProjectName, ServiceKey, ServiceName};
use fizz_reconcile::Plan;
use rpds::RedBlackTreeSetSync;

use super::{data_events::ReportedData, volume_events::ReportedVolumes};
use crate::{ApiEvent, EventSubject};

/// The replicated state as this node has last reported it in API events.
#[derive(Debug)]
pub(crate) struct ReportedState {
    deployments: BTreeMap<ProjectName, Arc<DeploymentRecord>>,
    nodes: BTreeMap<NodeId, ReportedSettings>,
    certificates: BTreeMap<CertificateId, Arc<CertificateRecord>>,
    volumes: ReportedVolumes,
    data: ReportedData,
    /// The services that were last reported as ready. Snapshots of the node share the set.
    ready: RedBlackTreeSetSync<ServiceKey>,
    /// The services that wrote no data when they were last reconciled. Snapshots share this set, too.
    without_data: RedBlackTreeSetSync<ServiceKey>,
    /// The services that were last reported as stuck, with the reasons. They will not become ready without a user's
    /// help.
    stuck: BTreeMap<ServiceKey, Arc<str>>,
    /// The services whose replicas waited when they were last reconciled.
    waits: BTreeMap<ServiceKey, ServiceWaits>,
}

/// What the replicas of a service wait for.
#[derive(Debug, Default)]
pub(crate) struct ServiceWaits {
    /// What each container waits for, as it follows "waiting for".
    pub(crate) containers: BTreeMap<ContainerId, Arc<str>>,
    /// Why a replica has no container: `db-1 waits for shop_data to be reverted`.
    pub(crate) missing_replica: Option<Arc<str>>,
}

/// The settings of a node whose changes are reported.
#[derive(Clone, Debug, PartialEq, Eq)]
struct ReportedSettings {
    labels: BTreeMap<String, String>,
    availability: Availability,
}

impl ReportedSettings {
    fn from_record(record: &NodeRecord) -> Self {
        Self { labels: record.all_labels(), availability: record.settings.availability }
    }
}

impl ReportedState {
    /// The state at the node's start. Its records count as reported.
    pub(crate) fn from_state(state: &ClusterState) -> Self {
        let deployments =
            state.deployments().iter().map(|(name, deployment)| (name.clone(), deployment.clone()));
        let nodes =
            state.nodes().iter().map(|(id, node)| (*id, ReportedSettings::from_record(node)));
        let certificates = state.certificates().iter();
        Self {
            deployments: deployments.collect(),
            nodes: nodes.collect(),
            certificates: certificates.map(|(key, record)| (key.clone(), record.clone())).collect(),
            volumes: ReportedVolumes::from_state(state),
            data: ReportedData::from_state(state),
            ready: RedBlackTreeSetSync::new_sync(),
            without_data: RedBlackTreeSetSync::new_sync(),
            stuck: BTreeMap::new(),
            waits: BTreeMap::new(),
        }
    }

    /// Events about the deployments and nodes that an update has changed. `state` includes the update.
    pub(super) fn state_updated(
        &mut self,
        update: &StateUpdate,
        state: &ClusterState,
        me: NodeId,
    ) -> Vec<ApiEvent> {
        let mut api_events = vec![];
        let mut previous = None;
        for record in update.affected_records() {
            // Each changed service names its project, so a large deployment repeats the same project many times.
            if previous.replace(record) == Some(record) {
                continue;
            }
            match record {
                ChangedRecord::Project(name) => {
                    api_events.extend(self.deployment_updated(name, state.deployments().get(name)));
                }
                ChangedRecord::Node(id) => {
                    let record = state.nodes().get(&id).map(AsRef::as_ref);
                    api_events.extend(self.node_updated(id, record, me));
                }
                ChangedRecord::Certificate(key) => {
                    api_events.extend(self.certificate_updated(key, state.certificates().get(key)));
                }
                ChangedRecord::Volume(name) => api_events.extend(self.volumes.updated(name, state)),
                ChangedRecord::Data(key) => api_events.extend(self.data.updated(key, state)),
                ChangedRecord::Revision(_)
                | ChangedRecord::Secret(_)
                | ChangedRecord::Container(_)
                | ChangedRecord::Address(_)
                | ChangedRecord::Upgrade
                | ChangedRecord::Grant(_) => {}
            }
        }
        api_events
    }

    /// The event about a deployment's record, if that has changed. An update also names a project if only its services
    /// have changed.
    fn deployment_updated(
        &mut self,
        name: &ProjectName,
        after: Option<&Arc<DeploymentRecord>>,
    ) -> Option<ApiEvent> {
        let is_unchanged = match (self.deployments.get(name), after) {
            (Some(before), Some(after)) => Arc::ptr_eq(before, after) || before == after,
            (None, None) => true,
            (Some(_), None) | (None, Some(_)) => false,
        };
        if is_unchanged {
            return None;
        }
        let (kind, version) = match after {
            None => ("deployment.removed", None),
            Some(deployment) if deployment.removal.is_some() => {
                ("deployment.removing", Some(deployment.version))
            }
            Some(deployment) => ("deployment.changed", Some(deployment.version)),
        };
        match after.cloned() {
            Some(after) => drop(self.deployments.insert(name.clone(), after)),
            None => drop(self.deployments.remove(name)),
        }
        let version = version.map(|version| version.to_string());
        Some(ApiEvent::new(kind, EventSubject::Project(name.clone()), version, None))
    }

    /// The event about a certificate that was issued or removed, or whose order from the certificate authority has
    /// begun or failed.
    fn certificate_updated(
        &mut self,
        key: &CertificateId,
        after: Option<&Arc<CertificateRecord>>,
    ) -> Option<ApiEvent> {
        let before = match after {
            Some(after) => self.certificates.insert(key.clone(), after.clone()).unwrap_or_default(),
            None => self.certificates.remove(key)?,
        };
        let validity = |record: &CertificateRecord| {
            record.issued.as_ref().map(|issued| (issued.not_before, issued.not_after))
        };
        let (state, reason) = match after {
            None => ("removed", None),
            Some(after) if validity(after) != validity(&before) => ("issued", None),
            Some(after) if after.attempt.is_some() && before.attempt.is_none() => {
                ("ordering", None)
            }
            Some(after) => {
                if after.failure == before.failure {
                    return None;
                }
                let failure = after.failure.as_ref()?;
                let advice = failure.problem.advice();
                ("failed", Some(format!("{advice} ({})", failure.detail).into()))
            }
        };
        let subject = EventSubject::Certificate(key.name.clone());
        Some(ApiEvent::new("certificate.state", subject, Some(state.to_owned()), reason))
    }

    /// The event about a node's settings, if they have changed. A node that joins or leaves is reported as a change of
    /// its state instead.
    fn node_updated(
        &mut self,
        id: NodeId,
        record: Option<&NodeRecord>,
        me: NodeId,
    ) -> Option<ApiEvent> {
        let Some(record) = record else {
            self.nodes.remove(&id);
            return None;
        };
        let settings = ReportedSettings::from_record(record);
        let settings_before = self.nodes.insert(id, settings.clone());
        if !record.is_member() || settings_before.is_none_or(|before| before == settings) {
            return None;
        }
        let subject =
            if id == me { EventSubject::Node } else { EventSubject::Peer(id, record.name.clone()) };
        Some(ApiEvent::new(
            "node.changed",
            subject,
            Some(record.settings.availability.to_string()),
            None,
        ))
    }

    /// The event about a service's record that is about to change. If the change may require new containers or
    /// restarts, the last status is outdated, and the service is reported as `settling` (neither ready nor stuck) until
    /// it is reconciled.
    pub(super) fn service_written(
        &mut self,
        key: &ServiceKey,
        before: Option<&ServiceRecord>,
        after: Option<&ServiceRecord>,
    ) -> Option<ApiEvent> {
        let is_outdated = before.zip(after).is_some_and(|(before, after)| {
            !before.template.is_same(&after.template)
                || before.desired_state != after.desired_state
                || before.replicas < after.replicas
                || (before.start_requests, before.restart_requests)
                    != (after.start_requests, after.restart_requests)
        });
        let had_status = is_outdated && self.forget_service(key);
        had_status.then(|| service_changed(key.clone(), "settling", None))
    }

    /// Events about the services of a project whose status has changed with this plan.
    pub(crate) fn services_reconciled(
        &mut self,
        project: &ProjectName,
        services: &BTreeSet<ServiceName>,
        plan: &Plan,
    ) -> Vec<ApiEvent> {
        let mut api_events = vec![];
        for service in services {
            let key = ServiceKey { project: project.clone(), service: service.clone() };
            let ready = plan.ready.binary_search(service).is_ok();
            let stuck = plan.stuck.get(service).cloned();
            if self.ready.contains(&key) == ready && self.stuck.get(&key) == stuck.as_ref() {
                continue;
            }
            self.forget_service(&key);
            if ready {
                self.ready.insert_mut(key.clone());
            }
            if let Some(reason) = &stuck {
                self.stuck.insert(key.clone(), reason.clone());
            }
            let state = match (ready, &stuck) {
                (true, _) => "ready",
                (false, Some(_)) => "stuck",
                (false, None) => "settling",
            };
            api_events.push(service_changed(key, state, stuck));
        }
        api_events
    }

    /// Replaces what the replicas of a service wait for. This emits no event.
    pub(crate) fn set_waits(&mut self, key: ServiceKey, waits: ServiceWaits) {
        if waits.containers.is_empty() && waits.missing_replica.is_none() {
            self.waits.remove(&key);
        } else {
            self.waits.insert(key, waits);
        }
    }

    /// Records whether a service writes data. The set stays the same allocation if that has not changed.
    pub(crate) fn set_writes_data(&mut self, key: &ServiceKey, writes_data: bool) {
        match (writes_data, self.without_data.contains(key)) {
            (true, true) => {
                self.without_data.remove_mut(key);
            }
            (false, false) => self.without_data.insert_mut(key.clone()),
            (true, false) | (false, true) => {}
        }
    }

    /// The services that are known to write no data.
    pub(crate) fn without_data(&self) -> &RedBlackTreeSetSync<ServiceKey> {
        &self.without_data
    }

    /// Marks a service as stuck because its definition cannot be read. This emits no event.
    pub(super) fn service_unreadable(&mut self, key: &ServiceKey, reason: &Arc<str>) {
        self.waits.remove(key);
        self.stuck.insert(key.clone(), reason.clone());
    }

    /// Forgets a service's last status. Returns whether it was ready or stuck.
    pub(super) fn forget_service(&mut self, key: &ServiceKey) -> bool {
        self.waits.remove(key);
        self.ready.remove_mut(key) | self.stuck.remove(key).is_some()
    }

    /// Forgets the last status of a project's services.
    pub(crate) fn forget_services_of(&mut self, project: &ProjectName) {
        self.waits.retain(|key, _| key.project != *project);
        self.stuck.retain(|key, _| key.project != *project);
        for set in [&mut self.ready, &mut self.without_data] {
            *set = set.iter().filter(|key| key.project != *project).cloned().collect();
        }
    }

    /// Whether a service was ready when it was last reconciled.
    pub(crate) fn is_ready(&self, key: &ServiceKey) -> bool {
        self.ready.contains(key)
    }

    /// The services that are ready.
    pub(crate) fn ready(&self) -> &RedBlackTreeSetSync<ServiceKey> {
        &self.ready
    }

    /// The services that will not become ready without a user's help, with the reasons.
    pub(crate) fn stuck(&self) -> &BTreeMap<ServiceKey, Arc<str>> {
        &self.stuck
    }

    /// The containers of all nodes that a hold delays, with what they wait for.
    pub(crate) fn waiting_containers(&self) -> impl Iterator<Item = (&ContainerId, &Arc<str>)> {
        self.waits.values().flat_map(|waits| &waits.containers)
    }

    /// The services with a replica that waits and has no container, with the reasons.
    pub(crate) fn missing_replicas(&self) -> impl Iterator<Item = (&ServiceKey, &Arc<str>)> {
        self.waits.iter().filter_map(|(key, waits)| Some((key, waits.missing_replica.as_ref()?)))
    }
}

fn service_changed(key: ServiceKey, state: &str, reason: Option<Arc<str>>) -> ApiEvent {
    ApiEvent::new("service.changed", EventSubject::Service(key), Some(state.to_owned()), reason)
}

#[cfg(test)]
mod tests {
    use fizz_cluster::state::WriterId;

    use super::*;

    #[test]
    fn a_service_status_is_reported_only_when_it_changes() {
        let mut published = ReportedState::from_state(&ClusterState::new(WriterId(1)));
        let shop: ProjectName = "shop".parse().unwrap();
        let web: ServiceName = "web".parse().unwrap();
        let mut reported_states = |plan: Plan| {
            let api_events = published.services_reconciled(&shop, &[web.clone()].into(), &plan);
            api_events.into_iter().filter_map(|api_event| api_event.state).collect::<Vec<_>>()
        };
        let stuck = || Plan { stuck: [(web.clone(), "reason".into())].into(), ..Plan::default() };
        assert_eq!(reported_states(Plan::default()), [""; 0]);
        assert_eq!(reported_states(stuck()), ["stuck"]);
        assert_eq!(reported_states(stuck()), [""; 0]);
        assert_eq!(
            reported_states(Plan { ready: vec![web.clone()], ..Plan::default() }),
            ["ready"]
        );
        assert_eq!(reported_states(Plan::default()), ["settling"]);
    }
}

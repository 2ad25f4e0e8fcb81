//! The observable state of the node and its runtime.

use std::collections::BTreeSet;

use fizz_cluster::state::ContainerRecord;
use fizz_model::{ContainerId, ContainerState, RuntimeId, RuntimeState, ServiceKey, ServiceName};

use super::{Harness, shop};
use crate::NodeView;

impl Harness {
    pub(crate) fn now(&self) -> crate::Now {
        self.now
    }

    pub(crate) fn view(&self) -> NodeView {
        self.node.view()
    }

    /// The replicated services, deployments and containers as text.
    pub(crate) fn replicated_state(&self) -> String {
        let state = self.view().base.state;
        let containers: Vec<_> = state.containers().collect();
        format!("{:?} {:?} {containers:?}", state.services(), state.deployments())
    }

    /// The names of the running containers, sorted.
    pub(crate) fn running(&self) -> Vec<String> {
        let mut names: Vec<String> = self
            .containers
            .values()
            .filter(|container| matches!(container.state, RuntimeState::Running { .. }))
            .map(|container| container.name.clone())
            .collect();
        names.sort();
        names
    }

    /// The images of the running containers, sorted.
    pub(crate) fn running_images(&self) -> Vec<String> {
        let containers = self.containers.iter();
        let running = containers.filter(|(_, it)| matches!(it.state, RuntimeState::Running { .. }));
        let mut images: Vec<String> = running.map(|(id, _)| self.images[id].clone()).collect();
        images.sort();
        images
    }

    /// The images of a service's containers, sorted.
    pub(crate) fn images(&self, service: &str) -> Vec<String> {
        let containers = self.containers.iter().filter(|(_, it)| it.service.as_str() == service);
        let mut images: Vec<String> = containers.map(|(id, _)| self.images[id].clone()).collect();
        images.sort();
        images
    }

    /// The contents of a container's configs at its last start.
    pub(crate) fn configs(&self, name: &str) -> &str {
        &self.configs[name]
    }

    /// The values of a container's secrets at its last start.
    pub(crate) fn secrets(&self, name: &str) -> &[String] {
        &self.secrets[name]
    }

    /// The host name and the variables of a container.
    pub(crate) fn identity(&self, name: &str) -> &str {
        &self.identities[name]
    }

    pub(crate) fn runtime_ids(&self) -> BTreeSet<RuntimeId> {
        self.containers.keys().cloned().collect()
    }

    pub(crate) fn record(&self, name: &str) -> ContainerRecord {
        let view = self.view();
        let record = view.state.containers().find(|container| container.name.as_str() == name);
        (**record.unwrap_or_else(|| panic!("no container {name}"))).clone()
    }

    pub(crate) fn name_of(&self, id: ContainerId) -> String {
        self.view().state.container(id).unwrap().name.to_string()
    }

    pub(crate) fn state(&self, name: &str) -> ContainerState {
        self.record(name).state
    }

    pub(crate) fn activity(&self, name: &str) -> String {
        let id = self.record(name).id;
        self.view().activities.get(&id).map(crate::Activity::describe).unwrap_or_default()
    }

    fn key(service: &str) -> ServiceKey {
        ServiceKey { project: shop(), service: service.parse::<ServiceName>().unwrap() }
    }

    pub(crate) fn is_ready(&self, service: &str) -> bool {
        self.view().ready.contains(&Self::key(service))
    }

    pub(crate) fn stuck_reason(&self, service: &str) -> String {
        let reason = self.view().stuck.get(&Self::key(service)).map(ToString::to_string);
        reason.unwrap_or_default()
    }

    /// Why a replica of a service has no container.
    pub(crate) fn missing_reason(&self, service: &str) -> String {
        let reason = self.node.missing_replicas().remove(&Self::key(service));
        reason.as_deref().unwrap_or_default().to_owned()
    }

    /// How often a container was started.
    pub(crate) fn start_count(&self, name: &str) -> u32 {
        self.start_counts[&self.record(name).runtime_id.unwrap()]
    }

    /// The number of created containers.
    pub(crate) fn created_count(&self) -> u32 {
        self.created_count
    }

    pub(crate) fn log(&self) -> Vec<String> {
        self.log.clone()
    }

    pub(crate) fn clear_log(&mut self) {
        self.log.clear();
    }

    /// The number of writes in each durable update since the last call.
    pub(crate) fn take_update_sizes(&mut self) -> Vec<usize> {
        std::mem::take(&mut self.update_sizes)
    }

    /// Whether the node has decoded the latest deployment.
    pub(crate) fn is_decoded(&self) -> bool {
        !self.node.store.projects.is_dirty(&shop())
    }

    pub(crate) fn effect_count(&self) -> usize {
        self.effect_count
    }

    pub(crate) fn was_killed(&self) -> bool {
        self.was_killed
    }

    pub(crate) fn at_most_one_ran_per_name(&self) -> bool {
        !self.ran_twice
    }
}

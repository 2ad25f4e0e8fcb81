//! What a container is told about itself: the values of its placeholders, and the number of its replica.

use super::{ContainerSpec, MountKind, Placeholder, ServiceSpec, swarm_service_name};
use crate::{ContainerId, NodeId, ServiceKey, Slot};

/// The variable with the number of a container's replica.
const REPLICA_VARIABLE: &str = "FIZZ_REPLICA";

/// The label that `docker stack deploy` gives every service.
const STACK_LABEL: &str = "com.docker.stack.namespace";

/// The values of the placeholders for one container.
#[derive(Clone, Copy, Debug)]
pub struct Identity<'a> {
    /// The key of its service.
    pub key: &'a ServiceKey,
    /// The spec of its service.
    pub service: &'a ServiceSpec,
    /// The container's id.
    pub container: ContainerId,
    /// The replica's number. It is 0 for a container of `fizz run`.
    pub slot: Slot,
    /// The id of its node.
    pub node: NodeId,
    /// The name of its node.
    pub node_name: &'a str,
    /// The architecture of its node, as in uname(2).
    pub architecture: &'a str,
}

impl Identity<'_> {
    /// A text with the values in place of its placeholders, if the service has them expanded.
    #[must_use]
    pub fn expand(&self, text: &str) -> String {
        let is_enabled = self.service.x_fizz.placeholders;
        Placeholder::expand(text, |placeholder| is_enabled.then(|| self.value_of(placeholder)))
    }

    fn value_of(&self, placeholder: Placeholder<'_>) -> String {
        match placeholder {
            Placeholder::Service => {
                let service = self.service.init_container_of();
                let service = service.unwrap_or(self.key.service.as_str());
                swarm_service_name(self.key.project.as_str(), service)
            }
            Placeholder::ServiceLabel(STACK_LABEL) => self.key.project.to_string(),
            Placeholder::ServiceLabel(name) => {
                self.service.deploy.labels.get(name).cloned().unwrap_or_default()
            }
            Placeholder::NodeId => self.node.to_string(),
            Placeholder::NodeName => self.node_name.to_owned(),
            Placeholder::Architecture => self.architecture.to_owned(),
            Placeholder::OperatingSystem => "linux".to_owned(),
            Placeholder::TaskId => self.container.to_string(),
            Placeholder::TaskName => [Placeholder::Service, Placeholder::Slot, Placeholder::TaskId]
                .map(|part| self.value_of(part))
                .join("."),
            // As in Swarm. The replicas of a global service have no lasting numbers.
            Placeholder::Slot if self.service.deploy.mode.is_global() => self.node.to_string(),
            Placeholder::Slot => self.slot.to_string(),
        }
    }

    /// Gives the spec of the container its identity: the values of its placeholders, and its replica's number.
    pub fn apply(&self, spec: &mut ContainerSpec) {
        // The data of an anonymous volume is recorded by the path in the definition.
        let mounts = spec.mounts.iter_mut();
        let mounts = mounts.filter(|it| !matches!(it.kind, MountKind::Volume { name: None, .. }));
        let variables = spec.environment.values_mut().flatten();
        for text in mounts.map(|it| &mut it.target).chain(variables).chain(&mut spec.hostname) {
            *text = self.expand(text);
        }
        let number = Some(self.slot.to_string());
        spec.environment.entry(REPLICA_VARIABLE.to_owned()).or_insert(number);
    }
}

//! The placeholders of Docker Swarm, such as `{{.Task.Slot}}`. Any other text in braces stays as it is, because many
//! programs take Go templates from their environment.

use super::{ContainerSpec, MountKind, ServiceSpec};
use crate::{ContainerId, NodeId, ServiceKey, Slot};

/// The variable with the number of a container's replica.
const REPLICA_VARIABLE: &str = "FIZZ_REPLICA";

/// The label that `docker stack deploy` gives every service.
const STACK_LABEL: &str = "com.docker.stack.namespace";

/// A placeholder, by its name in Swarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum Placeholder<'a> {
    /// `.Service.Name` or `.Service.ID`
    Service,
    /// `index .Service.Labels "NAME"`
    ServiceLabel(&'a str),
    /// `.Node.ID`
    NodeId,
    /// `.Node.Hostname`
    NodeName,
    /// `.Node.Platform.Architecture`
    Architecture,
    /// `.Node.Platform.OS`
    OperatingSystem,
    /// `.Task.ID`
    TaskId,
    /// `.Task.Name`
    TaskName,
    /// `.Task.Slot`
    Slot,
}

impl<'a> Placeholder<'a> {
    /// The text of [`Self::Slot`] in the names of deployed volumes.
    pub const SLOT: &'static str = "{{.Task.Slot}}";

    fn parse(action: &'a str) -> Option<Self> {
        Some(match action.split_whitespace().collect::<Vec<_>>()[..] {
            [".Service.Name" | ".Service.ID"] => Self::Service,
            ["index", ".Service.Labels", name] => {
                Self::ServiceLabel(name.strip_prefix('"')?.strip_suffix('"')?)
            }
            [".Node.ID"] => Self::NodeId,
            [".Node.Hostname"] => Self::NodeName,
            [".Node.Platform.Architecture"] => Self::Architecture,
            [".Node.Platform.OS"] => Self::OperatingSystem,
            [".Task.ID"] => Self::TaskId,
            [".Task.Name"] => Self::TaskName,
            [".Task.Slot"] => Self::Slot,
            _ => return None,
        })
    }

    /// Replaces the placeholders of a text for which `value_of` has a value.
    pub fn expand(text: &'a str, mut value_of: impl FnMut(Self) -> Option<String>) -> String {
        let mut expanded = String::with_capacity(text.len());
        for part in text.split_inclusive("}}") {
            let braces = part.strip_suffix("}}").and_then(|part| part.rsplit_once("{{"));
            let value =
                braces.and_then(|(before, action)| Some((before, value_of(Self::parse(action)?)?)));
            match value {
                Some((before, value)) => expanded.extend([before, &value]),
                None => expanded.push_str(part),
            }
        }
        expanded
    }

    /// The placeholders of a text.
    #[must_use]
    pub fn all_in(text: &'a str) -> Vec<Self> {
        let mut found = vec![];
        Self::expand(text, |placeholder| {
            found.push(placeholder);
            None
        });
        found
    }

    /// Whether its value tells the replicas of a service apart.
    #[must_use]
    pub fn identifies_replica(self) -> bool {
        match self {
            Self::NodeId | Self::NodeName | Self::TaskId | Self::TaskName | Self::Slot => true,
            Self::Service | Self::ServiceLabel(_) | Self::Architecture | Self::OperatingSystem => {
                false
            }
        }
    }
}

/// The name that Swarm gives the service of a stack: `shop_db`.
#[must_use]
#[doc(hidden)]
pub fn swarm_service_name(project: &str, service: &str) -> String {
    format!("{project}_{service}")
}

/// The values of the placeholders for one container.
#[derive(Clone, Copy, Debug)]
#[doc(hidden)]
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_placeholders_of_swarm_are_replaced() {
        let expand = |text| Placeholder::expand(text, |it| Some(format!("<{it:?}>")));
        for (text, expected) in [
            ("db{{.Task.Slot}}.{{ .Node.Hostname }}", "db<Slot>.<NodeName>"),
            ("{{index .Service.Labels \"a.b\"}}", "<ServiceLabel(\"a.b\")>"),
            ("{\"id\":{{{.Task.ID}}}}", "{\"id\":{<TaskId>}}"),
            ("{{ {{.Task.Slot}} {{.Name}}", "{{ <Slot> {{.Name}}"),
        ] {
            assert_eq!(expand(text), expected);
        }
        for text in ["{{.Name}}", "{{.Task.Slots}}", "{{.Task.Slot | len}}", "}}{{.Task.Slot", ""] {
            assert_eq!(expand(text), text);
        }
    }
}

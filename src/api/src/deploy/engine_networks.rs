//! Decides which external networks of a deployment are *engine networks*, which containers join in their node's Docker in
//! addition to the mesh, and writes them to `x-fizz.engine_networks`.
//!
//! An external network is one if a node has it, and no project of Fizz creates it. Once a service runs in the mesh, its
//! decision stays: neither a new network nor a node that is down replaces its containers.

use std::{collections::BTreeSet, time::Duration};

use fizz_model::{
    ProjectName,
    spec::{NetworkAttachment, NetworkSpec, ProjectSpec, ServiceSpec},
};
use fizz_node::{DeployRequest, ENGINE_NETWORKS, FieldError, NodeView, ParsedCompose};
use fizz_runtime::Flavour;
use fizz_scheduler::NodeDevices;
use serde_json::json;
use tokio::time::timeout;

use crate::app::App;

const KEY: &str = "engine_networks";

/// How long the engine may take to list its networks, and this node to advertise them.
const RUNTIME_TIMEOUT: Duration = Duration::from_secs(10);

/// The networks that the nodes' engines have.
#[derive(Default)]
pub(super) struct ExistingNetworks {
    /// Those that containers of the mesh can join.
    joinable: BTreeSet<String>,
    /// Those of this node's engine, whichever it is.
    pub(super) local: BTreeSet<String>,
}

impl ExistingNetworks {
    /// Finds those that a project names as external.
    pub(super) async fn find(app: &App, project: &ProjectSpec) -> Self {
        let external = project.networks.values().filter(|network| network.external);
        let names: BTreeSet<String> = external.map(|network| network.name.clone()).collect();
        let mut existing = Self::default();
        if names.is_empty() {
            return existing;
        }
        // A node whose engine does not answer has advertised what it had.
        let _ = timeout(RUNTIME_TIMEOUT, existing.ask_engine(app, &names)).await;
        for (_, node) in app.backend.view().state.members() {
            let advertised = NodeDevices::from_resources(&node.local_resources);
            let found = names.iter().filter(|name| advertised.has_engine_network(name));
            existing.joinable.extend(found.cloned());
        }
        existing
    }

    async fn ask_engine(&mut self, app: &App, names: &BTreeSet<String>) -> Option<()> {
        let docker = app.backend.runtime.as_docker()?;
        self.local = &docker.local_networks().await.ok()? & names;
        if docker.flavour().await.ok()? == Flavour::Docker {
            self.joinable.clone_from(&self.local);
            // Placement needs a network that was created a moment ago.
            let mut views = app.backend.view.clone();
            views.wait_for(|view| self.are_advertised(view)).await.ok()?;
        }
        Some(())
    }

    fn are_advertised(&self, view: &NodeView) -> bool {
        let Some(me) = view.state.nodes().get(&view.me) else { return true };
        let advertised = NodeDevices::from_resources(&me.local_resources);
        view.address_plan.is_none() || self.local.iter().all(|it| advertised.has_engine_network(it))
    }
}

/// Adds `x-fizz.engine_networks` to the services of a request that lack it. Returns the warnings for a project that will
/// be in the mesh. The rotation of a secret leaves the deployed definitions as they are.
pub(super) async fn decide(app: &App, request: &mut DeployRequest) -> Vec<FieldError> {
    let mut networks = request.model["networks"].as_object().into_iter().flat_map(|it| it.values());
    let has_external = networks.any(|network| !network["external"].is_null());
    if request.only_secrets || !has_external {
        return vec![];
    }
    // If the model cannot be parsed, the node reports that together with all other errors.
    let Ok(ParsedCompose { project, .. }) = ParsedCompose::parse(&request.model) else {
        return vec![];
    };
    let existing = ExistingNetworks::find(app, &project).await;
    let view = app.backend.view();
    let mut warnings = vec![];
    for service in project.services.values() {
        // An init container gets the setting of its service.
        let Some(definition) = request.model["services"].get_mut(service.name.as_str()) else {
            continue;
        };
        let is_given = !definition["x-fizz"][KEY].is_null();
        let mut keys = vec![];
        for (key, attachment) in service.container.attachments() {
            let Some(network) = project.networks.get(key).filter(|it| it.external) else {
                continue;
            };
            let question = Question { view: &view, project: &project.name, service, network };
            let answer =
                if is_given { Answer::given(attachment) } else { question.answer(&existing) };
            match answer {
                Answer::Engine => keys.push(key),
                Answer::Mesh => {}
                Answer::MeshWithWarning(why) => {
                    let warning = FieldError::new(&["networks", key], why);
                    if !warnings.contains(&warning) {
                        warnings.push(warning);
                    }
                }
            }
            if !keys.contains(&key) {
                warnings.extend(ignored_settings(service, key, attachment));
            }
        }
        if !is_given && !keys.is_empty() {
            definition["x-fizz"][KEY] = json!(keys);
        }
    }
    warnings
}

/// Whether a service joins an external network in the engine.
struct Question<'a> {
    view: &'a NodeView,
    project: &'a ProjectName,
    service: &'a ServiceSpec,
    network: &'a NetworkSpec,
}

enum Answer {
    Engine,
    Mesh,
    MeshWithWarning(String),
}

impl Answer {
    fn given(attachment: &NetworkAttachment) -> Self {
        if attachment.is_in_engine() { Self::Engine } else { Self::Mesh }
    }
}

impl Question<'_> {
    fn answer(&self, existing: &ExistingNetworks) -> Answer {
        let name = &self.network.name;
        let was_in_engine = self.was_in_engine();
        if was_in_engine == Some(true) {
            return Answer::Engine;
        }
        if let Some(owner) = self.owner() {
            if self.view.state.uses_overlay(owner) {
                return Answer::Mesh;
            }
            return Answer::MeshWithWarning(format!(
                "`{name}` belongs to project `{owner}`, which is not in the mesh, so its containers can't be reached; \
                 run `fizz network migrate {owner}`"
            ));
        }
        let is_settled = was_in_engine.is_some() && self.view.state.uses_overlay(self.project);
        let why = if existing.joinable.contains(name) {
            match self.view.state.supports(ENGINE_NETWORKS) {
                Ok(()) if !is_settled => return Answer::Engine,
                Ok(()) => format!(
                    "containers do not join Docker's network `{name}`, as they were deployed without it; to join it, list \
                     it in each service's `x-fizz.{KEY}`, and otherwise set that to `[]`"
                ),
                Err(error) => format!("containers do not join Docker's network `{name}`: {error}"),
            }
        } else if existing.local.contains(name) {
            format!(
                "containers do not join Podman's network `{name}`, so they reach only Fizz's containers on it; that \
                 needs Docker"
            )
        } else if is_settled || self.is_used_by_others() {
            return Answer::Mesh;
        } else {
            format!(
                "no node and no project has a network `{name}`, so it becomes a new network of the mesh; check the name, \
                 or create it first with `docker network create {name}`"
            )
        };
        Answer::MeshWithWarning(why)
    }

    /// The decision of the deployed service, or else of the project's other services. `None` if none is on the network.
    fn was_in_engine(&self) -> Option<bool> {
        let deployed = self.view.projects.get(self.project)?;
        let decision = |service: &ServiceSpec| {
            let mut attachments = service.container.attachments();
            let (_, attachment) = attachments.find(|(key, _)| {
                deployed
                    .networks
                    .get(*key)
                    .is_some_and(|it| it.external && it.name == self.network.name)
            })?;
            Some(attachment.is_in_engine())
        };
        let own = deployed.services.get(&self.service.name).and_then(|it| decision(it));
        own.or_else(|| deployed.services.values().filter_map(|it| decision(it)).max())
    }

    /// The other projects' definitions of the network.
    fn definitions_of_others(&self) -> impl Iterator<Item = (&ProjectName, &NetworkSpec)> {
        let others = self.view.projects.iter().filter(|(name, _)| *name != self.project);
        let all = others.flat_map(|(name, it)| it.networks.values().map(move |it| (name, it)));
        all.filter(|(_, network)| network.name == self.network.name)
    }

    /// The project that creates the network.
    fn owner(&self) -> Option<&ProjectName> {
        self.definitions_of_others().find(|(_, network)| !network.external).map(|(name, _)| name)
    }

    fn is_used_by_others(&self) -> bool {
        self.definitions_of_others().next().is_some()
    }
}

/// A warning if a service has settings on a network of the mesh that only an engine's network has.
fn ignored_settings(
    service: &ServiceSpec,
    key: &str,
    attachment: &NetworkAttachment,
) -> Option<FieldError> {
    let settings = [
        ("driver_opts", !attachment.driver_options.is_empty()),
        ("gw_priority", attachment.gateway_priority.is_some()),
        ("interface_name", attachment.interface_name.is_some()),
        ("link_local_ips", !attachment.link_local.is_empty()),
        (
            "mac_address",
            attachment.mac_address.is_some() || service.container.mac_address.is_some(),
        ),
        ("priority", attachment.priority != 0),
    ];
    let set: Vec<&str> =
        settings.iter().filter(|(_, is_set)| *is_set).map(|(key, _)| *key).collect();
    if set.is_empty() {
        return None;
    }
    let message = format!(
        "is a network of the mesh, on which `{}` has no effect; remove it, or keep it for standalone nodes",
        set.join("`, `")
    );
    Some(FieldError::new(&["services", service.name.as_str(), "networks", key], message))
}

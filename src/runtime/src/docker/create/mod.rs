//! Converts the request for a container into the format of the engine.
//!
//! Every field of [`ContainerSpec`] is converted in this folder, or belongs to the layers above the runtime (stop
//! order, placement, health checks). Settings that the engine is too old for are refused.

mod endpoints;
mod mounts;
mod optional;
mod resources;
mod security;

use std::collections::BTreeMap;

use bollard::models::{
    ContainerCreateBody, HealthConfig, HostConfig, NetworkingConfig, PortBinding, PortMap,
    RestartPolicy, RestartPolicyNameEnum,
};

pub(super) use endpoints::{Endpoint, NetworkSettings, network_settings, networks};

use fizz_model::{
    Millis,
    spec::{CommandLine, ContainerSpec, NetworkMode, PortSpec, PublishedPorts},
};

use super::{
    connect::{ApiVersion, Engine},
    flavour::Flavour,
    log_config, podman,
};
use crate::{CreateContainer, RuntimeError, labels};
use optional::{non_empty_list, non_empty_map};

/// The first version of the API with annotations.
const ANNOTATIONS_API: ApiVersion = ApiVersion(1, 43);

/// The annotation by which containerd runs a container under the shim of the container with this id.
pub(super) const SHIM_GROUP: &str = "io.containerd.runc.v2.group";

/// The request to create a container, and the steps that follow it.
pub(super) struct CreationPlan {
    /// The body of the request.
    pub(super) body: ContainerCreateBody,
    /// All endpoints of the container.
    pub(super) endpoints: Vec<Endpoint>,
    /// The endpoints to add after the container is created, because older engines create only one.
    pub(super) additional: Vec<Endpoint>,
    /// The container's MAC address, for older engines. `bollard`, the Docker client crate, has no field for it.
    pub(super) mac_address: Option<String>,
}

/// A duration in whole seconds, rounded up.
pub(super) fn seconds(duration: Millis) -> i64 {
    i64::try_from(duration.0.div_ceil(1000)).unwrap_or(i64::MAX)
}

/// Converts the request for a container. `entrypoint` is that of the image. It is needed for a spec that clears the
/// image's command but keeps its entrypoint, because the engine keeps both or none.
pub(super) async fn plan(
    engine: &Engine,
    request: &CreateContainer,
    entrypoint: Vec<String>,
) -> Result<CreationPlan, RuntimeError> {
    let spec = &request.spec;
    let network = endpoints::network_settings(engine, request)?;
    let mut host = host_config(engine, request).await?;
    host.network_mode = Some(network.mode);
    host.links = network.links;
    mounts::set(&mut host, engine, request).await?;
    resources::set(&mut host, engine.flavour, &spec.resources);
    security::set(&mut host, engine.flavour, request).await?;
    let endpoints = network.initial.iter().chain(&network.additional).cloned().collect();
    let initial =
        network.initial.into_iter().map(|endpoint| (endpoint.network, endpoint.settings)).collect();
    let body = ContainerCreateBody {
        hostname: spec.hostname.clone(),
        domainname: spec.domain_name.clone(),
        user: spec.user.clone(),
        exposed_ports: request
            .network_namespace
            .is_none()
            .then(|| exposed_ports(spec))
            .transpose()?,
        tty: Some(spec.tty),
        open_stdin: Some(spec.stdin_open),
        // The standard input of a one-off container (`fizz run`) is closed when its only client detaches. That of a
        // service's container stays open.
        stdin_once: Some(spec.stdin_open && request.one_off),
        env: Some(match engine.flavour {
            Flavour::Docker => environment(&spec.environment),
            Flavour::Podman => podman::environment(environment(&spec.environment)),
        }),
        cmd: words(&spec.command),
        entrypoint: words(&spec.entrypoint)
            .map(|words| match engine.flavour {
                // Podman ignores an empty list. A list with an empty string clears the entrypoint.
                Flavour::Podman if words.is_empty() => vec![String::new()],
                Flavour::Docker | Flavour::Podman => words,
            })
            .or_else(|| clears_command(spec).then_some(entrypoint)),
        // Fizz runs the health checks itself, in the same way for every runtime.
        healthcheck: Some(HealthConfig {
            test: Some(vec!["NONE".to_owned()]),
            ..HealthConfig::default()
        }),
        image: Some(spec.image.clone()),
        working_dir: spec.working_dir.clone(),
        labels: Some(labels(request)),
        stop_signal: spec.stop_signal.clone(),
        stop_timeout: spec.stop_grace.map(seconds),
        host_config: Some(host),
        networking_config: Some(NetworkingConfig { endpoints_config: Some(initial) }),
        ..ContainerCreateBody::default()
    };
    Ok(CreationPlan {
        body,
        endpoints,
        additional: network.additional,
        mac_address: network.mac_address,
    })
}

/// Whether a spec clears the image's command but keeps its entrypoint.
pub(super) fn clears_command(spec: &ContainerSpec) -> bool {
    spec.entrypoint == CommandLine::Image && spec.command == CommandLine::Words(Vec::new())
}

/// A container's annotations. It shares the shim of its pause container, as the containers of a Kubernetes pod do: a
/// shim takes several megabytes, and collects its garbage twice a minute.
fn annotations(engine: &Engine, spec: &ContainerSpec) -> BTreeMap<String, String> {
    let mut annotations = spec.annotations.clone();
    if let NetworkMode::Container(pause) = &spec.network
        && spec.labels.get(labels::SANDBOX) == Some(pause)
        && spec.oci_runtime.is_none()
        && engine.api >= ANNOTATIONS_API
    {
        annotations.entry(SHIM_GROUP.to_owned()).or_insert_with(|| pause.clone());
    }
    annotations
}

async fn host_config(
    engine: &Engine,
    request: &CreateContainer,
) -> Result<HostConfig, RuntimeError> {
    let spec = &request.spec;
    if !spec.annotations.is_empty() {
        engine.require("`annotations`", ANNOTATIONS_API, "24.0")?;
    }
    let gateway = match engine.flavour {
        // Docker itself replaces `host-gateway` by an address.
        Flavour::Docker => None,
        Flavour::Podman => podman::host_gateway(engine, request).await?,
    };
    let extra_hosts = spec.extra_hosts.iter().map(|(name, address)| {
        format!("{name}:{}", podman::extra_host(address, gateway.as_deref()))
    });
    Ok(HostConfig {
        // Fizz restarts containers itself, so that restarts agree with placement and updates.
        restart_policy: Some(RestartPolicy {
            name: Some(RestartPolicyNameEnum::NO),
            maximum_retry_count: None,
        }),
        annotations: non_empty_map(annotations(engine, spec)),
        init: spec.init,
        runtime: spec.oci_runtime.clone(),
        dns: non_empty_list(&spec.dns),
        dns_options: non_empty_list(&spec.dns_options),
        dns_search: non_empty_list(&spec.dns_search),
        extra_hosts: Some(extra_hosts.collect()),
        group_add: non_empty_list(&spec.group_add),
        log_config: log_config::for_container(engine, request).await,
        // The creator of the network namespace publishes the ports.
        port_bindings: request
            .network_namespace
            .is_none()
            .then(|| port_bindings(engine.flavour, request)),
        storage_opt: non_empty_map(spec.storage_options.clone()),
        ..HostConfig::default()
    })
}

fn words(line: &CommandLine) -> Option<Vec<String>> {
    match line {
        CommandLine::Image => None,
        CommandLine::Words(words) => Some(words.clone()),
    }
}

/// The environment in the engine's format: `NAME=value`, or only `NAME` to remove a variable of the image.
fn environment(variables: &BTreeMap<String, Option<String>>) -> Vec<String> {
    variables
        .iter()
        .map(|(name, value)| match value {
            Some(value) => format!("{name}={value}"),
            None => name.clone(),
        })
        .collect()
}

/// The labels of a container. Fizz's labels override others of the same name, because they identify the container.
fn labels<T: FromIterator<(String, String)>>(request: &CreateContainer) -> T {
    request.spec.labels.clone().into_iter().chain(request.fizz_labels()).collect()
}

fn port_key(port: &PortSpec) -> String {
    format!("{}/{}", port.target, port.protocol.name())
}

fn port_bindings(flavour: Flavour, request: &CreateContainer) -> PortMap {
    let mut bindings = PortMap::new();
    for port in &request.spec.ports {
        let published = match (flavour, port.published) {
            (Flavour::Podman, PublishedPorts::Range(first, last)) => {
                podman::select_port(port, first, last, request.slot.0)
            }
            (Flavour::Docker | Flavour::Podman, published) => published,
        };
        let host_port = match published {
            PublishedPorts::Any => String::new(),
            PublishedPorts::One(port) => port.to_string(),
            PublishedPorts::Range(first, last) => format!("{first}-{last}"),
        };
        let binding = PortBinding {
            host_ip: port.host_ip.map(|address| address.to_string()),
            host_port: Some(host_port),
        };
        bindings.entry(port_key(port)).or_default().get_or_insert_default().push(binding);
    }
    bindings
}

/// All exposed ports. Ranges are expanded, because the engine accepts only single ports.
fn exposed_ports(spec: &ContainerSpec) -> Result<Vec<String>, RuntimeError> {
    let mut ports: Vec<String> = spec.ports.iter().map(port_key).collect();
    for text in &spec.expose {
        let (range, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let (Ok(first), Ok(last)) = (first.parse::<u16>(), last.parse::<u16>()) else {
            return Err(RuntimeError::Failed {
                operation: format!("expose port {text}"),
                why: "invalid port; write `8080`, `8080-8090` or `8080/udp`".to_owned(),
            });
        };
        ports.extend((first..=last).map(|port| format!("{port}/{protocol}")));
    }
    ports.sort();
    ports.dedup();
    Ok(ports)
}

#[cfg(test)]
mod tests {
    use fizz_model::spec::Protocol;

    use super::*;

    #[test]
    fn a_range_of_exposed_ports_is_expanded_without_duplicates() {
        let port = PortSpec {
            target: 81,
            published: PublishedPorts::Any,
            host_ip: None,
            protocol: Protocol::Tcp,
            host_mode: false,
            name: None,
            app_protocol: None,
        };
        let expose = vec!["80-82".to_owned(), "53/udp".to_owned()];
        let mut spec = ContainerSpec { ports: vec![port], expose, ..ContainerSpec::default() };
        assert_eq!(exposed_ports(&spec).unwrap(), ["53/udp", "80/tcp", "81/tcp", "82/tcp"]);
        spec.expose = vec!["http".to_owned()];
        assert!(exposed_ports(&spec).is_err());
    }

    #[test]
    fn a_variable_without_a_value_has_only_its_name() {
        let variables = [("A".to_owned(), Some("1=2".to_owned())), ("B".to_owned(), None)];
        assert_eq!(environment(&variables.into()), ["A=1=2", "B"]);
    }

    #[test]
    fn a_grace_period_is_rounded_up() {
        assert_eq!(seconds(Millis(1)), 1);
        assert_eq!(seconds(Millis(2000)), 2);
    }
}

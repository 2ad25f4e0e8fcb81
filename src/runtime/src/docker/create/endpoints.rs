//! The networks of a container, with its settings in each.
//!
//! Engines before 25.0 (API 1.44) connect a container to one network when they create it. It is connected to the others
//! after that, before it starts. These engines support one MAC address, which is for the first network.

use bollard::models::{EndpointIpamConfig, EndpointSettings};
use fizz_model::spec::NetworkMode;

use super::super::{
    connect::{ApiVersion, Engine},
    flavour::Flavour,
    podman,
};
use crate::{CreateContainer, ResolvedNetwork, RuntimeError};

/// The first API version that supports several networks at creation, and a MAC address in each.
const MULTIPLE_NETWORKS_API: ApiVersion = ApiVersion(1, 44);

/// Whether the engine connects a container to all its networks when it creates the container.
fn supports_multiple_networks(engine: &Engine) -> bool {
    match engine.flavour {
        Flavour::Docker => engine.api >= MULTIPLE_NETWORKS_API,
        Flavour::Podman => true,
    }
}

/// A container's endpoint in a network.
#[derive(Clone, Debug)]
pub(in super::super) struct Endpoint {
    /// The network's name.
    pub(in super::super) network: String,
    /// The container's settings in it.
    pub(in super::super) settings: EndpointSettings,
}

/// The network settings of the request to create a container.
pub(in super::super) struct NetworkSettings {
    /// The value of `HostConfig.NetworkMode`.
    pub(in super::super) mode: String,
    /// The endpoints that are part of the request.
    pub(in super::super) initial: Vec<Endpoint>,
    /// The endpoints that are added after the container is created.
    pub(in super::super) additional: Vec<Endpoint>,
    /// The links in the default bridge. In other networks, links are part of the endpoint.
    pub(in super::super) links: Option<Vec<String>>,
    /// The container's MAC address, for engines without MAC addresses in endpoints.
    pub(in super::super) mac_address: Option<String>,
}

pub(in super::super) fn network_settings(
    engine: &Engine,
    request: &CreateContainer,
) -> Result<NetworkSettings, RuntimeError> {
    if let Some(path) = &request.network_namespace {
        return joined_namespace(engine, &path.display().to_string());
    }
    let mut mac_address = request.spec.mac_address.clone();
    let mode = match &request.spec.network {
        NetworkMode::Networks(_) => return project_networks(engine, request, mac_address),
        NetworkMode::None => "none".to_owned(),
        NetworkMode::Host => "host".to_owned(),
        NetworkMode::Bridge => "bridge".to_owned(),
        NetworkMode::Named(name) => name.clone(),
        NetworkMode::Container(name) => format!("container:{name}"),
        NetworkMode::Service(service) => {
            format!("container:{}", super::security::service_container(request, service)?)
        }
    };
    let links = links(request)?;
    let is_default_bridge = request.spec.network == NetworkMode::Bridge;
    let endpoint_links = (!is_default_bridge && !links.is_empty()).then(|| links.clone());
    let mut initial = Vec::new();
    let endpoint_mac_address =
        if supports_multiple_networks(engine) { mac_address.take() } else { None };
    if endpoint_mac_address.is_some() || endpoint_links.is_some() {
        let settings = EndpointSettings {
            mac_address: endpoint_mac_address,
            links: endpoint_links,
            ..EndpointSettings::default()
        };
        let network = match engine.flavour {
            Flavour::Podman if is_default_bridge => podman::DEFAULT_NETWORK.to_owned(),
            Flavour::Docker | Flavour::Podman => mode.clone(),
        };
        initial.push(Endpoint { network, settings });
    }
    let links = (is_default_bridge && !links.is_empty()).then_some(links);
    Ok(NetworkSettings { mode, initial, additional: Vec::new(), links, mac_address })
}

/// All networks that a container joins, with its settings in each.
pub(in super::super) fn networks(
    engine: &Engine,
    request: &CreateContainer,
) -> Result<Vec<Endpoint>, RuntimeError> {
    let settings = network_settings(engine, request)?;
    let endpoints: Vec<Endpoint> =
        settings.initial.into_iter().chain(settings.additional).collect();
    let network = match (&request.spec.network, engine.flavour) {
        (NetworkMode::Bridge, Flavour::Podman) => podman::DEFAULT_NETWORK,
        (NetworkMode::Bridge | NetworkMode::Named(_), _) => &settings.mode,
        _ => return Ok(endpoints),
    };
    // The network is selected by the mode alone, if the container has no settings in it.
    let default = Endpoint { network: network.to_owned(), settings: EndpointSettings::default() };
    Ok(if endpoints.is_empty() { vec![default] } else { endpoints })
}

/// The settings for a container in a network namespace that the caller has created.
fn joined_namespace(engine: &Engine, path: &str) -> Result<NetworkSettings, RuntimeError> {
    match engine.flavour {
        Flavour::Podman => Ok(NetworkSettings {
            mode: format!("ns:{path}"),
            initial: Vec::new(),
            additional: Vec::new(),
            links: None,
            mac_address: None,
        }),
        Flavour::Docker => Err(RuntimeError::Unsupported(format!(
            "Docker can't start a container in an existing network namespace ({path}); use `network_mode: \
             container:NAME` to join a container that holds one"
        ))),
    }
}

fn project_networks(
    engine: &Engine,
    request: &CreateContainer,
    mut mac_address: Option<String>,
) -> Result<NetworkSettings, RuntimeError> {
    let links = links(request)?;
    let mut endpoints = Vec::new();
    for (index, network) in request.networks.iter().enumerate() {
        let mut settings = endpoint_settings(engine, network)?;
        if !links.is_empty() {
            settings.links = Some(links.clone());
        }
        if supports_multiple_networks(engine) {
            if index == 0 && settings.mac_address.is_none() {
                settings.mac_address = mac_address.take();
            }
        } else if index == 0 {
            mac_address = settings.mac_address.take().or(mac_address);
        } else if settings.mac_address.is_some() {
            let feature = format!("`mac_address` in the additional network `{}`", network.name);
            engine.require(&feature, MULTIPLE_NETWORKS_API, "25.0")?;
        }
        endpoints.push(Endpoint { network: network.name.clone(), settings });
    }
    let mode = endpoints.first().map_or_else(|| "none".to_owned(), |first| first.network.clone());
    let initial_count =
        if supports_multiple_networks(engine) { endpoints.len() } else { endpoints.len().min(1) };
    let additional = endpoints.split_off(initial_count);
    Ok(NetworkSettings { mode, initial: endpoints, additional, links: None, mac_address })
}

fn endpoint_settings(
    engine: &Engine,
    network: &ResolvedNetwork,
) -> Result<EndpointSettings, RuntimeError> {
    let attachment = &network.attachment;
    let mut driver_options = attachment.driver_options.clone();
    if let Some(name) = &attachment.interface_name {
        engine.require("`interface_name`", ApiVersion(1, 49), "28.1")?;
        driver_options
            .entry("com.docker.network.endpoint.ifname".to_owned())
            .or_insert_with(|| name.clone());
    }
    if attachment.gateway_priority.is_some_and(|priority| priority.0 != 0) {
        engine.require("`gw_priority`", ApiVersion(1, 48), "28.0")?;
    }
    let text = |address: &std::net::IpAddr| address.to_string();
    let link_local: Vec<String> = attachment.link_local.iter().map(text).collect();
    let has_fixed_address =
        attachment.ipv4.is_some() || attachment.ipv6.is_some() || !link_local.is_empty();
    Ok(EndpointSettings {
        ipam_config: has_fixed_address.then(|| EndpointIpamConfig {
            ipv4_address: attachment.ipv4.as_ref().map(text),
            ipv6_address: attachment.ipv6.as_ref().map(text),
            link_local_ips: (!link_local.is_empty()).then_some(link_local),
        }),
        aliases: super::non_empty_list(&attachment.aliases),
        mac_address: attachment.mac_address.clone(),
        driver_opts: super::non_empty_map(driver_options),
        gw_priority: attachment.gateway_priority.map(|priority| priority.0).filter(|n| *n != 0),
        ..EndpointSettings::default()
    })
}

/// The links of a container: `container:alias`.
fn links(request: &CreateContainer) -> Result<Vec<String>, RuntimeError> {
    let mut links = Vec::new();
    for (service, alias) in &request.spec.links {
        let containers = request.links.get(service).filter(|containers| !containers.is_empty());
        let containers = containers.ok_or_else(|| RuntimeError::NotFound {
            kind: "linked service's container",
            name: service.to_string(),
        })?;
        links.extend(containers.iter().map(|name| format!("{name}:{alias}")));
    }
    let external = request.spec.external_links.iter();
    links.extend(external.map(|(container, alias)| format!("{container}:{alias}")));
    Ok(links)
}

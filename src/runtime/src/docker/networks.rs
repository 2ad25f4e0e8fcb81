//! Creates, compares, lists and removes the networks of the engine.

use std::{collections::BTreeMap, net::IpAddr, time::Duration};

use bollard::{
    models::{
        ContainerSummary, ContainerSummaryStateEnum, Ipam, IpamConfig, NetworkCreateRequest,
        NetworkInspect,
    },
    query_parameters::ListNetworksOptions,
};
use fizz_model::spec::{IpamPool, NetworkSpec};
use ipnet::IpNet;
use tokio::time::{Instant, sleep};
use tracing::warn;

use super::{
    compose,
    connect::{ApiVersion, CHANGE_TIMEOUT, Engine, QUERY_TIMEOUT},
    errors::{CallError, error_context},
    flavour::Flavour,
    listing::list_containers,
};
use crate::{RuntimeError, labels};

/// The label with the driver options of a network's spec. The engine adds further options, which do not count as
/// differences.
const OPTIONS_LABEL: &str = "fizz.network-options";

/// The interval between attempts to remove a network whose last containers are being removed.
const REMOVAL_RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The longest time for which the engine may count containers that it has removed. After a crash, it may count them
/// until it is restarted.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) async fn ensure(
    engine: &Engine,
    spec: &NetworkSpec,
    labels: &BTreeMap<String, String>,
) -> Result<(), RuntimeError> {
    remove_duplicates(engine, spec, labels).await?;
    let existing = match find(engine, &spec.name).await? {
        Some(existing) => existing,
        None if spec.external => {
            return Err(RuntimeError::NotFound {
                kind: "external network",
                name: spec.name.clone(),
            });
        }
        None => {
            let created = create(engine, spec, labels).await;
            let deduplicated = remove_duplicates(engine, spec, labels).await;
            let Err(error) = created else { return deduplicated };
            // The engine may have completed an earlier request in the meantime.
            find(engine, &spec.name).await.ok().flatten().ok_or(error)?
        }
    };
    if spec.external {
        return Ok(());
    }
    // The network that Docker Compose has created for a project of the same name is used as it is, as the containers
    // that Fizz replaces could not be started again without it.
    let existing_project = existing
        .labels
        .as_ref()
        .and_then(|label| label.get(labels::PROJECT).or_else(|| label.get(compose::PROJECT_LABEL)));
    if existing_project != labels.get(labels::PROJECT) {
        return Err(RuntimeError::Conflict(format!(
            "network {} already exists and belongs to {}; remove it, rename this network, or declare it `external: true`",
            spec.name,
            existing_project
                .map_or_else(|| "no known project".to_owned(), |name| format!("project {name}")),
        )));
    }
    let differences = differences(engine.flavour, spec, &existing);
    if differences.is_empty() {
        return Ok(());
    }
    let containers = containers_in(engine, &spec.name).await;
    let containers = containers.map_err(|error| {
        engine.error(error, error_context("list containers of", "network", &spec.name))
    })?;
    if !containers.is_empty() {
        return Err(RuntimeError::Conflict(format!(
            "network {} has to be recreated ({}), but is in use by {}; remove them first, for example with `fizz down`",
            spec.name,
            differences.join("; "),
            containers.join(", "),
        )));
    }
    remove(engine, &spec.name).await?;
    create(engine, spec, labels).await
}

async fn find(engine: &Engine, name: &str) -> Result<Option<NetworkInspect>, RuntimeError> {
    match engine.with_timeout(QUERY_TIMEOUT, engine.client.inspect_network(name, None)).await {
        // The engine also accepts the first characters of a network's id as its name.
        Ok(found) => Ok((found.name.as_deref() == Some(name)).then_some(found)),
        Err(error) if error.is_missing() => Ok(None),
        Err(error) => Err(engine.error(error, error_context("inspect", "network", name))),
    }
}

/// Removes all but one of a project's networks with the same name. Engines before 25.0 create such duplicates if a
/// daemon is killed while it creates a network, and the next daemon creates it again before the engine has completed
/// the first request.
async fn remove_duplicates(
    engine: &Engine,
    spec: &NetworkSpec,
    labels: &BTreeMap<String, String>,
) -> Result<(), RuntimeError> {
    if spec.external {
        return Ok(());
    }
    let Some(project) = labels.get(labels::PROJECT) else { return Ok(()) };
    let to_runtime_error =
        |error| engine.error(error, error_context("list", "networks named", &spec.name));
    let filter = vec![format!("{}={project}", labels::PROJECT)];
    let options = ListNetworksOptions { filters: Some([("label".to_owned(), filter)].into()) };
    let listed =
        engine.with_timeout(QUERY_TIMEOUT, engine.client.list_networks(Some(options))).await;
    let duplicates = listed.map_err(to_runtime_error)?.into_iter();
    let duplicates = duplicates.filter(|network| network.name.as_deref() == Some(&spec.name));
    let mut duplicates: Vec<(String, String)> = duplicates
        .filter_map(|network| Some((network.created.unwrap_or_default(), network.id?)))
        .collect();
    if duplicates.len() < 2 {
        return Ok(());
    }
    // The oldest one is kept, unless only a newer one has containers.
    duplicates.sort();
    let mut is_used = Vec::new();
    for (_, id) in &duplicates {
        is_used.push(!containers_in(engine, id).await.map_err(to_runtime_error)?.is_empty());
    }
    let kept_index = is_used.iter().position(|is_used| *is_used).unwrap_or(0);
    for (index, (_, id)) in duplicates.iter().enumerate() {
        if index != kept_index && !is_used[index] {
            remove(engine, id).await?;
        }
    }
    Ok(())
}

async fn create(
    engine: &Engine,
    spec: &NetworkSpec,
    labels: &BTreeMap<String, String>,
) -> Result<(), RuntimeError> {
    if spec.enable_ipv4 == Some(false) {
        engine.require("`enable_ipv4: false`", ApiVersion(1, 48), "28.0")?;
    }
    if engine.flavour == Flavour::Podman
        && spec.ipam.pools.iter().any(|pool| !pool.reserved.is_empty())
    {
        return Err(RuntimeError::Unsupported(format!(
            "Podman {} can't reserve `ipam.config.aux_addresses` of network {}; remove them, or set an `ip_range` that \
             excludes them",
            engine.version, spec.name
        )));
    }
    let options = options_label(engine.flavour, spec);
    let all_labels =
        spec.labels.iter().chain(labels).map(|(name, value)| (name.clone(), value.clone()));
    let all_labels = all_labels.chain([(OPTIONS_LABEL.to_owned(), options)]);
    let pools = &spec.ipam.pools;
    let request = NetworkCreateRequest {
        name: spec.name.clone(),
        driver: Some(driver(spec).to_owned()),
        internal: Some(spec.internal),
        attachable: Some(spec.attachable),
        enable_ipv4: spec.enable_ipv4,
        enable_ipv6: Some(spec.enable_ipv6.unwrap_or(false)),
        options: Some(spec.driver_options.clone().into_iter().collect()),
        ipam: Some(Ipam {
            driver: Some(ipam_driver(spec).to_owned()),
            config: (!pools.is_empty()).then(|| pools.iter().map(ipam_config).collect()),
            options: (!spec.ipam.options.is_empty())
                .then(|| spec.ipam.options.clone().into_iter().collect()),
        }),
        labels: Some(all_labels.collect()),
        ..NetworkCreateRequest::default()
    };
    // Engines before 25.0 create a second network of the same name unless this is set.
    let body = serde_json::to_value(&request).map(|mut body| {
        body["CheckDuplicate"] = true.into();
        body.to_string().into_bytes()
    });
    let body = body.map_err(|error| {
        engine.error(
            CallError::failed(error.to_string()),
            error_context("create", "network", &spec.name),
        )
    })?;
    let client = engine.client_with(String::new(), Some(body));
    let created = engine.with_timeout(CHANGE_TIMEOUT, client.create_network(request)).await;
    let created = created
        .map_err(|error| engine.error(error, error_context("create", "network", &spec.name)))?;
    if !created.warning.is_empty() {
        // Podman reports options that it ignores in this way.
        let network = &spec.name;
        let warning = &created.warning;
        warn!(network, warning, "created the network, but some settings were not applied");
    }
    Ok(())
}

/// The value of [`OPTIONS_LABEL`]. For Docker it has only names, as Docker reports the values together with further
/// options. For Podman it has names and values, as Podman renames some options, and does not report address ranges.
fn options_label(flavour: Flavour, spec: &NetworkSpec) -> String {
    let options = spec.driver_options.iter();
    match flavour {
        Flavour::Docker => options.map(|(name, _)| name.clone()).collect::<Vec<_>>().join(","),
        Flavour::Podman => {
            let options = options.map(|(name, value)| format!("{name}={value}"));
            let ranges = spec.ipam.pools.iter().filter_map(|pool| pool.ip_range.as_ref());
            options
                .chain(ranges.map(|range| format!("ip_range={range}")))
                .collect::<Vec<_>>()
                .join(",")
        }
    }
}

fn driver(spec: &NetworkSpec) -> &str {
    spec.driver.as_deref().unwrap_or("bridge")
}

fn ipam_driver(spec: &NetworkSpec) -> &str {
    spec.ipam.driver.as_deref().unwrap_or("default")
}

fn ipam_config(pool: &IpamPool) -> IpamConfig {
    let reserved = &pool.reserved;
    IpamConfig {
        subnet: pool.subnet.clone(),
        gateway: pool.gateway.clone(),
        ip_range: pool.ip_range.clone(),
        auxiliary_addresses: (!reserved.is_empty()).then(|| reserved.clone().into_iter().collect()),
    }
}

/// The differences between an existing network and its spec, as text for the user. Settings that the spec does not have
/// are not compared.
fn differences(flavour: Flavour, spec: &NetworkSpec, existing: &NetworkInspect) -> Vec<String> {
    let mut differences = Vec::new();
    let mut compare = |setting: &str, desired: &str, actual: &str| {
        if desired != actual {
            differences.push(format!("{setting} is `{actual}`, expected `{desired}`"));
        }
    };
    let bool_text = |value: Option<bool>| value.unwrap_or(false).to_string();
    compare("driver", driver(spec), existing.driver.as_deref().unwrap_or("bridge"));
    compare("internal", &spec.internal.to_string(), &bool_text(existing.internal));
    let is_of_fizz =
        existing.labels.as_ref().is_none_or(|all| !all.contains_key(compose::PROJECT_LABEL));
    match flavour {
        Flavour::Docker if is_of_fizz => {
            compare("attachable", &spec.attachable.to_string(), &bool_text(existing.attachable));
        }
        // All networks of Compose 1 and of Podman are attachable, and Podman does not report that.
        Flavour::Docker | Flavour::Podman => {}
    }
    compare("enable_ipv6", &bool_text(spec.enable_ipv6), &bool_text(existing.enable_ipv6));
    if let Some(desired) = spec.enable_ipv4 {
        compare(
            "enable_ipv4",
            &desired.to_string(),
            &existing.enable_ipv4.unwrap_or(true).to_string(),
        );
    }
    let ipam = existing.ipam.clone().unwrap_or_default();
    compare("ipam.driver", ipam_driver(spec), ipam.driver.as_deref().unwrap_or("default"));
    let actual = existing.options.clone().unwrap_or_default();
    let label = existing.labels.as_ref().and_then(|labels| labels.get(OPTIONS_LABEL));
    let label = label.map(String::as_str).unwrap_or_default();
    match flavour {
        Flavour::Docker => {
            let names = spec.driver_options.keys().map(String::as_str);
            for name in names.chain(label.split(',').filter(|name| !name.is_empty())) {
                let value = |all: Option<&String>| all.map_or("not set".to_owned(), String::clone);
                let desired = spec.driver_options.get(name);
                let actual = actual.get(name);
                compare(&format!("driver_opts.{name}"), &value(desired), &value(actual));
            }
        }
        Flavour::Podman => {
            compare("driver_opts and ip_range", &options_label(flavour, spec), label);
        }
    }
    let actual = ipam.options.unwrap_or_default();
    for (name, desired) in &spec.ipam.options {
        compare(
            &format!("ipam.options.{name}"),
            desired,
            actual.get(name).map_or("not set", String::as_str),
        );
    }
    let pools = ipam.config.unwrap_or_default();
    for desired in &spec.ipam.pools {
        if !is_unused(spec, desired)
            && !pools.iter().any(|pool| matches_pool(flavour, desired, pool))
        {
            let subnet = desired.subnet.as_deref().unwrap_or("any");
            differences.push(format!("ipam has no matching subnet `{subnet}`"));
        }
    }
    differences.sort();
    differences.dedup();
    differences
}

/// Whether an existing pool matches its spec. The engine may write addresses differently: `FD00::/64` becomes
/// `fd00::/64`.
fn matches_pool(flavour: Flavour, desired: &IpamPool, actual: &IpamConfig) -> bool {
    let is_equal = |desired: &Option<String>, actual: &Option<String>| {
        desired
            .as_deref()
            .is_none_or(|text| canonical(text) == canonical(actual.as_deref().unwrap_or("")))
    };
    let reserved = actual.auxiliary_addresses.clone().unwrap_or_default();
    let reserved = reserved.into_iter().map(|(name, address)| (name, canonical(&address)));
    let desired_reserved =
        desired.reserved.iter().map(|(name, address)| (name.clone(), canonical(address)));
    is_equal(&desired.subnet, &actual.subnet)
        && is_equal(&desired.gateway, &actual.gateway)
        && (flavour == Flavour::Podman
            || canonical(desired.ip_range.as_deref().unwrap_or(""))
                == canonical(actual.ip_range.as_deref().unwrap_or("")))
        && desired_reserved.collect::<BTreeMap<_, _>>() == reserved.collect()
}

/// The canonical form of an address or a network. Other text is returned unchanged.
fn canonical(text: &str) -> String {
    let network = text.parse::<IpNet>().map(|network| network.trunc().to_string());
    network
        .or_else(|_| text.parse::<IpAddr>().map(|address| address.to_string()))
        .unwrap_or(text.to_owned())
}

/// Whether a pool is for IPv6 and the network has no IPv6. Docker 29 does not report such pools.
fn is_unused(spec: &NetworkSpec, pool: &IpamPool) -> bool {
    let subnet = pool.subnet.as_deref().and_then(|text| text.parse::<IpNet>().ok());
    spec.enable_ipv6 != Some(true) && matches!(subnet, Some(IpNet::V6(_)))
}

/// The names of the containers in a network, including stopped ones, which could not start without it. Containers that
/// are being removed are left out.
async fn containers_in(engine: &Engine, name: &str) -> Result<Vec<String>, CallError> {
    let listed = list_containers(engine, Some(("network", name))).await?;
    let remaining = listed.into_iter().filter(|container| !is_being_removed(container));
    let names = remaining.filter_map(|container| container.names?.into_iter().next());
    Ok(names.map(|name| name.trim_start_matches('/').to_owned()).collect())
}

fn is_being_removed(container: &ContainerSummary) -> bool {
    use ContainerSummaryStateEnum::{DEAD, REMOVING};
    matches!(container.state, Some(REMOVING | DEAD))
}

/// Removes a network without containers. The engine counts containers for a while after it has removed them; under
/// load, this takes seconds.
pub(super) async fn remove(engine: &Engine, name: &str) -> Result<(), RuntimeError> {
    let to_runtime_error = |error| engine.error(error, error_context("remove", "network", name));
    let deadline = Instant::now() + REMOVAL_TIMEOUT;
    loop {
        let message =
            match engine.with_timeout(CHANGE_TIMEOUT, engine.client.remove_network(name)).await {
                Ok(()) => return Ok(()),
                Err(error) if error.is_missing() => return Ok(()),
                // The engine has no HTTP status for this error.
                Err(CallError::Failed { message, .. })
                    if message.contains("has active endpoints")
                        || message.contains("has associated containers") =>
                {
                    message
                }
                Err(error) => return Err(to_runtime_error(error)),
            };
        if !containers_in(engine, name).await.map_err(to_runtime_error)?.is_empty() {
            return Err(RuntimeError::Conflict(format!(
                "{message}; stop the containers in network {name} first"
            )));
        }
        if Instant::now() > deadline {
            return Err(RuntimeError::Conflict(format!(
                "{message}, but the engine lists no container in network {name}: restart the engine, then remove the network"
            )));
        }
        sleep(REMOVAL_RETRY_INTERVAL).await;
    }
}

pub(super) async fn list(
    engine: &Engine,
    label: &str,
    value: &str,
) -> Result<Vec<String>, RuntimeError> {
    let filter = vec![format!("{label}={value}")];
    let options = ListNetworksOptions { filters: Some([("label".to_owned(), filter)].into()) };
    let listed =
        engine.with_timeout(QUERY_TIMEOUT, engine.client.list_networks(Some(options))).await;
    let listed = listed.map_err(|error| {
        engine.error(error, error_context("list", "networks with label", label))
    })?;
    let mut names: Vec<String> = listed.into_iter().filter_map(|network| network.name).collect();
    names.sort();
    Ok(names)
}

/// The subnets of all networks, each with the network's name.
pub(super) async fn subnets(engine: &Engine) -> Result<Vec<(String, String)>, RuntimeError> {
    let listed = engine.with_timeout(QUERY_TIMEOUT, engine.client.list_networks(None)).await;
    let listed = listed
        .map_err(|error| engine.error(error, error_context("list", "networks of", "the node")))?;
    let subnets = listed.into_iter().flat_map(|network| {
        let name = network.name.unwrap_or_default();
        let pools = network.ipam.and_then(|ipam| ipam.config).unwrap_or_default();
        pools.into_iter().filter_map(move |pool| Some((name.clone(), pool.subnet?)))
    });
    Ok(subnets.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn existing() -> NetworkInspect {
        NetworkInspect {
            driver: Some("bridge".into()),
            options: Some(
                [
                    ("com.docker.network.driver.mtu".to_owned(), "1400".to_owned()),
                    ("engine".to_owned(), "own".to_owned()),
                ]
                .into(),
            ),
            labels: Some(
                [(OPTIONS_LABEL.to_owned(), "com.docker.network.driver.mtu".to_owned())].into(),
            ),
            ipam: Some(Ipam {
                driver: Some("default".into()),
                config: Some(vec![IpamConfig {
                    subnet: Some("10.9.0.0/24".into()),
                    gateway: Some("10.9.0.1".into()),
                    ..IpamConfig::default()
                }]),
                options: None,
            }),
            ..NetworkInspect::default()
        }
    }

    #[test]
    fn settings_that_the_spec_does_not_have_are_not_compared() {
        let mtu = ("com.docker.network.driver.mtu".to_owned(), "1400".to_owned());
        let mut spec = NetworkSpec { driver_options: [mtu].into(), ..NetworkSpec::default() };
        assert_eq!(differences(Flavour::Docker, &spec, &existing()), Vec::<String>::new());
        spec.ipam.pools =
            vec![IpamPool { subnet: Some("10.9.0.0/24".into()), ..IpamPool::default() }];
        assert_eq!(differences(Flavour::Docker, &spec, &existing()), Vec::<String>::new());
    }

    #[test]
    fn a_subnet_is_the_same_however_it_is_written() {
        let pool = |subnet: &str| IpamPool { subnet: Some(subnet.into()), ..IpamPool::default() };
        let mut spec = NetworkSpec { enable_ipv6: Some(true), ..NetworkSpec::default() };
        spec.ipam.pools = vec![pool("10.9.0.7/24"), pool("FD00:0::/64")];
        let mut actual = existing();
        actual.enable_ipv6 = Some(true);
        actual.options = None;
        actual.labels = None;
        let second = IpamConfig { subnet: Some("fd00::/64".into()), ..IpamConfig::default() };
        actual.ipam.as_mut().unwrap().config.as_mut().unwrap().push(second);
        assert_eq!(differences(Flavour::Docker, &spec, &actual), Vec::<String>::new());
        spec.ipam.pools[1] = pool("fd01::/64");
        assert_eq!(differences(Flavour::Docker, &spec, &actual).len(), 1);
        // Without IPv6, Docker 29 does not show its pools.
        spec.enable_ipv6 = None;
        actual.enable_ipv6 = Some(false);
        assert_eq!(differences(Flavour::Docker, &spec, &actual), Vec::<String>::new());
    }

    #[test]
    fn each_changed_setting_is_a_difference() {
        let spec = NetworkSpec {
            internal: true,
            attachable: true,
            enable_ipv6: Some(true),
            driver: Some("macvlan".into()),
            ipam: fizz_model::spec::IpamSpec {
                pools: vec![IpamPool { subnet: Some("10.8.0.0/24".into()), ..IpamPool::default() }],
                ..Default::default()
            },
            ..NetworkSpec::default()
        };
        let differences = differences(Flavour::Docker, &spec, &existing()).join("\n");
        for text in
            ["driver is", "internal", "attachable", "enable_ipv6", "driver_opts.com", "10.8.0.0/24"]
        {
            assert!(differences.contains(text), "{text} in {differences}");
        }
        assert!(!differences.contains("engine"), "{differences}");
    }
}

//! Gives a container on Docker the [default rotation](crate::log_rotation) of its log.
//!
//! Docker's API does not report the engine's own log options, which may come from a file or from flags. It only copies
//! them into each new container. So a temporary container is created, but not started, to read them.

use bollard::{
    models::{ContainerCreateBody, HostConfig, HostConfigLogConfig},
    query_parameters::{CreateContainerOptions, RemoveContainerOptions},
};
use tracing::debug;

use super::{
    connect::{CHANGE_TIMEOUT, Engine, QUERY_TIMEOUT},
    errors::CallError,
    flavour::Flavour,
};
use crate::{CreateContainer, log_rotation};

const JSON_FILE: &str = "json-file";
const MAX_SIZE: &str = "max-size";
const MAX_FILE: &str = "max-file";

/// The value of `max-size` that turns rotation off. Docker documents it, but refuses it.
const UNLIMITED: &str = "-1";

/// A petabyte.
const UNREACHABLE_SIZE: &str = "1p";

/// The log configuration for a new container.
pub(super) async fn for_container(
    engine: &Engine,
    request: &CreateContainer,
) -> Option<HostConfigLogConfig> {
    let own = request.spec.logging.as_ref().map(|logging| HostConfigLogConfig {
        typ: logging.driver.clone(),
        config: Some(logging.options.clone().into_iter().collect()),
    });
    if engine.flavour == Flavour::Podman {
        return own;
    }
    match engine.default_log_config.get_or_try_init(|| read_default(engine, request)).await {
        Ok(default) => Some(with_rotation(own.unwrap_or_default(), default)),
        // The usual cause is a missing image, which the creation of the container reports.
        Err(error) => {
            debug!(?error, "can't read the engine's log options");
            own
        }
    }
}

async fn read_default(
    engine: &Engine,
    request: &CreateContainer,
) -> Result<HostConfigLogConfig, CallError> {
    let name = format!("fizz-log-options-{}", request.node);
    let remove = async || {
        let options = RemoveContainerOptions { v: true, force: true, link: false };
        let call = engine.client.remove_container(&name, Some(options));
        engine.with_timeout(CHANGE_TIMEOUT, call).await
    };
    // A daemon that was killed may have left one.
    drop(remove().await);
    let platform = request.spec.platform.clone().unwrap_or_default();
    let options = CreateContainerOptions { name: Some(name.clone()), platform };
    let body = ContainerCreateBody {
        image: Some(request.spec.image.clone()),
        cmd: Some(vec!["true".to_owned()]),
        host_config: Some(HostConfig {
            network_mode: Some("none".to_owned()),
            ..HostConfig::default()
        }),
        ..ContainerCreateBody::default()
    };
    engine
        .with_timeout(CHANGE_TIMEOUT, engine.client.create_container(Some(options), body))
        .await?;
    let container =
        engine.with_timeout(QUERY_TIMEOUT, engine.client.inspect_container(&name, None)).await;
    remove().await?;
    Ok(container?.host_config.and_then(|host| host.log_config).unwrap_or_default())
}

/// Adds the rotation to a service's configuration, if the container would otherwise have a file without a limit.
fn with_rotation(
    mut own: HostConfigLogConfig,
    default: &HostConfigLogConfig,
) -> HostConfigLogConfig {
    let driver = own.typ.as_deref().filter(|name| !name.is_empty()).or(default.typ.as_deref());
    if driver != Some(JSON_FILE) {
        return own;
    }
    // Docker adds its own options only to those of its own driver.
    let inherited =
        if default.typ.as_deref() == Some(JSON_FILE) { default.config.as_ref() } else { None };
    let is_inherited = |name: &str| inherited.is_some_and(|options| options.contains_key(name));
    let options = own.config.get_or_insert_default();
    match options.get(MAX_SIZE).map(String::as_str) {
        // Without the option, Docker would add its own.
        Some(UNLIMITED) if is_inherited(MAX_SIZE) => {
            options.insert(MAX_SIZE.to_owned(), UNREACHABLE_SIZE.to_owned());
        }
        Some(UNLIMITED) => drop(options.remove(MAX_SIZE)),
        None if !is_inherited(MAX_SIZE) => {
            options.insert(MAX_SIZE.to_owned(), format!("{}m", log_rotation::FILE_BYTES_MAX >> 20));
            if !is_inherited(MAX_FILE) {
                options.entry(MAX_FILE.to_owned()).or_insert(log_rotation::FILES_MAX.to_string());
            }
        }
        Some(_) | None => {}
    }
    own
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `DRIVER NAME=VALUE...`, where the driver `-` is none.
    fn config(text: &str) -> HostConfigLogConfig {
        let mut words = text.split(' ');
        let typ = words.next().filter(|driver| *driver != "-").map(str::to_owned);
        let options = words.map(|word| word.split_once('=').unwrap());
        let options = options.map(|(name, value)| (name.to_owned(), value.to_owned()));
        HostConfigLogConfig { typ, config: Some(options.collect()) }
    }

    #[test]
    fn a_log_is_rotated_unless_the_service_or_the_engine_chooses_otherwise() {
        for (own, default, expected) in [
            ("-", "json-file", "- max-size=20m max-file=5"),
            ("- max-file=2", "json-file", "- max-size=20m max-file=2"),
            ("json-file", "local max-size=1m", "json-file max-size=20m max-file=5"),
            ("-", "json-file max-size=1m", "-"),
            ("-", "journald", "-"),
            ("syslog", "json-file", "syslog"),
            ("- max-size=1g", "json-file", "- max-size=1g"),
            ("- max-size=-1", "json-file", "-"),
            ("- max-size=-1", "json-file max-size=1m", "- max-size=1p"),
        ] {
            assert_eq!(with_rotation(config(own), &config(default)), config(expected), "{own}");
        }
    }
}

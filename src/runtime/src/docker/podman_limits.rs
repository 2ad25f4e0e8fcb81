//! Refuses settings of containers that Podman does not support, and warns about those that it supports only in part.

use std::path::Path;

use fizz_model::spec::MountKind;
use tracing::warn;

use super::{
    connect::Engine,
    errors::{error_context, missing_image},
    images,
    podman::HOST_GATEWAY,
};
use crate::{CreateContainer, RuntimeError};

/// Refuses all settings of a container that Podman would ignore silently.
pub(super) async fn check(engine: &Engine, request: &CreateContainer) -> Result<(), RuntimeError> {
    let mut unsupported = unsupported_settings(request);
    let image = images::inspect(engine, &request.spec.image).await;
    let image = image
        .map_err(|error| {
            engine.error(error, error_context("inspect", "image", &request.spec.image))
        })
        .map_err(|error| missing_image(error, &request.spec.image))?;
    let image_variables = image.config.unwrap_or_default().env.unwrap_or_default();
    for (name, _) in request.spec.environment.iter().filter(|(_, value)| value.is_none()) {
        if image_variables.iter().any(|variable| variable.split('=').next() == Some(name)) {
            unsupported.push(format!("`environment` that unsets the image's `{name}`"));
        }
    }
    if !unsupported.is_empty() {
        return Err(RuntimeError::Unsupported(format!(
            "Podman {} does not support this for container {}: {}; remove it, or run this on a node with Docker",
            engine.version,
            request.name,
            unsupported.join(", "),
        )));
    }
    let image_platform = [image.os.as_deref(), image.architecture.as_deref()];
    let platform = request.spec.platform.as_deref().unwrap_or_default();
    let mut parts = platform.split('/').zip(image_platform);
    if !platform.is_empty()
        && parts.any(|(platform, actual)| actual.is_some_and(|actual| actual != platform))
    {
        return Err(RuntimeError::Failed {
            operation: format!("create container {}", request.name),
            why: format!(
                "image {} is for {}, but `platform` is {platform}; pull it for that platform",
                request.spec.image,
                image_platform.map(Option::unwrap_or_default).join("/"),
            ),
        });
    }
    warn_about_ignored_options(request);
    Ok(())
}

fn unsupported_settings(request: &CreateContainer) -> Vec<String> {
    let spec = &request.spec;
    let mut unsupported: Vec<String> = [
        ("`domainname`", spec.domain_name.is_some()),
        ("`runtime`", spec.oci_runtime.is_some()),
        (
            "`cgroup`",
            spec.security.cgroup.as_deref().is_some_and(|text| text != default_cgroup_mode()),
        ),
        ("`device_cgroup_rules`", !spec.resources.device_cgroup_rules.is_empty()),
        ("`external_links`", !spec.external_links.is_empty()),
        ("`host-gateway` in an externally created network namespace", uses_host_gateway(request)),
        (
            "`isolation`",
            spec.security.isolation.as_deref().is_some_and(|isolation| isolation != "default"),
        ),
    ]
    .into_iter()
    .filter(|(_, is_set)| *is_set)
    .map(|(key, _)| key.to_owned())
    .collect();
    // A link by the service's own name is not needed: containers in a common network resolve that name anyway.
    let renamed = spec.links.iter().filter(|(service, alias)| service.as_str() != alias.as_str());
    unsupported.extend(renamed.map(|(service, alias)| format!("`links: {service}:{alias}`")));
    for network in &request.networks {
        let attachment = &network.attachment;
        for (key, is_set) in [
            ("driver_opts", !attachment.driver_options.is_empty()),
            ("link_local_ips", !attachment.link_local.is_empty()),
        ] {
            if is_set {
                unsupported.push(format!("`{key}` in network {}", network.name));
            }
        }
    }
    for mount in &spec.mounts {
        if let MountKind::Volume { name: None, labels, .. } = &mount.kind
            && !labels.is_empty()
        {
            unsupported
                .push(format!("`volume.labels` of the anonymous volume at {}", mount.target));
        }
    }
    unsupported
}

/// Whether `host-gateway` is used in a network namespace that Fizz has made, whose gateway Podman does not know.
fn uses_host_gateway(request: &CreateContainer) -> bool {
    let is_used = request.spec.extra_hosts.iter().any(|(_, address)| address == HOST_GATEWAY);
    request.network_namespace.is_some() && is_used
}

/// The cgroup namespace mode that Podman uses on this machine, whatever is requested.
fn default_cgroup_mode() -> &'static str {
    if Path::new("/sys/fs/cgroup/cgroup.controllers").exists() { "private" } else { "host" }
}

/// Warns about settings that Podman supports only in part.
fn warn_about_ignored_options(request: &CreateContainer) {
    let options = request.spec.logging.iter().flat_map(|logging| logging.options.keys());
    let ignored: Vec<&str> = options
        .map(String::as_str)
        .filter(|option| !matches!(*option, "max-size" | "tag" | "path"))
        .collect();
    if !ignored.is_empty() {
        let container = &request.name;
        let options = ignored.join(", ");
        warn!(%container, options, "Podman does not support these `logging.options`; creating the container without them");
    }
}

//! The services that run the original proxy (Traefik, caddy-docker-proxy or nginx-proxy), and whether they show that its
//! sites were public. Such a service counts even if its profile is not active, which is how users turn it off.

use fizz_model::{registry::proxy_of_image, spec::ThirdPartyProxy};

use super::label::Service;
use crate::{tree::Node, x_fizz::http::TRUST_LABELS};

/// The services of a project that run a proxy.
pub(super) fn services_of<'a>(
    services: &[Service<'a>],
    proxy: ThirdPartyProxy,
) -> Vec<Service<'a>> {
    let runs_proxy = |service: &Service<'_>| proxy_of_image(service.image_name()) == Some(proxy);
    services.iter().copied().filter(runs_proxy).collect()
}

/// Whether a service is in the host's network.
pub(super) fn has_host_network(service: Service<'_>) -> bool {
    service.node.get("network_mode").and_then(Node::as_text) == Some("host")
}

/// Whether an address to listen on stands for all addresses.
pub(super) fn is_wildcard_address(address: &str) -> bool {
    ["", "0.0.0.0", "::", "[::]"].contains(&address)
}

/// Whether an item of `ports` is published on all addresses.
pub(super) fn is_public_port(port: &Node) -> bool {
    is_wildcard_address(port.get("host_ip").and_then(Node::as_text).unwrap_or_default())
}

/// Why a proxy's sites were not public, if they were not. Such a proxy is in the network of a VPN container, behind a
/// tunnel, or on a private address.
pub(super) fn private_reason(proxy: Service<'_>) -> Option<String> {
    let is_public = has_host_network(proxy) || proxy.items("ports").iter().any(is_public_port);
    (!is_public).then(|| {
        format!(
            "the project's proxy `{}` publishes no port on all addresses, so its sites may be private, and routes are \
             public on ports 80 and 443",
            proxy.name
        )
    })
}

/// The reason for a proxy with settings that Fizz does not read. `what` completes a sentence about the proxy.
pub(super) fn unread_reason(proxy: Service<'_>, what: &str) -> String {
    format!(
        "the project's proxy `{}` {what}, which may restrict access in ways that Fizz can't see (if it does not, set \
         `x-fizz.{TRUST_LABELS}: true` at the top level)",
        proxy.name
    )
}

/// The paths in a service's container at which files or volumes are mounted.
fn mount_targets<'a>(service: Service<'a>) -> impl Iterator<Item = &'a str> {
    let items =
        ["volumes", "configs", "secrets"].into_iter().flat_map(move |key| service.items(key));
    items.filter_map(|item| item.get("target")?.as_text())
}

/// Why the labels alone do not show what caddy-docker-proxy or nginx-proxy allows, if they do not.
pub(super) fn unread_files(proxy: Service<'_>) -> Option<String> {
    const FILES: [&str; 5] = ["Caddyfile", "/vhost.d", "/conf.d/", "nginx.conf", "nginx.tmpl"];
    mount_targets(proxy)
        .find(|target| FILES.iter().any(|name| target.contains(name)))
        .map(|target| unread_reason(proxy, &format!("reads `{target}`")))
}

//! Derives `x-fizz.http`, the routes of Fizz's own HTTP proxy, from the labels and variables of Traefik,
//! caddy-docker-proxy and nginx-proxy.
//!
//! The reader for each proxy turns labels into [claims](claim): what that proxy does with which requests. [`resolve`]
//! turns the claims into routes, and [`encode`] writes these into the model, the merged tree of the Compose project.
//! Two invariants hold:
//!
//! - Labels cause warnings only. Every derived route is valid, so a file that Docker Compose loads still loads.
//! - What Fizz does not understand may restrict access, unless it is known to be harmless. Its requests get no route, and
//!   no other route takes them to the same service.

mod caddy;
mod claim;
mod encode;
mod label;
mod nginx;
mod resolve;
mod traefik;

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
};

pub use encode::remove_derived_routes;

use fizz_model::{
    registry::is_proxy_image,
    spec::{HttpRoute, ThirdPartyProxy},
};

use super::{
    decode::cursor::Cursor,
    problem::Problems,
    tree::{Node, Path},
    tree_query,
    x_fizz::http::{
        self,
        values::{self, ROUTES_MAX},
    },
};
use claim::{Action, Findings};
use label::Service;

/// The ports that Fizz's proxy listens on.
const PROXY_PORTS: [u16; 2] = [80, 443];

/// Adds `x-fizz.http` to the `active` services (those that the profiles enable) that have labels of a proxy instead.
/// Warns about the labels of the `selected` ones.
///
/// A service whose labels give no route gets an empty list. So the printed model loads as the same model, even if it
/// lacks the service whose labels were the reason.
pub(super) fn derive_routes(
    model: &mut Node,
    active: &BTreeSet<String>,
    selected: &BTreeSet<String>,
    problems: &mut Problems,
) {
    let routes = read_project(model, active, selected, problems);
    tree_query::visit_each(model, "services.*", &mut |service, path| {
        if let Some(routes) = path.last_key().and_then(|name| routes.get(name)) {
            encode::set_routes(service, routes);
        }
    });
}

/// The derived routes by service.
fn read_project(
    model: &Node,
    active: &BTreeSet<String>,
    selected: &BTreeSet<String>,
    problems: &mut Problems,
) -> BTreeMap<String, Vec<HttpRoute>> {
    let services: Vec<Service<'_>> = tree_query::section(model, "services")
        .map(|(name, node)| Service { name, node, is_active: active.contains(name) })
        .collect();
    let labelled: Vec<(Service<'_>, ThirdPartyProxy)> = services
        .iter()
        .filter(|service| service.takes_derived_routes())
        .filter_map(|service| Some((*service, label_source(*service)?)))
        .collect();
    if labelled.is_empty() || services.iter().copied().any(is_project_proxy) {
        return BTreeMap::new();
    }
    let labelled_for = |source| -> Vec<Service<'_>> {
        labelled.iter().filter(|(_, other)| *other == source).map(|(service, _)| *service).collect()
    };
    let project = model.get("name").and_then(Node::as_text).unwrap_or_default();
    let mut findings = Findings::default();
    traefik::read(project, &services, &labelled_for(ThirdPartyProxy::Traefik), &mut findings);
    caddy::read(&services, &labelled_for(ThirdPartyProxy::Caddy), &mut findings);
    nginx::read(&services, &labelled_for(ThirdPartyProxy::NginxProxy), &mut findings);

    let has_overflowed = findings.has_overflowed();
    drop_unroutable(&services, &mut findings);
    let Findings { claims, mut warnings } = findings;
    let written = written_routes(&services);
    let mut routes = resolve::resolve(claims, &written, &mut warnings);
    if has_overflowed || ROUTES_MAX < written.len() + routes.values().map(Vec::len).sum::<usize>() {
        let message = format!(
            "labels create no HTTP routes: a project is limited to {ROUTES_MAX}; use wildcards, or split the project"
        );
        problems.warn(model.position, Path::default().key("services"), message);
        routes.clear();
    }
    for (label, message) in
        warnings.into_messages().filter(|(label, _)| selected.contains(label.service))
    {
        problems.warn(label.position, label.path(), message);
    }
    for (service, _) in &labelled {
        routes.entry(service.name).or_default();
    }
    routes.into_iter().map(|(name, routes)| (name.to_owned(), routes)).collect()
}

/// The proxy whose labels a service has. Variables are last, as some programs read `VIRTUAL_HOST` themselves.
fn label_source(service: Service<'_>) -> Option<ThirdPartyProxy> {
    if traefik::has_labels(service) {
        Some(ThirdPartyProxy::Traefik)
    } else if caddy::has_labels(service) {
        Some(ThirdPartyProxy::Caddy)
    } else {
        nginx::has_variables(service).then_some(ThirdPartyProxy::NginxProxy)
    }
}

/// Whether a service takes the project's requests itself, so that the labels are meant for it. Fizz's proxy either cannot
/// listen then, or would open to everyone what the project serves on other ports.
fn is_project_proxy(service: Service<'_>) -> bool {
    let is_reachable = !service.items("ports").is_empty()
        || service.node.get("network_mode").and_then(Node::as_text) == Some("host");
    service.is_active
        && (PROXY_PORTS.into_iter().any(|port| service.publishes(port))
            || (is_reachable && is_proxy_image(service.image_name())))
}

/// Removes the claims that forward to services that cannot have derived routes.
fn drop_unroutable(services: &[Service<'_>], findings: &mut Findings<'_>) {
    let reason = |service: &Service<'_>| match service.takes_derived_routes() {
        true => values::unroutable_reason(service.node),
        false => Some(
            "its target service has its own routes in `x-fizz.http`, or is not in an active profile",
        ),
    };
    let reasons: BTreeMap<&str, &str> =
        services.iter().filter_map(|service| Some((service.name, reason(service)?))).collect();
    let Findings { claims, warnings } = findings;
    claims.retain(|claim| {
        let reason =
            reasons.get(claim.service).filter(|_| matches!(claim.action, Action::Forward(_)));
        if let Some(reason) = reason {
            warnings.refuse(claim.label.unsupported(*reason));
        }
        reason.is_none()
    });
}

/// The routes in `x-fizz.http` of the active services. Their problems are reported when the project is decoded.
fn written_routes<'a>(services: &[Service<'a>]) -> Vec<(&'a str, HttpRoute)> {
    let problems = RefCell::default();
    let routes_of = |service: &Service<'a>| {
        let name = service.name;
        let routes = http::routes(&Cursor::root(service.node, &problems), &|_| None);
        routes.into_iter().map(move |route| (name, route))
    };
    services
        .iter()
        .filter(|service| service.is_active)
        .flat_map(routes_of)
        .take(ROUTES_MAX + 1)
        .collect()
}

#[cfg(test)]
mod tests;

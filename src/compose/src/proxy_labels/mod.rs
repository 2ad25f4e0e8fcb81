//! Derives `x-fizz.http`, the routes of Fizz's own HTTP proxy, from the labels and variables of Traefik,
//! caddy-docker-proxy and nginx-proxy.
//!
//! The reader for each proxy turns labels into [claims](claim): what that proxy does with which requests. [`resolve`]
//! turns the claims into routes, and [`encode`] writes these into the model. Three invariants hold:
//!
//! - Labels cause warnings only. Every derived route is valid, so a file that Docker Compose loads still loads.
//! - Labels never expose more than the original proxy did. What Fizz does not understand may restrict access, unless it
//!   is known to be harmless, and its requests are denied ([`verdict`]).
//! - The printed model loads with the same routes, although it still has the labels.

mod auth_service;
mod caddy;
mod claim;
mod encode;
mod label;
mod matcher;
mod nginx;
mod older_nodes;
mod original_proxy;
mod resolve;
mod traefik;
mod verdict;

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
};

pub use older_nodes::{remove_derived_filters, remove_derived_routes};
pub(super) use traefik::ProjectFiles;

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
        self, TRUST_LABELS,
        values::{self, ROUTES_MAX},
    },
};
use claim::{Action, Claim, Findings};
use label::{Service, Warnings};
use resolve::{Resolver, Routes, TooManyCells};

/// The ports that Fizz's proxy listens on.
const PROXY_PORTS: [u16; 2] = [80, 443];

/// The proxies, in the order in which their labels are preferred.
const SOURCES: [ThirdPartyProxy; 3] =
    [ThirdPartyProxy::Traefik, ThirdPartyProxy::Caddy, ThirdPartyProxy::NginxProxy];

/// Whether a service runs one of the proxies. Its `env_file`s and `label_file`s matter even if it is not active.
pub(super) fn is_proxy(service: &Node) -> bool {
    service.get("image").and_then(Node::as_text).is_some_and(is_proxy_image)
}

/// Adds `x-fizz.http` to the `active` services (those that the profiles enable) that have labels of a proxy instead.
/// Warns about the labels of the `selected` ones, and about the settings of a proxy that is not active.
pub(super) fn derive_routes(
    model: &mut Node,
    active: &BTreeSet<String>,
    selected: &BTreeSet<String>,
    files: ProjectFiles<'_>,
    problems: &mut Problems,
) {
    let trusts_labels = encode::take_project_flag(model, TRUST_LABELS);
    let services = tree_query::section(model, "services").map(|(name, node)| Service {
        name,
        node,
        is_active: active.contains(name),
    });
    let name = model.get("name").and_then(Node::as_text).unwrap_or_default();
    let services: Vec<Service<'_>> = services.collect();
    let traefiks = traefik::Instance::read_all(&services, model, files, problems);
    let project = Project { name, services, traefiks: &traefiks, trusts_labels };
    let mut warnings = Warnings::default();
    let routes = project.routes(&mut warnings).unwrap_or_else(|TooManyCells| {
        let message = format!(
            "labels create no HTTP routes: a project is limited to {ROUTES_MAX}; use wildcards, or split the project"
        );
        problems.warn(model.position, Path::default().key("services"), message);
        BTreeMap::new()
    });
    let is_shown = |service: &str| selected.contains(service) || !active.contains(service);
    for (label, message) in warnings.into_messages().filter(|(label, _)| is_shown(label.service)) {
        problems.warn(label.position, label.path(), message);
    }
    tree_query::visit_each(model, "services.*", &mut |service, path| {
        if let Some(routes) = path.last_key().and_then(|name| routes.get(name)) {
            encode::set_routes(service, routes);
        }
    });
}

/// A project with all its services, also those that are not active.
struct Project<'a> {
    name: &'a str,
    services: Vec<Service<'a>>,
    traefiks: &'a [traefik::Instance<'a>],
    /// Whether the user has confirmed that the original proxy's settings that Fizz cannot read restrict nothing.
    trusts_labels: bool,
}

impl<'a> Project<'a> {
    /// The derived routes by service.
    fn routes(
        &self,
        warnings: &mut Warnings<'a>,
    ) -> Result<BTreeMap<String, Vec<HttpRoute>>, TooManyCells> {
        let mut by_service: BTreeMap<String, Vec<HttpRoute>> = BTreeMap::new();
        let is_labelled = |service: &Service<'_>| {
            service.takes_derived_routes() && label_source(*service).is_some()
        };
        if !self.services.iter().any(is_labelled)
            || self.services.iter().copied().any(is_project_proxy)
        {
            return Ok(by_service);
        }
        let mut routes = written_routes(&self.services);
        let written = routes.len();
        let mut claimed = BTreeSet::new();
        let mut has_inactive_proxy = false;
        for source in SOURCES {
            let claims = self.claims(source, warnings)?;
            let proxies = original_proxy::services_of(&self.services, source);
            if proxies.iter().any(|proxy| proxy.is_active) {
                // The requests still go through that proxy.
                continue;
            }
            let routable = self.services.iter().filter(|service| {
                unroutable_reason(**service).is_none()
                    && label_source(**service).is_none_or(|own| own == source)
            });
            let routable: BTreeSet<&str> = routable.map(|service| service.name).collect();
            let targets = claims.iter().map(|claim| claim.service);
            claimed.extend(targets.filter(|service| routable.contains(service)));
            has_inactive_proxy |= !proxies.is_empty();
            let derived = Resolver { source, taken: &routes, routable: &routable, warnings }
                .resolve(claims)?;
            routes.extend(derived);
        }
        if routes.len() > ROUTES_MAX {
            return Err(TooManyCells);
        }
        if has_inactive_proxy || routes.len() > written {
            // The printed model lacks that proxy, and has the derived routes as written ones, so its labels would mean
            // something else. An empty list keeps them from giving routes to a service that has none now.
            by_service.extend(claimed.into_iter().map(|service| (service.to_owned(), Vec::new())));
        }
        for (service, route) in routes.into_iter().skip(written) {
            by_service.entry(service.to_owned()).or_default().push(route);
        }
        Ok(by_service)
    }

    /// What one proxy does according to the labels. Claims that Fizz must not follow are turned into denials.
    fn claims(
        &self,
        source: ThirdPartyProxy,
        warnings: &mut Warnings<'a>,
    ) -> Result<Vec<Claim<'a>>, TooManyCells> {
        let mut findings = Findings::default();
        let proxies = original_proxy::services_of(&self.services, source);
        let unread = match source {
            ThirdPartyProxy::Traefik => {
                traefik::read(self.name, &self.services, self.traefiks, &mut findings);
                self.traefiks.iter().find_map(traefik::Instance::unread_reason)
            }
            ThirdPartyProxy::Caddy => {
                caddy::read(&self.services, &mut findings);
                proxies.iter().copied().find_map(original_proxy::unread_files)
            }
            ThirdPartyProxy::NginxProxy => {
                nginx::read(&self.services, &mut findings);
                proxies.iter().copied().find_map(original_proxy::unread_files)
            }
        };
        if findings.has_overflowed() {
            return Err(TooManyCells);
        }
        let private = proxies.iter().copied().find_map(original_proxy::private_reason);
        let obstacle = if self.trusts_labels { private } else { private.or(unread) };
        let by_name: BTreeMap<&str, Service<'a>> =
            self.services.iter().map(|service| (service.name, *service)).collect();
        let has_other_labels = |name: &str| {
            by_name
                .get(name)
                .and_then(|service| label_source(*service))
                .is_some_and(|own| own != source)
        };
        let Findings { mut claims, warnings: mut found, proxy_warnings } = findings;
        for claim in &mut claims {
            let target = by_name.get(claim.service).and_then(|service| unroutable_reason(*service));
            let other_labels = has_other_labels(claim.label.service)
                .then_some("the service has labels for another proxy");
            if let (Some(reason), Action::Forward(_) | Action::Deny(_)) =
                (obstacle.as_deref(), &claim.action)
            {
                claim.action = Action::Deny(claim.label.unsupported(reason));
            } else if let (Some(reason), Action::Forward(_)) =
                (target.or(other_labels), &claim.action)
            {
                claim.action = Action::Deny(claim.label.unsupported(reason));
            }
            if let Action::Deny(unsupported) = &claim.action {
                found.refuse(unsupported.clone());
            }
        }
        // The labels of other services can still deny requests, but the user does not expect routes from them.
        let is_read =
            |name: &str| by_name.get(name).is_some_and(|service| service.takes_derived_routes());
        for (label, message) in found.into_messages() {
            if label.is_in_file() || (is_read(label.service) && !has_other_labels(label.service)) {
                warnings.add(label, message);
            }
        }
        proxy_warnings.into_messages().for_each(|(label, message)| warnings.add(label, message));
        Ok(claims)
    }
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
    let is_reachable =
        !service.items("ports").is_empty() || original_proxy::has_host_network(service);
    service.is_active
        && (PROXY_PORTS.into_iter().any(|port| service.publishes(port))
            || (is_reachable && is_proxy(service.node)))
}

/// Why a service cannot have derived routes, if it cannot.
fn unroutable_reason(service: Service<'_>) -> Option<&'static str> {
    if service.takes_derived_routes() {
        values::unroutable_reason(service.node)
    } else {
        Some(
            "its target service has its own routes in `x-fizz.http`, or is not in an active profile",
        )
    }
}

/// The routes in `x-fizz.http` of the active services. Their problems are reported when the project is decoded.
fn written_routes<'a>(services: &[Service<'a>]) -> Routes<'a> {
    let problems = RefCell::default();
    let routes = services.iter().filter(|service| service.is_active).flat_map(|service| {
        let routes = http::routes(&Cursor::root(service.node, &problems), &|_| None);
        routes.into_iter().map(move |route| (service.name, route))
    });
    routes.take(ROUTES_MAX + 1).collect()
}

#[cfg(test)]
mod tests;

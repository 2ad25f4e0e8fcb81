//! Lists the HTTP routes of services, from a [`NodeView`].

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fizz_cluster::{
    state::{CONSOLE_SERVICE, CertificateId},
    topology::{DeployedRoute, deployed_routes},
};
use fizz_model::{
    HostName, ServiceKey, WallTime,
    spec::{PathMatch, ProjectSpec, RouteTls},
};
use fizz_node::{CertificateSource, NodeView};
use fizz_wire as wire;

use super::certificates::certificates;

/// The routes of all deployed services.
pub(crate) fn http_routes(view: &NodeView, now: WallTime) -> Vec<wire::HttpRoute> {
    let mut replicas: BTreeMap<&ServiceKey, u32> = BTreeMap::new();
    for container in view.state.containers() {
        if container.one_off.is_none() && view.is_serving(container) {
            *replicas.entry(&container.service).or_default() += 1;
        }
    }
    let imports = view.import_routes();
    for (key, route) in imports.iter().filter(|(_, route)| route.source.is_some()) {
        replicas.insert(key, u32::try_from(route.endpoints.len()).unwrap_or(u32::MAX));
    }
    let states = certificate_states(view, now);
    let routes = view.http_routes().into_iter().map(|deployed| wire::HttpRoute {
        replicas: replicas.get(&deployed.service).copied().unwrap_or(0),
        certificate: deployed.route.certificate_host().and_then(|host| states.get(host)).cloned(),
        ..wire_route(&deployed)
    });
    let console = view.state.console().map(|console| wire::HttpRoute {
        certificate: states.get(&console.host).cloned(),
        ..console_route(view, console.host.as_str())
    });
    routes.chain(console).collect()
}

/// The route of the published console, which every live node serves.
fn console_route(view: &NodeView, host: &str) -> wire::HttpRoute {
    let live = view.state.members().filter(|(id, _)| view.unreachable_state(*id).is_none());
    wire::HttpRoute {
        name: host.to_owned(),
        host: Some(host.to_owned()),
        path: "/".to_owned(),
        path_match: wire::PathMatch::Segments,
        tls: wire::RouteTls::Redirect,
        service: CONSOLE_SERVICE.to_owned(),
        port: 0,
        replicas: u32::try_from(live.count()).unwrap_or(u32::MAX),
        certificate: None,
        from: None,
        shadowed_by: None,
        denied: None,
        login: true,
        allow: vec![],
    }
}

/// The routes of a planned project that can forward requests, and are new or have other access restrictions than before.
pub(crate) fn opened_routes(view: &NodeView, planned: &Arc<ProjectSpec>) -> Vec<wire::HttpRoute> {
    let exposure = |route: &wire::HttpRoute| {
        let kinds = [route.path_match.to_string(), route.tls.to_string()];
        (route.name.clone(), route.service.clone(), kinds, route.login, route.allow.clone())
    };
    let current = view.projects.get(&planned.name).map(forwarding_routes).unwrap_or_default();
    let current: BTreeSet<_> = current.iter().map(exposure).collect();
    forwarding_routes(planned)
        .into_iter()
        .filter(|route| !current.contains(&exposure(route)))
        .collect()
}

fn forwarding_routes(project: &Arc<ProjectSpec>) -> Vec<wire::HttpRoute> {
    let projects = [(project.name.clone(), Arc::clone(project))].into();
    let routes = deployed_routes(&projects);
    routes.iter().filter(|deployed| deployed.route.forwards()).map(wire_route).collect()
}

/// A route without the state of its replicas and its certificate.
fn wire_route(deployed: &DeployedRoute<'_>) -> wire::HttpRoute {
    let route = deployed.route;
    let of_service = deployed.spec.x_fizz.ingress.iter().flat_map(|ingress| &ingress.allow);
    wire::HttpRoute {
        name: route.name(),
        host: route.host.as_ref().map(ToString::to_string),
        path: route.path.as_str().to_owned(),
        path_match: match route.path {
            PathMatch::Segments(_) => wire::PathMatch::Segments,
            PathMatch::Prefix(_) => wire::PathMatch::Prefix,
            PathMatch::Exact(_) => wire::PathMatch::Exact,
        },
        tls: match route.tls {
            RouteTls::Redirect => wire::RouteTls::Redirect,
            RouteTls::Optional => wire::RouteTls::Optional,
            RouteTls::Off => wire::RouteTls::Off,
        },
        service: deployed.service.to_string(),
        port: route.port,
        replicas: 0,
        certificate: None,
        from: route.source.map(|source| source.as_str().to_owned()),
        shadowed_by: deployed.shadowed_by.as_ref().map(ToString::to_string),
        denied: route.filters.deny.clone(),
        login: route.needs_login(),
        allow: if route.filters.allow.is_empty() {
            of_service.map(ToString::to_string).collect()
        } else {
            route.filters.allow.clone()
        },
    }
}

/// The state of the certificate that each host is served with.
fn certificate_states(
    view: &NodeView,
    now: WallTime,
) -> BTreeMap<HostName, wire::CertificateState> {
    let all = certificates(view, now).into_iter();
    let states: BTreeMap<_, _> =
        all.map(|certificate| ((certificate.name, certificate.kind), certificate.state)).collect();
    let needs = view.certificate_needs(now).into_iter();
    let host_states = needs.filter_map(|(host, need)| {
        let key = match need.source {
            // Another certificate is valid for the host. Otherwise it has its own, which the cluster manages.
            CertificateSource::Covered(key) => key,
            CertificateSource::Ordered(_)
            | CertificateSource::NoAccount
            | CertificateSource::NoDnsHook => CertificateId::managed(&host),
        };
        Some((host, states.get(&(key.name.to_string(), key.kind.into()))?.clone()))
    });
    host_states.collect()
}

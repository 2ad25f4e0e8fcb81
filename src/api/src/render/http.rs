//! Lists the HTTP routes of services, from a [`NodeView`].

use std::collections::BTreeMap;

use fizz_cluster::{
    state::CertificateId,
    topology::{DeployedRoute, deployed_routes},
};
use fizz_model::{
    HostName, ServiceKey, WallTime,
    spec::{PathMatch, RouteTls},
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
    let states = certificate_states(view, now);
    let wire_route = |deployed: DeployedRoute<'_>| {
        let route = deployed.route;
        let host_with_tls = route.host.as_ref().filter(|_| route.tls.serves_https());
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
            replicas: replicas.get(&deployed.service).copied().unwrap_or(0),
            certificate: host_with_tls.and_then(|host| states.get(host)).cloned(),
            from: route.source.map(|source| source.as_str().to_owned()),
            shadowed_by: deployed.shadowed_by.map(|service| service.to_string()),
        }
    };
    deployed_routes(&view.projects).into_iter().map(wire_route).collect()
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

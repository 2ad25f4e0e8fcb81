//! Checks a deployment against Fizz's HTTP proxy: why its routes would get no requests or no certificates.
//! A service has its routes in its `x-fizz` settings, under `http`.

use std::{collections::BTreeSet, sync::Arc};

use fizz_cluster::{
    state::{CertificateId, ClusterState},
    topology::{deployed_routes, port_publisher},
};
use fizz_compose::{remove_derived_filters, remove_derived_routes};
use fizz_model::{
    ServiceKey, WallTime,
    spec::{ProjectSpec, ServiceSpec},
};
use fizz_node::{
    CertificateSource, FieldError, HTTP_ROUTES, NodeView, ROUTE_FILTERS, route_conflicts,
};
use fizz_wire::HttpListenerState;
use serde_json::Value;

use crate::app::App;

/// Removes the routes derived from the labels for other proxies (Traefik, Caddy, nginx-proxy), if some nodes are too
/// old to read routes, or their filters if nodes are too old for those. So a project with such labels can still be
/// deployed during an upgrade.
pub(super) fn leave_out_derived_routes(
    state: &ClusterState,
    model: &mut Value,
) -> Option<FieldError> {
    let (has_changed, consequence, error) = match state.supports(HTTP_ROUTES) {
        Err(error) => {
            (remove_derived_routes(model), "proxy labels are not converted to routes yet", error)
        }
        Ok(()) => {
            let error = state.supports(ROUTE_FILTERS).err()?;
            let consequence =
                "some routes from proxy labels lack a feature, or refuse all requests";
            (remove_derived_filters(model), consequence, error)
        }
    };
    let message = format!("{consequence}, because {error}; deploy again after the upgrade");
    has_changed.then(|| FieldError::new(&["services"], message))
}

/// The warnings for a planned project.
pub(super) async fn warnings(app: &App, project: &Arc<ProjectSpec>) -> Vec<FieldError> {
    let view = app.backend.view();
    let mut projects = view.projects.clone();
    projects.insert(project.name.clone(), Arc::clone(project));
    let routed: Vec<&ServiceSpec> =
        project.route_targets().filter(|service| !service.x_fizz.http.is_empty()).collect();
    let mut warnings = vec![];
    let addresses = app.backend.http.addresses();
    let mut free_ports = addresses.len();
    for address in addresses {
        // The service that publishes the proxy's port, if any.
        let Some(publisher) = port_publisher(&projects, address) else { continue };
        free_ports -= 1;
        // Routes from labels are meant for the publisher, which is then a proxy itself.
        let mut routes = deployed_routes(&projects)
            .into_iter()
            .filter(|deployed| deployed.route.source.is_none());
        let concerned = routes.find(|deployed| {
            deployed.service.project == project.name || publisher.project == project.name
        });
        if let Some(deployed) = concerned {
            let is_visible = |service: &ServiceKey| app.is_visible(service.project.as_str());
            let route = if is_visible(&deployed.service) {
                deployed.route.name()
            } else {
                "those of other projects".to_owned()
            };
            let publisher = if is_visible(&publisher) {
                publisher.to_string()
            } else {
                "another project".to_owned()
            };
            let port = address.port();
            let message = format!(
                "{publisher} publishes port {port}, so Fizz's proxy does not listen on it, and routes such as {route} \
                 receive no requests there; publish another port, or remove the routes"
            );
            warnings.push(FieldError::new(&["services"], message));
        }
    }
    if routed.is_empty() || free_ports == 0 {
        return warnings;
    }
    let mut listeners = app.backend.http.status().await.listeners;
    if listeners.is_empty() {
        // These are the first routes, so the proxy has not tried its addresses yet.
        listeners = app.backend.http.addresses_used_by_others().await;
        listeners.retain(|listener| {
            listener
                .address
                .parse()
                .is_ok_and(|address| port_publisher(&projects, address).is_none())
        });
    }
    for listener in listeners {
        if [HttpListenerState::Taken, HttpListenerState::Failed].contains(&listener.state) {
            let message = format!(
                "this node's proxy does not listen on {}; run `fizz doctor` for a fix",
                listener.summary()
            );
            warnings.push(FieldError::new(&["services"], message));
        }
    }
    for service in &routed {
        let conflicts = route_conflicts(project, service, projects.values()).into_iter();
        let with_labels = conflicts.filter(|(own, other, _)| own.source.or(other.source).is_some());
        warnings.extend(with_labels.map(|(_, _, warning)| warning));
    }
    warnings.extend(certificate_warnings(&view, project, &routed, (app.backend.clock)().wall));
    warnings
}

/// One warning for each reason why hosts get no certificate.
fn certificate_warnings(
    view: &NodeView,
    project: &ProjectSpec,
    routed: &[&ServiceSpec],
    now: WallTime,
) -> Vec<FieldError> {
    let mut warnings = vec![];
    let mut given_advice = BTreeSet::new();
    for service in routed {
        for route in &service.x_fizz.http {
            let Some(host) = route.certificate_host() else { continue };
            let stored = view.state.certificates().get(&CertificateId::managed(host));
            // The job that publishes DNS records for ACME challenges.
            let dns_job = route
                .dns_hook
                .clone()
                .map(|service| ServiceKey { project: project.name.clone(), service });
            if let Some(advice) = CertificateSource::of(&view.state, host, dns_job, now).advice()
                && stored.is_none_or(|record| record.issued.is_none())
                && given_advice.insert(advice)
            {
                let path = project.routes_path(&service.name);
                warnings.push(FieldError::new(
                    &path,
                    format!("{host} gets no certificate, because {advice}"),
                ));
            }
        }
    }
    warnings
}

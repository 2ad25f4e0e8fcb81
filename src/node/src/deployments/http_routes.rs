//! Checks the HTTP routes (`x-fizz.http`) of a deployment against those of other projects, and the releases of the
//! nodes.

use std::{collections::BTreeSet, sync::Arc};

use fizz_cluster::state::{EncodingVersion, Feature};
use fizz_model::{
    ServiceName,
    spec::{HttpRoute, ProjectSpec, RouteFilters, ServiceSpec},
};

use crate::{FieldError, store::Store};

/// Fizz releases that do not read version 5 of the replicated state's encoding cannot decode a service with routes.
pub const HTTP_ROUTES: Feature =
    Feature { name: "HTTP routes", encoding_version: EncodingVersion(5), first_release: "0.2" };

/// Releases that do not read version 7 refuse a route with a key that sets a filter.
pub const ROUTE_FILTERS: Feature = Feature {
    name: "redirects, limits and other filters of HTTP routes",
    encoding_version: EncodingVersion(7),
    first_release: "0.3",
};

const COPIED_COOKIES: Feature = Feature {
    name: "the cookies of forward authentication",
    encoding_version: EncodingVersion(11),
    first_release: "0.4",
};

/// The newest feature that the routes of a service need.
fn required_feature(service: &ServiceSpec) -> Feature {
    let filters = || service.x_fizz.http.iter().map(|route| &route.filters);
    if filters().filter_map(|it| it.forward_auth.as_ref()).any(|auth| !auth.copy_cookies.is_empty())
    {
        COPIED_COOKIES
    } else if filters().any(|it| *it != RouteFilters::default()) {
        ROUTE_FILTERS
    } else {
        HTTP_ROUTES
    }
}

/// Errors for routes that some nodes cannot read, or that conflict with those of other projects. A conflict with a
/// route from container labels, such as Traefik's, is no error: these labels may be meant for another proxy.
pub(super) fn route_errors(
    store: &Store,
    project: &ProjectSpec,
    selected: &BTreeSet<ServiceName>,
) -> Vec<FieldError> {
    let services = applied_targets(project, selected);
    let mut errors = console_host_errors(store, project, selected);
    for service in services.filter(|service| !service.x_fizz.http.is_empty()) {
        if let Err(error) = store.state.supports(required_feature(service)) {
            errors.push(route_error(project, service, error.to_string()));
        }
        let deployed = store.projects.iter().map(|(_, parsed)| &parsed.spec.base);
        let conflicts = route_conflicts(project, service, deployed).into_iter();
        let written = conflicts.filter(|(own, other, _)| own.source.or(other.source).is_none());
        errors.extend(written.map(|(_, _, error)| error));
    }
    errors
}

/// Errors for routes at the host of the published console.
pub(super) fn console_host_errors(
    store: &Store,
    project: &ProjectSpec,
    selected: &BTreeSet<ServiceName>,
) -> Vec<FieldError> {
    let Some(host) = store.state.console().map(|console| &console.host) else { return vec![] };
    let services = applied_targets(project, selected);
    let routed =
        services.filter(|it| it.x_fizz.http.iter().any(|route| route.host.as_ref() == Some(host)));
    let message = format!(
        "the console is published at {host}, and no project may have a route there; choose another host"
    );
    routed.map(|service| route_error(project, service, message.clone())).collect()
}

/// The routes of a service that match the same requests as a route of another project, as tuples of the service's
/// route, the other route and an error.
pub fn route_conflicts<'a>(
    project: &ProjectSpec,
    service: &'a ServiceSpec,
    deployed: impl Iterator<Item = &'a Arc<ProjectSpec>>,
) -> Vec<(&'a HttpRoute, &'a HttpRoute, FieldError)> {
    let mut conflicts = vec![];
    if service.x_fizz.http.is_empty() {
        return conflicts;
    }
    for other in deployed.filter(|other| other.name != project.name) {
        for other_service in other.route_targets() {
            for other_route in &other_service.x_fizz.http {
                let routes = service.x_fizz.http.iter();
                conflicts.extend(routes.filter(|route| route.conflicts_with(other_route)).map(|route| {
                    let message = format!(
                        "{}/{} already has a route for {}, and only one of the two can receive its requests; remove \
                         one, or change its host or path",
                        other.name,
                        other_service.name,
                        route.name()
                    );
                    (route, other_route, route_error(project, service, message))
                }));
            }
        }
    }
    conflicts
}

/// The selected services, and the imports, which every deployment applies.
fn applied_targets<'a>(
    project: &'a ProjectSpec,
    selected: &BTreeSet<ServiceName>,
) -> impl Iterator<Item = &'a ServiceSpec> {
    project.route_targets().filter(|target| {
        selected.contains(&target.name) || project.x_fizz.imports.contains_key(&target.name)
    })
}

fn route_error(project: &ProjectSpec, service: &ServiceSpec, message: String) -> FieldError {
    FieldError::new(&project.routes_path(&service.name), message)
}

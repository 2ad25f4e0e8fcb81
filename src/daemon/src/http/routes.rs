//! Derives the HTTP proxy's routes from a view (a snapshot of a node's state). It does no I/O.

use std::{collections::BTreeSet, net::SocketAddr};

use fizz_cluster::topology::{DeployedRoute, HttpBackends, Pool, TopologyView, deployed_routes};
use fizz_model::NodeId;
use fizz_node::NodeView;
use fizz_proxy::{Backend, Route, Routes};

use crate::config::HttpSettings;

/// The routes of this node's proxy. There are none if it is disabled.
pub(super) fn desired(view: &NodeView, settings: &HttpSettings) -> Routes {
    let mut deployed = deployed_routes(&view.projects);
    deployed.retain(|deployed| deployed.shadowed_by.is_none());
    if deployed.is_empty() || !settings.enabled {
        return Routes::default();
    }
    let unreachable: BTreeSet<NodeId> = view.unreachable().collect();
    let mesh = view
        .address_plan
        .map(|plan| TopologyView::new(plan, view.me, &view.state, &view.projects, &unreachable));
    let backends =
        HttpBackends::new(view.me, &view.state, &view.old_specs_with_routes, mesh.as_ref());
    let routes = deployed.iter().map(|deployed| route(deployed, &backends.pool(deployed), view.me));
    Routes {
        routes: routes.collect(),
        https_port: settings.redirect_port,
        trusted_proxies: settings.trusted_proxies.iter().map(ToString::to_string).collect(),
    }
}

fn route(deployed: &DeployedRoute<'_>, pool: &Pool, me: NodeId) -> Route {
    let route = deployed.route;
    let ingress = deployed.spec.x_fizz.ingress.clone().unwrap_or_default();
    let weights = pool.weights_on(me);
    let backends = pool.active.iter().map(|backend| Backend {
        address: SocketAddr::from((backend.address, backend.port)),
        weight: weights.get(backend).copied().unwrap_or(0),
    });
    Route {
        name: route.name(),
        service: deployed.service.to_string(),
        host: route.host.as_ref().map(ToString::to_string),
        path: route.path.clone(),
        tls: route.tls,
        protocol: route.protocol,
        strip: route.strip.clone(),
        timeout_ms: route.timeout.map(|timeout| timeout.0),
        proxy_protocol: route.proxy_protocol,
        basic_auth: route.basic_auth.clone(),
        request_headers: route.request_headers.clone(),
        response_headers: route.response_headers.clone(),
        allow: ingress.allow.iter().map(ToString::to_string).collect(),
        affinity: ingress.affinity,
        backends: backends.collect(),
    }
}

//! `/v1/ingress`: the published ports of all nodes, with their backends and traffic.

use axum::{Json, extract::State, http::HeaderMap};
use fizz_cluster::state::{ClusterState, VersionVector};
use fizz_wire as wire;

use crate::{
    app::App,
    members::{
        awaited_writes,
        fan_out::{self, Scope},
    },
    problem::ApiResult,
};

pub(super) async fn list(
    State(app): State<App>,
    scope: Scope,
    headers: HeaderMap,
) -> ApiResult<(HeaderMap, Json<Vec<wire::NodeIngress>>)> {
    if scope == Scope::Node {
        awaited_writes::wait(app.backend.views.subscribe(), &headers).await;
    }
    let view = app.backend.view();
    // Other nodes are told to wait for the gossip about the replicas. A node that does not know a replica yet would
    // list neither its port nor another program that uses the port.
    let after = awaited_writes::headers(&replica_writes(&view.state));
    let (local_ports, (remote_lists, warnings)) = tokio::join!(
        app.backend.ingress.status(),
        fan_out::fetch_documents::<Vec<wire::NodeIngress>>(
            &app,
            scope.members_to_ask(&view),
            "/v1/ingress",
            &after
        ),
    );
    let mut all = vec![local_ports];
    all.extend(remote_lists.into_iter().flat_map(|(_, list)| list));
    for node in &mut all {
        node.ports
            .retain(|port| port.services.iter().all(|service| app.is_service_visible(service)));
    }
    all.sort_by(|a, b| (&a.node_name, &a.node).cmp(&(&b.node_name, &b.node)));
    Ok((fan_out::warning_headers(&warnings), Json(all)))
}

/// The writes to the replicated state that recorded the containers with published ports.
fn replica_writes(state: &ClusterState) -> VersionVector {
    let replicas = state.containers().filter(|container| !container.ports.is_empty());
    replicas.filter_map(|container| state.container_write(container.id)).collect()
}

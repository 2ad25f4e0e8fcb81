//! `/v1/ingress`: the published ports of all nodes, with their backends and traffic.

use axum::{Json, extract::State, http::HeaderMap};

use crate::api::{
    app::App,
    fan_out::{self, Scope},
    problem::ApiResult,
    wire,
};

pub(super) async fn list(
    State(app): State<App>,
    scope: Scope,
) -> ApiResult<(HeaderMap, Json<Vec<wire::NodeIngress>>)> {
    let nodes = scope.members(&app.backend.view());
    let (local_ports, (remote_lists, warnings)) = tokio::join!(
        app.backend.ingress.status(),
        fan_out::fetch_lists::<wire::NodeIngress>(&app, nodes, "/v1/ingress"),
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

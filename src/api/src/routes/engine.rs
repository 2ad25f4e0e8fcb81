//! `/v1/nodes/{id}/engine`: what a node's engine has. Another node needs that before it moves a project of this one to the
//! mesh.

use axum::{Json, extract::State, http::HeaderMap};
use fizz_model::NodeId;
use fizz_runtime::{Docker, Flavour, RunningContainer, RuntimeError, labels};
use fizz_wire::{EngineContainer, EngineContents, EngineSettings};

use crate::{access::rights::ADMIN, app::App, members::fan_out, problem::ApiResult, table::Route};

const PATH: &str = "/v1/nodes/{id}/engine";

/// Other labels may have passwords, such as those for a proxy's logins.
const SHOWN_LABELS: [&str; 7] = [
    labels::NODE,
    labels::PROJECT,
    labels::SERVICE,
    labels::SANDBOX_OF,
    labels::COMPOSE_PROJECT,
    labels::COMPOSE_SERVICE,
    labels::SWARM_STACK,
];

pub(super) fn route() -> Route {
    Route::get(PATH, ADMIN, show)
        .on_named_node()
        .summary("Lists the networks, the running containers and the settings of a node's engine")
        .response::<EngineContents>("200", "The networks and the containers")
}

async fn show(State(app): State<App>) -> ApiResult<Json<EngineContents>> {
    let Some(docker) = app.backend.runtime.docker_api() else {
        return Ok(Json(EngineContents::default()));
    };
    Ok(Json(EngineContents {
        has_docker_api: true,
        has_hook: docker.has_hook().await?,
        networks: docker.local_networks().await?,
        containers: docker.neighbours().await?.into_iter().map(render).collect(),
        settings: Some(settings(&app, docker).await?),
    }))
}

/// The settings of this node's engine.
pub(crate) async fn settings(app: &App, docker: &Docker) -> Result<EngineSettings, RuntimeError> {
    match read_settings(app, docker).await {
        // Docker also seems to have no firewall rules if its last published port closes between the listing of its containers and
        // that of its rules. And `iptables` can fail while the rules change.
        Ok(EngineSettings { is_behind_host_firewall: true, .. })
        | Err(RuntimeError::Failed { .. }) => read_settings(app, docker).await,
        result => result,
    }
}

async fn read_settings(app: &App, docker: &Docker) -> Result<EngineSettings, RuntimeError> {
    let mut settings = docker.network_settings().await?;
    if docker.flavour().await? == Flavour::Docker {
        let has_rules = app.backend.doctor.has_docker_firewall(settings.has_published_ports).await;
        settings.is_behind_host_firewall = !has_rules.map_err(|why| RuntimeError::Failed {
            operation: "list Docker's firewall rules".to_owned(),
            why,
        })?;
    }
    Ok(settings)
}

fn render(
    RunningContainer { name, image, mut labels, networks }: RunningContainer,
) -> EngineContainer {
    labels.retain(|label, _| SHOWN_LABELS.contains(&label.as_str()));
    EngineContainer { name, image, labels, networks }
}

/// Asks another member what its engine has. The error says why it has not answered.
pub(crate) async fn fetch(app: &App, node: NodeId) -> Result<EngineContents, String> {
    let path = PATH.replace("{id}", &node.to_string());
    let (mut answers, failures) =
        fan_out::fetch_documents(app, [node], &path, &HeaderMap::new()).await;
    answers.pop().map(|(_, contents)| contents).ok_or_else(|| failures.concat())
}

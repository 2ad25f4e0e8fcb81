//! The containers that share this node's engine with a project.

use fizz_model::spec::ProjectSpec;
use fizz_runtime::{Neighbour, labels};

use crate::{app::App, confinement::Trust, problem::ApiResult};

/// The running containers in this node's engine that do not belong to a project.
pub(super) async fn neighbours_of(
    app: &App,
    project: &ProjectSpec,
    trust: Trust,
) -> ApiResult<Vec<Neighbour>> {
    let Some(docker) = app.backend.runtime.as_docker() else { return Ok(vec![]) };
    let mut neighbours = docker.neighbours().await?;
    neighbours.retain(|it| {
        labels::project_of(&it.labels).is_none_or(|owner| owner != project.name.as_str())
            && !it.labels.contains_key(labels::SANDBOX_OF)
    });
    // A limited token does not learn the names of other containers.
    if trust == Trust::Confined || !app.projects.is_all() {
        for neighbour in &mut neighbours {
            "(hidden)".clone_into(&mut neighbour.name);
        }
    }
    Ok(neighbours)
}

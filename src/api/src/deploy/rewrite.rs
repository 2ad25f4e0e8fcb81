//! Turns a client's document into the request that admission checks: with pinned images and secrets, its engine
//! networks, and only what all nodes support.

use std::sync::Arc;

use fizz_model::ProjectName;
use fizz_node::{
    DeployRequest, FieldError, NodeView, pin_secret_versions,
    sources::{Provenance, keep_updated_images},
};
use fizz_wire as wire;

use super::{
    engine_inventory::EngineInventory, engine_networks, error_pages, generated_secrets,
    http_checks, moving_in, placeholders, request::deploy_request,
};
use crate::{
    access::{confinement::Trust, data_directory},
    app::App,
    problem::{ApiError, ApiResult},
};

/// What the plan has to say about the rewriting.
pub(super) struct Notes {
    /// The view against which the model was rewritten.
    pub(super) view: Arc<NodeView>,
    pub(super) errors: Vec<FieldError>,
    pub(super) warnings: Vec<FieldError>,
    /// Warnings that apply only if the project will be in the mesh.
    pub(super) mesh_warnings: Vec<FieldError>,
}

/// Changes nothing in the cluster, except that it stores the project's generated secrets. The model pins their versions,
/// so they must exist before admission can check it.
pub(super) async fn rewrite(
    app: &App,
    trust: Trust,
    inventory: &EngineInventory,
    mut deploy: wire::Deploy,
) -> ApiResult<(ProjectName, DeployRequest, Notes)> {
    if let Some(delivery) = &app.delivery {
        delivery.choose_pins(&mut deploy).await;
    }
    let (project, mut request) = deploy_request(deploy, &app.backend.seal)?;
    if matches!(trust, Trust::Confined(rights) if rights.data) {
        let directory = data_directory::of(&app.backend.view().state, &project);
        data_directory::label_model(&mut request.model, &directory)?;
    }
    let source_error = source_error(app, &project, request.dry_run)?;
    let image_warnings = keep_updated_images(&app.backend.view(), &project, &mut request);
    let secret_warnings = generated_secrets::create_missing(app, &project, &mut request).await?;
    let view = app.backend.view();
    let state = &view.state;
    if !app.is_automatic {
        let running = state.deployments().get(&project).map(|it| &*it.model);
        Provenance::remove_forged(&mut request.model, running);
    }
    pin_secret_versions(state, &project, &mut request.model, &request.secrets);
    error_pages::add_digests(&mut request.model);
    let mut warnings = vec![];
    warnings.extend(http_checks::leave_out_derived_routes(state, &mut request.model));
    warnings.extend(placeholders::enable(state, &mut request));
    warnings.extend(secret_warnings);
    warnings.extend(image_warnings);
    let engine_findings = match trust {
        Trust::Trusted => engine_networks::decide(app, inventory, &mut request).await,
        // It may not use external networks.
        Trust::Confined(_) => engine_networks::Findings::default(),
    };
    refuse_undecided(app, &request, &engine_findings.undecided).await?;
    let errors = source_error.into_iter().collect();
    let notes = Notes { view, errors, warnings, mesh_warnings: engine_findings.warnings };
    Ok((project, request, notes))
}

/// Refuses a deployment to the mesh whose external networks can't be decided now. That includes a dry run: Git sources give
/// up after an error in a plan, but try again if the node is not ready.
async fn refuse_undecided(
    app: &App,
    request: &DeployRequest,
    undecided: &[FieldError],
) -> ApiResult<()> {
    if undecided.is_empty() || !moving_in::will_be_in_mesh(app, request).await? {
        return Ok(());
    }
    Err(ApiError::NotReady(undecided.iter().map(ToString::to_string).collect()))
}

/// Keeps users from deploying a project that has an active source, whose next change would undo theirs. A dry run gets an
/// error for its plan.
fn source_error(app: &App, project: &ProjectName, dry_run: bool) -> ApiResult<Option<FieldError>> {
    let view = app.backend.view();
    let Some(source) = view.state.sources().get(project) else { return Ok(None) };
    if source.is_paused || app.is_automatic {
        return Ok(None);
    }
    let (detail, place) = match &source.git {
        Some((url, _)) => (format!("`{project}` follows {url}"), "there"),
        None => (
            format!("`{project}` is deployed from a file that was pasted in the console"),
            "in the console",
        ),
    };
    let hint = format!("change it {place}, or run `fizz git pause {project}` first");
    if dry_run {
        Ok(Some(FieldError::new(&["name"], format!("{detail}; {hint}"))))
    } else {
        Err(ApiError::Hinted { detail, hint })
    }
}

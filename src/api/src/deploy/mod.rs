//! The one path of a deployment, for the API's clients and for the daemon's duties.
//!
//! 1. [`rewrite`] turns the client's document into the model that is to be stored.
//! 2. [`admission`] checks that model against the client's rights. Only it can make an [`Admitted`].
//! 3. [`surroundings`] finds out what the nodes have already.
//! 4. [`submit`] passes the deployment to the node. Without an [`Admitted`], it can only ask for a plan.
//! 5. [`explanation`] adds errors and warnings to the node's plan.

mod admission;
mod compose_checks;
pub(crate) mod deployer;
mod engine_networks;
mod engine_settings;
mod error_pages;
mod existing_networks;
mod existing_volumes;
mod explanation;
mod generated_secrets;
mod http_checks;
mod missing_paths;
pub(crate) mod moving_in;
mod engine_inventory;
mod networks;
mod placeholders;
mod preflight;
mod rewrite;
mod submit;
mod surroundings;
mod traefik_names;
pub(crate) mod request;

use std::sync::Arc;

use fizz_model::spec::ProjectSpec;
use fizz_node::{DeployRequest, DeploymentPlan};
use fizz_wire as wire;

use self::{
    admission::{Admitted, Rejected, Verdict},
    engine_inventory::EngineInventory,
    existing_volumes::ExistingVolumes,
    explanation::Explanation,
    surroundings::Surroundings,
};
use crate::{
    access::confinement::Trust,
    app::App,
    problem::{ApiError, ApiResult},
};

/// Checks a deployment, and has the node plan it and, unless it is a dry run, apply it.
pub(crate) async fn deploy(
    app: &App,
    trust: Trust,
    deploy: wire::Deploy,
) -> ApiResult<wire::Deployed> {
    let adopt = deploy.adopt;
    if adopt {
        trust.require_trusted("adopting Docker Compose containers")?;
    }
    let inventory = EngineInventory::new(trust);
    let (project, request, notes) = rewrite::rewrite(app, trust, &inventory, deploy).await?;
    let verdict = admission::authorize(app, trust, &project, request).await?;
    let explanation = Explanation::new(project, notes);
    let deployment = Deployment { app, adopt, inventory, explanation };
    match verdict {
        Verdict::Admitted(admitted) => deployment.carry_out(admitted).await,
        Verdict::Rejected(rejected) => deployment.plan_with_violations(rejected).await,
    }
}

/// The steps after admission.
struct Deployment<'a> {
    app: &'a App,
    /// Whether it replaces containers of Docker Compose.
    adopt: bool,
    inventory: EngineInventory,
    explanation: Explanation,
}

impl Deployment<'_> {
    async fn carry_out(mut self, mut admitted: Admitted) -> ApiResult<wire::Deployed> {
        let Self { app, adopt, .. } = self;
        let (surroundings, existing) = self.survey(admitted.spec(), admitted.request()).await?;
        admitted.set_surroundings(surroundings);
        let moving = moving_in::findings(app, &self.inventory, &admitted, adopt).await?;
        submit::check_consent(app, &admitted).await?;
        let event = app.backend.events.last();
        let mut planned = submit_with_networks(app, &admitted).await?;
        let errors = preflight::check(app, &admitted, &planned).await;
        planned.errors.extend(errors);

        let Self { inventory, mut explanation, .. } = self;
        explanation.check_traffic(app, &admitted, &planned).await;
        if adopt {
            explanation.check_traefik_names(app, &inventory, &admitted).await;
        }
        explanation.check_standby_copies(admitted.spec());
        explanation.compare_volumes(&admitted, &existing);
        let is_move = moving.is_some();
        let moving_in::Findings { errors: losses, warnings } = moving.unwrap_or_default();
        explanation.add_warnings(warnings);
        if planned.overlay {
            explanation.add_mesh_warnings();
            if let Some(spec) = admitted.spec()
                && admitted.request().dry_run
                && !is_move
            {
                explanation.add_warnings(moving_in::warnings_without_move(app, spec).await);
            }
            if let Some(spec) = &admitted.extended_project()
                && losses.is_empty()
            {
                if !is_move {
                    explanation.add_warnings(moving_in::unfound_backends(app, spec).await);
                }
                engine_networks::correct_image_nodes(&app.backend.view(), spec, &mut planned);
            }
        }
        explanation.add_errors(losses);

        let mut response = explanation.into_response(&app.backend.view(), planned, event);
        if let Some(spec) = admitted.spec().filter(|_| admitted.request().dry_run) {
            response.plan.missing_paths = missing_paths::find(app, spec).await;
        }
        Ok(response)
    }

    /// Answers a dry run that has violations. It gets none of the checks that need an [`Admitted`], and no changes of
    /// data, as those would reveal resources outside the project.
    async fn plan_with_violations(mut self, rejected: Rejected) -> ApiResult<wire::Deployed> {
        let Rejected { mut request, violations } = rejected;
        // This copy also keeps the event loop from dropping a large model.
        let parsed_compose = request.parsed_compose.clone();
        let spec = parsed_compose.as_ref().map(|parsed_compose| &parsed_compose.project);
        let (surroundings, _) = self.survey(spec, &request).await?;
        surroundings.add_to(&mut request);
        let event = self.app.backend.events.last();
        let mut planned = submit::plan(self.app, request).await?;
        planned.data.clear();
        planned.errors.extend(violations);
        self.explanation.check_standby_copies(spec);
        Ok(self.explanation.into_response(&self.app.backend.view(), planned, event))
    }

    /// Finds out what exists before the deployment: routes, volumes, ports, names, and containers of Docker Compose.
    async fn survey(
        &mut self,
        spec: Option<&Arc<ProjectSpec>>,
        request: &DeployRequest,
    ) -> ApiResult<(Surroundings, ExistingVolumes)> {
        let Some(spec) = spec else {
            return Ok((Surroundings::default(), ExistingVolumes::default()));
        };
        self.explanation.find_exposure(self.app, spec);
        let (mut surroundings, existing) = Surroundings::find(self.app, spec).await;
        let warnings =
            compose_checks::check(self.app, spec, request, &mut surroundings, self.adopt).await?;
        self.explanation.add_warnings(warnings);
        Ok((surroundings, existing))
    }
}

/// Creates the networks of a deployment, and submits it.
async fn submit_with_networks(app: &App, admitted: &Admitted) -> ApiResult<DeploymentPlan> {
    let new_networks = networks::create(app, admitted).await?;
    let response = submit::submit(app, admitted).await;
    if let Err(ApiError::Refused(_)) = response {
        // The networks belong to no deployment yet, so `fizz down` would not remove them.
        networks::remove(app, &new_networks).await;
    }
    response
}

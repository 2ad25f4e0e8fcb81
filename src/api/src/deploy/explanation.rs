//! What the API adds to the node's plan of a deployment: errors, warnings, routes and changes of data.
//!
//! What could reveal resources outside the project needs an [`Admitted`].

use std::sync::Arc;

use fizz_model::{ProjectName, spec::ProjectSpec};
use fizz_node::{DeploymentPlan, FieldError, NodeView, standby_copy_warning};
use fizz_wire as wire;

use super::{
    admission::Admitted, engine_inventory::EngineInventory, existing_volumes::ExistingVolumes,
    http_checks, rewrite::Notes, traefik_names,
};
use crate::{
    app::App,
    render,
    routes::{federation, firewall},
};

/// The additions to a plan. They follow the node's own, in the order in which they were added.
pub(super) struct Explanation {
    project: ProjectName,
    notes: Notes,
    routes: Vec<wire::HttpRoute>,
    dns_records: Vec<wire::PlannedDnsRecord>,
    data: Vec<wire::DataChange>,
}

impl Explanation {
    pub(super) fn new(project: ProjectName, notes: Notes) -> Self {
        Self { project, notes, routes: vec![], dns_records: vec![], data: vec![] }
    }

    pub(super) fn add_errors(&mut self, errors: Vec<FieldError>) {
        self.notes.errors.extend(errors);
    }

    pub(super) fn add_warnings(&mut self, warnings: Vec<FieldError>) {
        self.notes.warnings.extend(warnings);
    }

    /// Adds the warnings of the rewriting that apply only in the mesh.
    pub(super) fn add_mesh_warnings(&mut self) {
        self.notes.warnings.append(&mut self.notes.mesh_warnings);
    }

    /// Finds the routes that a project opens, and the DNS records that it gets. It must not be deployed yet.
    pub(super) fn find_exposure(&mut self, app: &App, spec: &Arc<ProjectSpec>) {
        let view = app.backend.view();
        self.routes = render::opened_routes(&view, spec);
        self.dns_records = render::planned_dns_records(&view, spec, (app.backend.clock)().wall);
    }

    /// Warns of what keeps traffic from a project's routes, exports and ports. Only a dry run in the mesh reads the
    /// firewall.
    pub(super) async fn check_traffic(
        &mut self,
        app: &App,
        admitted: &Admitted,
        planned: &DeploymentPlan,
    ) {
        let Some(spec) = admitted.spec() else { return };
        self.add_warnings(http_checks::warnings(app, spec).await);
        self.add_warnings(federation::warnings(&app.backend.view().state, spec));
        self.add_warnings(federation::port_warnings(app, spec).await);
        if admitted.request().dry_run && planned.overlay {
            self.add_warnings(firewall::warnings(app, spec).await);
        }
    }

    pub(super) async fn check_traefik_names(
        &mut self,
        app: &App,
        inventory: &EngineInventory,
        admitted: &Admitted,
    ) {
        if let Some(spec) = admitted.spec() {
            self.add_warnings(traefik_names::warnings(app, inventory, spec).await);
        }
    }

    pub(super) fn check_standby_copies(&mut self, spec: Option<&Arc<ProjectSpec>>) {
        let warning = spec.and_then(|spec| standby_copy_warning(&self.notes.view.state, spec));
        self.notes.warnings.extend(warning);
    }

    /// Adds the existing volumes whose options are not those of the model.
    pub(super) fn compare_volumes(&mut self, admitted: &Admitted, existing: &ExistingVolumes) {
        if let Some(spec) = admitted.spec() {
            self.data.extend(existing.with_other_options(spec));
        }
    }

    /// The response to the client. `event` is the id of the last event before the deployment.
    pub(super) fn into_response(
        self,
        view: &NodeView,
        mut planned: DeploymentPlan,
        event: u64,
    ) -> wire::Deployed {
        planned.errors.extend(self.notes.errors);
        let version = planned.version;
        let mut plan = render::plan(view, self.project.to_string(), planned);
        plan.routes = self.routes;
        plan.dns_records = self.dns_records;
        plan.data.extend(self.data);
        plan.warnings.extend(self.notes.warnings.into_iter().map(render::plan_error));
        wire::Deployed { version, plan, event }
    }
}

//! Checks a deployment against the client's rights. Only this module can make an [`Admitted`].
//!
//! Containers that an untrusted token deploys must not reach beyond their project, to the node or to other projects.
//! Each place where they would is a *violation*.

use std::{collections::BTreeSet, sync::Arc};

use fizz_model::{
    ClusterImage, ImageId, ProjectName, ServiceKey, ServiceName,
    registry::project_of_image,
    spec::{ExtendedProject, ProjectSpec},
};
use fizz_node::{DeployRequest, FieldError, NodeView, ParsedCompose};
use serde_json::Value;
use tokio::time::timeout;

use super::surroundings::{RUNTIME_TIMEOUT, Surroundings};
use crate::{
    access::confinement::{self, Trust},
    app::App,
    members::{
        fan_out::Scope,
        stored_images::{self, has_name},
    },
    problem::ApiResult,
    render,
    routes::volumes,
};

/// The result of [`authorize`].
pub(super) enum Verdict {
    Admitted(Admitted),
    Rejected(Rejected),
}

/// A deployment that is within its client's rights. What was checked can no longer be changed.
pub(super) struct Admitted {
    request: DeployRequest,
}

impl Admitted {
    pub(super) fn request(&self) -> &DeployRequest {
        &self.request
    }

    /// The project, unless its model can't be parsed. The node then refuses it, with all its errors.
    pub(super) fn spec(&self) -> Option<&Arc<ProjectSpec>> {
        self.request.parsed_compose.as_ref().map(|parsed_compose| &parsed_compose.project)
    }

    /// [`Self::spec`] with its extension.
    pub(super) fn extended_project(&self) -> Option<ExtendedProject> {
        self.request.parsed_compose.as_deref().map(ParsedCompose::extended_project)
    }

    pub(super) fn set_surroundings(&mut self, surroundings: Surroundings) {
        surroundings.add_to(&mut self.request);
    }
}

/// A dry run that has violations. They become errors of its plan.
pub(super) struct Rejected {
    pub(super) request: DeployRequest,
    pub(super) violations: Vec<FieldError>,
}

/// Parses the model of a request, and checks it. Unless the request is a dry run, violations are an error.
pub(super) async fn authorize(
    app: &App,
    trust: Trust,
    project: &ProjectName,
    mut request: DeployRequest,
) -> ApiResult<Verdict> {
    let parsed_compose = ParsedCompose::parse(&request.model).ok().map(Arc::new);
    let spec = parsed_compose.as_ref().map(|parsed_compose| &parsed_compose.project);
    let violations = match trust {
        Trust::Trusted => Vec::new(),
        Trust::Confined(_) => find_violations(app, trust, project, &request, spec).await?,
    };
    if parsed_compose.is_some() {
        request.model = Value::Null;
    }
    request.parsed_compose = parsed_compose;
    Ok(if violations.is_empty() {
        Verdict::Admitted(Admitted { request })
    } else {
        Verdict::Rejected(Rejected { request, violations })
    })
}

/// Finds the places where a deployment reaches beyond its project. Unless it is only planned, it is refused if there
/// are any.
async fn find_violations(
    app: &App,
    trust: Trust,
    project: &ProjectName,
    request: &DeployRequest,
    spec: Option<&Arc<ProjectSpec>>,
) -> ApiResult<Vec<FieldError>> {
    let mut existing = volumes::existing_names(app, project).await;
    if let Some(spec) = spec {
        existing.verified_images = verified_images(app, spec, request).await;
    }
    let view = app.backend.view();
    let spec = spec.map(AsRef::as_ref);
    let problems = confinement::check_deploy(&view, project, trust, request, spec, &existing)?;
    if !problems.has_errors() {
        confinement::require_confined_project(&view, project, trust)?;
        // A warning is no violation.
        return Ok(vec![]);
    }
    if !request.dry_run {
        confinement::refuse_violations("the model", &problems)?;
    }
    Ok(problems.sorted().into_iter().map(confinement::field_error).collect())
}

/// The services whose requested image has the name in their definition: in the current deployment, in this node's engine,
/// or in the cluster under a name that is reserved for the project.
async fn verified_images(
    app: &App,
    project: &ProjectSpec,
    request: &DeployRequest,
) -> BTreeSet<ServiceName> {
    let stored = if request.images.values().any(ClusterImage::has_id_prefix) {
        stored_images::collect(app, Scope::Cluster).await.unwrap_or_default().0
    } else {
        vec![]
    };
    let view = app.backend.view();
    let mut verified = BTreeSet::new();
    for (service, pin) in &request.images {
        let Some(name) = project.services.get(service).map(|spec| &spec.container.image) else {
            continue;
        };
        let key = ServiceKey { project: project.name.clone(), service: service.clone() };
        let is_verified = if is_deployed(&view, &key, name, pin) {
            true
        } else if ClusterImage::has_id_prefix(pin) {
            // A plan has a placeholder for an image that is still to be built.
            let is_placeholder = request.dry_run && *pin.0 == ClusterImage::default().to_string();
            project_of_image(name).as_ref() == Some(&project.name)
                && (is_placeholder || has_name(&stored, &pin.0, name))
        } else if pin.0.contains('@') {
            false
        } else {
            let image = timeout(RUNTIME_TIMEOUT, app.backend.runtime.image(name)).await;
            matches!(image, Ok(Ok(Some(image))) if image.id == *pin)
        };
        if is_verified {
            verified.insert(service.clone());
        }
    }
    verified
}

/// Whether a service is deployed with an image of this name, which is pinned to this id.
fn is_deployed(view: &NodeView, key: &ServiceKey, name: &str, pin: &ImageId) -> bool {
    render::spec_of(view, key).is_some_and(|spec| spec.container.image == name)
        && view.state.services().get(key).is_some_and(|it| it.template.image.as_ref() == Some(pin))
}

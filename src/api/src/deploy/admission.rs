//! Admits a deployment: checks it against the client's rights and this machine, and passes it to the node.
//!
//! Containers that an untrusted token deploys must not reach beyond their project, to the node or to other projects.
//! Each place where they would is a *violation*.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use fizz_model::{
    ClusterImage, ImageId, ProjectName, ServiceKey, ServiceName,
    registry::project_of_image,
    spec::{ProjectSpec, is_node_local_volume},
};
use fizz_node::{
    DeployRequest, FieldError, NodeView, ParsedCompose, Request, Response as NodeResponse,
    pin_secret_versions,
    sources::{Provenance, keep_updated_images},
    standby_copy_warning,
};
use fizz_wire as wire;
use serde_json::Value;
use tokio::time::timeout;

use super::{
    compose_checks, engine_networks, existing_volumes::ExistingVolumes, http_checks, moving_in,
    neighbours::Neighbourhood, networks, preflight, request::deploy_request, shadowed_names,
    traefik_names,
};
use crate::{
    access::{
        confinement::{self, Trust},
        data_directory,
    },
    app::App,
    members::{
        fan_out::Scope,
        stored_images::{self, has_name},
    },
    problem::{ApiError, ApiResult},
    render,
    routes::{federation, firewall, volumes},
};

/// How long the runtime may take to list its resources. After that a deployment continues without them, as its
/// containers may run on other nodes.
const RUNTIME_TIMEOUT: Duration = Duration::from_secs(10);

/// Checks a deployment, and has the node plan it and, unless it is a dry run, apply it.
pub(crate) async fn deploy(
    app: &App,
    trust: Trust,
    mut deploy: wire::Deploy,
) -> ApiResult<wire::Deployed> {
    let adopt = deploy.adopt;
    if adopt {
        trust.require_trusted("adopting Docker Compose containers")?;
    }
    if let Some(delivery) = &app.delivery {
        delivery.choose_pins(&mut deploy).await;
    }
    let (project, mut request) = deploy_request(deploy, &app.backend.seal)?;
    if matches!(trust, Trust::Confined(rights) if rights.data) {
        let directory = data_directory::of(&app.backend.view().state, &project);
        data_directory::label_model(&mut request.model, &directory)?;
    }
    admit(app, trust, &project, request, adopt).await
}

/// With `adopt`, the deployment replaces containers of Docker Compose.
async fn admit(
    app: &App,
    trust: Trust,
    project: &ProjectName,
    mut request: DeployRequest,
    adopt: bool,
) -> ApiResult<wire::Deployed> {
    let dry_run = request.dry_run;
    let source_error = source_error(app, project, dry_run)?;
    let image_warnings = keep_updated_images(&app.backend.view(), project, &mut request);
    let secret_warnings =
        super::generated_secrets::create_missing(app, project, &mut request).await?;
    let state = &app.backend.view().state;
    if !app.is_automatic {
        let running = state.deployments().get(project).map(|it| &*it.model);
        Provenance::remove_forged(&mut request.model, running);
    }
    pin_secret_versions(state, project, &mut request.model, &request.secrets);
    let routes_warning = http_checks::leave_out_derived_routes(state, &mut request.model);
    let placeholders_warning = super::placeholders::enable(state, &mut request);
    let neighbourhood = Neighbourhood::new(trust);
    let engine_findings = match trust {
        Trust::Trusted => engine_networks::decide(app, &neighbourhood, &mut request).await,
        // It may not use external networks.
        Trust::Confined(_) => engine_networks::Findings::default(),
    };
    refuse_undecided(app, &request, &engine_findings.undecided).await?;
    // If the model cannot be parsed, the node reports that together with all other errors.
    let parsed_compose = ParsedCompose::parse(&request.model).ok().map(Arc::new);
    let spec = parsed_compose.as_ref().map(|parsed_compose| &parsed_compose.project);
    let violations = match trust {
        Trust::Trusted => Vec::new(),
        Trust::Confined(_) => find_violations(app, trust, project, &request, spec).await?,
    };
    let exposure = spec.map(|spec| exposure_of(app, spec)).unwrap_or_default();
    if parsed_compose.is_some() {
        request.model = Value::Null;
    }
    request.parsed_compose = parsed_compose.clone();
    let mut warnings = vec![];
    let mut existing = ExistingVolumes::default();
    if let Some(spec) = spec {
        existing = add_what_nodes_have(app, spec, &mut request).await;
        warnings = compose_checks::check(app, spec, &mut request, adopt).await?;
    }
    let moving_errors = match spec {
        Some(spec) if violations.is_empty() => {
            moving_in::errors(app, &neighbourhood, spec, &request, adopt).await?
        }
        Some(_) | None => vec![],
    };
    let has_runtime = request.taken_ports_and_names.is_some();
    let event = app.backend.events.last();
    let new_networks = if dry_run { vec![] } else { networks::create(app, &request).await? };
    let response = app.send_request(Request::Deploy(Box::new(request))).await;
    if let Err(ApiError::Refused(_)) = response {
        // The networks belong to no deployment yet, so `fizz down` would not remove them.
        networks::remove(app, &new_networks).await;
    }
    let NodeResponse::Planned(mut planned) = response? else {
        return Err(ApiError::Internal("the node did not return a plan".into()));
    };
    // The preflight checks that this machine has what the project needs. After violations it is skipped: its errors
    // would reveal resources outside the project.
    if dry_run
        && has_runtime
        && violations.is_empty()
        && let Some(spec) = spec
    {
        let errors = preflight::check(app, spec, &planned).await;
        planned.errors.extend(errors);
    }
    if violations.is_empty()
        && let Some(spec) = spec
    {
        warnings.extend(network_warnings(app, spec, dry_run && planned.overlay).await);
        if adopt {
            warnings.extend(traefik_names::warnings(app, &neighbourhood, spec).await);
        }
    }
    warnings.extend(spec.and_then(|spec| standby_copy_warning(state, spec)));
    let other_options = if violations.is_empty() {
        spec.map(|spec| existing.with_other_options(spec))
    } else {
        // After violations, the data may be that of other projects.
        planned.data.clear();
        None
    };
    if planned.overlay {
        warnings.extend(engine_findings.warnings);
        if let Some(spec) = spec.filter(|_| violations.is_empty() && moving_errors.is_empty()) {
            warnings.extend(shadowed_names::warnings(app, &neighbourhood, spec).await);
            engine_networks::correct_image_nodes(&app.backend.view(), spec, &mut planned);
        }
    }
    planned.errors.extend(violations.into_iter().chain(source_error).chain(moving_errors));
    let version = planned.version;
    let mut plan = render::plan(&app.backend.view(), project.to_string(), *planned);
    (plan.routes, plan.dns_records) = exposure;
    plan.data.extend(other_options.into_iter().flatten());
    let warnings = routes_warning
        .into_iter()
        .chain(placeholders_warning)
        .chain(secret_warnings)
        .chain(image_warnings)
        .chain(warnings);
    plan.warnings.extend(warnings.map(render::plan_error));
    Ok(wire::Deployed { version, plan, event })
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

/// What keeps traffic from a project's routes, exports and ports. Only a dry run in the mesh reads the firewall.
async fn network_warnings(
    app: &App,
    spec: &Arc<ProjectSpec>,
    reads_firewall: bool,
) -> Vec<fizz_node::FieldError> {
    let mut warnings = http_checks::warnings(app, spec).await;
    warnings.extend(federation::warnings(&app.backend.view().state, spec));
    warnings.extend(federation::port_warnings(app, spec).await);
    if reads_firewall {
        warnings.extend(firewall::warnings(app, spec).await);
    }
    warnings
}

/// The routes that a project opens, and the DNS records that it gets.
fn exposure_of(
    app: &App,
    spec: &Arc<ProjectSpec>,
) -> (Vec<wire::HttpRoute>, Vec<wire::PlannedDnsRecord>) {
    let view = app.backend.view();
    (
        render::opened_routes(&view, spec),
        render::planned_dns_records(&view, spec, (app.backend.clock)().wall),
    )
}

/// Adds to a request the volumes that exist already, and the host ports and container names that programs other than
/// Fizz use on this machine.
async fn add_what_nodes_have(
    app: &App,
    spec: &ProjectSpec,
    request: &mut DeployRequest,
) -> ExistingVolumes {
    let (taken, external, existing) = tokio::join!(
        timeout(RUNTIME_TIMEOUT, (app.backend.taken_ports_and_names)(spec.clone())),
        timeout(RUNTIME_TIMEOUT, external_volumes(app, spec)),
        ExistingVolumes::find(app, spec),
    );
    request.taken_ports_and_names = taken.ok().and_then(Result::ok);
    request.external_volumes = external.unwrap_or_default();
    request.existing_volumes = existing.nodes_by_name();
    request.sees_other_projects = app.projects.is_all();
    existing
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
    } else if !request.dry_run {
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

/// The project's external volumes whose data is only on this machine. The runtime is asked, as volumes may have been
/// created since the daemon last listed them.
async fn external_volumes(app: &App, project: &ProjectSpec) -> BTreeSet<String> {
    let external = project.volumes.values().filter(|volume| volume.external);
    let external: BTreeSet<&str> = external.map(|volume| volume.name.as_str()).collect();
    if external.is_empty() {
        return BTreeSet::new();
    }
    let volumes = app.backend.runtime.volumes(None).await.unwrap_or_default();
    let local = volumes.into_iter().filter(|volume| {
        external.contains(volume.name.as_str())
            && is_node_local_volume(Some(&volume.driver), &volume.options)
    });
    local.map(|volume| volume.name).collect()
}

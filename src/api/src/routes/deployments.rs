//! `/v1/deployments`: plans, applies, lists and removes deployments (deployed Compose projects).
//!
//! A *model* is a Compose project as JSON, after interpolation and merging. A client whose access token was not created
//! with `--trusted` is *confined*: its containers must not reach beyond their project, to the node or to other
//! projects. To *seal* a secret is to encrypt it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use axum::{
    Json,
    extract::State,
    http::StatusCode,
    response::{IntoResponse, Response},
};
use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use fizz_cluster::state::{SealedSecret, SecretPath};
use fizz_model::{
    ImageId, Millis, ProjectName, ServiceName, registry,
    spec::{ProjectSpec, is_node_local_volume},
};
use fizz_node::{
    DeployRequest, DownRequest, FieldError, ParsedCompose, RemovedImages, Request,
    Response as NodeResponse, pin_secret_versions, standby_copy_warning,
};
use fizz_wire as wire;
use rand_core::{OsRng, RngCore};
use serde_json::Value;
use tokio::time::timeout;
use zeroize::Zeroizing;

use super::{
    compose_checks, existing_volumes::ExistingVolumes, http_checks, networks, preflight, volumes,
};
use crate::{
    app::App,
    backend::Sealer,
    confinement::{self, Trust},
    extract::{self, PathParams, QueryParams},
    lookup,
    problem::{ApiError, ApiResult},
    render,
};

/// How long the runtime may take to list its resources. After that a deployment continues without them, as its
/// containers may run on other nodes.
const RUNTIME_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn list(State(app): State<App>) -> Json<Vec<wire::Deployment>> {
    let view = app.backend.view();
    let all = view.state.deployments().iter().filter(|(name, _)| app.projects.includes(name));
    let (containers, now) = (render::containers_by_service(&view), (app.backend.clock)().wall);
    Json(
        all.map(|(name, entry)| render::deployment(&view, &containers, name, entry, now)).collect(),
    )
}

pub(super) async fn get_one(
    State(app): State<App>,
    PathParams(project): PathParams<String>,
) -> ApiResult<Json<wire::Deployment>> {
    let view = app.backend.view();
    let name = lookup::parse_project(&project)?;
    let not_found = || ApiError::NotFound { kind: "deployment", name: project };
    let record = view.state.deployments().get(&name).ok_or_else(not_found)?;
    let containers = render::containers_by_service(&view);
    Ok(Json(render::deployment(&view, &containers, &name, record, (app.backend.clock)().wall)))
}

pub(super) async fn deploy(
    State(app): State<App>,
    trust: Trust,
    extract::Json(deploy): extract::Json<wire::Deploy>,
) -> ApiResult<Response> {
    let (dry_run, adopt) = (deploy.dry_run, deploy.adopt);
    if adopt {
        trust.require_trusted("adopting Docker Compose containers")?;
    }
    let (project, mut request) = deploy_request(deploy, &app.backend.seal)?;
    let state = &app.backend.view().state;
    pin_secret_versions(state, &project, &mut request.model, &request.secrets);
    let routes_warning = http_checks::leave_out_derived_routes(state, &mut request.model);
    // If the model cannot be parsed, the node reports that together with all other errors.
    let parsed_compose = ParsedCompose::parse(&request.model).ok().map(Arc::new);
    let spec = parsed_compose.as_ref().map(|parsed_compose| &parsed_compose.project);
    let violations = match trust {
        Trust::Trusted => Vec::new(),
        Trust::Confined => find_violations(&app, &project, &request, spec).await?,
    };
    if parsed_compose.is_some() {
        request.model = Value::Null;
    }
    request.parsed_compose = parsed_compose.clone();
    let (mut warnings, mut existing) = (vec![], ExistingVolumes::default());
    if let Some(spec) = spec {
        existing = add_what_nodes_have(&app, spec, &mut request).await;
        warnings = compose_checks::check(&app, spec, &mut request, adopt).await?;
    }
    let has_runtime = request.taken_ports_and_names.is_some();
    let event = app.backend.events.last();
    let new_networks = if dry_run { vec![] } else { networks::create(&app, &request).await? };
    let response = app.send_request(Request::Deploy(Box::new(request))).await;
    if let Err(ApiError::Refused(_)) = response {
        // The networks belong to no deployment yet, so `fizz down` would not remove them.
        networks::remove(&app, &new_networks).await;
    }
    let NodeResponse::Planned(mut planned) = response? else {
        return Err(ApiError::Internal("the node did not return a plan".into()));
    };
    // The preflight checks that this machine has what the project needs. After violations it is skipped: its errors
    // would reveal resources outside the project.
    if let Some(spec) = spec.filter(|_| dry_run && has_runtime && violations.is_empty()) {
        let errors = preflight::check(&app, spec, &planned).await;
        planned.errors.extend(errors);
    }
    if let Some(spec) = spec.filter(|_| violations.is_empty()) {
        warnings.extend(http_checks::warnings(&app, spec).await);
    }
    // About standby copies, which volumes can have on other nodes for failover.
    warnings.extend(spec.and_then(|spec| standby_copy_warning(state, spec)));
    // After violations, the data may be that of other projects.
    let other_options =
        spec.filter(|_| violations.is_empty()).map(|spec| existing.with_other_options(spec));
    planned.data.retain(|_| violations.is_empty());
    planned.errors.extend(violations);
    let version = planned.version;
    let mut plan = render::plan(&app.backend.view(), project.to_string(), *planned);
    plan.data.extend(other_options.into_iter().flatten());
    plan.warnings = routes_warning.into_iter().chain(warnings).map(render::plan_error).collect();
    Ok(if dry_run {
        Json(plan).into_response()
    } else {
        (StatusCode::ACCEPTED, Json(wire::Deployed { version, plan, event })).into_response()
    })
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
    project: &ProjectName,
    request: &DeployRequest,
    spec: Option<&Arc<ProjectSpec>>,
) -> ApiResult<Vec<FieldError>> {
    let existing = volumes::existing_names(app, project).await;
    let mut problems =
        confinement::check_deploy(project, request, spec.map(AsRef::as_ref), &existing);
    if let Some(spec) = spec.filter(|_| !problems.has_errors()) {
        problems = http_checks::port_violations(app, spec);
    }
    if !problems.has_errors() {
        confinement::require_confined_project(&app.backend.view().state, project)?;
    } else if !request.dry_run {
        confinement::refuse_violations("the model", &problems)?;
    }
    Ok(problems.sorted().into_iter().map(confinement::field_error).collect())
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

/// Checks a request and encrypts its secrets. The error lists all problems.
fn deploy_request(deploy: wire::Deploy, seal: &Sealer) -> ApiResult<(ProjectName, DeployRequest)> {
    let mut problems = Vec::new();
    let project = deploy.model["name"].as_str().unwrap_or_default().parse::<ProjectName>();
    let project = project.map_err(|why| problems.push(format!("model.name: {why}"))).ok();
    let services = parse_services("services", &deploy.services, &mut problems);
    let inactive = parse_services("inactive", &deploy.inactive, &mut problems);
    let scale = parse_service_map("scale", deploy.scale, &mut problems);
    let images = parse_service_map("images", deploy.images, &mut problems);
    let mut secrets = BTreeMap::new();
    for (key, text) in deploy.secrets {
        let text = Zeroizing::new(text);
        match BASE64.decode(text.as_bytes()).map(Zeroizing::new) {
            Ok(bytes) => drop(secrets.insert(key, bytes)),
            Err(why) => problems.push(format!("secrets.{key}: {why}; send its bytes in base64")),
        }
    }
    let (Some(project), true) = (project, problems.is_empty()) else {
        return Err(ApiError::Invalid(problems));
    };
    let seal_secret = |(key, bytes): (String, Zeroizing<Vec<u8>>)| {
        let secret =
            seal_bytes(seal, &SecretPath::Project(project.clone(), key.clone()), &bytes, &key)?;
        Ok((key, secret))
    };
    let secrets = secrets.into_iter().map(seal_secret).collect::<ApiResult<_>>()?;
    let credentials =
        deploy.credentials.iter().map(|credentials| seal_credentials(seal, credentials));
    let request = DeployRequest {
        model: if deploy.escaped { unescape(deploy.model) } else { deploy.model },
        parsed_compose: None,
        secrets,
        credentials: credentials.collect::<ApiResult<_>>()?,
        working_dir: deploy.working_dir,
        files: deploy.files,
        services,
        no_deps: deploy.no_deps,
        force_recreate: deploy.force_recreate.then(random_number).transpose()?,
        always_recreate_deps: deploy.always_recreate_deps.then(random_number).transpose()?,
        no_recreate: deploy.no_recreate,
        remove_orphans: deploy.remove_orphans,
        disabled_by_profile: inactive,
        no_start: deploy.no_start,
        scale,
        images: images.into_iter().map(|(key, id)| (key, ImageId(id.into()))).collect(),
        grace: deploy.timeout_ms.map(Millis),
        renew_volumes: deploy.renew_anon_volumes,
        if_version: deploy.if_version,
        only_secrets: false,
        dry_run: deploy.dry_run,
        taken_ports_and_names: None,
        external_volumes: BTreeSet::new(),
        adopted_replicas: BTreeSet::new(),
        existing_volumes: BTreeMap::new(),
        sees_other_projects: false,
    };
    Ok((project, request))
}

/// Replaces each `$$` by `$`, as `fizz config` escapes it. So its output can be deployed.
fn unescape(value: Value) -> Value {
    match value {
        Value::String(text) => Value::String(text.replace("$$", "$")),
        Value::Array(items) => items.into_iter().map(unescape).collect(),
        Value::Object(map) => map.into_iter().map(|(key, value)| (key, unescape(value))).collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) => value,
    }
}

/// Encrypts credentials, as the JSON of [`wire::RegistryCredentials`].
fn seal_credentials(
    seal: &Sealer,
    credentials: &wire::RegistryCredentials,
) -> ApiResult<(String, SealedSecret)> {
    let host = registry::canonical_domain(&credentials.registry).to_owned();
    let json =
        serde_json::to_vec(credentials).map_err(|why| ApiError::Internal(why.to_string()))?;
    let secret =
        seal_bytes(seal, &SecretPath::Registry(host.clone()), &Zeroizing::new(json), &host)?;
    Ok((host, secret))
}

fn seal_bytes(
    seal: &Sealer,
    path: &SecretPath,
    bytes: &[u8],
    name: &str,
) -> ApiResult<SealedSecret> {
    seal(path, bytes).map_err(|why| ApiError::Encryption { name: name.to_owned(), why })
}

/// A random number, which with 64 bits is practically unique.
fn random_number() -> ApiResult<u64> {
    let mut bytes = [0; 8];
    let filled = OsRng.try_fill_bytes(&mut bytes);
    filled.map_err(|why| ApiError::Internal(format!("could not get random bytes: {why}")))?;
    Ok(u64::from_be_bytes(bytes))
}

/// Parses the names of services. Each invalid name becomes a problem. `field` is the field of the request.
pub(super) fn parse_services(
    field: &str,
    list: &[String],
    problems: &mut Vec<String>,
) -> Vec<ServiceName> {
    let mut parsed = Vec::new();
    for text in list {
        match text.parse() {
            Ok(name) => parsed.push(name),
            Err(why) => problems.push(format!("{field}: {why}")),
        }
    }
    parsed
}

/// Parses the keys of a map as names of services. Each invalid name becomes a problem.
pub(super) fn parse_service_map<T>(
    field: &str,
    map: BTreeMap<String, T>,
    problems: &mut Vec<String>,
) -> BTreeMap<ServiceName, T> {
    let mut parsed = BTreeMap::new();
    for (text, value) in map {
        match text.parse() {
            Ok(name) => drop(parsed.insert(name, value)),
            Err(why) => problems.push(format!("{field}: {why}")),
        }
    }
    parsed
}

pub(super) async fn remove(
    State(app): State<App>,
    trust: Trust,
    PathParams(project): PathParams<String>,
    QueryParams(query): QueryParams<wire::RemoveDeployment>,
) -> ApiResult<Response> {
    if query.images == Some(wire::RemovedImages::All) {
        trust.require_trusted("removing images that other projects may use")?;
    }
    let event = app.send_change(Request::Down(down_request(&project, query)?)).await?;
    Ok((StatusCode::ACCEPTED, Json(wire::Accepted { event })).into_response())
}

fn down_request(project: &str, query: wire::RemoveDeployment) -> ApiResult<DownRequest> {
    let mut problems = Vec::new();
    let list: Vec<String> =
        query.services.split(',').filter(|name| !name.is_empty()).map(str::to_owned).collect();
    let services = parse_services("services", &list, &mut problems);
    let images = match &query.images {
        None => None,
        Some(wire::RemovedImages::Local) => Some(RemovedImages::Local),
        Some(wire::RemovedImages::All) => Some(RemovedImages::All),
        Some(wire::RemovedImages::Other(other)) => {
            problems.push(format!("images: unknown value `{other}`; use `local` or `all`"));
            None
        }
    };
    if query.remove_orphans && !services.is_empty() {
        problems.push(
            "remove_orphans: applies only to a whole deployment; omit it or `services`".to_owned(),
        );
    }
    if !problems.is_empty() {
        return Err(ApiError::Invalid(problems));
    }
    Ok(DownRequest {
        project: lookup::parse_project(project)?,
        services,
        volumes: query.volumes,
        images,
        grace: query.timeout_ms.map(Millis),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sealer() -> Sealer {
        Arc::new(|_, bytes| {
            Ok(SealedSecret { ciphertext: vec![bytes.len() as u8], fingerprint: [7; 16] })
        })
    }

    #[test]
    fn an_error_lists_every_problem_of_a_request() {
        let deploy = wire::Deploy {
            model: serde_json::json!({"name": "No"}),
            services: vec!["a b".into()],
            scale: [("!".to_owned(), 1)].into(),
            secrets: [("key".to_owned(), "%%".to_owned())].into(),
            ..wire::Deploy::default()
        };
        let Err(ApiError::Invalid(problems)) = deploy_request(deploy, &sealer()) else {
            panic!("not refused")
        };
        assert_eq!(problems.len(), 4, "{problems:?}");
    }

    #[test]
    fn the_output_of_fizz_config_is_deployed_with_single_dollar_signs() {
        let command = |escaped| {
            let words = ["sh", "-c", "echo $$HOME $$$$"];
            let model =
                serde_json::json!({"name": "shop", "services": {"web": {"command": words}}});
            let deploy = wire::Deploy { model, escaped, ..wire::Deploy::default() };
            let request = deploy_request(deploy, &sealer()).unwrap().1;
            request.model["services"]["web"]["command"][2].as_str().unwrap().to_owned()
        };
        assert_eq!(command(true), "echo $HOME $$");
        assert_eq!(command(false), "echo $$HOME $$$$");
    }

    #[test]
    fn secrets_and_credentials_are_sealed_to_their_path_on_arrival() {
        let credentials = wire::RegistryCredentials {
            registry: "docker.io".into(),
            username: "ann".into(),
            password: "hunter2".into(),
            identity_token: String::new(),
        };
        let deploy = wire::Deploy {
            model: serde_json::json!({"name": "shop"}),
            secrets: [("key".to_owned(), BASE64.encode("12345"))].into(),
            credentials: vec![credentials],
            force_recreate: true,
            ..wire::Deploy::default()
        };
        let (project, request) = deploy_request(deploy, &sealer()).unwrap();
        assert_eq!(project.as_str(), "shop");
        assert_eq!(request.secrets["key"].ciphertext, [5]);
        assert!(request.credentials.contains_key("docker.io"));
        assert!(request.force_recreate.is_some());
        assert!(!format!("{request:?}").contains("hunter2"));
    }

    #[test]
    fn a_partial_removal_has_no_orphans() {
        let query = wire::RemoveDeployment {
            services: "web,db".into(),
            remove_orphans: true,
            images: Some("some".into()),
            ..wire::RemoveDeployment::default()
        };
        let Err(ApiError::Invalid(problems)) = down_request("shop", query) else {
            panic!("not refused")
        };
        assert_eq!(problems.len(), 2);
    }
}

//! `/v1/images`: lists, pulls, pushes, builds and removes images.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use axum::{
    Extension, Json,
    extract::State,
    http::{HeaderMap, StatusCode},
    response::Response,
};
use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use fizz_cluster::state::SecretPath;
use fizz_model::{AccessRole, ClusterImage, ImageId, ProjectName, registry};
use fizz_node::NodeView;
use fizz_runtime::{BuildConfinement, BuildRequest, Credentials, Progress, RuntimeError};
use fizz_wire as wire;
use futures_util::{Stream, TryStreamExt, future::BoxFuture, stream};
use serde::Deserialize;
use tokio::sync::mpsc;
use utoipa::IntoParams;

use super::{build_secrets, nodes::require_this_node};
use crate::{
    access::{
        confined_builds,
        confinement::Trust,
        guard::Authenticated,
        image_rights::{may_inspect, require_own_name, retain_own_names},
    },
    app::App,
    extract::{self, PathParams, QueryParams, Tar},
    lookup::{self, Filter},
    members::fan_out::{self, Scope},
    problem::{ApiError, ApiResult},
    render,
};

/// How many progress messages (steps) are queued for a slow client before the runtime has to wait.
pub(super) const QUEUED_STEPS_MAX: usize = 256;

/// The images that the client wants.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct ImagesQuery {
    /// Only images of this project.
    project: Option<String>,
}

pub(super) async fn list(
    State(app): State<App>,
    scope: Scope,
    QueryParams(query): QueryParams<ImagesQuery>,
) -> ApiResult<(HeaderMap, Json<Vec<wire::Image>>)> {
    let project = query.project.as_deref().map(lookup::parse_project).transpose()?;
    let view = app.backend.view();
    let filter = Filter {
        visible_projects: app.projects.clone(),
        project: project.clone(),
        includes_one_offs: true,
        ..Filter::default()
    };
    let nodes = match scope {
        Scope::Cluster => fan_out::nodes_with_containers(&view, &filter, |_| true),
        Scope::Node => BTreeSet::new(),
    };
    let path = format!("/v1/images?{}", filter.to_query().trim_start_matches('&'));
    let (local_images, (remote_lists, warnings)) = tokio::join!(
        list_local(&app, &view, project.as_ref()),
        fan_out::fetch_lists::<wire::Image>(&app, nodes, &path),
    );
    let mut images = local_images?;
    for image in remote_lists.into_iter().flat_map(|(_, list)| list) {
        let entry = images.entry(image.id.clone());
        let merged =
            entry.or_insert_with(|| wire::Image { containers: Vec::new(), ..image.clone() });
        merged.containers.extend(image.containers);
    }
    for image in images.values_mut() {
        retain_own_names(&app, None, image);
    }
    Ok((fan_out::warning_headers(&warnings), Json(images.into_values().collect())))
}

/// The images on this node, by id.
async fn list_local(
    app: &App,
    view: &NodeView,
    project: Option<&ProjectName>,
) -> ApiResult<BTreeMap<String, wire::Image>> {
    // The names of the containers that run an image, by the image's reference or id. Images of services without
    // containers are listed, too.
    let mut containers_by_image: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (name, spec) in &view.projects {
        if app.projects.includes(name) && project.is_none_or(|project| project == name) {
            let references = spec.services.values().map(|service| service.container.image.clone());
            containers_by_image.extend(references.map(|reference| (reference, Vec::new())));
        }
    }
    for record in view.state.containers_on(view.me) {
        if let Some(image) = &record.image
            && app.projects.includes(&record.service.project)
            && project.is_none_or(|project| *project == record.service.project)
        {
            containers_by_image.entry(image.to_string()).or_default().push(record.name.to_string());
        }
    }
    let mut images: BTreeMap<String, wire::Image> = BTreeMap::new();
    for (reference, containers) in containers_by_image {
        let info = match app.backend.runtime.image(&reference).await {
            Ok(Some(info)) => info,
            // This node has no runtime and so no images. Other nodes may have some.
            Ok(None) | Err(RuntimeError::Unsupported(_)) => continue,
            Err(why) => return Err(why.into()),
        };
        let id = info.id.to_string();
        let image = images.entry(id).or_insert_with(|| render::image(info, Vec::new()));
        image.containers.extend(containers);
    }
    Ok(images)
}

/// The image that the request is about.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct ImageQuery {
    /// The image's id, or any of its names.
    #[serde(deserialize_with = "extract::non_empty")]
    pub(super) reference: String,
}

pub(super) async fn get_one(
    State(app): State<App>,
    caller: Option<Extension<Authenticated>>,
    QueryParams(ImageQuery { reference }): QueryParams<ImageQuery>,
) -> ApiResult<Json<wire::Image>> {
    let view = app.backend.view();
    let info = app.backend.runtime.image(&reference).await?;
    let not_found = || ApiError::NotFound { kind: "image", name: reference.clone() };
    let info = info.ok_or_else(not_found)?;
    let containers = view.state.containers().filter(|container| {
        container.image.as_ref() == Some(&info.id)
            && app.projects.includes(&container.service.project)
    });
    let containers = containers.map(|container| container.name.to_string()).collect();
    let last_pull = app.backend.pull_times.last_pull(&reference).await.map(|time| time.0);
    let mut image = render::image(info, containers);
    let role = caller.map_or(AccessRole::Admin, |caller| caller.grant.role);
    if !may_inspect(&app, role, &reference, &image) {
        return Err(not_found());
    }
    retain_own_names(&app, Some(&reference), &mut image);
    Ok(Json(wire::Image { pulled_ms: image.pulled_ms.max(last_pull), ..image }))
}

pub(super) async fn remove(
    State(app): State<App>,
    QueryParams(query): QueryParams<ImageQuery>,
) -> ApiResult<StatusCode> {
    app.backend.runtime.remove_image(&query.reference).await?;
    app.backend.images.remove_name(&query.reference).await;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn remove_from_node(
    State(app): State<App>,
    PathParams(id): PathParams<String>,
    query: QueryParams<ImageQuery>,
) -> ApiResult<StatusCode> {
    let view = app.backend.view();
    require_this_node(&view, lookup::node(&view, &id)?.0)?;
    remove(State(app), query).await
}

pub(super) async fn pull(
    State(app): State<App>,
    extract::Json(pull): extract::Json<wire::Pull>,
) -> ApiResult<Response> {
    let permit = app.stream_permit()?;
    let credentials = if app.is_automatic {
        app.delivery()?.registry_login(&pull.image).await
    } else {
        credentials_of(&pull.image, pull.credentials)
    };
    let runtime = app.backend.runtime.clone();
    let pull_times = Arc::clone(&app.backend.pull_times);
    let (progress, steps) = mpsc::channel(QUEUED_STEPS_MAX);
    let task = async move {
        let pulled = runtime.pull(&pull.image, pull.platform.as_deref(), credentials, progress);
        let id = pulled.await?;
        pull_times.record_pull(&pull.image).await;
        Ok(id)
    };
    Ok(app.stream_lines(permit, progress_stream(Box::pin(task), steps)))
}

pub(super) async fn push(
    State(app): State<App>,
    trust: Trust,
    extract::Json(push): extract::Json<wire::Push>,
) -> ApiResult<Response> {
    if !app.projects.is_all() {
        trust.require_trusted("pushing an image from a node")?;
        require_own_name(&app, trust, &push.image)?;
    }
    let permit = app.stream_permit()?;
    let credentials = credentials_of(&push.image, push.credentials);
    let runtime = app.backend.runtime.clone();
    let (progress, steps) = mpsc::channel(QUEUED_STEPS_MAX);
    let task = async move { runtime.push(&push.image, credentials, progress).await };
    Ok(app.stream_lines(permit, progress_stream(Box::pin(task), steps)))
}

/// The credentials for an image's registry.
pub(super) fn credentials_of(
    image: &str,
    all: Vec<wire::RegistryCredentials>,
) -> Option<Credentials> {
    let registry = registry::domain(image);
    all.into_iter().map(credentials).find(|login| login.registry == registry)
}

fn credentials(wire: wire::RegistryCredentials) -> Credentials {
    Credentials {
        registry: registry::canonical_domain(&wire.registry).to_owned(),
        username: wire.username,
        password: wire.password,
        identity_token: wire.identity_token,
    }
}

/// The build's parameters.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct BuildQuery {
    /// A `Build` as JSON.
    request: String,
    /// The first file of the archive is `.fizz-build.secrets`, which is no part of the context. It is a JSON object with the
    /// name of the `project`, and the `values` of the build's secrets by their ids.
    #[serde(default)]
    secrets: bool,
}

pub(super) async fn build(
    State(app): State<App>,
    trust: Trust,
    headers: HeaderMap,
    QueryParams(query): QueryParams<BuildQuery>,
    Tar(context): Tar,
) -> ApiResult<Response> {
    let mut build: wire::Build = serde_json::from_str(&query.request)
        .map_err(|why| ApiError::Query(format!("`request`: {why}")))?;
    let confinement = confined_builds::admit(&app, trust, &mut build).await?;
    let mut bases = Vec::new();
    for (name, reference) in &build.bases {
        let Some(image) = ClusterImage::from_image_id(&ImageId(reference.as_str().into())) else {
            return Err(ApiError::Query(format!(
                "`request`: bases.{name} is no image of the cluster"
            )));
        };
        bases.push((name.clone(), image.digest));
    }
    let images = app.backend.images.clone();
    let credentials = if app.is_automatic {
        stored_logins(&app).await?
    } else {
        header_credentials(&headers)?.into_iter().map(credentials).collect()
    };
    let permit = app.stream_permit()?;
    let (secrets, context) = if query.secrets {
        build_secrets::split(context).await?
    } else {
        (wire::BuildSecrets::default(), context)
    };
    let redact = build_secrets::redactor(&secrets);
    let runtime = app.backend.runtime.clone();
    let (progress, steps) = mpsc::channel(QUEUED_STEPS_MAX);
    let request = build_request(build);
    let memory = app.build_memory;
    let task = async move {
        for (name, digest) in bases {
            if let Err(why) = images.registry().fetch_image(&digest.into()).await {
                let operation = format!("fetch the base image {name}");
                return Err(RuntimeError::Failed { operation, why: why.to_string() });
            }
            images.import(digest, &name, request.platform.as_deref(), progress.clone()).await?;
        }
        let docker = |subject: &str| {
            let why = || RuntimeError::Unsupported(format!("{subject} needs a node with Docker"));
            runtime.docker_api().ok_or_else(why)
        };
        if let Some(confinement) = confinement {
            let confinement = BuildConfinement { secrets: secrets.values, ..confinement };
            return docker("the right `build`")?
                .build_confined(confinement, request, context, credentials, progress)
                .await;
        }
        if !secrets.values.is_empty() {
            return docker("`build.secrets`")?
                .build_with_secrets(secrets, memory, request, context, credentials, progress)
                .await;
        }
        match memory {
            Some(it) => runtime.build_within(it, request, context, credentials, progress).await,
            None => runtime.build(request, context, credentials, progress).await,
        }
    };
    Ok(app.stream_lines(permit, progress_stream(Box::pin(task), steps).map_ok(redact)))
}

pub(super) async fn build_on_node(
    State(app): State<App>,
    trust: Trust,
    PathParams(id): PathParams<String>,
    headers: HeaderMap,
    query: QueryParams<BuildQuery>,
    context: Tar,
) -> ApiResult<Response> {
    let view = app.backend.view();
    require_this_node(&view, lookup::node(&view, &id)?.0)?;
    build(State(app), trust, headers, query, context).await
}

/// The logins that the cluster stores. Only the builder finds out where base images come from.
async fn stored_logins(app: &App) -> ApiResult<Vec<Credentials>> {
    let view = app.backend.view();
    let mut logins = vec![];
    for (path, _) in view.state.secrets().iter() {
        if let SecretPath::Registry(host) = path {
            logins.extend(app.delivery()?.registry_login(&format!("{host}/image")).await);
        }
    }
    Ok(logins)
}

pub(super) fn header_credentials(headers: &HeaderMap) -> ApiResult<Vec<wire::RegistryCredentials>> {
    let Some(value) = headers.get(wire::header::CREDENTIALS) else { return Ok(Vec::new()) };
    // The error's text is left out, as it could contain a part of the credentials.
    let unreadable = || {
        let reason = "is not a base64-encoded JSON list of RegistryCredentials";
        ApiError::Query(format!("the header `{}` {reason}", wire::header::CREDENTIALS))
    };
    let json = BASE64.decode(value.as_bytes()).map_err(|_| unreadable())?;
    serde_json::from_slice(&json).map_err(|_| unreadable())
}

fn build_request(build: wire::Build) -> BuildRequest {
    BuildRequest {
        tags: build.tags,
        dockerfile: build.dockerfile,
        args: build.args,
        labels: build.labels,
        target: build.target,
        cache_from: build.cache_from,
        no_cache: build.no_cache,
        pull: build.pull,
        platform: build.platform,
        network: build.network,
        shm_bytes: build.shm_bytes,
        extra_hosts: build.extra_hosts,
        ulimits: build.ulimits,
        privileged: build.privileged,
        buildkit: build.buildkit,
    }
}

/// A pull, a push or a build in progress. It continues only while the client reads its steps, and is cancelled when the
/// client disconnects.
type ImageTask = BoxFuture<'static, Result<ImageId, RuntimeError>>;

/// Runs a task and returns the stream of its steps. The last one has the result.
pub(super) fn progress_stream(
    task: ImageTask,
    steps: mpsc::Receiver<Progress>,
) -> impl Stream<Item = Result<wire::Progress, RuntimeError>> {
    enum TaskState {
        Running(ImageTask),
        Finished(Box<wire::Progress>),
        Closed,
    }
    stream::unfold((TaskState::Running(task), steps), |(mut state, mut steps)| async move {
        if let TaskState::Running(task) = &mut state {
            tokio::select! {
                biased;
                Some(step) = steps.recv() => return Some((Ok(step.into()), (state, steps))),
                result = task => state = TaskState::Finished(Box::new(last_step(result))),
            }
        }
        // Steps that are still queued come before the last one.
        if let Ok(step) = steps.try_recv() {
            return Some((Ok(step.into()), (state, steps)));
        }
        match state {
            TaskState::Finished(last_step) => Some((Ok(*last_step), (TaskState::Closed, steps))),
            TaskState::Running(_) | TaskState::Closed => None,
        }
    })
}

fn last_step(result: Result<ImageId, RuntimeError>) -> wire::Progress {
    match result {
        Ok(image) => wire::Progress { image: Some(image.to_string()), ..wire::Progress::default() },
        Err(why) => {
            let problem = ApiError::Runtime(why).problem();
            wire::Progress { error: Some(problem), ..wire::Progress::default() }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::StreamExt;

    use super::*;

    #[tokio::test]
    async fn the_result_comes_after_all_steps() {
        let (progress, steps) = mpsc::channel(QUEUED_STEPS_MAX);
        let task = async move {
            for number in 0..5u64 {
                let step = Progress {
                    layer: None,
                    status: number.to_string(),
                    current_bytes: None,
                    total_bytes: None,
                };
                progress.send(step).await.unwrap();
            }
            Ok(ImageId("sha256:1".into()))
        };
        let steps: Vec<_> =
            progress_stream(Box::pin(task), steps).map(Result::unwrap).collect().await;
        let statuses: Vec<_> = steps.iter().map(|step| step.status.as_str()).collect();
        assert_eq!(statuses, ["0", "1", "2", "3", "4", ""]);
        assert_eq!(steps[5].image.as_deref(), Some("sha256:1"));
    }

    #[tokio::test]
    async fn a_failure_is_the_last_step() {
        let (_progress, steps) = mpsc::channel(1);
        let task = async { Err(RuntimeError::Unsupported("no".into())) };
        let steps: Vec<_> =
            progress_stream(Box::pin(task), steps).map(Result::unwrap).collect().await;
        assert_eq!(steps.len(), 1);
        assert_eq!(steps[0].error.as_ref().unwrap().status, 501);
    }
}

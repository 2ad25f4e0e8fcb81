//! Builds images with the engine: with BuildKit, or with its classic builder.

use bollard::{models::BuildInfo, query_parameters::BuildImageOptions};
use bytes::Bytes;
use fizz_model::ImageId;
use fizz_wire::BuildSecrets;
use futures_util::{StreamExt, stream::BoxStream};
use tokio::sync::mpsc;

use super::{
    archive::capture_error,
    build_query::extra_query,
    buildkit::{self, Secrets},
    connect::Engine,
    errors::{CallError, error_context},
    flavour::Flavour,
    http_client, images, podman,
};
use crate::{
    BuildMemory, BuildRequest, Credentials, Progress, RuntimeError, build_memory::KILLED_ON_PODMAN,
    progress::Reporter,
};

pub(super) async fn build(
    engine: &Engine,
    request: BuildRequest,
    limit: Option<BuildMemory>,
    context: BoxStream<'static, Result<Bytes, std::io::Error>>,
    credentials: Vec<Credentials>,
    progress: mpsc::Sender<Progress>,
) -> Result<ImageId, RuntimeError> {
    if request.shm_bytes.is_some() && engine.flavour == Flavour::Podman {
        return Err(RuntimeError::Unsupported(format!(
            "Podman {} can't build with `shm_size` through its API; remove it, or build with `podman build` and set \
             `image`",
            engine.version
        )));
    }
    if request.privileged {
        return Err(RuntimeError::Unsupported(
            "Docker's classic builder can't build with `privileged: true`; remove it, or build with `docker buildx` and \
             set `image`".to_owned(),
        ));
    }
    let mut reporter = Reporter::new(progress);
    // Podman's builder supports most features of BuildKit.
    if request.buildkit && engine.flavour == Flavour::Docker {
        let Some(key) = buildkit::unsupported_key(engine, &request) else {
            let secrets = Secrets::new();
            return buildkit::build(
                engine,
                &request,
                limit,
                context,
                credentials,
                secrets,
                reporter,
            )
            .await;
        };
        reporter.line(format!(
            "Using the classic builder, as this engine's BuildKit can't build with this `{key}`"
        ));
    }
    let mut query = extra_query(engine.flavour, &request);
    let Some(limit) = limit else {
        return build_classic(engine, &request, query, context, credentials, reporter).await;
    };
    let Some(options) = memory_options(engine, limit).await? else {
        reporter.line("No memory limit: the kernel has no memory cgroups".to_owned());
        return build_classic(engine, &request, query, context, credentials, reporter).await;
    };
    reporter.line(format!("Memory limit: {limit}"));
    query.push_str(&options);
    let built = build_classic(engine, &request, query, context, credentials, reporter).await;
    built.map_err(|error| limit.explain(error))
}

pub(super) async fn build_with_secrets(
    engine: &Engine,
    mut request: BuildRequest,
    limit: Option<BuildMemory>,
    context: BoxStream<'static, Result<Bytes, std::io::Error>>,
    credentials: Vec<Credentials>,
    secrets: BuildSecrets,
    progress: mpsc::Sender<Progress>,
) -> Result<ImageId, RuntimeError> {
    buildkit::require_secrets_support(engine, &request)?;
    if request.privileged || !request.buildkit {
        let why = "`build.secrets` needs BuildKit, without `privileged`; remove that key, and unset DOCKER_BUILDKIT";
        return Err(RuntimeError::Unsupported(why.to_owned()));
    }
    // This differs from the scope of the project's confined builds, whose clients have fewer rights.
    request.extra_hosts.insert(0, buildkit::cache_scope(&format!("trusted {}", secrets.project)));
    let reporter = Reporter::new(progress);
    buildkit::build(engine, &request, limit, context, credentials, secrets.values, reporter).await
}

/// The end of the query that limits each command of the classic builder. `None` if the engine would ignore it.
async fn memory_options(
    engine: &Engine,
    limit: BuildMemory,
) -> Result<Option<String>, RuntimeError> {
    let info = http_client::get(&engine.socket, &format!("/v{}/info", engine.api)).await;
    let context = error_context("inspect", "runtime", engine.flavour.name());
    let info = info.map_err(|error| engine.error(error, context))?;
    let info: serde_json::Value = serde_json::from_slice(&info).unwrap_or_default();
    let swap = (info["SwapLimit"] == true).then(|| format!("&memswap={}", limit.bytes_with_swap()));
    let options = format!("&memory={}{}", limit.bytes(), swap.unwrap_or_default());
    Ok((info["MemoryLimit"] == true).then_some(options))
}

async fn build_classic(
    engine: &Engine,
    request: &BuildRequest,
    query: String,
    context: BoxStream<'static, Result<Bytes, std::io::Error>>,
    credentials: Vec<Credentials>,
    mut reporter: Reporter,
) -> Result<ImageId, RuntimeError> {
    let name = request.tags.first().cloned().unwrap_or_else(|| "without a name".to_owned());
    let error_context = || error_context("build", "image", &name);
    let mut options = options(request);
    if engine.flavour == Flavour::Podman {
        let label = (podman::BUILT_LABEL.to_owned(), "true".to_owned());
        options.labels.get_or_insert_default().extend([label]);
    }
    let client = engine.client_with(query, None);
    let credentials = credentials
        .into_iter()
        .map(|credentials| {
            (
                images::server_address(&credentials.registry).to_owned(),
                images::docker_credentials(credentials),
            )
        })
        .collect();
    let (context, context_error) = capture_error(context);
    let context = bollard::body_try_stream(context);
    let mut steps = client.build_image(options, Some(credentials), Some(context)).boxed();
    let mut output = Output::default();
    let mut result = Ok(());
    while let Some(step) = steps.next().await {
        match step {
            Ok(step) => output.report(step, &mut reporter),
            Err(error) => {
                result = Err(CallError::from(error));
                break;
            }
        }
    }
    reporter.finish().await;
    if let Err(error) = result {
        let context_error = context_error.take(&format!("read the context of image {name}"));
        return Err(context_error.unwrap_or_else(|| {
            let error = output.with_step(error);
            engine.note_unavailable(&error);
            let image = output.base.as_deref().unwrap_or(&name);
            error.into_image_error(&engine.identity(), image, error_context())
        }));
    }
    match output.id {
        Some(id) => Ok(id),
        None => Err(engine.error(CallError::failed("no image was built"), error_context())),
    }
}

/// The options that `bollard`, the Docker client crate, has fields for.
fn options(request: &BuildRequest) -> BuildImageOptions {
    let args = request.args.iter();
    BuildImageOptions {
        dockerfile: request.dockerfile.clone().unwrap_or_else(|| "Dockerfile".to_owned()),
        // An argument without a value keeps the Dockerfile's default.
        buildargs: Some(
            args.filter_map(|(name, value)| Some((name.clone(), value.clone()?))).collect(),
        ),
        labels: Some(request.labels.clone().into_iter().collect()),
        target: request.target.clone().unwrap_or_default(),
        cachefrom: (!request.cache_from.is_empty()).then(|| request.cache_from.clone()),
        nocache: request.no_cache,
        pull: request.pull.then(|| "true".to_owned()),
        platform: request.platform.clone().unwrap_or_default(),
        networkmode: request.network.clone(),
        rm: true,
        forcerm: true,
        ..BuildImageOptions::default()
    }
}

/// The state of a build, from its output so far.
#[derive(Default)]
struct Output {
    /// The image's id, once the image exists.
    id: Option<ImageId>,
    /// The current step: `Step 3/5 : RUN make`.
    step: Option<String>,
    /// The base image of the current stage.
    base: Option<String>,
    /// Whether Podman has reported that a command was killed.
    was_killed: bool,
}

impl Output {
    fn report(&mut self, info: BuildInfo, reporter: &mut Reporter) {
        if let Some(id) = info.aux.and_then(|aux| aux.id) {
            self.id = Some(ImageId(id.into()));
        }
        let detail = info.progress_detail.unwrap_or_default();
        if let Some(status) = info.status {
            reporter.report(Progress {
                layer: info.id,
                status,
                current_bytes: images::positive(detail.current),
                total_bytes: images::positive(detail.total),
            });
        }
        for line in info.stream.unwrap_or_default().lines().filter(|line| !line.trim().is_empty()) {
            let step = podman::build_line(line);
            let line = step.as_deref().unwrap_or(line);
            if line.starts_with("Step ") {
                self.step = Some(line.trim_end().to_owned());
                let base = line.split_once(" : FROM ").map(|(_, base)| base.split_whitespace());
                let base = base.and_then(|mut words| words.find(|word| !word.starts_with("--")));
                self.base = base.map(str::to_owned).or(self.base.take());
            }
            self.was_killed |= line.trim_end() == KILLED_ON_PODMAN;
            reporter.line(line.to_owned());
        }
    }

    /// Adds the current step to an error.
    fn with_step(&self, error: CallError) -> CallError {
        match (error, &self.step) {
            (CallError::Failed { status, message }, Some(step)) => {
                let message = if self.was_killed { KILLED_ON_PODMAN } else { &message };
                CallError::Failed { status, message: format!("{step}: {message}") }
            }
            (error, _) => error,
        }
    }
}

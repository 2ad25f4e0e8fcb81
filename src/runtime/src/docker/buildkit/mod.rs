//! Builds images with BuildKit, which is part of Docker since 18.09.
//!
//! The response is a stream of JSON documents, some of which contain BuildKit's own status messages. BuildKit requests the
//! files, the secrets and the credentials over a separate session.

pub(super) mod cache;
mod cgroup;
pub(super) mod confined;
mod control;
mod file_sync;
mod files;
mod grpc;
mod host_gateway;
mod session;
mod trace;
mod tunnel;

use std::{
    io,
    sync::{Arc, atomic::Ordering},
};

use bytes::Bytes;
use fizz_model::{ImageId, registry::Digest, url::percent_encode};
use futures_util::{
    StreamExt,
    stream::{self, BoxStream},
};
use serde::Deserialize;
use serde_json::Value;

pub(super) use self::session::Secrets;
use self::{
    cgroup::Cgroup,
    files::BuildFiles,
    session::{Inputs, Session},
    trace::{Status, Trace},
};
use super::{
    build_query::extra_query,
    connect::{ApiVersion, Engine},
    errors::{CallError, error_context},
    flavour::Flavour,
    http_client, images,
    podman::HOST_GATEWAY,
};
use crate::{BuildMemory, BuildRequest, Credentials, RuntimeError, progress::Reporter};

/// The first API version that passes limits on to BuildKit: Docker 23.0's.
const BUILDKIT_LIMITS_API: ApiVersion = ApiVersion(1, 42);

/// What the log says if no command has run in the cgroup.
const IGNORED_LIMIT: &str =
    "No memory limit: BuildKit has ignored it, as it does with a `# syntax` before 1.4";

/// What the log says if a build with secrets enters BuildKit's history. Engines before Docker 23 have none.
const KEPT_OUTPUT: &str =
    "Warning: Docker stores this build's output on the node, with any secret that a command prints";

/// The key of `build:` with a value that only the engine's classic builder honours, if there is one.
pub(super) fn unsupported_key(engine: &Engine, request: &BuildRequest) -> Option<&'static str> {
    let lacks_limits = engine.api < BUILDKIT_LIMITS_API;
    let is_custom = |network: &str| !["", "default", "host", "none"].contains(&network);
    let keys = [
        ("shm_size", lacks_limits && request.shm_bytes.is_some()),
        ("ulimits", lacks_limits && !request.ulimits.is_empty()),
        ("network", request.network.as_deref().is_some_and(is_custom)),
    ];
    keys.into_iter().find_map(|(key, is_unsupported)| is_unsupported.then_some(key))
}

/// Fails unless BuildKit can do a build that has secrets. Podman's API takes them only as files on the disk, in the context.
pub(super) fn require_secrets_support(
    engine: &Engine,
    request: &BuildRequest,
) -> Result<(), RuntimeError> {
    let why = if engine.flavour != Flavour::Docker {
        "Docker, and this node has Podman; build the image elsewhere and set `image`".to_owned()
    } else if let Some(key) = unsupported_key(engine, request) {
        format!("BuildKit, and that of this engine can't build with this `{key}`; remove the key")
    } else {
        return Ok(());
    };
    Err(RuntimeError::Unsupported(format!("`build.secrets` needs {why}")))
}

/// An extra host that keeps the cached commands of a scope, such as a project, apart from all others.
///
/// The result of a command depends on things that its cache key lacks, such as proxies, secrets and the ids of cache mounts. So a
/// shared result could leak them, or bring one project's files into another's image. The key does have the names of hosts.
pub(super) fn cache_scope(scope: &str) -> (String, String) {
    let hash = Digest::of(scope.as_bytes()).hex();
    (format!("{hash:.32}.cache.fizz.internal"), "127.0.0.1".to_owned())
}

pub(super) async fn build(
    engine: &Engine,
    request: &BuildRequest,
    limit: Option<BuildMemory>,
    context: BoxStream<'static, io::Result<Bytes>>,
    credentials: Vec<Credentials>,
    secrets: Secrets,
    reporter: Reporter,
) -> Result<ImageId, RuntimeError> {
    let name = image_name(request);
    let dockerfile = request.dockerfile.as_deref().unwrap_or(files::DOCKERFILE);
    let files =
        BuildFiles::receive(context, dockerfile).await.map_err(|error| RuntimeError::Failed {
            operation: format!("read the context of image {name}"),
            why: error.to_string(),
        })?;
    let inputs = Inputs { files: Arc::new(files), credentials, secrets };
    build_inputs(engine, request, limit, inputs, reporter).await
}

fn image_name(request: &BuildRequest) -> String {
    request.tags.first().cloned().unwrap_or_else(|| "without a name".to_owned())
}

async fn build_inputs(
    engine: &Engine,
    request: &BuildRequest,
    limit: Option<BuildMemory>,
    inputs: Inputs,
    reporter: Reporter,
) -> Result<ImageId, RuntimeError> {
    let name = image_name(request);
    let error_context = || error_context("build", "image", &name);
    let has_secrets = !inputs.secrets.is_empty();
    let session = Session::open(engine, &name, inputs).await;
    let session = session.map_err(|error| engine.error(error, error_context()))?;
    engine.has_used_buildkit.store(true, Ordering::Relaxed);
    // With the containerd image store, a build deletes the image whose name it takes (moby/moby#48907). Tagging keeps that
    // image, which a rollback or another service may need.
    let unnamed = BuildRequest { tags: Vec::new(), ..request.clone() };
    let session_id = session.id.clone();
    let mut output = Output { reporter, trace: Trace::default(), limit: None };
    let built = tokio::select! {
        built = output.build(engine, &unnamed, &session_id, limit, has_secrets) => built,
        never = session.serve() => match never {},
    };
    for line in output.trace.unfinished_lines() {
        output.reporter.line(line);
    }
    output.reporter.finish().await;
    let id = built.map_err(|error| {
        engine.note_unavailable(&error);
        let image = output.trace.missing_base.as_deref().unwrap_or(&name);
        let error = error.into_image_error(&engine.identity(), image, error_context());
        match output.limit {
            Some(limit) => limit.explain(error),
            None => error,
        }
    })?;
    for name in &request.tags {
        images::tag(engine, &id.0, name).await?;
    }
    Ok(id)
}

/// The build options as a query. Without `networkmode`, the build uses the default network.
fn query(engine: &Engine, request: &BuildRequest, session: &str) -> String {
    let args = request.args.iter();
    // An argument without a value keeps the Dockerfile's default.
    let args = args.filter_map(|(name, value)| Some((name.clone(), value.clone()?.into())));
    let labels = request.labels.iter().map(|(name, value)| (name.clone(), value.clone().into()));
    let text = |value: &Option<String>| value.clone().unwrap_or_default();
    let options = [
        ("version", "2".to_owned()),
        ("session", session.to_owned()),
        ("remote", "client-session".to_owned()),
        ("dockerfile", files::DOCKERFILE.to_owned()),
        ("buildargs", Value::Object(args.collect()).to_string()),
        ("labels", Value::Object(labels.collect()).to_string()),
        ("cachefrom", Value::from(request.cache_from.clone()).to_string()),
        ("target", text(&request.target)),
        ("platform", text(&request.platform)),
        ("networkmode", text(&request.network)),
        ("nocache", u8::from(request.no_cache).to_string()),
        ("pull", u8::from(request.pull).to_string()),
    ];
    let options = options.iter().filter(|(_, value)| !value.is_empty());
    let options = options.map(|(name, value)| format!("{name}={}", percent_encode(value)));
    options.chain([extra_query(engine.flavour, request)]).collect::<Vec<_>>().join("&")
}

/// A document of the engine's response.
#[derive(Deserialize)]
struct Document {
    /// The type of `aux`.
    #[serde(default)]
    id: String,
    #[serde(default)]
    aux: Value,
    /// The engine's own output.
    #[serde(default)]
    stream: String,
    #[serde(default)]
    error: Option<String>,
}

/// The reader of a build's output.
struct Output {
    reporter: Reporter,
    trace: Trace,
    /// The memory limit that the commands have had.
    limit: Option<BuildMemory>,
}

impl Output {
    /// Builds an image, within the limit if that is possible. Returns its id.
    async fn build(
        &mut self,
        engine: &Engine,
        request: &BuildRequest,
        session: &str,
        limit: Option<BuildMemory>,
        has_secrets: bool,
    ) -> Result<ImageId, CallError> {
        if limit.is_some() || has_secrets {
            if engine.api < BUILDKIT_LIMITS_API {
                self.report_no_limit(
                    limit,
                    &format!("that needs Docker 23, and this is {}", engine.version),
                );
            } else if let Some(request) = host_gateway::resolve(engine, request).await? {
                return self.solve(engine, &request, session, limit, has_secrets).await;
            } else {
                let why = format!(
                    "Docker {} does not report the address of `{HOST_GATEWAY}`",
                    engine.version
                );
                self.report_no_limit(limit, &why);
                if has_secrets {
                    self.reporter.line(format!("{KEPT_OUTPUT}: {why}"));
                }
            }
        }
        self.follow(engine, &format!("/v{}/build?{}", engine.api, query(engine, request, session)))
            .await
    }

    /// Says why a build that should have a memory limit has none.
    fn report_no_limit(&mut self, limit: Option<BuildMemory>, why: &str) {
        if limit.is_some() {
            self.reporter.line(format!("No memory limit: {why}"));
        }
    }

    /// Builds with BuildKit's own API.
    async fn solve(
        &mut self,
        engine: &Engine,
        request: &BuildRequest,
        session: &str,
        limit: Option<BuildMemory>,
        has_secrets: bool,
    ) -> Result<ImageId, CallError> {
        let cgroup = limit.and_then(|limit| self.create_cgroup(limit));
        let usage = cgroup.as_ref().map(Cgroup::usage);
        let parent = cgroup.as_ref().map(|cgroup| cgroup.name.as_str());
        let report = |status| self.report(status);
        let built = control::build(engine, request, session, parent, has_secrets, report).await;
        if cgroup.as_ref().map(Cgroup::usage) != usage {
            self.limit = limit;
        } else if cgroup.is_some() && !self.trace.commands.is_empty() {
            self.reporter.line(IGNORED_LIMIT.to_owned());
        }
        built
    }

    /// Creates the cgroup that limits a build, and reports the limit or why there is none.
    fn create_cgroup(&mut self, limit: BuildMemory) -> Option<Cgroup> {
        let cgroup = Cgroup::create(limit);
        self.reporter.line(match &cgroup {
            Ok(_) => format!("Memory limit: {limit}"),
            Err(error) => format!("No memory limit: can't create a cgroup: {error}"),
        });
        cgroup.ok()
    }

    /// Starts a build with Docker's API, and reads the answer to its end.
    async fn follow(&mut self, engine: &Engine, path: &str) -> Result<ImageId, CallError> {
        let headers = [("Content-Type", "application/x-tar")];
        let mut response =
            http_client::post::<Document>(&engine.socket, path, &headers, stream::empty().boxed())
                .await?;
        let mut image = None;
        while let Some(document) = response.next().await {
            let document = document?;
            if let Some(error) = document.error {
                return Err(CallError::failed(error));
            }
            match (document.id.as_str(), &document.aux) {
                ("moby.buildkit.trace", Value::String(status)) => {
                    self.report(Status::from_base64(status));
                }
                ("moby.image.id", aux) => {
                    image = aux.get("ID").and_then(Value::as_str).map(Into::into)
                }
                _ => document.stream.lines().for_each(|line| self.reporter.line(line.to_owned())),
            }
        }
        image.map(ImageId).ok_or_else(|| CallError::failed("no image was built"))
    }

    fn report(&mut self, status: Status) {
        self.trace.lines(status).into_iter().for_each(|line| self.reporter.line(line));
    }
}

//! Builds images by BuildKit, which is part of Docker since 18.09, for Dockerfiles that the classic builder does not
//! support.
//!
//! The context is the request's body, as with the classic builder. The response is a stream of JSON documents, some of
//! which contain BuildKit's own status messages. BuildKit requests credentials over a separate session.

mod session;
mod trace;

use std::io;

use bytes::Bytes;
use fizz_model::{ImageId, url::percent_encode};
use futures_util::{StreamExt, stream::BoxStream};
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::mpsc;

use self::{session::Session, trace::Trace};
use super::{
    archive::capture_error,
    build_query::extra_query,
    connect::{ApiVersion, Engine},
    errors::{CallError, error_context},
    http_client,
};
use crate::{BuildRequest, Credentials, Progress, RuntimeError, progress::Reporter};

/// The first API version that passes limits on to BuildKit: Docker 23.0's.
const BUILDKIT_LIMITS_API: ApiVersion = ApiVersion(1, 42);

pub(super) async fn build(
    engine: &Engine,
    request: &BuildRequest,
    context: BoxStream<'static, io::Result<Bytes>>,
    credentials: Vec<Credentials>,
    progress: mpsc::Sender<Progress>,
) -> Result<ImageId, RuntimeError> {
    let limits =
        [("shm_size", request.shm_bytes.is_some()), ("ulimits", !request.ulimits.is_empty())];
    for (key, _) in limits.iter().filter(|(_, is_set)| *is_set) {
        let feature = format!("`build.{key}` with a BuildKit Dockerfile");
        engine.require(&feature, BUILDKIT_LIMITS_API, "23.0")?;
    }
    let name = request.tags.first().cloned().unwrap_or_else(|| "without a name".to_owned());
    let error_context = || error_context("build", "image", &name);
    let session = Session::open(engine, credentials).await;
    let session = session.map_err(|error| engine.error(error, error_context()))?;
    let path = format!("/v{}/build?{}", engine.api, query(engine, request, &session.id));
    let (context, context_error) = capture_error(context);
    let mut output = Output { reporter: Reporter::new(progress), trace: Trace::default() };
    let built = tokio::select! {
        built = output.follow(engine, &path, context.boxed()) => built,
        never = session.serve() => match never {},
    };
    output.reporter.finish().await;
    built.map_err(|error| {
        let context_error = context_error.take(&format!("read the context of image {name}"));
        context_error.unwrap_or_else(|| {
            engine.note_unavailable(&error);
            let image = output.trace.missing_base.as_deref().unwrap_or(&name);
            error.into_image_error(&engine.identity(), image, error_context())
        })
    })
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
        ("dockerfile", text(&request.dockerfile)),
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
}

impl Output {
    /// Sends the context and reads the answer to its end. Returns the image's id.
    async fn follow(
        &mut self,
        engine: &Engine,
        path: &str,
        context: BoxStream<'static, io::Result<Bytes>>,
    ) -> Result<ImageId, CallError> {
        let headers = [("Content-Type", "application/x-tar")];
        let mut response =
            http_client::post::<Document>(&engine.socket, path, &headers, context).await?;
        let mut image = None;
        while let Some(document) = response.next().await {
            let document = document?;
            if let Some(error) = document.error {
                return Err(CallError::failed(error));
            }
            match (document.id.as_str(), &document.aux) {
                ("moby.buildkit.trace", Value::String(status)) => {
                    self.trace.lines(status).into_iter().for_each(|line| self.report(line));
                }
                ("moby.image.id", aux) => {
                    image = aux.get("ID").and_then(Value::as_str).map(Into::into)
                }
                _ => document.stream.lines().for_each(|line| self.report(line.to_owned())),
            }
        }
        image.map(ImageId).ok_or_else(|| CallError::failed("no image was built"))
    }

    fn report(&mut self, status: String) {
        let (layer, current_bytes, total_bytes) = (None, None, None);
        self.reporter.report(Progress { layer, status, current_bytes, total_bytes });
    }
}

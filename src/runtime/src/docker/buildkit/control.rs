//! Builds through BuildKit's own API (`api/services/control/control.proto` in its repository), as `docker buildx` does. Only
//! there can a build have a cgroup: Docker's `/build` passes neither `memory` nor `cgroupparent` on to BuildKit. And only there
//! can it stay out of BuildKit's history, which stores the output of each build on the disk.

use std::{collections::BTreeMap, io};

use bytes::Bytes;
use fizz_model::{ImageId, with_causes};
use futures_util::FutureExt;
use hyper::http::uri::PathAndQuery;
use hyper_util::rt::TokioIo;
use prost::Message;
use tokio::net::UnixStream;
use tokio_util::either::Either;
use tonic::{
    Request,
    client::Grpc,
    transport::{Channel, Endpoint},
};
use tonic_prost::ProstCodec;

use super::{files::DOCKERFILE, trace::Status};
use crate::{
    BuildRequest,
    docker::{
        connect::{Engine, QUERY_TIMEOUT},
        errors::CallError,
        http_client,
    },
};

const SOLVE_METHOD: &str = "/moby.buildkit.v1.Control/Solve";
const STATUS_METHOD: &str = "/moby.buildkit.v1.Control/Status";

/// The exporter that stores an image in the engine.
const EXPORTER: &str = "moby";

const MESSAGE_BYTES_MAX: usize = 16 << 20;

#[derive(Clone, PartialEq, Message)]
struct SolveRequest {
    #[prost(string, tag = "1")]
    id: String,
    /// What BuildKit before 0.13 reads in place of `exporters`.
    #[prost(string, tag = "3")]
    exporter: String,
    #[prost(string, tag = "5")]
    session: String,
    #[prost(string, tag = "6")]
    frontend: String,
    #[prost(btree_map = "string, string", tag = "7")]
    options: BTreeMap<String, String>,
    #[prost(message, optional, tag = "8")]
    cache: Option<()>,
    #[prost(string, repeated, tag = "9")]
    entitlements: Vec<String>,
    /// Keeps the build out of the history.
    #[prost(bool, tag = "11")]
    is_internal: bool,
    #[prost(message, repeated, tag = "13")]
    exporters: Vec<Exporter>,
}

#[derive(Clone, PartialEq, Message)]
struct Exporter {
    #[prost(string, tag = "1")]
    kind: String,
}

#[derive(Clone, PartialEq, Message)]
struct SolveResponse {
    #[prost(btree_map = "string, string", tag = "1")]
    results: BTreeMap<String, String>,
}

#[derive(Clone, PartialEq, Message)]
struct StatusRequest {
    #[prost(string, tag = "1")]
    id: String,
}

/// Builds an image without a name, and runs its commands below the cgroup, if there is one. The build has the id of its
/// session. One with secrets stays out of the history, as its commands may print them.
pub(super) async fn build(
    engine: &Engine,
    request: &BuildRequest,
    session: &str,
    cgroup: Option<&str>,
    has_secrets: bool,
    mut report: impl FnMut(Status) + Send,
) -> Result<ImageId, CallError> {
    let channel = connect(engine).await?;
    let is_on_host = request.network.as_deref() == Some("host");
    let solve = SolveRequest {
        id: session.to_owned(),
        exporter: EXPORTER.to_owned(),
        session: session.to_owned(),
        frontend: "dockerfile.v0".to_owned(),
        options: frontend_options(request, cgroup),
        cache: Some(()),
        entitlements: is_on_host.then(|| "network.host".to_owned()).into_iter().collect(),
        is_internal: has_secrets,
        exporters: vec![Exporter { kind: EXPORTER.to_owned() }],
    };
    let solve = call::<_, SolveResponse>(&channel, SOLVE_METHOD, solve);
    let follow = async {
        let path = PathAndQuery::from_static(STATUS_METHOD);
        let codec = ProstCodec::<StatusRequest, Status>::default();
        let request = Request::new(StatusRequest { id: session.to_owned() });
        let response = client(&channel).await?.server_streaming(request, path, codec).await?;
        let mut messages = response.into_inner();
        while let Some(status) = messages.message().await? {
            report(status);
        }
        Ok::<_, tonic::Status>(())
    };
    // A build does not fail for the loss of its output.
    let (solved, _) = tokio::join!(solve.boxed(), follow.boxed());
    let id = solved?.results.remove("containerimage.digest");
    id.map(|id| ImageId(id.into())).ok_or_else(|| CallError::failed("no image was built"))
}

/// Connects to the BuildKit in an engine. Docker 29.2 has deprecated the route `/grpc`, and serves gRPC on its socket instead.
pub(super) async fn connect(engine: &Engine) -> Result<Channel, CallError> {
    let socket = engine.socket.clone();
    let connector = tower::service_fn(move |_| {
        let socket = socket.clone();
        let upgrade = async move {
            let headers = [("Upgrade", "h2c")];
            let stream = match http_client::upgrade(&socket, "/grpc", &headers, Bytes::new()).await
            {
                Ok(stream) => Either::Left(stream),
                Err(error) if error.is_missing() => {
                    Either::Right(UnixStream::connect(&socket).await?)
                }
                Err(error) => return Err(io::Error::other(error.message().to_owned())),
            };
            Ok(TokioIo::new(stream))
        };
        upgrade.boxed()
    });
    // The address is required by the protocol, but is not used.
    let endpoint = Endpoint::from_static("http://docker").connect_timeout(QUERY_TIMEOUT);
    let channel = endpoint.connect_with_connector(connector).boxed().await;
    channel.map_err(|error| CallError::failed(with_causes(&error)))
}

/// Calls a method that answers with one message.
pub(super) async fn call<Question, Answer>(
    channel: &Channel,
    method: &'static str,
    question: Question,
) -> Result<Answer, CallError>
where
    Question: Message + 'static,
    Answer: Message + Default + 'static,
{
    let call = async {
        let path = PathAndQuery::from_static(method);
        let codec = ProstCodec::<Question, Answer>::default();
        client(channel).await?.unary(Request::new(question), path, codec).await
    };
    let response = call.boxed().await.map_err(|status| CallError::failed(status.message()))?;
    Ok(response.into_inner())
}

/// A client that is ready for one call.
pub(super) async fn client(channel: &Channel) -> Result<Grpc<Channel>, tonic::Status> {
    let mut client = Grpc::new(channel.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX);
    client.ready().await.map_err(|error| tonic::Status::unavailable(with_causes(&error)))?;
    Ok(client)
}

/// The options of a build, as the Dockerfile frontend names them.
fn frontend_options(request: &BuildRequest, cgroup: Option<&str>) -> BTreeMap<String, String> {
    let hosts = request.extra_hosts.iter().map(|(name, address)| format!("{name}={address}"));
    let limits = request.ulimits.iter().map(|(name, (soft, hard))| format!("{name}={soft}:{hard}"));
    let network = request.network.clone().filter(|name| name != "default");
    let options = [
        ("cgroup-parent", cgroup.unwrap_or_default().to_owned()),
        ("filename", DOCKERFILE.to_owned()),
        ("target", request.target.clone().unwrap_or_default()),
        ("platform", request.platform.clone().unwrap_or_default()),
        ("cache-from", request.cache_from.join(",")),
        ("image-resolve-mode", if request.pull { "pull" } else { "default" }.to_owned()),
        ("force-network-mode", network.unwrap_or_default()),
        ("add-hosts", hosts.collect::<Vec<_>>().join(",")),
        ("shm-size", request.shm_bytes.map(|bytes| bytes.to_string()).unwrap_or_default()),
        ("ulimit", limits.collect::<Vec<_>>().join(",")),
    ];
    let options = options.into_iter().filter(|(_, value)| !value.is_empty());
    // An empty list of stages means all.
    let options = options.chain(request.no_cache.then(|| ("no-cache", String::new())));
    let args = request.args.iter();
    let args = args.filter_map(|(name, value)| Some((format!("build-arg:{name}"), value.clone()?)));
    let labels =
        request.labels.iter().map(|(name, value)| (format!("label:{name}"), value.clone()));
    options.map(|(name, value)| (name.to_owned(), value)).chain(args).chain(labels).collect()
}

//! Pushes an image to the daemon's own registry on loopback, so that the other nodes can get it.
//!
//! Only the manifest for this machine is sent, as containerd usually lacks the layers of the other platforms.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use containerd_client::services::v1::ReadContentRequest;
use fizz_io::{connect::send_to_url, proxies::Proxies};
use fizz_model::{ImageId, registry::split_tag, with_causes};
use futures_util::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use http_body_util::StreamBody;
use hyper::{Method, Request, StatusCode, body::Frame, header::AUTHORIZATION};

use super::{
    connect::Connection,
    content,
    errors::{CallError, error_context},
    images::{self, ResolvedImage},
};
use crate::{Credentials, RuntimeError};

type Chunks = BoxStream<'static, Result<Bytes, tonic::Status>>;

/// Pushes the image with a [`loopback_registry::reference`](crate::loopback_registry::reference) as its name.
pub(super) async fn push(
    connection: &Connection,
    image: &str,
    credentials: Credentials,
) -> Result<ImageId, RuntimeError> {
    let context = error_context("push", "image", image);
    let found = images::resolve(connection, image, None).await?.ok_or_else(|| context.missing())?;
    let (name, tag) = split_tag(image);
    let (host, path) = name.split_once('/').ok_or_else(|| context.missing())?;
    let login = STANDARD.encode(format!("{}:{}", credentials.username, credentials.password));
    let repository = Repository {
        url: format!("http://{host}/v2/{path}"),
        authorization: format!("Basic {login}"),
    };
    let pushed = repository.push(connection, &found, tag).await;
    pushed.map_err(|error| connection.error(error, &context))?;
    Ok(ImageId(found.id.into()))
}

struct Repository {
    url: String,
    authorization: String,
}

impl Repository {
    async fn push(
        &self,
        connection: &Connection,
        image: &ResolvedImage,
        tag: &str,
    ) -> Result<(), CallError> {
        for digest in image.layers.iter().map(|layer| &layer.digest).chain([&image.id]) {
            let path = format!("blobs/{digest}");
            if self.send(Method::HEAD, &path, stream::empty().boxed()).await?.is_success() {
                continue;
            }
            let path = format!("blobs/uploads/?digest={digest}");
            self.upload(Method::POST, &path, read(connection, digest).await?).await?;
        }
        let manifest = read(connection, &image.manifest).await?;
        self.upload(Method::PUT, &format!("manifests/{tag}"), manifest).await
    }

    async fn upload(&self, method: Method, path: &str, body: Chunks) -> Result<(), CallError> {
        let status = self.send(method, path, body).await?;
        if !status.is_success() {
            return Err(CallError::Other(format!(
                "the node's image store has answered {status} for {path}; check its disk with `fizz doctor`"
            )));
        }
        Ok(())
    }

    async fn send(
        &self,
        method: Method,
        path: &str,
        body: Chunks,
    ) -> Result<StatusCode, CallError> {
        let request = Request::builder()
            .method(method)
            .uri(format!("{}/{path}", self.url))
            .header(AUTHORIZATION, &self.authorization)
            .body(StreamBody::new(body.map_ok(Frame::data)))
            .map_err(|error| CallError::Other(error.to_string()))?;
        let response = send_to_url(request, None, &Proxies::default()).await;
        Ok(response.map_err(|error| CallError::Other(with_causes(&*error)))?.status())
    }
}

/// Reads a blob of any size.
async fn read(connection: &Connection, digest: &str) -> Result<Chunks, CallError> {
    if !content::exists(connection, digest).await? {
        return Err(CallError::Other(format!(
            "containerd lacks the image's layer {digest}; import or pull the image again"
        )));
    }
    let call = ReadContentRequest { digest: digest.to_owned(), offset: 0, size: 0 };
    let chunks = connection.call_server_stream(call).await?;
    Ok(chunks.map_ok(|chunk| Bytes::from(chunk.data)).boxed())
}

//! Replaces `host-gateway` in a build's `extra_hosts` with its address. Docker's `/build` does that itself, but a client of
//! [BuildKit's own API](control) has to read the address from a label of the worker.

use std::{collections::BTreeMap, net::IpAddr};

use futures_util::FutureExt;
use hyper::http::uri::PathAndQuery;
use prost::Message;
use tonic::Request;
use tonic_prost::ProstCodec;

use super::control;
use crate::{
    BuildRequest,
    docker::{
        connect::{Engine, QUERY_TIMEOUT},
        errors::CallError,
        podman::HOST_GATEWAY,
    },
};

const LIST_WORKERS_METHOD: &str = "/moby.buildkit.v1.Control/ListWorkers";

/// The first releases of Docker 23 and 24 lack this label.
const ADDRESS_LABEL: &str = "org.mobyproject.buildkit.worker.moby.host-gateway-ip";

#[derive(Clone, PartialEq, Message)]
struct ListWorkersResponse {
    #[prost(message, repeated, tag = "1")]
    workers: Vec<Worker>,
}

#[derive(Clone, PartialEq, Message)]
struct Worker {
    #[prost(btree_map = "string, string", tag = "2")]
    labels: BTreeMap<String, String>,
}

/// The request with an address for each `host-gateway`, or the reason why it can't have one.
pub(super) async fn resolve(
    engine: &Engine,
    request: &BuildRequest,
) -> Result<BuildRequest, String> {
    let mut request = request.clone();
    for (_, address) in &mut request.extra_hosts {
        if address == HOST_GATEWAY {
            let found = find_address(engine).await.map_err(|error| {
                format!("can't find the address of `{HOST_GATEWAY}`: {}", error.message())
            })?;
            *address = found.to_string();
        }
    }
    Ok(request)
}

async fn find_address(engine: &Engine) -> Result<IpAddr, CallError> {
    let channel = control::connect(engine).await?;
    let mut request = Request::new(());
    request.set_timeout(QUERY_TIMEOUT);
    let call = async {
        let path = PathAndQuery::from_static(LIST_WORKERS_METHOD);
        let codec = ProstCodec::<(), ListWorkersResponse>::default();
        control::client(&channel).await?.unary(request, path, codec).await
    };
    let response = call.boxed().await.map_err(|status| CallError::failed(status.message()))?;
    let mut workers = response.get_ref().workers.iter();
    let address = workers.find_map(|worker| worker.labels.get(ADDRESS_LABEL)?.parse().ok());
    address.ok_or_else(|| {
        CallError::failed(format!("Docker {} does not report it to clients", engine.version))
    })
}

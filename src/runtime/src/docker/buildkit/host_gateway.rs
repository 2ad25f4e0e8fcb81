//! Replaces `host-gateway` in a build's `extra_hosts` with its address. Docker's `/build` does that itself, but a client of
//! [BuildKit's own API](control) has to read the address from a label of the worker.

use std::{collections::BTreeMap, net::IpAddr};

use prost::Message;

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

/// The first releases of Docker 23, 24 and 25 lack this label.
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

/// The request with an address for each `host-gateway`. `None` if it has such an entry, and the engine does not report the address.
pub(super) async fn resolve(
    engine: &Engine,
    request: &BuildRequest,
) -> Result<Option<BuildRequest>, CallError> {
    let mut request = request.clone();
    let addresses = request.extra_hosts.iter_mut().map(|(_, address)| address);
    let unresolved: Vec<&mut String> = addresses.filter(|it| *it == HOST_GATEWAY).collect();
    if unresolved.is_empty() {
        return Ok(Some(request));
    }
    let Some(gateway) = engine.with_timeout(QUERY_TIMEOUT, find_address(engine)).await? else {
        return Ok(None);
    };
    for address in unresolved {
        *address = gateway.to_string();
    }
    Ok(Some(request))
}

async fn find_address(engine: &Engine) -> Result<Option<IpAddr>, CallError> {
    let channel = control::connect(engine).await?;
    let response: ListWorkersResponse = control::call(&channel, LIST_WORKERS_METHOD, ()).await?;
    Ok(response.workers.iter().find_map(|worker| worker.labels.get(ADDRESS_LABEL)?.parse().ok()))
}

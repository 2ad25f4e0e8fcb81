//! Lists the engine's containers. Podman reports states that Docker's API does not have.

use bollard::{models::ContainerSummary, query_parameters::ListContainersOptions};
use bytes::Bytes;
use fizz_model::url::percent_encode;
use futures_util::TryStreamExt;
use serde_json::{Value, json};

use super::{
    connect::{Engine, QUERY_TIMEOUT},
    errors::CallError,
    flavour::Flavour,
    http_client,
    podman::{docker_state, read_containers},
};

/// All containers, also stopped ones. `filter` is a name and a value, such as `("network", "shop_default")`.
pub(super) async fn list_containers(
    engine: &Engine,
    filter: Option<(&str, &str)>,
) -> Result<Vec<ContainerSummary>, CallError> {
    match engine.flavour {
        Flavour::Docker => {
            let filters =
                filter.map(|(name, value)| [(name.to_owned(), vec![value.to_owned()])].into());
            let options = ListContainersOptions { all: true, filters, ..Default::default() };
            engine.with_timeout(QUERY_TIMEOUT, engine.client.list_containers(Some(options))).await
        }
        Flavour::Podman => {
            let read = read_containers(|| read_list(engine, filter));
            let body = engine.with_timeout(QUERY_TIMEOUT, read).await?;
            parse_podman_list(&body)
                .map_err(|error| CallError::failed(format!("invalid response: {error}")))
        }
    }
}

/// Reads the list as a stream, as it may be longer than other responses may be.
async fn read_list(engine: &Engine, filter: Option<(&str, &str)>) -> Result<Vec<u8>, CallError> {
    let filters = filter.map_or_else(|| json!({}), |(name, value)| json!({ name: [value] }));
    let filters = percent_encode(filters.to_string());
    let path = format!("/v{}/containers/json?all=true&filters={filters}", engine.api);
    let chunks: Vec<Bytes> =
        http_client::stream(&engine.socket, &path).await?.try_collect().await?;
    Ok(chunks.concat())
}

fn parse_podman_list(body: &[u8]) -> serde_json::Result<Vec<ContainerSummary>> {
    let containers: Vec<Value> = serde_json::from_slice(body)?;
    containers.into_iter().map(podman_summary).collect()
}

/// Converts an entry of Podman's list, whose states have other names than Docker's.
fn podman_summary(mut container: Value) -> serde_json::Result<ContainerSummary> {
    if let Some(state) = container.get_mut("State") {
        *state = state.as_str().filter(|state| *state != "unknown").map(docker_state).into();
    }
    serde_json::from_value(container)
}

#[cfg(test)]
mod tests {
    use bollard::models::ContainerSummaryStateEnum::{CREATED, EXITED, RUNNING};

    use super::*;

    #[test]
    fn states_of_podman_become_those_of_docker() {
        let states = ["stopped", "initialized", "unknown", "running"];
        let body = json!(states.map(|state| json!({"Id": "a", "State": state}))).to_string();
        let listed = parse_podman_list(body.as_bytes()).unwrap();
        let states: Vec<_> = listed.into_iter().map(|container| container.state).collect();
        assert_eq!(states, [Some(EXITED), Some(CREATED), None, Some(RUNNING)]);
    }
}

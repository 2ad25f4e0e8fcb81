//! Turns on the placeholders of Docker Swarm in a deployment.

use fizz_cluster::state::ClusterState;
use fizz_compose::{placeholders, secret_variables::referring_variables};
use fizz_node::{DeployRequest, FieldError, PLACEHOLDERS};

/// Has the placeholders of a request expanded, or returns a warning if some nodes are too old for that. The rotation of
/// a secret leaves the deployed definitions as they are.
pub(super) fn enable(state: &ClusterState, request: &mut DeployRequest) -> Option<FieldError> {
    if request.only_secrets {
        return None;
    }
    let Err(error) = state.supports(PLACEHOLDERS) else {
        placeholders::enable(&mut request.model);
        return None;
    };
    // The node refuses references to secrets, which must not become passwords.
    let services = request.model["services"].as_object().into_iter().flat_map(|it| it.values());
    if services.flat_map(referring_variables).next().is_some() {
        placeholders::enable(&mut request.model);
        return None;
    }
    let message = format!(
        "containers get the text of their placeholders, because {error}; deploy again after the upgrade"
    );
    placeholders::enable(&mut request.model.clone())
        .then(|| FieldError::new(&["services"], message))
}

//! What marks a request as one for a [plan](crate::plans): its path, and the writes that it collects.

use std::sync::{Arc, Mutex};

use fizz_cluster::state::Change;
use fizz_io::lock;
use fizz_node::Response as NodeResponse;

use super::problem::ApiResult;

/// The start of the paths of plans.
pub(crate) const PLANS_PREFIX: &str = "/v1/plans/";

/// The path of a route's plan.
pub(crate) fn plan_path(route: &str) -> String {
    route.replacen("/v1/", PLANS_PREFIX, 1)
}

/// The writes that the node has rehearsed for a request. `None` if it has not been asked, or has refused.
#[derive(Clone, Default)]
pub(crate) struct Rehearsal(Arc<Mutex<Option<Vec<Change>>>>);

impl Rehearsal {
    pub(crate) fn record(&self, response: &ApiResult<NodeResponse>) {
        let mut writes = lock(&self.0);
        match response {
            Ok(NodeResponse::Rehearsed(more)) => {
                writes.get_or_insert_default().extend_from_slice(more)
            }
            Ok(_) | Err(_) => *writes = None,
        }
    }

    pub(crate) fn take(&self) -> Option<Vec<Change>> {
        lock(&self.0).take()
    }
}

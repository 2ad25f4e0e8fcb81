//! What marks a request as one for a [plan](crate::plans): its path, and what it collects.

use std::sync::{Arc, Mutex};

use fizz_cluster::state::Change;
use fizz_io::lock;
use fizz_node::Response as NodeResponse;
use fizz_wire::ActionPlan;

use crate::problem::ApiResult;

/// The start of the paths of plans.
pub(crate) const PLANS_PREFIX: &str = "/v1/plans/";

/// The path of a route's plan.
pub(crate) fn plan_path(route: &str) -> String {
    route.replacen("/v1/", PLANS_PREFIX, 1)
}

/// What a request would do.
#[derive(Default)]
pub(crate) struct Rehearsed {
    /// The writes that the node has rehearsed.
    pub(crate) writes: Vec<Change>,
    /// What the handler has announced, as it is no write: a signal, for example.
    pub(crate) announced: ActionPlan,
}

/// Collects what a request would do. It has `None` if the node has not been asked, or has refused.
#[derive(Clone, Default)]
pub(crate) struct Rehearsal(Arc<Mutex<Option<Rehearsed>>>);

impl Rehearsal {
    pub(crate) fn record(&self, response: &ApiResult<NodeResponse>) {
        let mut rehearsed = lock(&self.0);
        match response {
            Ok(NodeResponse::Rehearsed(more)) => {
                rehearsed.get_or_insert_default().writes.extend_from_slice(more)
            }
            Ok(_) | Err(_) => *rehearsed = None,
        }
    }

    pub(crate) fn announce(&self, describe: impl FnOnce(&mut ActionPlan)) {
        describe(&mut lock(&self.0).get_or_insert_default().announced);
    }

    pub(crate) fn take(&self) -> Option<Rehearsed> {
        lock(&self.0).take()
    }
}

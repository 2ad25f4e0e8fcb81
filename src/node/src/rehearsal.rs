//! Rehearsals: the node handles a request with its usual code, on a copy of the state that it then discards. So a plan
//! has the same checks and the same writes as the request itself.

use std::{mem, sync::Arc};

use fizz_cluster::state::Change;

use super::{
    Node, Now, Refusal, Request, Response, UpgradeRequest, VolumeRequest,
    request::reboot::RebootRequest, sources::SourceRequest,
};

impl Node {
    /// Returns what a request would write, or why it would be refused.
    pub(super) fn rehearse(&mut self, request: Request, now: Now) -> Result<Response, Refusal> {
        if !can_rehearse(&request) {
            return Err(Refusal::Conflict("this request has no plan".to_owned()));
        }
        let (_, writes) = self.handle_on_copy(request, now)?;
        Ok(Response::Rehearsed(writes))
    }

    /// Returns the response and the writes of a request, and leaves the node as it was.
    pub(super) fn handle_on_copy(
        &mut self,
        request: Request,
        now: Now,
    ) -> Result<(Response, Vec<Change>), Refusal> {
        // Otherwise the handler would refresh the cache from the copy.
        self.store.refresh_node_cache();
        let state = Arc::clone(&self.store.state);
        let inventory = self.store.host.advertised_inventory.clone();
        let pending_output = mem::take(&mut self.store.pending_output);
        // A handler that changes a controller gets an empty one. The others decide by the real one.
        let changes_agent = matches!(request, Request::Run(_) | Request::RemoveNode { .. });
        let changes_volumes = matches!(request, Request::Volume(_) | Request::SetAvailability(_));
        let agent = changes_agent.then(|| mem::take(&mut self.agent));
        let volumes = changes_volumes.then(|| mem::take(&mut self.volumes));
        let outer_writes = self.store.rehearsed.replace(vec![]);

        let response = self.handle_request(request, now);

        let writes = mem::replace(&mut self.store.rehearsed, outer_writes).unwrap_or_default();
        if let Some(agent) = agent {
            self.agent = agent;
        }
        if let Some(volumes) = volumes {
            self.volumes = volumes;
        }
        self.store.pending_output = pending_output;
        self.store.host.advertised_inventory = inventory;
        self.store.state = state;
        Ok((response?, writes))
    }
}

/// Turns a request with the field `dry_run` into the real one, and returns whether the field was set. A deployment keeps
/// it: its plan is made before its images exist, and lists all errors in place of a refusal.
#[expect(clippy::wildcard_enum_match_arm, reason = "new requests get no such field")]
pub(super) fn take_dry_run(request: &mut Request) -> bool {
    match request {
        Request::Rollback(request) | Request::RollbackWithData(request) => {
            mem::take(&mut request.dry_run)
        }
        Request::Migrate(request) => mem::take(&mut request.dry_run),
        Request::RotateSecret(request) => mem::take(&mut request.dry_run),
        Request::Rebalance { dry_run } => mem::take(dry_run),
        _ => false,
    }
}

/// Whether a request's handler changes nothing but what [`Node::handle_on_copy`] restores.
#[expect(clippy::wildcard_enum_match_arm, reason = "a request has no plan unless it is listed")]
fn can_rehearse(request: &Request) -> bool {
    match request {
        Request::Volume(request) => matches!(
            **request,
            VolumeRequest::Move { .. }
                | VolumeRequest::Revert { .. }
                | VolumeRequest::RevertGroup { .. }
                | VolumeRequest::Adopt { .. }
                | VolumeRequest::AdoptStandbyCopy(_)
                | VolumeRequest::Reset { .. }
                | VolumeRequest::Bootstrap(_)
        ),
        Request::Source(_, request) => !matches!(**request, SourceRequest::FailRollout(..)),
        Request::Reboot(request) => {
            matches!(**request, RebootRequest::Start(_) | RebootRequest::Abort)
        }
        Request::Upgrade(request) => matches!(**request, UpgradeRequest::Control(_)),
        // A rotation adds its key to those that this node uses.
        Request::RemoveNode { rotation, .. } => rotation.is_none(),
        Request::Down(_)
        | Request::Services(..)
        | Request::Rollout(..)
        | Request::Run(_)
        | Request::SetAvailability(_)
        | Request::SetLabels(_)
        | Request::PutSecret(..)
        | Request::Record(_) => true,
        _ => false,
    }
}

//! Rehearsals: the node handles a request with its usual code, on a copy of the state that it then discards. So a plan
//! has the same checks and the same writes as the request itself.

use std::{mem, sync::Arc};

use super::{
    Node, Now, Refusal, Request, Response, ServiceVerb, VolumeRequest, sources::SourceRequest,
};

impl Node {
    /// Returns what a request would write, or why it would be refused.
    pub(super) fn rehearse(&mut self, request: Request, now: Now) -> Result<Response, Refusal> {
        if !can_rehearse(&request) {
            return Err(Refusal::Conflict("this request has no plan".to_owned()));
        }
        // Otherwise the handler would refresh the cache from the copy.
        self.store.refresh_node_cache();
        let state = Arc::clone(&self.store.state);
        let pending_output = mem::take(&mut self.store.pending_output);
        let controllers = (mem::take(&mut self.agent), mem::take(&mut self.volumes));
        self.store.rehearsed = Some(vec![]);
        let response = self.handle_request(request, now);
        let changes = self.store.rehearsed.take().unwrap_or_default();
        (self.agent, self.volumes) = controllers;
        self.store.pending_output = pending_output;
        self.store.state = state;
        response.map(|_| Response::Rehearsed(changes))
    }
}

/// Whether a request's handler decides by the store alone, and changes the store only by its writes.
fn can_rehearse(request: &Request) -> bool {
    if let Request::Services(_, _, verb) = request {
        return !matches!(verb, ServiceVerb::Kill(_) | ServiceVerb::Force);
    }
    if let Request::Volume(request) = request {
        return matches!(
            **request,
            VolumeRequest::Move { .. }
                | VolumeRequest::Revert { .. }
                | VolumeRequest::RevertGroup { .. }
        );
    }
    if let Request::Source(_, request) = request {
        return !matches!(**request, SourceRequest::FailRollout(..));
    }
    matches!(
        request,
        Request::Down(_)
            | Request::Rollout(..)
            | Request::Run(_)
            | Request::SetAvailability(_)
            | Request::PutSecret(..)
            | Request::Record(_)
    )
}

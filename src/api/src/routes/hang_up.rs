//! Decides whether a command's terminal is hung up when its session ends.

use std::time::Duration;

use fizz_cluster::access::{Target, authorize};
use fizz_model::{AccessRole, ProjectName};
use fizz_runtime::HangUpGuard;
use futures_util::{StreamExt, stream::FuturesUnordered};
use tokio::time::timeout;

use crate::{
    app::App,
    server::connection::{Peer, TokenInUse},
    streams::detach::{DetachBy, SessionEnd},
};

/// How long it may take until this node learns of a revocation that another node has acted on.
const REVOCATION_DELAY_MAX: Duration = Duration::from_secs(5);

/// The hang-up of a terminal. It happens when this is dropped, unless [`Self::decide`] finds that the client has detached.
pub(super) struct HangUp {
    app: App,
    guard: HangUpGuard,
    detach_by: DetachBy,
    /// The tokens with which the session may have been opened, if a node of release 0.6 forwards it. Such a node names no
    /// token, and cuts the stream off in the same way after a revocation and after a detach.
    possible_tokens: Vec<TokenInUse>,
}

impl HangUp {
    pub(super) fn new(
        app: &App,
        guard: HangUpGuard,
        peer: Peer,
        detach_by: DetachBy,
        project: &ProjectName,
    ) -> Self {
        let is_from_older_node = matches!(peer, Peer::Member(_)) && detach_by == DetachBy::Closing;
        let possible_tokens = if is_from_older_node { tokens_for(app, project) } else { vec![] };
        Self { app: app.clone(), guard, detach_by, possible_tokens }
    }

    pub(super) async fn decide(self, end: SessionEnd) {
        let is_revoked = end == SessionEnd::Reset && self.is_any_token_invalid().await;
        if self.detach_by.is_detach(end) && !is_revoked {
            self.guard.release();
        }
    }

    async fn is_any_token_invalid(&self) -> bool {
        let mut waits = FuturesUnordered::new();
        for token in &self.possible_tokens {
            waits.push(token.wait_until_invalid(&self.app.backend));
        }
        matches!(timeout(REVOCATION_DELAY_MAX, waits.next()).await, Ok(Some(())))
    }
}

/// The valid tokens that may run commands in a project.
fn tokens_for(app: &App, project: &ProjectName) -> Vec<TokenInUse> {
    let view = app.backend.view();
    let now = (app.backend.clock)().wall;
    let mut tokens = vec![];
    for (name, grant) in view.state.grants().iter() {
        if grant.expires > now
            && authorize(grant, AccessRole::Deploy, Target::Project(project)).is_ok()
        {
            let token = TokenInUse::new();
            token.set(name, grant);
            tokens.push(token);
        }
    }
    tokens
}

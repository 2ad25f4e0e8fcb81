//! Asks all members that are not known to be dead to confirm that they have applied a change, before this node acts on
//! it.

use std::time::Duration;

use fizz_model::NodeId;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use tracing::debug;

use super::{
    peers::Peers,
    sync::{receive, send},
};
use crate::stream::{Purpose, SecureStream};

/// How long it may take until all nodes have applied a change. The replicated write reaches them within a second or
/// two.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(10);

/// Whether the change is applied.
#[derive(Serialize, Deserialize)]
struct Confirmation(bool);

impl Peers {
    /// Waits until this node has `applied` a change, and the other living members have confirmed the same. Returns the
    /// number of nodes that did not in time.
    pub(super) async fn confirm_with_all(
        &self,
        purpose: Purpose,
        request: &(impl Serialize + Sync),
        applied: impl Future<Output = ()>,
    ) -> usize {
        let remote = join_all(self.living_members().into_iter().map(|node| async move {
            let result = timeout(CONFIRMATION_TIMEOUT, self.ask(node, purpose, request)).await;
            let result = result.unwrap_or_else(|_| Err("timed out".to_owned()));
            result
                .inspect_err(|why| debug!(%node, %purpose, %why, "a node did not confirm"))
                .is_ok()
        }));
        let (local, remote) = tokio::join!(is_in_time(applied), remote);
        remote.iter().filter(|has_confirmed| !**has_confirmed).count() + usize::from(!local)
    }

    async fn ask(
        &self,
        node: NodeId,
        purpose: Purpose,
        request: &(impl Serialize + Sync),
    ) -> Result<(), String> {
        let mut stream = self.admin.open_stream(node, purpose).await?;
        send(&mut stream, request).await?;
        let Confirmation(is_applied) = receive(&mut stream).await?;
        if is_applied { Ok(()) } else { Err("it has not applied the change".to_owned()) }
    }
}

/// Tells a member whether this node has `applied` a change in time.
pub(super) async fn confirm(
    stream: &mut SecureStream,
    applied: impl Future<Output = ()>,
) -> Result<(), String> {
    let confirmation = Confirmation(is_in_time(applied).await);
    send(stream, &confirmation).await
}

/// Waits until this node has `applied` a change. Returns false if that takes too long.
pub(super) async fn is_in_time(applied: impl Future<Output = ()>) -> bool {
    timeout(CONFIRMATION_TIMEOUT, applied).await.is_ok()
}

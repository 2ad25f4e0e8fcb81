//! Asks all members that are not known to be dead to confirm that they have applied a change, before this node acts on
//! it.

use std::time::Duration;

use fizz_model::NodeId;
use futures_util::{FutureExt, future::join_all};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::time::timeout;
use tracing::debug;

use super::peers::Peers;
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
        // A handshake's future has several KiB, and would be copied into each future that passes it on.
        let open = Box::pin(self.admin.open_stream(node, purpose));
        let Confirmation(is_applied) =
            self.reused_streams.request(node, purpose, request, open).await?;
        if is_applied { Ok(()) } else { Err("it has not applied the change".to_owned()) }
    }
}

/// Tells a member for each of its requests whether this node has applied the change in time.
pub(super) async fn confirm_each<Request: DeserializeOwned, Applied: Future<Output = ()>>(
    peers: &Peers,
    stream: SecureStream,
    member: NodeId,
    until_applied: impl Fn(Request) -> Applied,
) -> Result<(), String> {
    let is_admitted = || peers.admin.is_admitted(member);
    let confirm = |request: Request| is_in_time(until_applied(request)).map(Confirmation);
    peers.reused_streams.serve(stream, is_admitted, confirm).await
}

/// Waits until this node has `applied` a change. Returns false if that takes too long.
pub(super) async fn is_in_time(applied: impl Future<Output = ()>) -> bool {
    timeout(CONFIRMATION_TIMEOUT, applied).await.is_ok()
}

//! The cluster's lock for the creation of backup repositories. Two runs of `restic init` at one location ruin it, and
//! no node can tell whether two locations are the same, so there is one lock for all.
//!
//! Each node has a mutex, which it lends to a member for as long as that keeps a stream open. To hold the lock is to
//! hold the mutexes of the first few living members. Two nodes that disagree about some members still have one of those
//! in common, and all take them in the same order, so they can't deadlock.

use std::{sync::Arc, time::Duration};

use fizz_model::NodeId;
use tokio::{io::AsyncReadExt, sync::OwnedMutexGuard, time::timeout};
use tracing::debug;

use super::{peers::Peers, sync::send};
use crate::stream::{Purpose, SecureStream, read_message};

/// The number of mutexes that make up the lock.
const MUTEXES: usize = 3;

/// How long a mutex is lent at most. A creation takes seconds, and restic's time limits end it sooner.
const HOLD_TIME_MAX: Duration = Duration::from_mins(5);

/// How long a node waits for the lock.
const WAIT_TIMEOUT: Duration = Duration::from_mins(10);

/// The lock, which is released when this is dropped.
#[derive(Default)]
pub(crate) struct CreationLock {
    own: Option<OwnedMutexGuard<()>>,
    borrowed: Vec<SecureStream>,
}

impl Peers {
    /// Waits until no other node creates a repository.
    pub(crate) async fn lock_creation(&self) -> Result<CreationLock, String> {
        timeout(WAIT_TIMEOUT, self.take_mutexes())
            .await
            .map_err(|_| "other nodes are still creating repositories; try again later".to_owned())
    }

    async fn take_mutexes(&self) -> CreationLock {
        let me = self.admin.view().me;
        let mut nodes = self.living_members();
        nodes.push(me);
        nodes.sort_unstable();
        let mut lock = CreationLock::default();
        for node in nodes {
            if lock.borrowed.len() + usize::from(lock.own.is_some()) == MUTEXES {
                break;
            }
            if node == me {
                lock.own = Some(Arc::clone(&self.creation_mutex).lock_owned().await);
                continue;
            }
            // The next member takes the place of one that is down, or of a release before 0.6.
            match self.borrow_mutex(node).await {
                Ok(stream) => lock.borrowed.push(stream),
                Err(why) => debug!(%node, why, "a node does not take part in the creation lock"),
            }
        }
        lock
    }

    async fn borrow_mutex(&self, node: NodeId) -> Result<SecureStream, String> {
        let mut stream = self.admin.open_stream(node, Purpose::CreationLock).await?;
        read_message::<()>(&mut stream, 0).await.map_err(|error| error.to_string())?;
        Ok(stream)
    }
}

/// Lends this node's mutex to a member, until that closes the stream.
pub(super) async fn serve(peers: &Peers, mut stream: SecureStream) -> Result<(), String> {
    let _guard = peers.creation_mutex.lock().await;
    send(&mut stream, &()).await?;
    let closed = timeout(HOLD_TIME_MAX, stream.read_u8()).await;
    closed.map(drop).map_err(|_| "it has held the creation lock for too long".to_owned())
}

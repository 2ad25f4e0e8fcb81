//! What a daemon does for its data when it is told to stop, as it is before a reboot.

use std::time::Duration;

use fizz_node::{Request, VolumeRequest};
use tokio::time::{sleep, timeout};
use tracing::warn;

use crate::node_handle::NodeHandle;

/// How long the disk may take to commit the records.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

/// How long the daemon keeps running after that, so that a member that has missed the broadcast can fetch the records.
const LINGER: Duration = Duration::from_secs(2);

/// Keeps the standby copies of this node's data from taking over, as they lack its last writes.
pub(crate) async fn prevent_failovers(node: &NodeHandle) {
    let view = node.view();
    if !view.state.volumes().any(|(_, it)| it.owner == view.me && !it.standby.is_empty()) {
        return;
    }

    let request = Request::Volume(Box::new(VolumeRequest::ShuttingDown));
    match timeout(COMMIT_TIMEOUT, node.request(request)).await {
        Ok(Ok(_)) => sleep(LINGER).await,
        Ok(Err(error)) => warn!(%error, "can't tell the other nodes to wait for this node's data"),
        Err(_) => warn!("timed out telling the other nodes to wait for this node's data"),
    }
}

//! Decides which members a daemon examines by itself. An examination needs a stream with its handshake, so a member only
//! gets one if it has changed, or if it fails a test that costs a few packets.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use fizz_cluster::state::NodeRecord;
use fizz_model::{Millis, NodeId, Now};
use futures_util::future::join_all;
use tokio::{net::TcpStream, time::timeout};

use super::DaemonChecks;

/// How long a member may take to pass the test.
const TEST_TIMEOUT: Duration = Duration::from_secs(2);

/// A step of this machine's clock from which it is compared with the members' clocks again.
const CLOCK_STEP_MIN: Millis = Millis(100);

/// What this node knew when it examined the members.
#[derive(Default)]
pub(super) struct Screening {
    /// A member's record changes with its range of addresses.
    examined: BTreeMap<NodeId, Arc<NodeRecord>>,
    /// The wall clock minus the monotonic one, which changes when the former is set.
    clock_base: Millis,
}

impl Screening {
    /// Those of the members that need an examination.
    pub(super) async fn select(
        &mut self,
        daemon: &DaemonChecks,
        members: &[NodeId],
    ) -> Vec<NodeId> {
        self.follow_clock(daemon.clock.now());
        let state = Arc::clone(&daemon.admin.view().state);
        let results = join_all(members.iter().map(|id| daemon.passes_test(*id))).await;
        let mut selected = Vec::new();
        for (id, has_passed) in members.iter().zip(results) {
            let Some(record) = state.nodes().get(id) else { continue };
            let previous = self.examined.insert(*id, Arc::clone(record));
            if !has_passed || previous.as_ref() != Some(record) {
                selected.push(*id);
            }
        }
        selected
    }

    fn follow_clock(&mut self, now: Now) {
        let base = now.wall.0.saturating_sub(now.monotonic.0);
        if base.abs_diff(self.clock_base.0) >= CLOCK_STEP_MIN.0 {
            self.clock_base = Millis(base);
            self.examined.clear();
        }
    }
}

impl DaemonChecks {
    /// Whether a member answers over UDP, over TCP, and to packets of the full size through the mesh.
    async fn passes_test(&self, id: NodeId) -> bool {
        let tests =
            async { tokio::join!(self.answers_udp(id), self.accepts_tcp(id), self.mesh_path(id)) };
        let Ok((answers_udp, accepts_tcp, path)) = timeout(TEST_TIMEOUT, tests).await else {
            return false;
        };
        let has_full_path = path.is_none_or(|path| path.measured_mtu == Some(path.device_mtu));
        answers_udp && accepts_tcp && has_full_path && !self.may_have_duplicate(id)
    }

    async fn accepts_tcp(&self, id: NodeId) -> bool {
        match self.address_of(id) {
            Some(address) => TcpStream::connect(address).await.is_ok(),
            None => false,
        }
    }
}

//! Floating addresses on this machine: the duty that runs a [`Keeper`](fizz_node::floating::Keeper) for each, and the
//! duty that runs their jobs.

mod inspection;
mod jobs;
mod keeping;

use std::{net::IpAddr, time::Duration};

use fizz_cluster::state::ClaimKey;
use fizz_model::WallTime;
use fizz_network::{Namespace, NetworkError, floating};
use fizz_node::{
    NodeView,
    floating::{KEEPER_RESTART_LIFETIME, is_deferring},
};
use fizz_scheduler::Turn;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::duty::Duty;
pub(crate) use inspection::inspect;
pub(crate) use jobs::AddressJobs;
use keeping::WRITE_RETRY;
pub(crate) use keeping::{FloatingAddresses, release};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Work {
    /// An address that this node may hold, and when it was added: one that is added again is another item.
    Keep(IpAddr, WallTime),
    /// A claim that has outlived its address or its node.
    Forget(ClaimKey),
}

impl Work {
    fn address(&self) -> IpAddr {
        match self {
            Self::Keep(address, _) | Self::Forget(ClaimKey { address, .. }) => *address,
        }
    }
}

impl FloatingAddresses {
    /// Lets the addresses outlast a restart of the daemon, except one that is being handed over.
    async fn prolong(&self) -> Result<(), NetworkError> {
        let view = self.node.view();
        let lifetime = Duration::from_millis(KEEPER_RESTART_LIFETIME.0);
        for (address, _) in kept_addresses(&view) {
            let host = Namespace::current()?;
            if is_deferring(&view.state, view.me, address) {
                floating::remove(&host, |it| it == address).await?;
            } else if let Some(link) = floating::survey(&host, address).await?.added_to {
                floating::renew(&host, address, link, lifetime).await?;
            }
        }
        Ok(())
    }
}

/// The addresses that this node may hold, and when they were added.
fn kept_addresses(view: &NodeView) -> Vec<(IpAddr, WallTime)> {
    let Some(own) = view.state.joined_node(view.me) else { return vec![] };
    let all = view.state.floating_addresses().iter();
    let allowed = all.filter(|(_, it)| it.nodes.is_empty() || it.nodes.contains(&own.name));
    allowed.map(|(address, record)| (*address, record.created)).collect()
}

impl Duty for FloatingAddresses {
    type Item = Work;

    /// A run lasts for as long as its address exists.
    const RUN_TIME_MAX: Option<Duration> = None;

    fn list(&self, view: &NodeView) -> Option<Vec<Work>> {
        let kept = kept_addresses(view);
        let claims = view.state.claims().iter().map(|(key, _)| key);
        let stale = claims.filter(|key| {
            if key.node == view.me {
                !kept.iter().any(|(address, _)| *address == key.address)
            } else {
                view.state.joined_node(key.node).is_none()
                    && Turn::of("claims", view.me, &view.alive_peers(), 0) == Turn(0)
            }
        });
        let keep = kept.iter().map(|(address, created)| Work::Keep(*address, *created));
        Some(keep.chain(stale.map(|key| Work::Forget(*key))).collect())
    }

    fn may_start(item: &Work, running: &[Work]) -> bool {
        let is_keeping = |it: &Work| matches!(it, Work::Keep(..));
        !is_keeping(item)
            || !running.iter().any(|it| is_keeping(it) && it.address() == item.address())
    }

    async fn run(&self, item: &Work, unlisted: &CancellationToken) -> Option<Duration> {
        match *item {
            Work::Keep(address, _) => {
                unlisted.run_until_cancelled(keeping::keep(self, address)).await;
                release(|it| it == address).await;
                Some(WRITE_RETRY)
            }
            Work::Forget(key) => self.write_claim(key, None).await.err().map(|_| WRITE_RETRY),
        }
    }

    /// Removes the addresses that were removed while no daemon ran, and those of a cluster that this node has left.
    async fn recover(&self) {
        let kept = kept_addresses(&self.node.view());
        release(|address| !kept.iter().any(|(it, _)| *it == address)).await;
    }

    async fn shut_down(&self) {
        if let Err(error) = self.prolong().await {
            warn!(%error, "a floating address may expire before the daemon runs again");
        }
    }
}

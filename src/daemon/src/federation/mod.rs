//! This node's part of federation. While it is a gateway, it runs a relay, which carries connections to and from other
//! clusters, and it records what that relay learns.

mod addresses;
mod gateway;
mod gateway_config;
mod records;
mod status;

use std::{
    io,
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::Duration,
};

use fizz_api as api;
use fizz_federation::{Invitation, PrivateKey};
use fizz_io::lock;
use fizz_model::federation::Roster;
use fizz_node::NodeView;
use fizz_relay::{LinkError, Supervisor};
use fizz_wire as wire;
use futures_util::future::BoxFuture;
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use crate::config::Config;
pub(super) use gateway::GatewayLoop;

/// How long an invitation is tried, as the gateways of its cluster may just be starting, and the pause between attempts.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(4);
const ACCEPT_PAUSE: Duration = Duration::from_millis(200);

/// The handle of the [`GatewayLoop`] for the rest of the daemon. Cheap to clone.
#[derive(Clone)]
pub(super) struct FederationController(Arc<Inner>);

struct Inner {
    listen: SocketAddr,
    /// The view that the relay's configuration matches. `None`: this node controls no relay.
    applied: watch::Sender<Option<Arc<NodeView>>>,
    status: Mutex<Option<wire::Gateway>>,
}

/// Stops the relay that a daemon has left running.
pub(super) async fn stop_relay(config: &Config) -> io::Result<()> {
    supervisor(config, PrivateKey([0; 32])).stop().await
}

fn supervisor(config: &Config, key: PrivateKey) -> Supervisor {
    Supervisor::new("/proc/self/exe", config.run_dir.join("federation"), key)
}

impl FederationController {
    pub(super) fn new(config: &Config) -> Self {
        let applied = watch::Sender::new(None);
        let status = Mutex::default();
        Self(Arc::new(Inner { listen: config.federation_listen, applied, status }))
    }

    /// Waits until the relay's configuration matches a view that meets a condition, if there is a relay.
    pub(super) async fn wait_until_applied(&self, condition: impl Fn(&NodeView) -> bool) {
        // There is no error, as `self` has the sender.
        let _ = self
            .0
            .applied
            .subscribe()
            .wait_for(|view| view.as_deref().is_none_or(&condition))
            .await;
    }

    fn publish(&self, applied: Option<Arc<NodeView>>, status: Option<wire::Gateway>) {
        self.0.applied.send_replace(applied);
        *lock(&self.0.status) = status;
    }
}

impl api::Federation for FederationController {
    fn port(&self) -> u16 {
        self.0.listen.port()
    }

    fn gateway(&self) -> Option<wire::Gateway> {
        lock(&self.0.status).clone()
    }

    fn accept<'a>(
        &'a self,
        invitation: &'a Invitation,
        own: &'a Roster,
    ) -> BoxFuture<'a, Result<Roster, String>> {
        Box::pin(async move {
            let (addresses, unresolved) = addresses::resolve_all(&invitation.addresses).await;
            let deadline = Instant::now() + ACCEPT_TIMEOUT;
            loop {
                let errors = match fizz_relay::accept_invitation(invitation, &addresses, own).await
                {
                    Ok(roster) => return Ok(roster),
                    Err(errors) => errors,
                };
                if errors.is_empty() || Instant::now() > deadline {
                    return Err(explain(&errors, unresolved));
                }
                sleep(ACCEPT_PAUSE).await;
            }
        })
    }
}

/// Why an invitation could not be accepted, and what to do.
fn explain(errors: &[(SocketAddr, LinkError)], unresolved: Vec<String>) -> String {
    match errors.iter().find(|(_, error)| matches!(error, LinkError::Refused(_))) {
        Some((_, refusal)) => {
            format!(
                "{refusal}; create a new invitation with `fizz federation invite` in the other cluster"
            )
        }
        None => {
            let failures = errors.iter().map(|(address, error)| format!("{address}: {error}"));
            format!(
                "can't reach a gateway of the other cluster ({}); open these TCP ports in its firewall, or invite \
                 again with `--at` and the addresses at which this cluster reaches it",
                failures.chain(unresolved).collect::<Vec<_>>().join("; ")
            )
        }
    }
}

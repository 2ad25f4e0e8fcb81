//! The DNS server, with three ways to replace its zone.

use std::sync::{Arc, OnceLock};

use fizz_cluster::topology::zone::Zone;
use fizz_network::dns::{self, Config, LoopingResolvers};
use tokio_util::sync::CancellationToken;

/// A server that is ready to run.
#[derive(Debug)]
pub struct Server(dns::Server);

impl Server {
    #[must_use]
    pub fn new(config: Config, zone: Arc<Zone>) -> (Self, ZoneHandle) {
        let (server, zone_handle) = dns::Server::new(config, zone);
        (Self(server), ZoneHandle(zone_handle))
    }

    #[must_use]
    pub fn looping_resolvers(&self) -> LoopingResolvers {
        self.0.looping_resolvers()
    }

    pub async fn run(self, stop: CancellationToken) {
        self.0.run(stop).await;
    }
}

/// Replaces the zone of a running server.
#[derive(Clone, Debug)]
pub struct ZoneHandle(dns::ZoneHandle);

impl ZoneHandle {
    /// Replaces the zone.
    pub fn set(&self, zone: Arc<Zone>) {
        self.0.set(|| (), || zone);
    }

    #[doc(hidden)]
    pub fn set_lazily(
        &self,
        prepare: impl FnOnce(),
        build: impl FnOnce() -> Arc<Zone> + Send + 'static,
    ) {
        self.0.set(prepare, build);
    }

    /// Calls `build_now` if the previous zone had queries, or else `build_later` when a query needs the zone.
    #[doc(hidden)]
    pub fn set_with(
        &self,
        build_now: impl FnOnce() -> Arc<Zone>,
        build_later: impl FnOnce() -> Arc<Zone> + Send + 'static,
    ) {
        let zone = Arc::new(OnceLock::new());
        let early_zone = Arc::clone(&zone);
        let prepare = move || {
            early_zone.get_or_init(build_now);
        };
        self.0.set(prepare, move || Arc::clone(zone.get_or_init(build_later)));
    }
}

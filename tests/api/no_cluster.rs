//! A node that is in no cluster, for an API server that runs without a daemon.

use std::{io, net::SocketAddr, path::Path, sync::Arc};

use age::x25519;
use bytes::Bytes;
use fizz_alerts::{Report, assess};
use fizz_api::{
    Acme, Alerts, BinaryInfo, Cluster, DiskSpace, Doctor, Federation, Host, HostStatus, Http,
    Ingress, LockStatus, MemberStream, NewToken, TokenStatus, wire,
};
use fizz_certificates::acme::Registration;
use fizz_cluster::{gossip::Epoch, secrets::VaultError, state::SecretPath};
use fizz_daemon::{clock::Clock, pull_times::PullTimes, store::Store};
use fizz_federation::{Invitation, LINK_PORT};
use fizz_history::{History, SIZE_MIN};
use fizz_model::{
    BlobDigest, ChannelName, ClusterId, Millis, NodeId, TokenId, WallTime, federation::Roster,
};
use fizz_node::{NodeView, Refusal};
use fizz_registry::{self as registry, NodeImages, PeerStream, Peers, Registry};
use fizz_runtime::Runtime;
use futures_util::{FutureExt, future::BoxFuture, stream::BoxStream};
use tokio::sync::watch;
use zeroize::Zeroizing;

/// The interfaces that the API needs from the daemon, for a node that is in no cluster: every operation on a cluster is
/// refused. `tests/e2e/cluster` tests them with real clusters.
pub(crate) struct NoCluster;

/// The times of image pulls, stored in this directory.
pub(crate) fn pull_times(directory: &Path) -> PullTimes {
    let (store, _) = Store::open(directory, None).unwrap();
    PullTimes::new(Arc::new(store), Clock::start())
}

/// The images of a node with this runtime, stored in this directory.
pub(crate) fn images(directory: &Path, runtime: Arc<dyn Runtime>) -> NodeImages {
    let store = registry::Store::open(&directory.join("images")).unwrap();
    NodeImages::new(Registry::new(store, Arc::new(NoCluster)), runtime)
}

type Reply<'a, T> = BoxFuture<'a, Result<T, Refusal>>;

fn not_in_cluster<'a, T: Send + 'a>() -> Reply<'a, T> {
    let refusal = Refusal::Conflict("this node is in no cluster".to_owned());
    async { Err(refusal) }.boxed()
}

impl Ingress for NoCluster {
    fn status(&self) -> BoxFuture<'_, wire::NodeIngress> {
        let (node, carried_by) = (NodeId(7).to_string(), wire::IngressCarrier::Runtime);
        let (node_name, degraded) = ("here".to_owned(), None);
        let (ports, dropped) = <_>::default();
        let status = wire::NodeIngress { node, node_name, carried_by, degraded, ports, dropped };
        async { status }.boxed()
    }
}

impl Federation for NoCluster {
    fn port(&self) -> u16 {
        LINK_PORT
    }

    fn gateway(&self) -> Option<wire::Gateway> {
        None
    }

    fn accept<'a>(
        &'a self,
        _: &'a Invitation,
        _: &'a Roster,
    ) -> BoxFuture<'a, Result<Roster, String>> {
        async { Err("this node is in no cluster".to_owned()) }.boxed()
    }
}

impl Http for NoCluster {
    fn addresses(&self) -> Vec<SocketAddr> {
        [8480, 443].map(|port| SocketAddr::from(([0, 0, 0, 0], port))).into()
    }

    fn addresses_used_by_others(&self) -> BoxFuture<'_, Vec<wire::HttpListener>> {
        async { vec![] }.boxed()
    }

    fn status(&self) -> BoxFuture<'_, wire::HttpProxy> {
        async { wire::HttpProxy { enabled: true, ..wire::HttpProxy::default() } }.boxed()
    }

    fn log(
        &self,
        _: usize,
        _: bool,
    ) -> BoxFuture<'_, Option<BoxStream<'static, wire::HttpLogEntry>>> {
        async { None }.boxed()
    }
}

impl Acme for NoCluster {
    fn account(&self) -> Result<Option<wire::AcmeAccount>, Refusal> {
        Ok(None)
    }

    fn register(&self, _: Registration) -> BoxFuture<'_, Result<wire::AcmeAccount, Refusal>> {
        async { Err(Refusal::Conflict("no authority is reached from here".to_owned())) }.boxed()
    }
}

/// The real checks query this machine's resolvers. `tests/e2e/doctor` runs them in namespaces.
impl Doctor for NoCluster {
    fn examine(&self) -> BoxFuture<'_, wire::Examination> {
        let (by, version) = (wire::Examiner::Daemon, env!("CARGO_PKG_VERSION").to_owned());
        async move { wire::Examination { node: None, id: None, by, version, checks: vec![] } }
            .boxed()
    }

    fn check_peer(&self, _: NodeId) -> BoxFuture<'_, Result<wire::PeerCheck, String>> {
        async { Err("this node is in no cluster".to_owned()) }.boxed()
    }
}

impl Host for NoCluster {
    fn measure(&self) -> BoxFuture<'_, HostStatus> {
        let disk = DiskSpace { path: "/data".to_owned(), free_bytes: 3, size_bytes: 4 };
        async { HostStatus { disks: vec![disk], peers: vec![] } }.boxed()
    }
}

/// The operations on the cluster of a node that is in none. With the node's views, it opens what [`scramble`] has sealed.
pub(crate) struct LoneNode(pub(crate) Option<watch::Receiver<Arc<NodeView>>>);

/// Stands for the encryption of secrets, and is its own inverse.
pub(crate) fn scramble(bytes: &[u8]) -> Vec<u8> {
    bytes.iter().map(|byte| byte ^ 0x55).collect()
}

impl Cluster for LoneNode {
    fn open_secret(&self, path: &SecretPath) -> Result<Option<Zeroizing<Vec<u8>>>, VaultError> {
        let sealed =
            self.0.as_ref().and_then(|views| views.borrow().state.secrets().get(path).cloned());
        Ok(sealed.map(|sealed| Zeroizing::new(scramble(&sealed.ciphertext))))
    }

    fn name_and_id(&self) -> (String, Option<ClusterId>) {
        ("fizz".to_owned(), None)
    }

    fn init(&self) -> Reply<'_, (ClusterId, Zeroizing<String>)> {
        not_in_cluster()
    }

    fn backup(&self, _: Vec<x25519::Recipient>) -> Reply<'_, Vec<u8>> {
        not_in_cluster()
    }

    fn restore(&self, _: wire::Backup) -> Reply<'_, (ClusterId, Zeroizing<String>)> {
        not_in_cluster()
    }

    fn join<'a>(&'a self, _: &'a str, _: &'a str) -> Reply<'a, String> {
        not_in_cluster()
    }

    fn restart(&self) {}

    fn leave(&self, _: bool, _: Millis) -> Reply<'_, ()> {
        not_in_cluster()
    }

    fn create_token(&self, _: Millis, _: u16) -> Reply<'_, NewToken> {
        not_in_cluster()
    }

    fn tokens(&self) -> Vec<TokenStatus> {
        vec![]
    }

    fn revoke_token(&self, id: TokenId) -> Reply<'_, ()> {
        async move { Err(Refusal::NotFound { what: "token", name: id.to_string() }) }.boxed()
    }

    fn rotate(&self) -> Reply<'_, Epoch> {
        not_in_cluster()
    }

    fn remove(&self, _: NodeId, _: bool, _: bool) -> Reply<'_, ()> {
        not_in_cluster()
    }

    fn lock_status(&self) -> LockStatus {
        LockStatus { is_locked: false, is_open: true, shares: 0 }
    }

    fn lock_secrets(&self, _: Vec<x25519::Recipient>) -> Reply<'_, Vec<Zeroizing<String>>> {
        not_in_cluster()
    }

    fn remove_lock(&self) -> Reply<'_, ()> {
        not_in_cluster()
    }

    fn add_share<'a>(&'a self, _: &'a str) -> Reply<'a, LockStatus> {
        not_in_cluster()
    }

    fn store_binary(&self, _: BoxStream<'static, io::Result<Bytes>>) -> Reply<'_, BlobDigest> {
        not_in_cluster()
    }

    fn check_binary<'a>(&'a self, _: BlobDigest, _: Option<&'a str>) -> Reply<'a, BinaryInfo> {
        not_in_cluster()
    }

    fn dial(&self, node: NodeId) -> BoxFuture<'_, Result<MemberStream, String>> {
        async move { Err(format!("{node} is no member of this cluster")) }.boxed()
    }
}

impl Peers for NoCluster {
    fn me(&self) -> NodeId {
        NodeId(0)
    }

    fn reachable(&self) -> Vec<NodeId> {
        vec![]
    }

    fn connect(&self, _: NodeId) -> BoxFuture<'static, Result<PeerStream, String>> {
        std::future::ready(Err("this node is in no cluster".to_owned())).boxed()
    }
}

/// A history in a test's directory. A query writes what was recorded, so no task is needed.
pub(crate) fn history(directory: &Path) -> History {
    History::new(directory, NodeId(1), SIZE_MIN, || WallTime(2_000_000))
}

/// The problems in a node's view. No notifications are sent.
pub(crate) struct Problems(pub(crate) watch::Receiver<Arc<NodeView>>);

impl Alerts for Problems {
    fn current(&self) -> Vec<wire::Alert> {
        self.report().problems
    }

    fn report(&self) -> Report {
        let view = self.0.borrow();
        let mut found = assess(&view, &[], &<_>::default(), &<_>::default(), WallTime(2_000_000));
        let alerts = found.take_conditions().into_iter().map(|condition| condition.alert).collect();
        found.into_report(alerts)
    }

    fn test<'a>(&'a self, _: &'a ChannelName) -> BoxFuture<'a, Result<(), String>> {
        std::future::ready(Err("this node sends no notifications".to_owned())).boxed()
    }
}

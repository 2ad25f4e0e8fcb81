//! The layer `registry` without a daemon, against other programs: Debian's `docker-registry` as the reference, `skopeo`
//! and Podman as clients, and the archives that engines write.

mod clients;
mod protocol;

use std::{
    fs,
    path::PathBuf,
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
};

use fizz_model::NodeId;
use fizz_registry::{PeerStream, Peers, Registry, Store};
use futures_util::future::BoxFuture;
use tokio::{net::TcpListener, runtime::Runtime};

const PASSWORD: &str = "pass:word";
const CREDENTIALS: &str = "fizz:pass:word";

/// The members of a cluster of one node.
struct Alone;

impl Peers for Alone {
    fn me(&self) -> NodeId {
        NodeId(1)
    }

    fn reachable(&self) -> Vec<NodeId> {
        Vec::new()
    }

    fn connect(&self, node: NodeId) -> BoxFuture<'static, Result<PeerStream, String>> {
        Box::pin(async move { Err(format!("{node} is no member")) })
    }
}

/// A registry on a port of loopback, with a directory for its store and for the test's files.
struct Server {
    registry: Registry,
    address: String,
    directory: PathBuf,
    runtime: Runtime,
}

impl Server {
    fn start() -> Self {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        let name = format!("fizz-registry-{}-{number}", std::process::id());
        let directory = std::env::temp_dir().join(name);
        let registry =
            Registry::new(Store::open(&directory.join("store")).unwrap(), Arc::new(Alone));
        let runtime = Runtime::new().unwrap();
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let (address, serving) = (listener.local_addr().unwrap().to_string(), registry.clone());
        runtime.spawn(async move {
            serving.serve_engine(listener, PASSWORD.to_owned()).await;
        });
        Self { registry, address, directory, runtime }
    }

    fn path(&self, name: &str) -> String {
        self.directory.join(name).display().to_string()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        fs::remove_dir_all(&self.directory).ok();
    }
}

/// Runs a command that must succeed, and returns its output.
fn run(command: &mut Command) -> Vec<u8> {
    let output = command.env("NO_PROXY", "*").env("no_proxy", "*").output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    output.stdout
}

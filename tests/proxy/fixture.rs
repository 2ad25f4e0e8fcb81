//! A proxy for one test, and how tests wait.

use std::{
    fs,
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
    sync::atomic::{AtomicU16, Ordering},
    time::Duration,
};

use fizz_model::spec::RouteTls;
use fizz_proxy::{
    Applied, Backend, Certificate, Certificates, Listen, LogEntry, Route, Routes, Scheme,
    Supervisor,
};
use futures_util::StreamExt;
use tokio::time::{sleep, timeout};

pub(crate) const PROGRAM: &str = env!("CARGO_BIN_EXE_fizz");

/// The limit of every wait. Only a failing test reaches it.
const TIMEOUT: Duration = Duration::from_secs(300);

pub(crate) async fn in_time<T>(future: impl Future<Output = T>) -> T {
    timeout(TIMEOUT, future).await.expect("the test has waited too long")
}

pub(crate) async fn wait_until(mut condition: impl AsyncFnMut() -> bool) {
    in_time(async {
        while !condition().await {
            sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
}

pub(crate) async fn wait_for_exit(process: u32) {
    let status = || fs::read_to_string(format!("/proc/{process}/status"));
    wait_until(async || status().ok().is_none_or(|status| status.contains("zombie"))).await;
}

/// An address that no other test uses: the process has its own IP address on loopback, and the ports are below the ephemeral ones.
pub(crate) fn unused_address() -> SocketAddr {
    static NEXT_PORT: AtomicU16 = AtomicU16::new(12_000);
    let host = Ipv4Addr::from_bits(0x7f40_0000 + std::process::id());
    (host, NEXT_PORT.fetch_add(1, Ordering::Relaxed)).into()
}

/// A route for all paths of `site.test`, by both schemes.
pub(crate) fn route(backends: &[SocketAddr]) -> Route {
    Route {
        name: "site.test".to_owned(),
        service: "shop/web".to_owned(),
        host: Some("site.test".to_owned()),
        tls: RouteTls::Optional,
        backends: backends.iter().map(|&address| Backend { address, weight: 1 }).collect(),
        ..Route::default()
    }
}

pub(crate) fn certificate(name: &str) -> Certificate {
    let made = rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
    Certificate {
        names: vec![name.to_owned()],
        pem: made.cert.pem() + &made.signing_key.serialize_pem(),
    }
}

/// A supervisor with its arguments. When it is dropped, its directory is deleted, which ends the proxy.
pub(crate) struct Proxy {
    pub(crate) supervisor: Supervisor,
    pub(crate) directory: PathBuf,
    pub(crate) http: SocketAddr,
    pub(crate) https: SocketAddr,
    pub(crate) routes: Routes,
    pub(crate) certificates: Option<Certificates>,
}

impl Proxy {
    pub(crate) fn new(routes: impl Into<Vec<Route>>) -> Self {
        let (http, https) = (unused_address(), unused_address());
        let name = format!("fizz-proxy-{}-{}", std::process::id(), http.port());
        let directory = std::env::temp_dir().join(name);
        let routes = Routes { routes: routes.into(), https_port: 443, ..Routes::default() };
        let supervisor = Supervisor::new(PROGRAM, &directory);
        Self { supervisor, directory, http, https, routes, certificates: None }
    }

    pub(crate) async fn start(routes: impl Into<Vec<Route>>) -> Self {
        let mut proxy = Self::new(routes);
        proxy.apply().await;
        proxy
    }

    pub(crate) async fn try_apply(&mut self) -> std::io::Result<Applied> {
        let listen = [(Scheme::Http, self.http), (Scheme::Https, self.https)]
            .map(|(scheme, address)| Listen { scheme, address });
        self.supervisor.apply(&listen, &self.routes, self.certificates.as_ref()).await
    }

    /// Returns the id of the proxy's process.
    pub(crate) async fn apply(&mut self) -> u32 {
        let applied = self.try_apply().await.unwrap();
        assert!(applied.unbound.is_empty(), "{applied:?}");
        applied.process
    }

    pub(crate) async fn last_log_entries(&self) -> Vec<LogEntry> {
        self.supervisor.client().log(10, false).await.unwrap().collect().await
    }

    pub(crate) fn restart_daemon(&mut self) {
        self.supervisor = Supervisor::new(PROGRAM, &self.directory);
    }

    /// Continues as the daemon of another build, whose program is a shell script.
    pub(crate) fn upgrade_daemon(&mut self, script: &str) {
        let program = self.directory.join("program");
        // If this process wrote the file, a child of another test could inherit it, and `exec` would fail with ETXTBSY.
        let write = r#"printf '#!/bin/sh\n%s\n' "$1" >"$0" && chmod +x "$0""#;
        let mut shell = std::process::Command::new("sh");
        assert!(shell.args(["-c", write]).arg(&program).arg(script).status().unwrap().success());
        self.supervisor = Supervisor::new(program, &self.directory);
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.directory);
    }
}

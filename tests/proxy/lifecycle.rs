//! The process: its privileges, and how it is started, adopted, replaced and ended.

use std::{
    fs,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
};

use fizz_proxy::Certificates;
use http_body_util::BodyExt;
use hyper::{Request, body::Frame};
use nix::{
    sys::signal::{Signal, kill},
    unistd::{Pid, Uid, getsid},
};
use tokio_rustls::rustls::version::TLS13;

use crate::{
    backend::Backend,
    client::{Client, connector, full, get, handshake, next_frame, streamed},
    fixture::{PROGRAM, Proxy, certificate, in_time, route, wait_for_exit, wait_until},
};

fn pid(process: u32) -> Pid {
    Pid::from_raw(process.try_into().unwrap())
}

#[tokio::test]
async fn the_process_has_no_privileges_and_inherits_nothing() {
    let mut proxy = Proxy::new([]);
    fs::create_dir(&proxy.directory).unwrap();
    proxy.upgrade_daemon(&format!(r#"exec '{PROGRAM}' "$@" 9</dev/zero"#));
    let process = proxy.apply().await;
    assert_eq!(getsid(Some(pid(process))), Ok(pid(process)));
    let is_root = Uid::effective().is_root();
    for thread in fs::read_dir(format!("/proc/{process}/task")).unwrap() {
        let status = fs::read_to_string(thread.unwrap().path().join("status")).unwrap();
        let field =
            |name: &str| status.lines().find_map(|line| line.strip_prefix(name)).unwrap().trim();
        assert_eq!([field("CapPrm:"), field("NoNewPrivs:")], ["0000000000000000", "1"]);
        if is_root {
            let nobody = "65534\t65534\t65534\t65534";
            assert_eq!([field("Uid:"), field("Gid:"), field("Groups:")], [nobody, nobody, ""]);
        }
    }
    // As the process is not dumpable, looking into it takes CAP_SYS_PTRACE.
    if let Ok(root) = fs::read_link(format!("/proc/{process}/root")) {
        assert!(is_root && root.ends_with("empty"), "{root:?}");
        let mut descriptors = fs::read_dir(format!("/proc/{process}/fd")).unwrap();
        assert!(
            !descriptors.any(|fd| fs::read_link(fd.unwrap().path()).unwrap().ends_with("zero"))
        );
    }
}

/// Sends POSTs, which nobody repeats, until `is_done`. It reconnects only when the proxy says so, or always.
async fn send_load(address: SocketAddr, reuses: bool, is_done: Arc<AtomicBool>) {
    let mut client = Client::http1(address).await;
    while !is_done.load(SeqCst) {
        let response =
            client.send(Request::builder().method("POST"), "/", full("a")).await.unwrap();
        assert_eq!(response.status(), 200);
        let must_reconnect = !reuses || response.headers().contains_key("connection");
        in_time(response.collect()).await.unwrap();
        if must_reconnect {
            client = Client::http1(address).await;
        }
    }
}

#[tokio::test]
async fn no_request_fails_while_daemons_restart_and_replace_the_proxy() {
    let backend = Backend::start().await;
    let mut proxy = Proxy::start([route(&[backend.address])]).await;
    let is_done = Arc::new(AtomicBool::new(false));
    let clients: Vec<_> = (0..8)
        .map(|index| tokio::spawn(send_load(proxy.http, 2 <= index, Arc::clone(&is_done))))
        .collect();
    let wait_for_requests = async || {
        let target = backend.requests() + 100;
        wait_until(async || {
            target <= backend.requests() || clients.iter().any(|c| c.is_finished())
        })
        .await;
    };
    let first = proxy.apply().await;
    wait_for_requests().await;
    proxy.restart_daemon();
    assert_eq!(proxy.apply().await, first);
    for _ in 0..3 {
        wait_for_requests().await;
        let old = proxy.apply().await;
        proxy.upgrade_daemon(&format!(r#"exec '{PROGRAM}' "$@""#));
        assert_ne!(proxy.apply().await, old);
        wait_for_exit(old).await;
    }
    wait_for_requests().await;
    is_done.store(true, SeqCst);
    for client in clients {
        client.await.unwrap();
    }
}

#[tokio::test]
async fn certificates_outlast_replacements_and_crashes_while_secrets_are_locked() {
    let site = certificate("site.test");
    let mut proxy = Proxy::new([]);
    proxy.certificates =
        Some(Certificates { certificates: vec![site.clone()], ..Default::default() });
    proxy.apply().await;
    proxy.certificates = None;
    proxy.upgrade_daemon(&format!(r#"exec '{PROGRAM}' "$@""#));
    let process = proxy.apply().await;
    kill(pid(process), Signal::SIGKILL).unwrap();
    wait_for_exit(process).await;
    proxy.apply().await;
    handshake(&connector(&site, &TLS13, "h2"), proxy.https, "site.test").await.unwrap();
}

#[tokio::test]
async fn connections_queue_while_a_dead_or_hung_proxy_is_restarted() {
    let mut proxy = Proxy::start([route(&[Backend::start().await.address])]).await;
    for signal in [Signal::SIGKILL, Signal::SIGTERM, Signal::SIGSTOP] {
        let old = proxy.apply().await;
        kill(pid(old), signal).unwrap();
        if signal == Signal::SIGSTOP {
            let is_stopped = |thread: fs::DirEntry| {
                fs::read_to_string(thread.path().join("status")).unwrap().contains("stopped")
            };
            let threads = || fs::read_dir(format!("/proc/{old}/task")).unwrap().flatten();
            wait_until(async || threads().all(is_stopped)).await;
        } else {
            wait_for_exit(old).await;
        }
        let mut client = Client::http1(proxy.http).await;
        assert_ne!(proxy.apply().await, old);
        assert_eq!(client.fetch(Request::builder(), "/").await.0, 200);
        wait_for_exit(old).await;
    }
}

#[tokio::test]
async fn the_old_proxy_continues_if_the_new_one_does_not_start() {
    let mut proxy = Proxy::start([]).await;
    proxy.upgrade_daemon("echo broken >&2; exit 1");
    let error = proxy.try_apply().await.unwrap_err();
    assert_eq!(error.to_string(), "the HTTP proxy did not start: broken");
    assert_eq!(get(proxy.http, "/").await.0, 404);
}

#[tokio::test]
async fn a_stopped_proxy_frees_its_ports_at_once_and_finishes_its_requests() {
    let mut proxy = Proxy::new([route(&[Backend::start().await.address])]);
    proxy.supervisor.stop().await.unwrap();
    assert!(!proxy.directory.exists());
    let process = proxy.apply().await;
    let (sender, body) = streamed();
    let mut client = Client::h2c(proxy.http).await;
    let mut response = client.send(Request::builder().method("POST"), "/echo", body).await.unwrap();

    proxy.restart_daemon();
    proxy.supervisor.stop().await.unwrap();
    TcpListener::bind(proxy.http).unwrap();
    sender.send(Frame::data("late".into())).await.unwrap();
    assert_eq!(next_frame(response.body_mut()).await.into_data().unwrap(), "late");
    drop(sender);
    wait_for_exit(process).await;
}

#[tokio::test]
async fn the_proxy_exits_when_its_directory_is_deleted() {
    let mut proxy = Proxy::new([]);
    let process = proxy.apply().await;
    drop(proxy);
    wait_for_exit(process).await;
}

#[tokio::test]
async fn a_port_in_use_is_reported_and_bound_once_it_is_free() {
    let mut proxy = Proxy::new([]);
    let other = TcpListener::bind(proxy.http).unwrap();
    let unbound = proxy.try_apply().await.unwrap().unbound;
    let unbound: Vec<_> =
        unbound.iter().map(|(listen, error)| (listen.address, error.kind())).collect();
    assert_eq!(unbound, [(proxy.http, std::io::ErrorKind::AddrInUse)]);
    drop(other);
    wait_until(async || proxy.try_apply().await.unwrap().unbound.is_empty()).await;
    assert_eq!(get(proxy.http, "/").await.0, 404);
}

#[tokio::test]
async fn a_port_moves_from_one_address_to_all_addresses_of_both_families() {
    let mut proxy = Proxy::new([route(&[Backend::start().await.address])]);
    let port = TcpListener::bind("0.0.0.0:0").unwrap().local_addr().unwrap().port();
    let local = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    proxy.http = local;
    wait_until(async || proxy.try_apply().await.unwrap().unbound.is_empty()).await;
    proxy.http = (Ipv6Addr::UNSPECIFIED, port).into();
    proxy.apply().await;
    assert!(get(local, "/").await.1.contains("x-real-ip: 127.0.0.1\n"));
}

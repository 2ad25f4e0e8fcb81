//! The metrics on a TCP port of their own, without authentication.

use std::net::SocketAddr;

use fizz_api::serve_metrics;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    task::JoinSet,
    time::timeout,
};

use crate::{client::TIMEOUT, harness::Harness};

/// Starts the metrics port of a node. It is open until the set is dropped.
async fn start_metrics_port(harness: &Harness) -> (SocketAddr, JoinSet<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, mut server) = (listener.local_addr().unwrap(), JoinSet::new());
    server.spawn(serve_metrics(listener, harness.backend.clone()));
    (address, server)
}

/// Sends a request, and returns everything until the connection is closed.
async fn send(address: SocketAddr, request_lines: &str) -> String {
    let mut stream = TcpStream::connect(address).await.unwrap();
    let request = format!("{request_lines}\r\nHost: here\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    timeout(TIMEOUT, stream.read_to_string(&mut response)).await.unwrap().unwrap();
    response
}

#[tokio::test]
async fn the_port_serves_metrics_in_both_formats_and_nothing_else() {
    let harness = Harness::new();
    let (address, _server) = start_metrics_port(&harness).await;
    let prometheus_text = send(address, "GET /metrics HTTP/1.1").await;
    let (head, text) = prometheus_text.split_once("\r\n\r\n").unwrap();
    assert!(head.starts_with("HTTP/1.1 200 OK\r\n"), "{head}");
    assert!(head.contains("content-type: text/plain; version=0.0.4"), "{head}");
    assert!(text.contains("\nfizz_disk_free_bytes{path=\"/data\"} 3\n"), "{text}");
    let accept = "Accept: application/openmetrics-text;version=1.0.0,text/plain;q=0.3";
    let openmetrics = send(address, &format!("GET /metrics HTTP/1.1\r\n{accept}")).await;
    assert!(openmetrics.contains("content-type: application/openmetrics-text"), "{openmetrics}");
    assert!(openmetrics.ends_with("# EOF\n"), "{openmetrics}");
    let head = send(address, "HEAD /metrics HTTP/1.1").await;
    assert!(head.starts_with("HTTP/1.1 200 OK\r\n") && head.ends_with("\r\n\r\n"), "{head}");
    for (lines, status) in [
        ("POST /metrics HTTP/1.1\r\nContent-Length: 0", 405),
        ("GET / HTTP/1.1", 404),
        ("GET /v1/nodes HTTP/1.1", 404),
        ("POST /v1/cluster/leave HTTP/1.1\r\nContent-Length: 0", 404),
    ] {
        let response = send(address, lines).await;
        assert!(response.starts_with(&format!("HTTP/1.1 {status} ")), "{lines}: {response}");
    }
}

#[tokio::test(start_paused = true)]
async fn silent_connections_delay_others_only_until_their_timeout() {
    let harness = Harness::new();
    let (address, _server) = start_metrics_port(&harness).await;
    let mut silent = Vec::new();
    for _ in 0..40 {
        silent.push(TcpStream::connect(address).await.unwrap());
    }
    let response = send(address, "GET /metrics HTTP/1.1").await;
    assert!(response.starts_with("HTTP/1.1 200 OK\r\n"), "{response}");
}

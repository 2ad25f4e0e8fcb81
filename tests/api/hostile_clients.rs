//! Clients that send invalid requests, read or write slowly, or open too many connections. Other clients must be served
//! nevertheless.

use std::time::Duration;

use fizz_api::Limits;
use hyper::Method;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use serde_json::json;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::timeout,
};

use crate::{
    client::{TIMEOUT, request},
    harness::Harness,
};

#[tokio::test]
async fn invalid_requests_are_answered_with_problems() {
    let harness = Harness::new();
    harness.get("/v1/nothing").await.expect_problem(404, "no-route");
    harness.get("/").await.expect_problem(404, "no-route");
    let patch = harness.send(request(Method::PATCH, "/v1/nodes", None)).await;
    patch.expect_problem(405, "method");
    harness.get("/v1/containers?al=true").await.expect_problem(400, "query");
    harness.get("/v1/containers?all=perhaps").await.expect_problem(400, "query");
    harness.get("/v1/containers?project=No").await.expect_problem(400, "query");
    harness.get("/v1/containers/%ff%fe").await.expect_problem(400, "query");
    for (method, path) in [
        (Method::GET, "/v1/images/inspect?reference="),
        (Method::DELETE, "/v1/images?reference="),
        (Method::DELETE, "/v1/nodes/here/images?reference="),
        (Method::GET, "/v1/containers/any/archive?path="),
    ] {
        harness.send(request(method, path, None)).await.expect_problem(400, "query");
    }
    harness.get("/v1/images/build?request={}").await.expect_problem(405, "method");
    harness.post("/v1/deployments", json!({"modle": {}})).await.expect_problem(400, "body");
    harness.post("/v1/deployments", json!([])).await.expect_problem(400, "body");
    let events = request(Method::GET, "/v1/events", None);
    let (mut head, body) = events.into_parts();
    head.headers.insert("last-event-id", "yesterday".parse().unwrap());
    let events = harness.send(hyper::Request::from_parts(head, body)).await;
    events.expect_problem(400, "query");
}

#[tokio::test]
async fn a_write_needs_a_json_content_type() {
    let harness = Harness::new();
    for content_type in [None, Some("text/plain"), Some("application/x-www-form-urlencoded")] {
        let mut deploy = request(Method::POST, "/v1/deployments", Some(json!({})));
        deploy.headers_mut().remove("content-type");
        if let Some(content_type) = content_type {
            deploy.headers_mut().insert("content-type", content_type.parse().unwrap());
        }
        harness.send(deploy).await.expect_problem(415, "content-type");
    }
    let mut deploy = request(Method::POST, "/v1/deployments", Some(json!({})));
    let content_type = "Application/JSON; charset=utf-8".parse().unwrap();
    deploy.headers_mut().insert("content-type", content_type);
    harness.send(deploy).await.expect_problem(400, "body");
    let build = harness.post("/v1/images/build?request=%7B%22tags%22:[]%7D", json!({})).await;
    build.expect_problem(415, "content-type");
}

#[tokio::test]
async fn requests_from_web_pages_are_refused() {
    let harness = Harness::new();
    let mut page = request(Method::GET, "/v1/nodes", None);
    page.headers_mut().insert("origin", "https://evil.example".parse().unwrap());
    harness.send(page).await.expect_problem(403, "origin");
}

#[tokio::test]
async fn bytes_that_are_not_http_are_refused() {
    let harness = Harness::new();
    for bytes in [
        &b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc"[..],
        b"GET /v1/nodes\r\n\r\n",
        b"GET /v1/\xff\xfe HTTP/1.1\r\nHost: x\r\n\r\n",
        b"POST /v1/deployments HTTP/1.1\r\nHost: x\r\nContent-Length: -1\r\n\r\n",
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
    ] {
        let response = harness.send_raw(bytes).await;
        assert!(response.is_empty() || response.starts_with("HTTP/1.1 4"), "{response}");
    }
    let body = b"POST /v1/deployments HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\
        Content-Type: application/json\r\nContent-Length: 4\r\n\r\n\"\xff\xfe\"";
    assert!(harness.send_raw(body).await.starts_with("HTTP/1.1 400"));
    harness.expect_healthy().await;
}

#[tokio::test]
async fn too_large_heads_are_refused() {
    let harness = Harness::new();
    let many: String = (0..200).map(|number| format!("H{number}: x\r\n")).collect();
    for head in [
        format!("GET /healthz HTTP/1.1\r\nHost: x\r\nA: {}\r\n\r\n", "a".repeat(1 << 20)),
        format!("GET /healthz HTTP/1.1\r\n{many}\r\n"),
        format!("GET /{} HTTP/1.1\r\nHost: x\r\n\r\n", "a".repeat(66_000)),
        format!("GET /{} HTTP/1.1\r\nHost: x\r\n\r\n", "a".repeat(200_000)),
    ] {
        let response = harness.send_raw(head.as_bytes()).await;
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        let problem: fizz_wire::Problem = serde_json::from_str(body).unwrap();
        assert!([414, 431].contains(&problem.status), "{response}");
        assert!(head.starts_with(&format!("HTTP/1.1 {}", problem.status)), "{response}");
        assert!(problem.detail.contains("64 headers, and 65536 bytes"), "{response}");
    }
    harness.expect_healthy().await;
}

#[tokio::test]
async fn too_large_bodies_are_refused_with_and_without_a_content_length() {
    let harness = Harness::with_limits(Limits { json_bytes_max: 1000, ..Limits::default() });
    let big = json!({"model": "x".repeat(2000)});
    harness.post("/v1/deployments", big).await.expect_problem(413, "too-large");
    let head = "POST /v1/deployments HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n\
        Connection: close\r\nTransfer-Encoding: chunked\r\n\r\n";
    let chunks = format!("{head}3e9\r\n{}\r\n0\r\n\r\n", "x".repeat(1001));
    assert!(harness.send_raw(chunks.as_bytes()).await.starts_with("HTTP/1.1 413"));
    let without_body = head.replace("Transfer-Encoding: chunked", "Content-Length: 1001");
    assert!(harness.send_raw(without_body.as_bytes()).await.starts_with("HTTP/1.1 413"));
}

#[tokio::test]
async fn a_client_that_reads_only_after_its_upload_gets_the_refusal() {
    let harness = Harness::with_limits(Limits { linger_timeout: TIMEOUT, ..Limits::default() });
    let body = vec![0; 8 << 20];
    let head = format!("PUT /v1/nothing HTTP/1.1\r\nContent-Length: {}\r\n\r\n", body.len());
    let mut client = harness.connect().await;
    client.write_all(&[head.as_bytes(), &body].concat()).await.unwrap();
    let mut response = String::new();
    timeout(TIMEOUT, client.read_to_string(&mut response)).await.unwrap().unwrap();
    assert!(response.starts_with("HTTP/1.1 404"), "{response}");
}

#[tokio::test]
async fn deeply_nested_json_is_refused() {
    let harness = Harness::new();
    let nested = format!("{{\"model\": {}", "[".repeat(1 << 20));
    let head = format!(
        "POST /v1/deployments HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n\
         Connection: close\r\nContent-Length: {}\r\n\r\n",
        nested.len()
    );
    assert!(harness.send_raw((head + &nested).as_bytes()).await.starts_with("HTTP/1.1 400"));
}

#[tokio::test]
async fn a_client_that_sends_its_head_too_slowly_is_disconnected() {
    let harness =
        Harness::with_limits(Limits { head_timeout: Duration::from_secs(2), ..Limits::default() });
    let mut slow = harness.connect().await;
    slow.write_all(b"GET /healthz HTTP/1.1\r\nHo").await.unwrap();
    let mut idle = harness.connect().await;
    harness.expect_healthy().await;
    let mut remaining = Vec::new();
    timeout(TIMEOUT, slow.read_to_end(&mut remaining)).await.unwrap().unwrap();
    timeout(TIMEOUT, idle.read_to_end(&mut remaining)).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_client_that_sends_its_body_too_slowly_gets_a_timeout() {
    let harness =
        Harness::with_limits(Limits { body_timeout: Duration::from_secs(2), ..Limits::default() });
    let mut slow = harness.connect().await;
    let head = b"POST /v1/deployments HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n\
        Content-Length: 100\r\n\r\n{\"model\"";
    slow.write_all(head).await.unwrap();
    harness.expect_healthy().await;
    let mut response = vec![0; 12];
    timeout(TIMEOUT, slow.read_exact(&mut response)).await.unwrap().unwrap();
    assert_eq!(response, b"HTTP/1.1 408");
}

#[tokio::test]
async fn connections_above_the_limit_are_refused() {
    let limits = Limits { connections_max: 3, ..Limits::default() };
    let harness = Harness::with_limits(limits);
    let connections = [harness.connect().await, harness.connect().await, harness.connect().await];
    let response = harness.send_raw(b"").await;
    assert!(response.starts_with("HTTP/1.1 503") && response.contains("too-many-connections"));
    drop(connections);
    let free_again = async {
        while !harness
            .send_raw(b"GET /healthz HTTP/1.1\r\nConnection: close\r\n\r\n")
            .await
            .contains(" 200 ")
        {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(TIMEOUT, free_again).await.unwrap();
}

#[tokio::test]
async fn a_thousand_event_streams_are_served_and_more_are_refused() {
    // Both ends of each stream are in this process, and a login allows it only 1,024 open files at first.
    let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
    setrlimit(Resource::RLIMIT_NOFILE, hard, hard).unwrap();
    let mut harness = Harness::with_limits(Limits { streams_max: 1000, ..Limits::default() });
    let mut listeners = Vec::new();
    for _ in 0..1000 {
        listeners.push(harness.open_events("/v1/events", None).await);
    }
    harness.get("/v1/events").await.expect_problem(503, "too-many-streams");
    harness.expect_healthy().await;
    let id = harness.log.append(fizz_wire::Event { kind: "x".into(), ..Default::default() });
    for listener in &mut listeners {
        assert_eq!(listener.event().await.0, id);
    }
}

#[tokio::test]
async fn a_client_that_does_not_read_its_events_delays_nobody_and_gets_a_gap_event() {
    let mut harness = Harness::new();
    let mut slow = harness.open_events("/v1/events", None).await;
    let mut fast = harness.open_events("/v1/events", None).await;
    let mut gaps = 0;
    // More than the socket's buffer and the log can hold.
    for _ in 0..4 * fizz_api::events::EVENTS_KEPT_MAX {
        let kind = "x".repeat(500).into();
        harness.log.append(fizz_wire::Event { kind, ..Default::default() });
    }
    let last = harness.log.append(fizz_wire::Event { kind: "last".into(), ..Default::default() });
    for listener in [&mut fast, &mut slow] {
        let mut last_id = 0;
        loop {
            let (id, kind, _) = listener.event().await;
            assert!(id > last_id, "ids must increase");
            last_id = id;
            gaps += u32::from(kind == "gap");
            if id == last {
                break;
            }
        }
        harness.expect_healthy().await;
    }
    assert!(gaps >= 2, "both clients missed events and must get gap events: {gaps}");
}

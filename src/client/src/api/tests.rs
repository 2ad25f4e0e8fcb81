//! Tests of the client against a server on a socket.

use std::sync::{
    Arc,
    atomic::{AtomicU32, Ordering},
};

use axum::{
    Router,
    extract::Request as AxumRequest,
    http::HeaderMap,
    response::{IntoResponse, Response},
    routing::{any, get, post, put},
};
use fizz_model::{AccessToken, CaFingerprint, TokenId};
use futures_util::{FutureExt, stream};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::{TcpListener, UnixListener},
};
use tokio_rustls::{
    TlsAcceptor,
    rustls::{
        ServerConfig,
        pki_types::{CertificateDer, PrivatePkcs8KeyDer, pem::PemObject},
        version::TLS13,
    },
};

use super::*;
use crate::{context::tls::TlsEndpoint, images::build_context::tar_stream};

/// Serves the router on a socket while the test runs.
async fn with_server<T>(name: &str, app: Router, test: impl AsyncFnOnce(Client) -> T) -> T {
    let path = std::env::temp_dir().join(format!("fizz-client-{name}-{}.sock", std::process::id()));
    drop(std::fs::remove_file(&path));
    let listener = UnixListener::bind(&path).unwrap();
    let client = Client::for_host(&format!("unix://{}", path.display())).unwrap();
    let server = async { axum::serve(listener, app).await };
    let result = tokio::select! {
        result = test(client) => result,
        ended = server => panic!("the server ended: {ended:?}"),
    };
    std::fs::remove_file(path).unwrap();
    result
}

/// A body that arrives in these chunks.
fn chunked_body<const N: usize>(chunks: [&'static str; N]) -> axum::body::Body {
    axum::body::Body::from_stream(stream::iter(chunks.map(Ok::<_, !>)))
}

#[tokio::test]
async fn an_error_has_the_text_of_the_daemons_problem() {
    let problem = json!({"type": "urn:fizz:not-found", "title": "not found", "status": 404,
        "detail": "there is no project `x`", "hint": "`fizz ls` lists projects"});
    let text = problem.to_string();
    let app = Router::new().route(
        "/v1/deployments/{project}",
        get(|| async { (axum::http::StatusCode::NOT_FOUND, text) }),
    );
    let error = with_server("refusal", app, async |client| {
        client.get::<Value>(&Route::new(&["deployments", "x"])).await.unwrap_err()
    })
    .await;
    assert!(error.is_not_found());
    assert_eq!(error.to_string(), "there is no project `x`\n  hint: `fizz ls` lists projects");
}

#[tokio::test]
async fn lines_are_complete_wherever_the_body_is_split() {
    let app = Router::new()
        .route("/v1/logs", get(|| async { chunked_body(["1\n", "2", "2\n3", "3\n\n4"]) }));
    let numbers = with_server("lines", app, async |client| {
        let mut lines = client.get_lines::<u32>(&Route::new(&["logs"])).await.unwrap();
        let mut numbers = Vec::new();
        while let Some(number) = lines.next().await.unwrap() {
            numbers.push(number);
        }
        numbers
    })
    .await;
    assert_eq!(numbers, [1, 22, 33, 4]);
}

#[tokio::test]
async fn a_broken_event_stream_resumes_after_its_last_event() {
    let connections = Arc::new(AtomicU32::new(0));
    let connection_counter = Arc::clone(&connections);
    let app = Router::new().route(
        "/v1/events",
        get(async move |headers: HeaderMap| {
            connection_counter.fetch_add(1, Ordering::SeqCst);
            let last_id = headers.get("last-event-id").map(|id| id.to_str().unwrap().to_owned());
            match last_id.as_deref() {
                Some("5") => chunked_body([
                    "data: {\"id\":6,\"at_ms\":0,\"kind\":\"a\"}\n\ndata: {\"id\":7,\"at_ms\":0,\"kind\":\"b\"}\n\n",
                    "data: {\"id\":8,\"at_",
                ]),
                Some("7") => chunked_body(["data: {\"id\":8,\"at_ms\":0,\"kind\":\"c\"}\n\n"]),
                other => panic!("asked for {other:?}"),
            }
        }),
    );
    let kinds = with_server("events", app, async |client| {
        let mut events = client.events(None, Some(5));
        let mut kinds = Vec::new();
        for _ in 0..3 {
            kinds.push(events.next().await.unwrap().kind.to_string());
        }
        kinds
    })
    .await;
    assert_eq!(kinds, ["a", "b", "c"]);
    assert_eq!(connections.load(Ordering::SeqCst), 2, "the stream broke once");
}

#[tokio::test]
async fn a_tar_stream_arrives_complete() {
    let app = Router::new().route(
        "/v1/containers/{id}/archive",
        put(async |body: axum::body::Body| {
            let bytes = axum::body::to_bytes(body, usize::MAX).await.unwrap();
            axum::Json(json!(bytes.len()))
        }),
    );
    let length: usize = with_server("tar", app, async |client| {
        let body = tar_stream(|tar| {
            let mut header = tar::Header::new_gnu();
            header.set_size(3_000_000);
            tar.append_data(&mut header, "big", std::io::Read::take(std::io::repeat(7), 3_000_000))
        });
        let route = Route::new(&["containers", "c", "archive"]);
        let response = client.upload(Method::PUT, &route, body.unwrap()).await.unwrap();
        client.read_json(response).await.unwrap()
    })
    .await;
    // A header of 512 bytes, the content in blocks of 512 bytes, and two empty blocks at the end.
    assert_eq!(length, 512 + 3_000_000_usize.next_multiple_of(512) + 1024);
}

#[tokio::test]
async fn a_refusal_arrives_although_the_upload_fails() {
    let (client, mut server) = tokio::net::UnixStream::pair().unwrap();
    // Unlike closing the socket, this fails the client's writes before there is anything to read.
    let shutdown = nix::sys::socket::Shutdown::Read;
    nix::sys::socket::shutdown(std::os::fd::AsRawFd::as_raw_fd(&server), shutdown).unwrap();
    client.writable().await.unwrap();
    let daemon = Client::for_host("unix:///nowhere").unwrap().daemon;
    let request = hyper::Request::put("/").body(connection::full_body("an archive")).unwrap();
    let mut exchange = Box::pin(connection::exchange(&daemon, Box::new(client), request));
    assert!((&mut exchange).now_or_never().is_none());

    server.write_all(b"HTTP/1.1 422 No\r\nContent-Length: 3\r\n\r\nwhy").await.unwrap();
    drop(server);
    let mut response = exchange.await.unwrap();
    assert_eq!(response.status, 422);
    assert_eq!(response.read_body(100).await.unwrap(), b"why");
}

/// A session that echoes standard input, and exits with the number of its bytes.
async fn echo(mut request: AxumRequest) -> Response {
    let upgrade = hyper::upgrade::on(&mut request);
    let mut tasks = tokio::task::JoinSet::new();
    tasks.spawn(async move {
        let mut io = hyper_util::rt::TokioIo::new(upgrade.await.unwrap());
        let mut count = 0_i64;
        loop {
            let kind = io.read_u8().await.unwrap();
            let length = io.read_u32().await.unwrap();
            let mut payload = vec![0; length as usize];
            io.read_exact(&mut payload).await.unwrap();
            if kind == wire::frame::STDIN_END {
                break;
            }
            count += i64::from(length);
            io.write_all(&session::encode_frame(wire::frame::STDOUT, &payload)).await.unwrap();
        }
        io.write_all(&session::encode_frame(wire::frame::EXIT, &count.to_be_bytes()))
            .await
            .unwrap();
    });
    tasks.detach_all();
    let headers = [("connection", "upgrade"), ("upgrade", wire::frame::PROTOCOL)];
    (axum::http::StatusCode::SWITCHING_PROTOCOLS, headers).into_response()
}

#[tokio::test]
async fn a_session_carries_input_output_and_exit_status() {
    let app = Router::new().route("/v1/containers/{id}/exec", post(echo));
    with_server("session", app, async |client| {
        let route = Route::new(&["containers", "c", "exec"]);
        let mut session = client.open_session(&route, &json!({})).await.unwrap();
        let mut writer = session.take_writer().unwrap();
        writer.send_stdin(b"hello").await.unwrap();
        assert_eq!(session.next().await.unwrap(), Some(Frame::Stdout(b"hello".to_vec())));
        writer.close_stdin().await.unwrap();
        assert_eq!(session.next().await.unwrap(), Some(Frame::Exit(5)));
    })
    .await;
}

#[tokio::test]
async fn the_error_without_a_daemon_says_how_to_start_it() {
    let client = Client::for_host("unix:///no/such/fizz.sock").unwrap();
    let error = client.get::<Value>(&Route::new(&["version"])).await.unwrap_err().to_string();
    assert!(error.contains("is not running") && error.contains("systemctl start fizz"), "{error}");
    assert!(Client::for_host("tcp://1.2.3.4:5").is_err());
    assert!(Client::for_host("relative.sock").is_err());
}

#[tokio::test]
async fn the_error_for_an_abandoned_socket_says_that_nobody_listens() {
    let path = std::env::temp_dir().join(format!("fizz-client-stale-{}.sock", std::process::id()));
    drop(UnixListener::bind(&path).unwrap());
    let client = Client::for_host(path.to_str().unwrap()).unwrap();
    let error = client.get::<Value>(&Route::new(&["version"])).await.unwrap_err().to_string();
    std::fs::remove_file(path).unwrap();
    assert!(error.contains("nothing is listening"), "{error}");
}

/// The warnings while a response takes this long, from a daemon that accepts no connection.
async fn warnings_of_stuck_daemon(delay: Duration) -> String {
    let path = std::env::temp_dir().join(format!("fizz-client-stuck-{}.sock", std::process::id()));
    drop(std::fs::remove_file(&path));
    let _listener = UnixListener::bind(&path).unwrap();
    let (sender, warnings) = std::sync::mpsc::channel();
    let notifier = Notifier::new(move |notice| sender.send(format!("{notice:?}")).unwrap());
    let client = Client {
        daemon: Daemon::Local(path.clone()),
        notifier: Some(notifier),
        is_read_only: false,
        has_consent: false,
    };
    client.wait_for_response(tokio::time::sleep(delay)).await;
    std::fs::remove_file(path).unwrap();
    warnings.try_iter().collect()
}

#[tokio::test(start_paused = true)]
async fn a_stuck_daemon_is_reported_once_and_the_command_keeps_waiting() {
    for (seconds, count) in [(9, 0), (14, 1), (70, 1)] {
        let warnings = warnings_of_stuck_daemon(Duration::from_secs(seconds)).await;
        for text in ["is not responding; still waiting", "systemctl status fizz"] {
            assert_eq!(warnings.matches(text).count(), count, "{seconds} s: {warnings}");
        }
    }
}

#[tokio::test]
async fn the_error_distinguishes_another_server_from_another_version() {
    let other_server =
        Router::new().fallback(any(|| async { (axum::http::StatusCode::NOT_FOUND, "404") }));
    let get_error = async |client: Client| {
        client.get::<Value>(&Route::new(&["new-thing"])).await.unwrap_err().to_string()
    };
    let error = with_server("foreign", other_server.clone(), get_error).await;
    assert!(error.contains("not a Fizz daemon"), "{error}");
    let version = json!({"version": "9.9.9", "api": "v9", "kernel": "6", "architecture": "x86_64"});
    let other_version = other_server.route("/v1/version", get(|| async { axum::Json(version) }));
    let error = with_server("version", other_version, get_error).await;
    assert!(error.contains("9.9.9") && error.contains("same version"), "{error}");
}

/// The PKCS #8 prefix of an Ed25519 private key (RFC 8410). The private key of the certificate for 127.0.0.1 is 32
/// bytes of the value 9.
const KEY_PREFIX: [u8; 16] = *b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

/// Serves by TLS as a node, and answers each request with this status and document.
async fn serve_node(listener: TcpListener, status: &str, document: &Value) -> ! {
    let pem = include_bytes!("../context/test_certificates.pem");
    let chain = CertificateDer::pem_slice_iter(pem).take(2).map(Result::unwrap).collect();
    let key = PrivatePkcs8KeyDer::from([&KEY_PREFIX[..], &[9; 32]].concat());
    let config = ServerConfig::builder_with_provider(Arc::new(fizz_io::tls::provider()))
        .with_protocol_versions(&[&TLS13])
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(chain, key.into());
    let acceptor = TlsAcceptor::from(Arc::new(config.unwrap()));
    loop {
        let (stream, _) = listener.accept().await.unwrap();
        let mut stream = BufReader::new(acceptor.accept(stream).await.unwrap());
        let mut request = String::new();
        while !request.ends_with("\r\n\r\n") {
            assert_ne!(stream.read_line(&mut request).await.unwrap(), 0);
        }
        assert!(request.contains("\r\nauthorization: Bearer fizz-access-"), "{request}");
        let body = document.to_string();
        let response = format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        stream.write_all(response.as_bytes()).await.unwrap();
        stream.shutdown().await.unwrap();
    }
}

/// The result of a request to these nodes with the token in `file`, and the refusal of that token.
async fn get_nodes(
    nodes: &[String],
    file: &std::path::Path,
) -> (Result<Value, String>, Option<Error>) {
    let endpoint = TlsEndpoint::new(nodes, Some(file.display().to_string()), None).unwrap();
    let client = Client {
        daemon: Daemon::Tls(Arc::new(endpoint)),
        notifier: None,
        is_read_only: false,
        has_consent: false,
    };
    let result = client.get::<Value>(&Route::new(&["nodes"])).await;
    (result.map_err(|error| error.to_string()), client.token_refusal().await)
}

#[tokio::test]
async fn a_node_that_is_not_ready_is_skipped_and_the_error_for_a_revoked_token_names_its_file() {
    let authority = 0x145d_01d2_8cca_75a0_55e9_2516_49fb_4092_u128;
    let token =
        AccessToken::new(TokenId(1), CaFingerprint(authority.to_be_bytes()), [2; 32].into());
    let file = std::env::temp_dir().join(format!("fizz-client-token-{}", std::process::id()));
    std::fs::write(&file, token.text().as_bytes()).unwrap();
    let problem = |kind: &str, status: u16, detail: &str| json!({"type": kind, "title": "", "status": status, "detail": detail, "hint": "?"});
    let not_ready_problem = problem("urn:fizz:not-ready", 503, "wait");
    let revoked_problem = problem("urn:fizz:unauthenticated", 401, "the access token was revoked");
    let nodes = json!([1]);
    let mut listeners = vec![];
    let mut addresses = vec![];
    for _ in 0..3 {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        addresses.push(listener.local_addr().unwrap().to_string());
        listeners.push(listener);
    }
    let [first, second, third] = <[TcpListener; 3]>::try_from(listeners).unwrap();
    let requests = async {
        let not_ready = get_nodes(&addresses[..1], &file).await;
        (
            not_ready,
            get_nodes(&addresses[..2], &file).await,
            get_nodes(&addresses[2..], &file).await,
        )
    };
    let (not_ready, skipped, revoked) = tokio::select! {
        results = requests => results,
        never = serve_node(first, "503 Service Unavailable", &not_ready_problem) => match never {},
        never = serve_node(second, "200 OK", &nodes) => match never {},
        never = serve_node(third, "401 Unauthorized", &revoked_problem) => match never {},
    };
    std::fs::remove_file(&file).unwrap();
    assert_eq!(not_ready.0, Err("wait\n  hint: ?".to_owned()));
    assert_eq!(skipped.0, Ok(nodes));
    assert!(not_ready.1.is_none() && skipped.1.is_none() && revoked.1.is_some());
    let error = revoked.0.unwrap_err();
    assert!(
        error.starts_with("the access token was revoked\n  hint: create a new token"),
        "{error}"
    );
    assert!(error.ends_with(&format!("save it to {}", file.display())), "{error}");
}

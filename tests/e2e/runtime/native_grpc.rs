//! Builds with a Docker that has removed its deprecated routes `/grpc` and `/session`.

use std::{io, path::PathBuf};

use fizz_runtime::{BuildRequest, Docker, Runtime};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional},
    net::{UnixListener, UnixStream},
    sync::mpsc,
    task::JoinSet,
};

use super::images::{ONE_BUILDKIT_BUILD, build_context, collect_progress, credentials};
use crate::harness::{EngineKind, Fixture, REGISTRY};

/// The first version of the API whose engines serve gRPC on their socket.
const NATIVE_API: &str = "1.53";

async fn read_head(stream: &mut UnixStream) -> io::Result<String> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(stream.read_u8().await?.into());
    }
    Ok(head)
}

/// Passes a connection on to an engine, unless it asks for one of the routes. An engine without gRPC on its socket gets that
/// through `/grpc`.
async fn relay(mut client: UnixStream, socket: PathBuf, is_native: bool) -> io::Result<()> {
    let head = read_head(&mut client).await?;
    let path = head.split(' ').nth(1).unwrap_or_default();
    if path.ends_with("/grpc") || path.ends_with("/session") {
        return client.write_all(b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n").await;
    }
    let mut engine = UnixStream::connect(socket).await?;
    if head.starts_with("PRI * HTTP/2.0") && !is_native {
        let upgrade =
            "POST /grpc HTTP/1.1\r\nHost: docker\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n";
        engine.write_all(upgrade.as_bytes()).await?;
        read_head(&mut engine).await?;
    }
    engine.write_all(head.as_bytes()).await?;
    copy_bidirectional(&mut client, &mut engine).await.map(drop)
}

#[tokio::test]
async fn a_build_gets_its_files_and_credentials_without_the_deprecated_routes() {
    let _only_build = ONE_BUILDKIT_BUILD.lock().await;
    let fixture = Fixture::new();
    if fixture.engine.kind() != EngineKind::Docker {
        // Only Docker has BuildKit.
        return;
    }
    let is_native = fixture.runtime.info().await.unwrap().api_version.as_str() >= NATIVE_API;
    let socket = fixture.engine.dir().join("native.sock");
    let listener = UnixListener::bind(&socket).unwrap();
    let serve = async {
        let mut connections = JoinSet::new();
        while let Ok((client, _)) = listener.accept().await {
            connections.spawn(relay(client, fixture.engine.socket(), is_native));
        }
    };
    let image = format!("{}/native:1", fixture.project);
    let request =
        BuildRequest { tags: vec![image.clone()], buildkit: true, ..BuildRequest::default() };
    let dockerfile = format!("FROM {REGISTRY}/closed:5\nCOPY large /large\n");
    let large = "x".repeat(5_000_000);
    let context = build_context(&[("Dockerfile", &dockerfile), ("large", &large)]);
    let logins = credentials("plain", "plain").into_iter().collect();
    let (sender, receiver) = mpsc::channel(64);
    let docker = Docker::new(socket);
    let build = async {
        tokio::join!(docker.build(request, context, logins, sender), collect_progress(receiver)).0
    };
    tokio::select! {
        built = build => drop(built.unwrap()),
        () = serve => panic!("the socket has failed"),
    }
    let container = fixture.run_with(|request| request.spec.image = image).await;
    assert_eq!(fixture.sh(&container, "stat -c %s /large").await, "5000000");
}

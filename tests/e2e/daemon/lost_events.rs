//! An engine that drops events, as Docker does on an overloaded machine.

use std::{io, path::PathBuf};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, copy},
    net::{UnixListener, UnixStream},
    task::{JoinSet, block_in_place},
};

use super::machine::Machine;

const PROJECT: &str = r#"
name: quiet
services:
  app:
    image: busybox
    command: ["sleep", "3600"]
    restart: always
    deploy: {replicas: 2}
    stop_grace_period: 300ms
"#;

/// Passes all requests to the engine, except those for events, which get no answer.
async fn relay_without_events(listener: UnixListener, engine: PathBuf) -> io::Result<()> {
    let mut connections = JoinSet::new();
    loop {
        let (mut from_client, mut to_client) = listener.accept().await?.0.into_split();
        let (mut from_engine, mut to_engine) = UnixStream::connect(&engine).await?.into_split();
        connections.spawn(async move { copy(&mut from_engine, &mut to_client).await.map(drop) });
        connections.spawn(async move {
            let mut buffer = vec![0; 64 << 10];
            while let bytes @ 1.. = from_client.read(&mut buffer).await? {
                if !String::from_utf8_lossy(&buffer[..bytes]).contains("/events") {
                    to_engine.write_all(&buffer[..bytes]).await?;
                }
            }
            Ok(())
        });
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_whose_end_the_engine_does_not_report_is_restarted() {
    let mut machine = block_in_place(Machine::start);
    let relay = machine.engine().dir().join("relay.sock");
    let mut tasks = JoinSet::new();
    tasks.spawn(relay_without_events(
        UnixListener::bind(&relay).unwrap(),
        machine.engine().socket(),
    ));
    block_in_place(|| {
        machine.stop_daemon();
        machine.start_daemon_with_runtime(&relay);
        machine.deploy(PROJECT, &[]);
        machine.wait_until_ready("quiet");
        // The daemon lists all containers twice after it has connected, which would find the end, too.
        machine.wait_until("the daemon has listed the containers", |machine| {
            let log = std::fs::read_to_string(machine.log()).unwrap();
            let (_, log) = log.rsplit_once("fizz has stopped").unwrap();
            2 <= log.matches("listed the containers").count()
        });
        let before = machine.running("quiet");
        machine.engine().docker(&["kill", "quiet-app-2"]);
        machine.wait_until("the container runs again", |machine| {
            let running = machine.running("quiet");
            running.len() == 2 && running[1] != before[1]
        });
        assert_eq!(machine.running("quiet")[0], before[0]);
        assert_eq!(machine.runtime_problem(), None);
    });
}

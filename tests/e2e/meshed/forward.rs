//! `fizz forward` to a replica on another node, while that replica is replaced.

use std::{
    io::{BufRead, BufReader, Read, Write},
    net::{Shutdown, SocketAddr, TcpStream},
    process::Stdio,
    sync::atomic::{AtomicBool, Ordering},
    thread,
};

use super::{cluster, deploy};
use crate::{
    cluster::access::BackgroundCommand,
    harness::EngineKind,
    wait::{StopOnDrop, TIMEOUT},
};

/// A service that answers with its version and the number of bytes that it got, once the client has sent all. The volume
/// makes an update stop the old replica first.
const COUNTER: &str = r#"
name: counter
services:
  db:
    image: busybox
    init: true
    command: [nc, -ll, -p, "5432", -e, sh, -c, "echo one $$(wc -c)"]
    volumes: [data:/data]
    deploy: {placement: {constraints: [node.hostname == b]}}
volumes: {data: {}}
"#;

fn count(address: SocketAddr, bytes: usize) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(&vec![0; bytes])?;
    stream.shutdown(Shutdown::Write)?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).map(|_| answer)
}

#[test]
fn a_forwarded_port_reaches_another_node_and_outlasts_an_update() {
    let nodes = cluster(2, EngineKind::Docker);
    deploy(&nodes, "a", COUNTER);
    let mut command = nodes.fizz("a", &["-p", "counter", "forward", "db", ":5432"]);
    let mut running = BackgroundCommand(command.stdout(Stdio::piped()).spawn().unwrap());
    let mut line = String::new();
    BufReader::new(running.0.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
    let address: SocketAddr = line.split(' ').nth(1).unwrap().parse().unwrap();
    let ask = |bytes| count(address, bytes);
    assert_eq!(ask(3_000_000).unwrap(), "one 3000000\n");

    let is_done = AtomicBool::new(false);
    let failures = thread::scope(|scope| {
        let client = scope.spawn(|| {
            let answers = std::iter::repeat_with(|| ask(1));
            let answers = answers.take_while(|_| !is_done.load(Ordering::Relaxed));
            answers
                .filter(|answer| !answer.as_ref().is_ok_and(|text| text.ends_with(" 1\n")))
                .count()
        });
        let stop = StopOnDrop(&is_done);
        deploy(&nodes, "a", &COUNTER.replace("echo one", "echo two"));
        drop(stop);
        client.join().unwrap()
    });
    assert!(
        failures <= 1,
        "only the connection that is open when the replica stops may break: {failures}"
    );
    assert_eq!(ask(1).unwrap(), "two 1\n");
    let error = nodes.expect_error("a", &["-p", "counter", "forward", "bd", "5432"]);
    assert!(error.contains("no such service: bd"), "{error}");
}

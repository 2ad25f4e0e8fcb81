//! An HTTP server on the loopback interface of each node, which accepts all requests.

use std::{
    collections::BTreeMap,
    io::{BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    sync::{Arc, Mutex},
    thread,
    time::Duration,
};

use crate::{cluster::nodes::Nodes, network::in_netns};

pub(super) const URL: &str = "http://127.0.0.1:9000";

/// A request, and the node that sent it.
#[derive(Clone, Debug)]
pub(super) struct Received {
    pub(super) node: String,
    pub(super) head: String,
    pub(super) body: String,
}

#[derive(Default)]
struct State {
    listeners: BTreeMap<String, TcpListener>,
    received: Vec<Received>,
}

pub(super) struct Receiver(Arc<Mutex<State>>);

impl Receiver {
    pub(super) fn start(nodes: &Nodes, names: &[&str]) -> Self {
        let receiver = Self(Arc::default());
        names.iter().for_each(|node| receiver.listen_on(nodes, node));
        let state = Arc::downgrade(&receiver.0);
        thread::spawn(move || {
            while let Some(state) = state.upgrade() {
                thread::sleep(Duration::from_millis(20));
                let State { listeners, received } = &mut *state.lock().unwrap();
                received.extend(
                    listeners
                        .iter()
                        .filter_map(|(node, listener)| answer(node, &listener.accept().ok()?.0)),
                );
            }
        });
        receiver
    }

    pub(super) fn listen_on(&self, nodes: &Nodes, node: &str) {
        let listener =
            in_netns(&nodes.open_netns(node), || TcpListener::bind("127.0.0.1:9000").unwrap());
        listener.set_nonblocking(true).unwrap();
        self.0.lock().unwrap().listeners.insert(node.to_owned(), listener);
    }

    /// A listener would keep the network of a node that is powered off.
    pub(super) fn close_on(&self, node: &str) {
        self.0.lock().unwrap().listeners.remove(node);
    }

    /// The requests so far for a path.
    pub(super) fn requests(&self, path: &str) -> Vec<Received> {
        let state = self.0.lock().unwrap();
        state
            .received
            .iter()
            .filter(|it| it.head.split(' ').nth(1) == Some(path))
            .cloned()
            .collect()
    }
}

fn answer(node: &str, mut stream: &TcpStream) -> Option<Received> {
    let mut reader = BufReader::new(stream);
    let head: Vec<String> =
        reader.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut body = String::new();
    reader.take(length.unwrap_or(0)).read_to_string(&mut body).ok()?;
    stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").ok()?;
    Some(Received { node: node.to_owned(), head: head.join("\n"), body })
}

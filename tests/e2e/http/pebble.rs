//! Pebble, an ACME authority for tests, on a node of a lab. That node is also the client of the sites.

use serde_json::{Value, json};

use crate::cluster::nodes::Nodes;

/// A running authority with its own DNS server. It ends with its lab.
pub(super) struct Pebble<'a> {
    nodes: &'a Nodes,
    node: &'static str,
    pub(super) address: String,
    /// The directory of its files, which the nodes and the test can read.
    pub(super) directory: String,
}

impl<'a> Pebble<'a> {
    pub(super) fn start(nodes: &'a Nodes, node: &'static str) -> Self {
        Self::with_dns_server(nodes, node, "")
    }

    /// Like [`Self::start`], but it looks names up at this address and port, unless that is empty.
    pub(super) fn with_dns_server(nodes: &'a Nodes, node: &'static str, server: &str) -> Self {
        let address = nodes.ip(node);
        let directory = nodes.data_dir(node).with_file_name("pebble").to_str().unwrap().to_owned();
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/site/pebble.sh");
        nodes.lab(
            "exec",
            &[node, "--", "env", &format!("DNS_SERVER={server}"), script, &directory, &address],
        );
        Self { nodes, node, address, directory }
    }

    /// Gives the cluster of a node an account with this authority.
    pub(super) fn register(&self, node: &str) {
        let (url, root) = (
            format!("https://{}:14000/dir", self.address),
            format!("{}/server.pem", self.directory),
        );
        self.nodes.run(
            node,
            &[
                "cert",
                "account",
                "--email",
                "ops@example.com",
                "--directory",
                &url,
                "--root",
                &root,
            ],
        );
    }

    /// Lets the authority find these hosts at these addresses.
    pub(super) fn resolve(&self, hosts: impl IntoIterator<Item = (String, String)>) {
        let requests = hosts.into_iter().map(|(host, address)| {
            let record = json!({"host": format!("{host}."), "addresses": [address]});
            format!("-fsS -d '{record}' http://{}:8055/add-a", self.address)
        });
        self.nodes
            .shell(self.node, &format!("curl {}", requests.collect::<Vec<_>>().join(" --next ")));
    }

    /// The number of orders that it has accepted.
    pub(super) fn orders(&self) -> usize {
        std::fs::read_to_string(format!("{}/pebble.log", self.directory))
            .unwrap()
            .matches("Added order")
            .count()
    }

    /// Requests a URL from a node with curl, which trusts this authority unless `options` name another. Returns the
    /// body or the error, and the status.
    pub(super) fn curl(&self, node: &str, url: &str, options: &str) -> String {
        let (address, root) = (self.nodes.ip(node), format!("{}/root.pem", self.directory));
        let curl = format!(
            "curl -sS --cacert {root} --connect-to ::{address}: -w '%{{http_code}}' {options} {url}"
        );
        self.nodes.shell(self.node, &format!("{curl} 2>&1; true"))
    }
}

/// A certificate as `fizz cert ls` shows it on a node.
pub(super) fn certificate(nodes: &Nodes, node: &str, name: &str) -> Value {
    let all = nodes.run_json(node, &["cert", "ls"]);
    all.as_array()
        .unwrap()
        .iter()
        .find(|certificate| certificate["name"] == name)
        .cloned()
        .unwrap_or_default()
}

/// Waits until the order of a certificate has ended, and returns the certificate. It must have this state.
#[track_caller]
pub(super) fn expect_ordered(nodes: &Nodes, node: &str, name: &str, state: &str) -> Value {
    let mut ended = Value::Null;
    nodes.wait_until(&format!("the order for {name} has ended"), || {
        ended = certificate(nodes, node, name);
        ended["state"] == "valid" || ended["state"] == "failed"
    });
    assert_eq!(ended["state"], state, "{ended:#}");
    ended
}

//! A client that resolves a name once, as nginx does, keeps reaching the service.

use std::{
    collections::BTreeSet,
    fs::File,
    io::{self, Read, Write},
    net::{IpAddr, SocketAddr, TcpStream, UdpSocket},
    time::Duration,
};

use super::{cluster, deploy, netns_client::NetnsClient};
use crate::{
    cluster::nodes::{Nodes, in_netns},
    harness::EngineKind,
};

/// `api` answers with its version, its host name and the client's address. Its published port makes its packets pass the
/// rules for replies of the load balancer.
const SHOP: &str = r#"
name: shop
x-client: &client
  image: busybox
  init: true
  command: [sleep, "1000"]
  deploy: {placement: {constraints: [node.hostname == a]}}
services:
  api:
    image: busybox
    init: true
    command:
      - sh
      - -c
      - |
        mkdir -p /www/cgi-bin
        printf '#!/bin/sh\necho\necho VERSION $$(hostname) $$REMOTE_ADDR\n' > /www/cgi-bin/who
        chmod +x /www/cgi-bin/who
        exec httpd -f -h /www
    ports: ["8080:80"]
    deploy:
      replicas: REPLICAS
      placement: {constraints: [node.hostname PLACE]}
      update_config: {monitor: 100ms}
  client: *client
  stranger: {<<: *client, networks: [other]}
networks: {other: {}}
"#;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

struct Shop {
    nodes: Nodes,
    client: File,
    own_addresses: BTreeSet<IpAddr>,
    /// The addresses of `api` in its first version.
    resolved: BTreeSet<IpAddr>,
}

fn deploy_api(nodes: &Nodes, version: &str, replicas: u8, place: &str) {
    let compose = SHOP.replace("VERSION", version).replace("REPLICAS", &replicas.to_string());
    deploy(nodes, "a", &compose.replace("PLACE", place));
}

/// The version, the host name and the client's address in the answer from an address.
fn ask(netns: &File, address: IpAddr) -> io::Result<Vec<String>> {
    let address = SocketAddr::new(address, 80);
    let mut stream = in_netns(netns, || TcpStream::connect_timeout(&address, CONNECT_TIMEOUT))?;
    stream.set_read_timeout(Some(5 * CONNECT_TIMEOUT))?;
    stream.write_all(b"GET /cgi-bin/who HTTP/1.0\r\n\r\n")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer.lines().last().unwrap_or_default().split(' ').map(str::to_owned).collect())
}

impl Shop {
    fn start() -> Self {
        let nodes = cluster(3, EngineKind::from_env());
        deploy_api(&nodes, "v1", 2, "!= a");
        let resolver = NetnsClient::in_container(&nodes, "a", "client");
        let mut resolved = BTreeSet::new();
        nodes.wait_until("both replicas have both kinds of address", || {
            resolved = resolver.resolve("api").unwrap_or_default();
            resolved.len() == 4
        });

        let own = nodes.retry_exec_in_service("a", "client", "ip -o addr show eth0");
        let own_addresses = own.split([' ', '/']).filter_map(|it| it.parse().ok()).collect();
        let client = nodes.open_container_netns("a", "client");
        Self { nodes, client, own_addresses, resolved }
    }

    /// Waits until all resolved addresses lead to this version, and to this many replicas. These see the client's own address.
    fn expect(&self, version: &str, replicas: usize) {
        let mut answers = vec![];
        self.nodes.wait_until(&format!("{replicas} replicas of {version} answer"), || {
            answers = self.resolved.iter().filter_map(|it| ask(&self.client, *it).ok()).collect();
            answers.retain(|answer| answer[0] == version);
            let hosts: BTreeSet<&String> = answers.iter().map(|answer| &answer[1]).collect();
            answers.len() == self.resolved.len() && hosts.len() == replicas
        });
        for answer in answers {
            let source: IpAddr = answer[2].trim_matches(['[', ']']).parse().unwrap();
            assert!(self.own_addresses.contains(&source.to_canonical()), "{answer:?}");
        }
    }

    fn expect_isolation(&self) {
        let stranger = self.nodes.open_container_netns("a", "stranger");
        for address in &self.resolved {
            assert_eq!(ask(&stranger, *address).unwrap_err().kind(), io::ErrorKind::TimedOut);
        }
    }
}

#[test]
fn resolved_addresses_lead_to_the_service_after_updates_scaling_moves_and_failovers() {
    let shop = Shop::start();
    let nodes = &shop.nodes;
    shop.expect("v1", 2);
    // This flow keeps its source port, as that of a client of StatsD does.
    let sender = in_netns(&shop.client, || UdpSocket::bind("0.0.0.0:0").unwrap());
    let send = || sender.send_to(b"x", (*shop.resolved.first().unwrap(), 8125)).unwrap();
    send();

    deploy_api(nodes, "v2", 2, "!= a");
    shop.expect("v2", 2);
    shop.expect_isolation();

    send();
    deploy_api(nodes, "v3", 1, "== a");
    shop.expect("v3", 1);
    shop.expect_isolation();
    let api = nodes.open_container_netns("a", "api");
    let receiver = in_netns(&api, || UdpSocket::bind("0.0.0.0:8125").unwrap());
    receiver.set_nonblocking(true).unwrap();
    nodes.wait_until("the flow reaches the new container", || {
        send();
        receiver.recv(&mut [0]).is_ok()
    });

    nodes.restart_daemon("a");
    nodes.run("a", &["-p", "shop", "stop", "api"]);
    nodes.wait_until("connections are refused", || {
        let errors = shop.resolved.iter().filter_map(|it| ask(&shop.client, *it).err());
        errors.filter(|it| it.kind() == io::ErrorKind::ConnectionRefused).count() == 4
    });

    deploy_api(nodes, "v4", 1, "!= a");
    let resolver = NetnsClient::in_container(nodes, "a", "client");
    let mut current = BTreeSet::new();
    nodes.wait_until("the new container has its name", || {
        current = resolver.resolve("api").unwrap_or_default();
        !current.is_empty()
    });
    let shop = Shop { resolved: &shop.resolved | &current, ..shop };
    shop.expect("v4", 1);
    let is_on_b = !shop.nodes.running_containers("b", "api").is_empty();
    let dead = if is_on_b { "b" } else { "c" };
    shop.nodes.lab("kill", &[dead]);
    shop.expect("v4", 1);
    shop.nodes.wait_until("the node is dead", || {
        shop.nodes.member_states("a").contains(&(dead.to_owned(), "dead".to_owned()))
    });
    shop.nodes.run("a", &["node", "rm", dead]);
    shop.expect("v4", 1);
}

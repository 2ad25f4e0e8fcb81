//! Compose keys of networks, names and ports.

use serde_json::json;

use super::*;
use crate::wait::shell_poll_until;

const NETWORKS: &str = r#"
services:
  server:
    image: busybox
    command: ["sh", "-c", "mkdir /www && echo hello > /www/index.html && exec httpd -f -p 80 -h /www"]
    stop_grace_period: 0s
    # Clients start once the server listens.
    healthcheck: {test: wget -q -O /dev/null 127.0.0.1, interval: 300ms, start_period: 30s}
    networks:
      front: {aliases: [shopfront, till]}
      back: {ipv4_address: 10.77.7.9, priority: 10}
    expose: ["81", "5000-5001/udp"]
    ports:
      - "18200:80"
      - "127.0.0.1:18201:80"
      - "18210-18212:8000-8002"
      - "18220:53/udp"
      - {target: 80, published: "18202", host_ip: 127.0.0.1, protocol: tcp, name: web}
      - "9999"
    extra_hosts: ["printer=10.9.8.7", "gate:host-gateway"]
    dns: [9.9.9.9]
    dns_search: [example.test]
    dns_opt: ["ndots:3"]
  client:
    image: busybox
    command: sleep 3600
    stop_grace_period: 0s
    networks: [front]
    depends_on: [server]
  sidecar: {image: busybox, command: sleep 3600, stop_grace_period: 0s, network_mode: "service:server"}
  host: {image: busybox, command: sleep 3600, stop_grace_period: 0s, network_mode: host}
  alone: {image: busybox, command: sleep 3600, stop_grace_period: 0s, network_mode: none}
  mac: {image: busybox, command: sleep 3600, stop_grace_period: 0s, mac_address: "02:42:ac:11:65:43", networks: [front]}
networks:
  front: {labels: {side: front}, driver_opts: {com.docker.network.bridge.name: fzfront0}}
  back:
    name: back-office
    internal: true
    attachable: true
    ipam: {config: [{subnet: 10.77.7.0/24, gateway: 10.77.7.254, ip_range: 10.77.7.0/25}]}
"#;

/// The port bindings of an `inspect` output: container port such as `80/tcp`, host address and host port.
fn bindings(container: &Value) -> Vec<(String, String, String)> {
    let ports = container["HostConfig"]["PortBindings"].as_object().unwrap();
    let mut bindings: Vec<_> = ports
        .iter()
        .flat_map(|(port, addresses)| {
            addresses.as_array().into_iter().flatten().map(|address| {
                let text = |key: &str| address[key].as_str().unwrap_or_default().to_owned();
                (port.clone(), text("HostIp"), text("HostPort"))
            })
        })
        .collect();
    bindings.sort();
    bindings
}

/// Asserts what the engine's `network inspect` shows.
fn assert_networks() {
    let inspect = |name: &str| -> Value {
        serde_json::from_str::<Value>(&engine().docker(&["network", "inspect", name])).unwrap()[0]
            .clone()
    };
    assert_values(
        &inspect("nets_front"),
        &[("/Labels/side", json!("front")), ("/Driver", json!("bridge"))],
    );
    assert_values(
        &inspect("nets_front"),
        &unless_podman(&[("/Options/com.docker.network.bridge.name", json!("fzfront0"))]),
    );
    assert_values(
        &inspect("back-office"),
        &unless_podman(&[
            ("/Internal", json!(true)),
            ("/Attachable", json!(true)),
            (
                "/IPAM/Config/0",
                json!({"Subnet": "10.77.7.0/24", "IPRange": "10.77.7.0/25", "Gateway": "10.77.7.254"}),
            ),
        ]),
    );
}

/// The address of `host-gateway`: Docker's bridge, or on Podman the gateway of the container's first network.
fn gateway() -> &'static str {
    if is_podman() { "10.77.7.254" } else { "172.30.0.1" }
}

#[test]
fn networks_names_and_ports_match_their_compose_keys() {
    let stack = Stack::new("nets", NETWORKS);
    stack.up();
    let server = stack.inspect("server-1");
    assert_values(
        &server,
        &[
            ("/NetworkSettings/Networks/back-office/IPAddress", json!("10.77.7.9")),
            ("/HostConfig/Dns", json!(["9.9.9.9"])),
            ("/HostConfig/DnsSearch", json!(["example.test"])),
            ("/HostConfig/DnsOptions", json!(["ndots:3"])),
        ],
    );
    let pointer = "/NetworkSettings/Networks/back-office/IPAMConfig/IPv4Address";
    assert_values(&server, &unless_podman(&[(pointer, json!("10.77.7.9"))]));
    let hosts = server["HostConfig"]["ExtraHosts"].as_array().unwrap();
    assert!(hosts.contains(&json!("printer:10.9.8.7")), "{hosts:?}");
    assert!(stack.exec("server-1", "cat /etc/hosts").contains(&format!("{}\tgate", gateway())));
    let aliases =
        server["NetworkSettings"]["Networks"]["nets_front"]["Aliases"].as_array().unwrap();
    for alias in ["shopfront", "till", "server"] {
        assert!(aliases.contains(&json!(alias)), "{alias} in {aliases:?}");
        assert_eq!(stack.exec("client-1", &format!("wget -q -O- {alias}")), "hello");
    }
    let exposed = ["81/tcp", "5000/udp", "5001/udp", "80/tcp", "53/udp", "9999/tcp"];
    // Podman's `inspect` output has none of these.
    for port in exposed.iter().filter(|_| !is_podman()) {
        let ports = server["Config"]["ExposedPorts"].as_object().unwrap();
        assert!(ports.contains_key(*port), "{port} in {ports:?}");
    }
    let expected: Vec<_> = [
        ("53/udp", "", "18220"),
        ("80/tcp", "", "18200"),
        ("80/tcp", "127.0.0.1", "18201"),
        ("80/tcp", "127.0.0.1", "18202"),
        ("8000/tcp", "", "18210"),
        ("8001/tcp", "", "18211"),
        ("8002/tcp", "", "18212"),
        ("9999/tcp", "", ""),
    ]
    .map(|(container_port, address, host_port)| {
        (container_port.to_owned(), address.to_owned(), host_port.to_owned())
    })
    .into();
    // Podman shows the random host port that it chose, Docker shows none.
    let is_random_on_podman =
        |binding: &(String, String, String)| is_podman() && binding.0 == "9999/tcp";
    let (mut actual, mut expected): (Vec<_>, Vec<_>) = (bindings(&server), expected);
    actual.retain(|binding| !is_random_on_podman(binding));
    expected.retain(|binding| !is_random_on_podman(binding));
    assert_eq!(actual, expected);
    for port in ["18200", "18201", "18202"] {
        assert_eq!(http_get(&[&format!("http://127.0.0.1:{port}/")]), "hello");
    }
    assert_eq!(
        stack.fizz(&["port", "server", "53", "--protocol", "udp"]).expect_success().stdout.trim(),
        "0.0.0.0:18220"
    );

    let id = server["Id"].as_str().unwrap();
    assert_values(
        &stack.inspect("sidecar-1"),
        &[("/HostConfig/NetworkMode", json!(format!("container:{id}")))],
    );
    assert_eq!(stack.exec("sidecar-1", "wget -q -O- 127.0.0.1"), "hello");
    assert_values(&stack.inspect("host-1"), &[("/HostConfig/NetworkMode", json!("host"))]);
    assert_eq!(stack.exec("host-1", "wget -q -O- 127.0.0.1:18200"), "hello");
    assert_values(&stack.inspect("alone-1"), &[("/HostConfig/NetworkMode", json!("none"))]);
    assert_eq!(stack.exec("alone-1", "ls /sys/class/net"), "lo");
    assert_eq!(stack.exec("mac-1", "cat /sys/class/net/eth0/address"), "02:42:ac:11:65:43");

    assert_networks();
    stack.down();
    assert!(!engine().docker(&["network", "ls"]).contains("back-office"));
}

const SHARED: &str = r#"
services:
  web: {image: busybox, command: sleep 3600, stop_grace_period: 0s, networks: [given], volumes: ["kept:/kept"], links: ["db:database"]}
  db: {image: busybox, command: sleep 3600, stop_grace_period: 0s, networks: [given]}
networks: {given: {external: true, name: given-network}}
volumes: {kept: {external: true, name: kept-volume}}
"#;

#[test]
fn external_networks_and_volumes_are_used_and_never_removed() {
    // Podman has no links, so the service is found by its own name.
    let name = if is_podman() { "db" } else { "database" };
    let stack = Stack::new("external", &SHARED.replace("db:database", &format!("db:{name}")));
    stack
        .fizz(&["up", "--wait", "--wait-timeout", "30"])
        .expect_failure()
        .stderr_contains(&["given-network"]);
    engine().docker(&["network", "create", "given-network"]);
    engine().docker(&["volume", "create", "kept-volume"]);
    stack.up();
    // The name resolves and the link is up shortly after the container starts.
    let ping = shell_poll_until(&format!("ping -c 1 -W 2 {name}"));
    let output = stack.exec("web-1", &format!("{ping}; touch /kept/it"));
    assert!(output.contains("1 packets received"), "{output}");
    stack.down();
    assert_eq!(engine().docker(&["network", "rm", "given-network"]), "given-network");
    assert_eq!(engine().docker(&["volume", "rm", "kept-volume"]), "kept-volume");
}

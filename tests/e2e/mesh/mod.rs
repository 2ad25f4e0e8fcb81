//! The WireGuard device of the mesh, between hosts that are network namespaces. Here, a process is each host's device. With
//! `FIZZ_E2E_MESH=kernel`, the kernel has the devices: `tests/vm/run.sh` does so in a virtual machine.

mod testbed;

use std::{
    assert_matches,
    collections::{BTreeMap, BTreeSet},
    fs,
    io::{Read, Write},
    net::{Shutdown, SocketAddr, TcpListener, TcpStream, UdpSocket},
    os::{
        fd::{AsRawFd, OwnedFd},
        unix::fs::{MetadataExt, PermissionsExt},
    },
    thread,
    time::Duration,
};

use fizz_cluster::topology::{AddressLayout, Mesh, MeshNode};
use fizz_model::{ClusterId, NodeId, PublicKey, WallTime};
use fizz_network::{
    NetworkError,
    wireguard::{ApplyResult, DesiredDevice, Device, Driver, SelectedDevice, select_device},
};
use nix::sys::{
    signal::{Signal, kill},
    socket::{
        AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, setsockopt, socket,
        sockopt,
    },
    time::TimeVal,
};

use crate::network::{Netns, in_netns};
use crate::wait::TIMEOUT;
use testbed::{
    Host, PORT, PingStream, endpoint, mesh_addresses, mesh_node, secret, uses_kernel_device,
    wait_until,
};

pub(crate) use testbed::{DEVICE, MeshTestbed, mesh, node, plan};

#[tokio::test]
async fn hosts_reach_each_other_in_both_address_families_and_report_the_last_handshake() {
    let testbed = MeshTestbed::new(3);
    testbed.join(&[1, 2, 3]).await;
    let [host1, host2, host3] = [1, 2, 3].map(|id| &testbed.hosts[&id]);
    assert!(host1.reaches(2) && host1.reaches(3) && host2.reaches(3) && host3.reaches(1));
    let peer = host1.peer(2).await;
    assert_eq!(peer.endpoint, Some(endpoint(2)));
    assert_eq!(peer.allowed_ips, mesh(1, &[1, 2]).peers[&secret(2).public()].allowed_ips);
    assert_eq!(peer.keepalive_seconds, 25);
    assert!(84 <= peer.sent_bytes && 84 <= peer.received_bytes, "{peer:?}");
    let now = std::time::SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis();
    let age_ms = now - u128::from(peer.handshake.unwrap().0);
    assert!(age_ms < 60_000, "{age_ms} ms");
    let link = host1.net.run(&["ip", "-d", "link", "show", DEVICE]);
    assert!(link.contains("mtu 1420"), "{link}");
    assert!(!host1.pings(&mesh_addresses(4)[1]), "there is no host 4");
}

#[tokio::test]
async fn payloads_arrive_unchanged_and_tcp_uses_segmentation_offload() {
    let testbed = MeshTestbed::new(2);
    testbed.join(&[1, 2]).await;
    let [host1, host2] = [1, 2].map(|id| &testbed.hosts[&id].net);
    let payload: Vec<u8> = (0..65_521_u32).flat_map(u32::to_le_bytes).collect();
    let payload = payload.repeat(40);
    for address in mesh_addresses(2) {
        let socket_address = SocketAddr::new(address.parse().unwrap(), 7);
        let listener = in_netns(&host2.file(), || TcpListener::bind(socket_address).unwrap());
        let mut stream = in_netns(&host1.file(), || TcpStream::connect(socket_address).unwrap());
        let (mut server, _) = listener.accept().unwrap();
        let mut received = Vec::with_capacity(payload.len());
        thread::scope(|threads| {
            threads.spawn(|| {
                stream.write_all(&payload).unwrap();
                stream.shutdown(Shutdown::Write).unwrap();
            });
            server.read_to_end(&mut received).unwrap();
        });
        assert!(
            received == payload,
            "received {} bytes instead of {}, or changed ones",
            received.len(),
            payload.len()
        );
        let receiver = in_netns(&host2.file(), || UdpSocket::bind(socket_address).unwrap());
        receiver.set_read_timeout(Some(TIMEOUT)).unwrap();
        let any = if address.contains(':') { "[::]:0" } else { "0.0.0.0:0" };
        let sender = in_netns(&host1.file(), || UdpSocket::bind(any).unwrap());
        for length in [0, 1, 1_300, 9_001] {
            sender.send_to(&payload[..length], socket_address).unwrap();
            assert_eq!(receiver.recv(&mut received).unwrap(), length);
            assert!(received[..length] == payload[..length]);
        }
    }
    let packets = host2.run(&["cat", &format!("/sys/class/net/{DEVICE}/statistics/rx_packets")]);
    let packets: usize = packets.trim().parse().unwrap();
    // The kernel's WireGuard counts packets before it merges them.
    assert!(uses_kernel_device() || packets < 2 * payload.len() / 1_400 / 2, "{packets} packets");
}

#[tokio::test]
async fn configuring_a_device_again_changes_nothing() {
    let testbed = MeshTestbed::new(2);
    let host1 = &testbed.hosts[&1];
    let first = host1.ensure(&mesh(1, &[1, 2])).await;
    assert_eq!(first, ApplyResult { created: true, device_changed: true, peer_changes: 1 });
    // Routes have the mark `tentative` until duplicate address detection has ended (RFC 4862, 5.4).
    let state = || host1.net.run(&["sh", "-c", "ip -4 route; ip -6 route; ip -o addr"]);
    let routes = || state().replace(" tentative", "");
    let expected = routes();
    assert_eq!(host1.ensure(&mesh(1, &[1, 2])).await, ApplyResult::default());
    assert_eq!(routes(), expected);
    let block = mesh(2, &[1, 2]).blocks[0];
    assert!(expected.contains(&format!("{block} dev {DEVICE}")), "{expected}");
}

#[tokio::test]
async fn adding_and_removing_peers_loses_no_packets_of_others() {
    let testbed = MeshTestbed::new(3);
    testbed.join(&[1, 2]).await;
    let host1 = &testbed.hosts[&1];
    assert!(host1.reaches(2));
    let pings = mesh_addresses(2).map(|address| host1.start_ping(&address));
    tokio::time::sleep(Duration::from_millis(300)).await;
    testbed.join(&[1, 2, 3]).await;
    assert!(host1.reaches(3));
    let result = host1.ensure(&mesh(1, &[1, 2])).await;
    assert_eq!(result, ApplyResult { peer_changes: 1, ..ApplyResult::default() });
    assert_eq!(host1.peers().await.len(), 1);
    pings.into_iter().for_each(PingStream::expect_no_loss);
    assert!(!host1.pings(&mesh_addresses(3)[0]), "host 3 was removed");
}

#[tokio::test]
async fn adding_and_removing_address_blocks_of_a_peer_loses_no_packets() {
    let testbed = MeshTestbed::new(2);
    testbed.join(&[1, 2]).await;
    let host1 = &testbed.hosts[&1];
    assert!(host1.reaches(2));
    let mesh_with = |blocks: &[u32]| {
        let claims = blocks.iter().map(|block| (plan().block(*block), WallTime(0))).collect();
        Mesh::for_node(
            &plan(),
            node(1),
            &[mesh_node(1), MeshNode { claims, ..mesh_node(2) }],
            &BTreeSet::new(),
        )
    };
    let before = host1.peer(2).await;
    let pings = mesh_addresses(2).map(|address| host1.start_ping(&address));
    for blocks in [&[2, 9][..], &[2], &[2, 8, 9], &[2, 9], &[2]] {
        tokio::time::sleep(Duration::from_millis(200)).await;
        let result = host1.ensure(&mesh_with(blocks)).await;
        assert_eq!(result, ApplyResult { peer_changes: 1, ..ApplyResult::default() });
        let allowed_ips = mesh_with(blocks).peers[&before.key].allowed_ips.clone();
        assert_eq!(host1.peer(2).await.allowed_ips, allowed_ips);
    }
    pings.into_iter().for_each(PingStream::expect_no_loss);
    let after = host1.peer(2).await;
    let (WallTime(first), WallTime(last)) = (before.handshake.unwrap(), after.handshake.unwrap());
    assert!(last.abs_diff(first) < 1_000, "there was another handshake");
}

#[tokio::test]
async fn a_new_key_keeps_the_link_and_its_process() {
    let testbed = MeshTestbed::new(2);
    testbed.join(&[1, 2]).await;
    let host1 = &testbed.hosts[&1];
    let before = (host1.pid(), host1.ifindex());
    let mesh = mesh(1, &[1, 2]);
    for id in (3..100).chain([1]) {
        let secret = secret(id);
        let desired = DesiredDevice { secret: &secret, ..host1.desired_device(&mesh) };
        assert!(!host1.device().ensure(&host1.net.open(), &desired).await.unwrap().created);
    }
    wait_until(async || host1.reaches(2)).await;
    assert_eq!((host1.pid(), host1.ifindex()), before);
}

#[tokio::test]
async fn a_restart_of_the_daemon_loses_no_packets() {
    let testbed = MeshTestbed::new(2);
    testbed.join(&[1, 2]).await;
    let host1 = &testbed.hosts[&1];
    assert!(host1.reaches(2));
    let before = (host1.ifindex(), host1.pid());
    let pings = mesh_addresses(2).map(|address| host1.start_ping(&address));
    for _ in 0..10 {
        tokio::time::sleep(Duration::from_millis(100)).await;
        // Nothing is kept from the previous call, as in a new daemon.
        assert_eq!(host1.ensure(&mesh(1, &[1, 2])).await, ApplyResult::default());
    }
    pings.into_iter().for_each(PingStream::expect_no_loss);
    assert_eq!((host1.ifindex(), host1.pid()), before);
}

#[tokio::test]
async fn an_address_block_that_moves_to_another_host_is_reached_there() {
    let testbed = MeshTestbed::new(3);
    testbed.join(&[1, 2, 3]).await;
    let host1 = &testbed.hosts[&1];
    assert!(host1.reaches(2));
    let nodes = [
        mesh_node(1),
        MeshNode { claims: BTreeMap::new(), ..mesh_node(2) },
        MeshNode {
            claims: [2, 3].map(|block| (plan().block(block), WallTime(0))).into(),
            ..mesh_node(3)
        },
    ];
    for host in testbed.hosts.values() {
        host.ensure(&Mesh::for_node(&plan(), node(host.id), &nodes, &BTreeSet::new())).await;
    }
    let peers = host1.peers().await;
    let block = plan().block(2).into();
    assert!(!peers[&secret(2).public()].allowed_ips.contains(&block));
    assert!(peers[&secret(3).public()].allowed_ips.contains(&block));
    assert!(host1.pings("10.100.2.1") && host1.reaches(3));
    assert!(
        host1.pings(&mesh_addresses(2)[1]),
        "the host that lost the block is reached by its own address"
    );
}

#[tokio::test]
async fn a_host_whose_address_changes_is_found_by_its_next_packet_or_a_new_endpoint() {
    let testbed = MeshTestbed::new(2);
    testbed.join(&[1, 2]).await;
    let [host1, host2] = [1, 2].map(|id| &testbed.hosts[&id]);
    assert!(host1.reaches(2));
    let change_address = |from: u8, to: u8| {
        host2.net.run(&["ip", "addr", "del", &format!("192.0.2.{from}/24"), "dev", "eth0"]);
        host2.net.run(&["ip", "addr", "add", &format!("192.0.2.{to}/24"), "dev", "eth0"]);
    };
    let set_endpoint = async |host: &Host, id: u8, endpoint: SocketAddr| {
        let mesh = mesh(host.id, &[1, 2]);
        let (netns, desired) = (host.net.open(), host.desired_device(&mesh));
        host.device().set_endpoint(&netns, &desired, secret(id).public(), endpoint).await.unwrap();
    };
    change_address(2, 22);
    assert!(!host1.pings(&mesh_addresses(2)[0]), "nothing has the old address");
    // Host 2 sends first, and host 1 takes its new address from the packet.
    set_endpoint(host2, 1, endpoint(1)).await;
    wait_until(async || host1.peer(2).await.endpoint == Some(endpoint(22))).await;
    assert!(host1.reaches(2));
    // Host 1 gets the new endpoint, and sends first.
    change_address(22, 23);
    set_endpoint(host1, 2, endpoint(23)).await;
    assert!(host1.reaches(2));
    assert_eq!(host1.peer(2).await.keepalive_seconds, 25);
    // The endpoint in use is kept, even if the desired state has another.
    assert_eq!(host1.ensure(&mesh(1, &[1, 2])).await, ApplyResult::default());
    assert_eq!(host1.peer(2).await.endpoint, Some(endpoint(23)));
    set_endpoint(host1, 9, endpoint(9)).await;
    assert_eq!(host1.peers().await.len(), 1, "an unknown peer is not added");
}

#[tokio::test]
async fn packets_on_the_switch_are_encrypted() {
    let testbed = MeshTestbed::new(2);
    testbed.join(&[1, 2]).await;
    let host1 = &testbed.hosts[&1];
    let socket = open_packet_socket(&testbed.switch);
    // A payload of the byte 0x66 only.
    let ping = ["busybox", "ping", "-c5", "-i0.05", "-p66", "-s600"];
    let unencrypted = [&ping[..], &["192.0.2.2"]].concat();
    host1.net.run(&unencrypted);
    assert!(
        receive_frames(&socket).iter().any(|frame| contains_pattern(frame)),
        "the unencrypted pings were not received"
    );
    host1.net.run(&[&ping[..], &[&mesh_addresses(2)[0]]].concat());
    let frames = receive_frames(&socket);
    let is_encrypted =
        |frame: &&Vec<u8>| frame.windows(4).any(|window| window == [0xca, 0x6c, 0xca, 0x6c]);
    assert!(10 <= frames.iter().filter(is_encrypted).count(), "{} frames", frames.len());
    assert!(!frames.iter().any(|frame| contains_pattern(frame)));
}

fn contains_pattern(frame: &[u8]) -> bool {
    frame.windows(16).any(|window| window == [0x66; 16])
}

/// A socket that receives all frames on all links of a network namespace (packet(7)).
pub(crate) fn open_packet_socket(net: &Netns) -> OwnedFd {
    in_netns(&net.file(), || {
        let (family, socket_type) = (AddressFamily::Packet, SockType::Raw);
        let socket =
            socket(family, socket_type, SockFlag::SOCK_CLOEXEC, SockProtocol::EthAll).unwrap();
        setsockopt(&socket, sockopt::ReceiveTimeout, &TimeVal::new(0, 300_000)).unwrap();
        socket
    })
}

/// The frames that were received on a packet socket. Returns after 300 ms without another.
pub(crate) fn receive_frames(socket: &OwnedFd) -> Vec<Vec<u8>> {
    let mut frame = [0; 2048];
    let mut frames = vec![];
    while let Ok(length) = recv(socket.as_raw_fd(), &mut frame, MsgFlags::empty()) {
        frames.push(frame[..length].to_vec());
    }
    frames
}

#[tokio::test]
async fn the_mesh_uses_ipv6_even_where_it_is_disabled_for_other_links() {
    let testbed = MeshTestbed::new(2);
    for host in testbed.hosts.values() {
        host.net.run(&["sysctl", "-qw", "net.ipv6.conf.all.disable_ipv6=1"]);
    }
    testbed.join(&[1, 2]).await;
    assert!(testbed.hosts[&1].reaches(2));
}

#[tokio::test]
async fn changes_by_others_are_reverted() {
    let testbed = MeshTestbed::new(2);
    testbed.join(&[1, 2]).await;
    let [host1, host2] = [1, 2].map(|id| &testbed.hosts[&id]);
    assert!(host1.reaches(2));
    for (description, change) in [
        ("a route was deleted", "ip route del 10.100.2.0/24"),
        ("the addresses were deleted", "ip addr flush dev fizz1"),
        ("the link is down", "ip link set fizz1 down"),
        ("the link was deleted", "ip link del fizz1"),
    ] {
        host1.net.run(&["sh", "-c", change]);
        assert!(!host1.reaches(2), "{description}: host 2 is still reached");
        host1.ensure(&mesh(1, &[1, 2])).await;
        assert!(host1.reaches(2), "{description}: host 2 is not reached again");
    }
    host1.net.run(&["sh", "-c", "ip route add 10.9.0.0/16 dev fizz1; ip link set fizz1 mtu 1300"]);
    host1.ensure(&mesh(1, &[1, 2])).await;
    let state = host1.net.run(&["sh", "-c", "ip route; ip link show fizz1"]);
    assert!(!state.contains("10.9.0.0") && state.contains("mtu 1420"), "{state}");
    // Host 2 was not configured again, and uses the new device without a change.
    assert!(host2.reaches(1));
}

#[tokio::test]
async fn a_device_can_have_three_hundred_peers() {
    let testbed = MeshTestbed::new(1);
    let host1 = &testbed.hosts[&1];
    // Their private keys do not exist, which the device can't know.
    let key = |number: u16| PublicKey([number.to_be_bytes(); 16].concat().try_into().unwrap());
    let mesh_node = |number: u16| MeshNode {
        key: Some(key(number)),
        endpoints: vec![SocketAddr::from(([198, 51, 100, number as u8], PORT))],
        claims: [(large_plan().block(number.into()), WallTime(0))].into(),
        ..MeshNode::new(NodeId(number.into()))
    };
    let nodes: Vec<MeshNode> = (1..=301).map(mesh_node).collect();
    let mesh = Mesh::for_node(&large_plan(), NodeId(1), &nodes, &BTreeSet::new());
    let result = host1.ensure(&mesh).await;
    assert_eq!(result, ApplyResult { created: true, device_changed: true, peer_changes: 300 });
    let peers = host1.peers().await;
    assert_eq!(peers.len(), 300);
    assert!(mesh.peers.iter().all(|(key, peer)| peers[key].allowed_ips == peer.allowed_ips));
    assert_eq!(host1.ensure(&mesh).await, ApplyResult::default());
    let fewer = Mesh::for_node(&large_plan(), NodeId(1), &nodes[..101], &BTreeSet::new());
    assert_eq!(host1.ensure(&fewer).await.peer_changes, 200);
    assert_eq!(host1.peers().await.len(), 100);
}

/// A plan with enough address blocks for all these peers.
fn large_plan() -> AddressLayout {
    AddressLayout::new(ClusterId(7), "10.96.0.0/12".parse().unwrap(), 24).unwrap()
}

#[tokio::test]
async fn a_removed_device_leaves_nothing_and_can_be_created_again() {
    let testbed = MeshTestbed::new(2);
    testbed.join(&[1, 2]).await;
    let host1 = &testbed.hosts[&1];
    let (device, netns) = (host1.device(), host1.net.open());
    device.remove(&netns, DEVICE).await.unwrap();
    device.remove(&netns, DEVICE).await.unwrap();
    assert!(!host1.net.run(&["ip", "link"]).contains(DEVICE));
    assert_eq!(host1.pid(), None);
    if !uses_kernel_device() {
        assert_eq!(fs::read_dir(&host1.folder).unwrap().count(), 0);
    }
    assert!(host1.ensure(&mesh(1, &[1, 2])).await.created);
    assert!(host1.reaches(2));
}

#[tokio::test]
async fn a_port_in_use_is_reported_and_tried_again() {
    let testbed = MeshTestbed::new(2);
    let host1 = &testbed.hosts[&1];
    let other_socket = in_netns(&host1.net.file(), || UdpSocket::bind(("::", PORT)).unwrap());
    let mesh = mesh(1, &[1, 2]);
    let error =
        host1.device().ensure(&host1.net.open(), &host1.desired_device(&mesh)).await.unwrap_err();
    let message = error.to_string();
    assert!(message.contains("set up the mesh device fizz1: Address already in use"), "{message}");
    let path = format!("/proc/self/fd/{}", other_socket.as_raw_fd());
    let inode = format!(" {} ", fs::metadata(path).unwrap().ino());
    drop(other_socket);
    // A child that another test has just forked keeps the socket open for a moment.
    wait_until(async || !host1.net.run(&["cat", "/proc/net/udp6"]).contains(&inode)).await;
    testbed.join(&[1, 2]).await;
    assert!(host1.reaches(2));
}

#[tokio::test]
async fn a_link_of_another_kind_with_the_devices_name_is_reported_and_kept() {
    let testbed = MeshTestbed::new(1);
    let host1 = &testbed.hosts[&1];
    let mesh = mesh(1, &[1]);
    let veth = ["link", "add", DEVICE, "type", "veth", "peer", "name", "other"];
    // The virtual machine for the kernel's devices has no `tun` module.
    let tun = ["tuntap", "add", "mode", "tun", "name", DEVICE];
    let links = if uses_kernel_device() { vec![&veth[..]] } else { vec![&veth[..], &tun] };
    for link in links {
        host1.net.run(&[&["ip"], link].concat());
        let error = host1
            .device()
            .ensure(&host1.net.open(), &host1.desired_device(&mesh))
            .await
            .unwrap_err();
        assert_matches!(error, NetworkError::NameTaken { .. }, "{error}");
        host1.device().remove(&host1.net.open(), DEVICE).await.unwrap();
        assert!(host1.net.run(&["ip", "link"]).contains(DEVICE));
        host1.net.run(&["ip", "link", "del", DEVICE]);
    }
}

#[tokio::test]
async fn the_private_key_is_only_in_the_devices_memory() {
    if uses_kernel_device() {
        return;
    }
    let testbed = MeshTestbed::new(2);
    testbed.join(&[1, 2]).await;
    let host1 = &testbed.hosts[&1];
    let proc_dir = format!("/proc/{}", host1.pid().unwrap());
    let secret = "01".repeat(32);
    let cmdline = fs::read(format!("{proc_dir}/cmdline")).unwrap();
    let cmdline = String::from_utf8(cmdline).unwrap();
    assert!(cmdline.starts_with("fizz\0wireguard-device\0--name\0fizz1\0"), "{cmdline}");
    assert!(!cmdline.contains(&secret));
    assert_eq!(fs::read(format!("{proc_dir}/environ")).unwrap(), b"");
    let session = nix::unistd::getsid(host1.pid()).unwrap();
    assert_eq!(Some(session), host1.pid(), "it is a session leader");
    let mode =
        |file: &str| fs::metadata(host1.folder.join(file)).unwrap().permissions().mode() & 0o777;
    assert_eq!(
        ["", "fizz1.sock", "fizz1.pid", "fizz1.log"].map(mode),
        [0o700, 0o600, 0o600, 0o600]
    );
    let log = fs::read_to_string(host1.folder.join("fizz1.log")).unwrap();
    assert!(log.contains("started") && !log.contains(&secret), "{log}");
}

#[tokio::test]
async fn a_device_process_that_is_killed_or_hangs_is_replaced() {
    if uses_kernel_device() {
        return;
    }
    let testbed = MeshTestbed::new(2);
    testbed.join(&[1, 2]).await;
    let host1 = &testbed.hosts[&1];
    kill(host1.pid().unwrap(), Signal::SIGKILL).unwrap();
    wait_until(async || !host1.net.run(&["ip", "link"]).contains(DEVICE)).await;
    assert!(host1.ensure(&mesh(1, &[1, 2])).await.created);
    assert!(host1.reaches(2));
    // A stopped process forwards no packets, as one that hangs.
    let hung = host1.pid().unwrap();
    kill(hung, Signal::SIGSTOP).unwrap();
    assert!(!host1.reaches(2));
    assert!(host1.ensure(&mesh(1, &[1, 2])).await.created);
    assert!(host1.reaches(2) && host1.pid() != Some(hung));
    // The process ends when its link is deleted.
    let pid = host1.pid().unwrap();
    host1.net.run(&["ip", "link", "del", DEVICE]);
    wait_until(async || host1.pid().is_none()).await;
    assert_ne!(Some(pid), host1.pid());
}

#[tokio::test]
async fn the_driver_auto_selects_the_kernels_device_if_it_works() {
    let testbed = MeshTestbed::new(1);
    let host1 = &testbed.hosts[&1];
    let netns = host1.net.open();
    let selected = async |driver| select_device(driver, host1.userspace(), &netns).await;
    let auto = selected(Driver::Auto).await.unwrap();
    let kernel = selected(Driver::Wireguard).await;
    if uses_kernel_device() {
        assert_matches!(auto, SelectedDevice { device: Device::Kernel, degraded: false });
        assert_matches!(kernel, Ok(SelectedDevice { device: Device::Kernel, degraded: false }));
    } else {
        // This kernel has no WireGuard module.
        assert_matches!(auto, SelectedDevice { device: Device::Userspace(_), degraded: true });
        let message = kernel.unwrap_err().to_string();
        assert!(message.contains("this kernel does not support WireGuard devices"), "{message}");
        assert!(message.contains("modprobe wireguard"), "{message}");
        let mesh = mesh(1, &[1]);
        let error = Device::Kernel.ensure(&netns, &host1.desired_device(&mesh)).await.unwrap_err();
        assert_matches!(error, NetworkError::Unsupported { .. }, "{error}");
        let userspace = selected(Driver::Userspace).await.unwrap();
        assert_matches!(
            userspace,
            SelectedDevice { device: Device::Userspace(_), degraded: false }
        );
    }
    assert!(!host1.net.run(&["ip", "link"]).contains("probe"), "the link of the trial is left");
}

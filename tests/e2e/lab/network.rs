//! The switch between a lab's nodes: partitions and packet loss.

use super::test_lab::TestLab;

#[test]
fn nodes_reach_each_other_until_they_are_partitioned() {
    let lab = TestLab::start(3, "none");
    for (from, to) in [("a", "b"), ("b", "c"), ("c", "a")] {
        assert_eq!(lab.ping(from, to, 3), 3, "{from} to {to}");
    }
    assert_eq!(
        lab.shell("a", "busybox ip route | grep -c default || true"),
        "0",
        "a default route"
    );

    lab.run(&["partition", "a/b,c"]);
    assert_eq!(lab.ping("a", "b", 2), 0);
    assert_eq!(lab.ping("c", "a", 2), 0);
    assert_eq!(lab.ping("b", "c", 2), 2);
    // A restart does not end a partition.
    lab.run(&["kill", "a"]);
    lab.run(&["start", "a"]);
    assert_eq!(lab.ping("a", "b", 2), 0);
    // The new partition replaces the first one.
    lab.run(&["partition", "c"]);
    assert_eq!((lab.ping("a", "b", 2), lab.ping("a", "c", 2)), (2, 0));

    lab.run(&["heal"]);
    assert_eq!(lab.ping("a", "b", 3) + lab.ping("c", "a", 3), 6);
    let error = lab.expect_error(&["partition", "a,d"]);
    assert_eq!(error, "error: `a,d`: the lab has no node d, only a to c");
}

#[test]
fn a_one_way_partition_drops_packets_in_one_direction() {
    let lab = TestLab::start(2, "none");
    lab.run(&["partition", "b>a"]);
    let before = lab.received_pings("b");
    assert_eq!(lab.ping("a", "b", 3), 0, "the answers arrived");
    assert_eq!(lab.received_pings("b") - before, 3, "the requests did not arrive");
    lab.run(&["partition", "a>b"]);
    let before = lab.received_pings("b");
    assert_eq!(lab.ping("a", "b", 3), 0);
    assert_eq!(lab.received_pings("b"), before, "the requests arrived");
}

#[test]
fn packets_are_lost_at_the_configured_rate() {
    let lab = TestLab::start(3, "none");
    lab.run(&["loss", "50%"]);
    // A ping is answered if neither direction loses it, so about a quarter of the 200 are. Fewer than 10 or more than 120 answers
    // are practically impossible.
    let answered = lab.ping("a", "b", 200);
    assert!((10..=120).contains(&answered), "{answered} of 200");
    lab.run(&["loss", "100%", "c"]);
    assert_eq!((lab.ping("a", "b", 20), lab.ping("a", "c", 3)), (20, 0));
    assert!(lab.run(&["status"]).ends_with("\nloss: 100% at c"));
    lab.run(&["loss", "0%"]);
    assert_eq!(lab.ping("c", "a", 20), 20);
    let error = lab.command(&["loss", "half"]).output().unwrap();
    let error = String::from_utf8_lossy(&error.stderr).into_owned();
    assert!(error.contains("`half` is not a valid percentage; use 0% to 100%"), "{error}");
}

#[test]
fn two_labs_do_not_interfere_even_with_fifty_nodes() {
    let (large, small) = (TestLab::start(50, "none"), TestLab::start(2, "none"));
    assert_eq!(large.ping("a", "n50", 3), 3);
    // The neighbours are permanent: dynamic entries would exceed what the kernel keeps for all its network namespaces.
    assert_eq!(
        large.shell("n50", "grep -c ' 0x6 .* eth0$' /proc/net/arp"),
        "49",
        "permanent neighbours"
    );
    assert_eq!(small.ping("a", "b", 3), 3);
    assert_ne!(large.address("a"), small.address("a"));
    let ping = format!("busybox ping -q -c 1 -W 1 {} 2>&1 || true", small.address("a"));
    assert!(large.shell("a", &ping).contains("unreachable"), "a route from one lab to another");
    small.run(&["down"]);
    assert_eq!(large.ping("n27", "z", 3), 3);
    large.run(&["down"]);
    assert_eq!(large.remaining_objects(), [""; 0]);
}

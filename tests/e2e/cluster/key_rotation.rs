//! Rotations of the cluster's key that no user asks for.

use super::{nodes::Nodes, wait_until_standalone};

#[test]
fn a_key_that_a_removed_node_got_in_a_partition_is_rotated() {
    let nodes = Nodes::cluster(3, "none");
    let key_epoch = |node| nodes.run_json(node, &["cluster", "status"])["key_epoch"].as_u64();
    let first = key_epoch("a").unwrap();
    nodes.lab("partition", &["a/b,c"]);
    nodes.run("a", &["node", "rm", "--force", "c"]);
    // Twice, so that the newest key is certainly one of this side.
    for number in [first + 1, first + 2] {
        nodes.run("b", &["cluster", "rotate-keys"]);
        nodes.wait_until("c has b's new key", || key_epoch("c") == Some(number));
    }
    nodes.lab("heal", &[]);
    nodes.wait_until("the members have a key that c lacks", || {
        key_epoch("a") == key_epoch("b") && Some(first + 2) < key_epoch("a")
    });
    wait_until_standalone(&nodes, "c");
}

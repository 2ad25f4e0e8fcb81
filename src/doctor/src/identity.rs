//! Duplicate machine identity: a copied disk has the machine id of the original, and may have the keys of its node.

use std::net::IpAddr;

use super::{Check, FactResult, Finding, Peer, finding::join_names};

const NAME: &str = "identity";

/// The identity of this machine.
#[derive(Clone, Debug)]
pub struct IdentityFacts {
    /// A hash of its machine id (machine-id(5)), if it has one.
    pub machine_id_hash: FactResult<Option<String>>,
    /// Why the daemon runs no node, if this machine is a copy of another one.
    pub held_copy: Option<HeldCopy>,
    /// The names of nodes, with the addresses of copies of them that are kept out of the cluster.
    pub refused_copies: Vec<(String, IpAddr)>,
}

/// A machine whose daemon runs no node, because another machine runs with the same data directory.
#[derive(Clone, Debug)]
pub struct HeldCopy {
    /// Which node runs at which address, as a sentence.
    pub cause: String,
    /// The path of the data directory.
    pub data_dir: String,
    /// The path of the file that holds the daemon back.
    pub marker: String,
}

impl HeldCopy {
    /// What a person can do about it.
    #[must_use]
    pub fn ways_out(&self) -> [String; 2] {
        let Self { data_dir, marker, .. } = self;
        [
            format!(
                "to make this machine a new node, stop Fizz, run `mv {data_dir} {data_dir}.copy`, start Fizz, and \
                 run `fizz join`"
            ),
            format!(
                "to replace the other machine, shut it down permanently and run `rm {marker}` here"
            ),
        ]
    }
}

pub(super) fn check(facts: &IdentityFacts, peers: &FactResult<Vec<Peer>>) -> Check {
    let mut findings: Vec<Finding> = peers.iter().flatten().filter_map(duplicate_node).collect();
    findings.extend(facts.held_copy.iter().map(held_copy));
    findings
        .extend(facts.refused_copies.iter().map(|(name, address)| refused_copy(name, *address)));
    match &facts.machine_id_hash {
        Ok(Some(id_hash)) => findings.extend(duplicate_machine_id(id_hash, peers.iter().flatten())),
        Ok(None) => findings.push(no_machine_id()),
        Err(error) => findings.push(Finding::unchecked(format!("/etc/machine-id: {error}"))),
    }
    let summary = match peers {
        Ok(peers) if !peers.is_empty() => "this machine's ID and each node's keys are unique",
        Ok(_) | Err(_) => "this machine has an ID",
    };
    Check::new(NAME, summary, findings)
}

fn held_copy(copy: &HeldCopy) -> Finding {
    let finding = Finding::failed(copy.cause.clone())
        .seen("another daemon proved that it has this node's key")
        .why("two machines can't be the same node, so Fizz does not start or change anything on this one");
    copy.ways_out().into_iter().fold(finding, Finding::fix)
}

fn refused_copy(name: &str, address: IpAddr) -> Finding {
    Finding::warning(format!("the machine at {address} is a copy of node {name}"))
        .seen(format!("its daemon proved that it has the key of {name}, which runs elsewhere"))
        .why("it is kept out of the cluster and runs nothing, but it has the cluster's keys")
        .fix("shut that machine down, or run `fizz doctor` on it to see how to make it a new node")
}

/// The finding if several machines have the keys of one node.
fn duplicate_node(peer: &Peer) -> Option<Finding> {
    if peer.duplicates.is_empty() {
        return None;
    }
    let mut addresses: Vec<String> = peer.address.iter().map(ToString::to_string).collect();
    addresses.extend(peer.duplicates.iter().map(ToString::to_string));
    let name = &peer.name;
    let finding = Finding::failed(format!("two machines claim to be node {name}: {}", join_names(&addresses)))
        .seen("a different daemon at each of these addresses proved that it has the node's key")
        .why("the cluster only listens to the one that started last, they overwrite each other's writes, and containers run twice or not at all")
        .fix(format!("on the copy: stop fizz, move its data directory aside (`mv /var/lib/fizz /var/lib/fizz.copy`), start fizz, and run `fizz join` with a new token; {name} is not affected"))
        .fix("before you clone a disk again, empty /etc/machine-id and exclude /var/lib/fizz");
    Some(finding)
}

/// The finding if other machines have the same machine id.
fn duplicate_machine_id<'a>(
    id_hash: &str,
    peers: impl Iterator<Item = &'a Peer>,
) -> Option<Finding> {
    let has_same_id = |peer: &&Peer| {
        peer.report.as_ref().is_ok_and(|report| report.machine_id_hash.as_deref() == Some(id_hash))
    };
    let names: Vec<&str> = peers.filter(has_same_id).map(|peer| peer.name.as_str()).collect();
    if names.is_empty() {
        return None;
    }
    let names = join_names(&names);
    let finding = Finding::warning(format!("this machine has the same machine-id as {names}"))
        .seen(format!("/etc/machine-id is identical here and on {names}, which happens when a disk is cloned"))
        .why("DHCP may give the two machines the same address, and their logs may be mixed up")
        .fix("on the copy, run `rm -f /etc/machine-id /var/lib/dbus/machine-id && systemd-machine-id-setup` and reboot")
        .fix("ignore this if the nodes share a file system on purpose, as in `fizz lab`");
    Some(finding)
}

fn no_machine_id() -> Finding {
    Finding::warning("this machine has no machine-id")
        .seen("/etc/machine-id is missing, empty, or `uninitialized`")
        .why("Fizz can't detect whether its disk was cloned from another machine")
        .fix("run `systemd-machine-id-setup` or `dbus-uuidgen --ensure=/etc/machine-id`")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Severity, peer::healthy_peer};

    fn run_check(
        machine_id_hash: FactResult<Option<&str>>,
        configure: impl FnOnce(&mut Peer),
    ) -> Check {
        let mut peer = healthy_peer("b");
        configure(&mut peer);
        let machine_id_hash = machine_id_hash.map(|id_hash| id_hash.map(str::to_owned));
        let facts = IdentityFacts { machine_id_hash, held_copy: None, refused_copies: vec![] };
        check(&facts, &Ok(vec![peer, healthy_peer("c")]))
    }

    #[test]
    fn a_duplicate_machine_id_warns_and_names_the_other_nodes() {
        assert_eq!(run_check(Ok(Some("machine a")), |_| {}).severity, Severity::Ok);
        let duplicate = run_check(Ok(Some("machine b")), |_| {});
        assert_eq!(duplicate.summary, "this machine has the same machine-id as b");
        assert_eq!(duplicate.severity, Severity::Warning);
        let two_duplicates = run_check(Ok(Some("machine c")), |peer| {
            peer.report.as_mut().unwrap().machine_id_hash = Some("machine c".to_owned());
        });
        assert_eq!(two_duplicates.summary, "this machine has the same machine-id as b and c");
        assert_eq!(run_check(Ok(None), |_| {}).summary, "this machine has no machine-id");
        assert_eq!(run_check(Err("no".to_owned()), |_| {}).severity, Severity::Unchecked);
    }

    #[test]
    fn duplicate_node_keys_fail_with_both_addresses() {
        let duplicate = run_check(Ok(Some("machine a")), |peer| {
            peer.duplicates.push("192.0.2.9:7780".parse().unwrap());
        });
        assert_eq!(
            duplicate.summary,
            "two machines claim to be node b: 192.0.2.2:7780 and 192.0.2.9:7780"
        );
        assert_eq!(duplicate.severity, Severity::Failed);
    }
}

//! Compares the records of a zone with those that it should have.
//!
//! Fizz changes the addresses of a host only if the host has its *mark*: a TXT record with the cluster's owner id, under
//! a name of its own, as with the TXT registry of external-dns.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use fizz_cluster::state::DnsConflict;
use fizz_dns::{Change, RecordKind, RecordSet};
use fizz_model::HostName;
use fizz_node::dns::RECORD_TTL;

const MARK_PREFIX: &str = "_fizz.";
const WILDCARD_MARK_PREFIX: &str = "_fizz-wildcard.";

/// The records of a zone, as its provider has listed them.
pub(super) struct Listing<'a> {
    zone: &'a HostName,
    /// The text of this cluster's marks.
    mark: String,
    sets: BTreeMap<(&'a str, RecordKind), &'a RecordSet>,
}

impl<'a> Listing<'a> {
    pub(super) fn new(zone: &'a HostName, owner: &str, sets: &'a [RecordSet]) -> Self {
        let sets = sets.iter().map(|set| ((set.name.as_str(), set.kind), set)).collect();
        Self { zone, mark: format!("heritage=fizz,owner={owner}"), sets }
    }

    /// The changes that give a host these addresses, of which there is at least one. The mark comes first, and removals
    /// last, so that an interruption leaves neither an unmarked record nor a host without an address.
    pub(super) fn publish(
        &self,
        host: &HostName,
        addresses: &BTreeSet<IpAddr>,
        is_adopted: bool,
    ) -> Result<Vec<Change>, DnsConflict> {
        match self.conflict(host) {
            Some(DnsConflict::Unmarked | DnsConflict::OtherOwner) if is_adopted => {}
            Some(conflict) => return Err(conflict),
            None => {}
        }
        let family = |is_v4: bool| {
            let own = addresses.iter().filter(|address| address.is_ipv4() == is_v4);
            own.map(ToString::to_string).collect()
        };
        let changes = [
            self.change(&mark_name(host), RecordKind::Txt, [self.mark.clone()].into()),
            self.change(host.as_str(), RecordKind::A, family(true)),
            self.change(host.as_str(), RecordKind::Aaaa, family(false)),
        ];
        let mut changes: Vec<Change> = changes.into_iter().flatten().collect();
        changes.sort_by_key(|change| matches!(change, Change::Delete(_)));
        Ok(changes)
    }

    /// The hosts that have this cluster's mark.
    pub(super) fn owned_hosts(&self) -> BTreeSet<HostName> {
        let hosts = self.sets.keys().filter_map(|(name, _)| marked_host(name));
        hosts.filter(|host| self.is_owned(host)).collect()
    }

    /// The changes that remove an owned host. Addresses that a user has turned into something else stay.
    pub(super) fn remove(&self, host: &HostName) -> Vec<Change> {
        let addresses = self.addresses(host).filter(|set| !set.is_special);
        addresses.map(|set| Change::Delete(set.clone())).chain(self.release(host)).collect()
    }

    /// The change that leaves the addresses of an owned host to the user.
    pub(super) fn release(&self, host: &HostName) -> Option<Change> {
        self.change(&mark_name(host), RecordKind::Txt, BTreeSet::new())
    }

    fn conflict(&self, host: &HostName) -> Option<DnsConflict> {
        let name = host.as_str();
        let parents = name.match_indices('.').map(|(dot, _)| &name[dot + 1..]);
        let mut below_zone =
            [name].into_iter().chain(parents).filter(|it| self.zone.as_str().len() < it.len());
        let mark = self.get(&mark_name(host), RecordKind::Txt);
        if mark_name(host).parse::<HostName>().is_err() {
            Some(DnsConflict::TooLong)
        } else if below_zone.any(|it| self.get(it, RecordKind::Ns).is_some()) {
            Some(DnsConflict::Delegated)
        } else if self.get(name, RecordKind::Cname).is_some()
            || self.addresses(host).chain(mark).any(|it| it.is_special)
        {
            Some(DnsConflict::Alias)
        } else if mark.is_some() {
            (!self.is_owned(host)).then_some(DnsConflict::OtherOwner)
        } else {
            self.addresses(host).next().map(|_| DnsConflict::Unmarked)
        }
    }

    /// If two clusters have marked a host at the same moment, it belongs to neither.
    fn is_owned(&self, host: &HostName) -> bool {
        self.get(&mark_name(host), RecordKind::Txt)
            .is_some_and(|set| set.values.iter().eq([&self.mark]))
    }

    fn addresses(&self, host: &HostName) -> impl Iterator<Item = &'a RecordSet> + use<'a> {
        [RecordKind::A, RecordKind::Aaaa]
            .map(|kind| self.get(host.as_str(), kind))
            .into_iter()
            .flatten()
    }

    fn get(&self, name: &str, kind: RecordKind) -> Option<&'a RecordSet> {
        let sets: &BTreeMap<(&str, RecordKind), &'a RecordSet> = &self.sets;
        sets.get(&(name, kind)).copied()
    }

    fn change(&self, name: &str, kind: RecordKind, values: BTreeSet<String>) -> Option<Change> {
        change_to(self.get(name, kind), name, kind, values)
    }
}

/// The host that a record of this name marks, if it is a mark.
fn marked_host(name: &str) -> Option<HostName> {
    let wildcard = name.strip_prefix(WILDCARD_MARK_PREFIX).map(|it| format!("*.{it}"));
    name.strip_prefix(MARK_PREFIX).or(wildcard.as_deref())?.parse().ok()
}

/// The change that gives a set these values, if it needs one. A longer TTL than Fizz's is shortened, too.
pub(super) fn change_to(
    old: Option<&RecordSet>,
    name: &str,
    kind: RecordKind,
    values: BTreeSet<String>,
) -> Option<Change> {
    let ttl_secs = u32::try_from(RECORD_TTL.0 / 1_000).unwrap_or(u32::MAX);
    let new = RecordSet { name: name.to_owned(), kind, ttl_secs, values, is_special: false };
    match old {
        None if new.values.is_empty() => None,
        None => Some(Change::Create(new)),
        Some(old) if new.values.is_empty() => Some(Change::Delete(old.clone())),
        Some(old) if old.values == new.values && old.ttl_secs <= ttl_secs => None,
        Some(old) => Some(Change::Replace { old: old.clone(), new }),
    }
}

fn mark_name(host: &HostName) -> String {
    match host.wildcard_domain() {
        Some(domain) => format!("{WILDCARD_MARK_PREFIX}{domain}"),
        None => format!("{MARK_PREFIX}{host}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MARK: &str = "heritage=fizz,owner=me";

    fn set(name: &str, kind: RecordKind, value: &str) -> RecordSet {
        RecordSet {
            name: name.to_owned(),
            kind,
            ttl_secs: 60,
            values: [value.to_owned()].into(),
            is_special: false,
        }
    }

    fn words(changes: &[Change]) -> Vec<String> {
        let word = |change: &Change| match change {
            Change::Create(it) => format!("+{} {}", it.name, it.kind),
            Change::Replace { new, .. } => format!("~{} {}", new.name, new.kind),
            Change::Delete(it) => format!("-{} {}", it.name, it.kind),
        };
        changes.iter().map(word).collect()
    }

    fn publish(
        sets: &[RecordSet],
        host: &str,
        address: &str,
        is_adopted: bool,
    ) -> Result<Vec<String>, DnsConflict> {
        let zone = "z.test".parse().unwrap();
        let addresses = [address.parse().unwrap()].into();
        Listing::new(&zone, "me", sets)
            .publish(&host.parse().unwrap(), &addresses, is_adopted)
            .map(|it| words(&it))
    }

    #[test]
    fn a_host_is_marked_first_and_never_lacks_an_address() {
        let apex =
            [set("z.test", RecordKind::Ns, "ns.z.test"), set("z.test", RecordKind::Txt, "v=spf1")];
        assert_eq!(
            publish(&apex, "z.test", "192.0.2.1", false).unwrap(),
            ["+_fizz.z.test TXT", "+z.test A"]
        );
        assert_eq!(
            publish(&apex, "*.z.test", "::1", false).unwrap(),
            ["+_fizz-wildcard.z.test TXT", "+*.z.test AAAA"]
        );
        let own =
            [set("_fizz.z.test", RecordKind::Txt, MARK), set("z.test", RecordKind::A, "192.0.2.1")];
        assert_eq!(publish(&own, "z.test", "192.0.2.1", false).unwrap(), [""; 0]);
        assert_eq!(publish(&own, "z.test", "192.0.2.2", false).unwrap(), ["~z.test A"]);
        assert_eq!(publish(&own, "z.test", "::1", false).unwrap(), ["+z.test AAAA", "-z.test A"]);
    }

    #[test]
    fn records_of_others_are_changed_only_if_they_are_adopted() {
        let host = "a.b.z.test";
        let other_mark = set("_fizz.a.b.z.test", RecordKind::Txt, "heritage=fizz,owner=other");
        let special = RecordSet { is_special: true, ..set(host, RecordKind::A, "") };
        for (existing, conflict, is_adoptable) in [
            (set(host, RecordKind::Aaaa, "::2"), DnsConflict::Unmarked, true),
            (other_mark, DnsConflict::OtherOwner, true),
            (set(host, RecordKind::Cname, "z.test"), DnsConflict::Alias, false),
            (special, DnsConflict::Alias, false),
            (set("b.z.test", RecordKind::Ns, "ns.test"), DnsConflict::Delegated, false),
        ] {
            let sets = [existing];
            assert_eq!(publish(&sets, host, "192.0.2.1", false), Err(conflict));
            assert_eq!(
                publish(&sets, host, "192.0.2.1", true).is_ok(),
                is_adoptable,
                "{conflict:?}"
            );
        }
    }

    #[test]
    fn a_host_that_is_too_long_for_its_mark_is_a_conflict() {
        let host = format!("{}z.test", format!("{}.", "a".repeat(60)).repeat(4));
        assert_eq!(publish(&[], &host, "192.0.2.1", true), Err(DnsConflict::TooLong));
    }

    #[test]
    fn only_hosts_with_the_own_mark_are_removed_and_the_mark_goes_last() {
        let sets = [
            set("_fizz-wildcard.z.test", RecordKind::Txt, MARK),
            set("*.z.test", RecordKind::A, "192.0.2.1"),
            set("*.z.test", RecordKind::Txt, "of the user"),
            set("_fizz.b.z.test", RecordKind::Txt, "heritage=fizz,owner=other"),
            set("c.z.test", RecordKind::Txt, MARK),
        ];
        let zone = "z.test".parse().unwrap();
        let listing = Listing::new(&zone, "me", &sets);
        let owned = Vec::from_iter(listing.owned_hosts());
        assert_eq!(owned, ["*.z.test".parse().unwrap()]);
        assert_eq!(
            words(&listing.remove(&owned[0])),
            ["-*.z.test A", "-_fizz-wildcard.z.test TXT"]
        );
    }
}

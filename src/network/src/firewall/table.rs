//! The content of the table `fizz`, the commands of nft(8) that load it, and the differences between two of them.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write,
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
};

use fizz_cluster::topology::{AddressLayout, MemberSets, Redirect, Redirects, zone::NetworkName};

use super::element::Element;

/// Deletes the table. Creating it first avoids an error if it does not exist.
pub(super) const DELETION: &str = "table inet fizz\ndelete table inet fizz\n";

/// The versions of IP. Each set exists for both, and its name ends with the version.
pub(super) const IP_VERSIONS: [u8; 2] = [4, 6];

/// The content of this node's table. Copies share their parts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Table {
    plan: AddressLayout,
    /// Everything except the following sets.
    body: Arc<String>,
    /// The sets and maps that change with this node's containers, by their names.
    sets: Arc<BTreeMap<String, Set>>,
    /// The members of the networks. The sets of the first one are `net0_4` and `net0_6`.
    networks: MemberSets,
    /// The addresses that lead to other containers, or are refused.
    redirects: Redirects,
}

/// A set, or a map if its type has the form `KEY : VALUE`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Set {
    pub(super) element_type: String,
    pub(super) elements: BTreeSet<Element>,
}

/// The changes of one set.
#[derive(Debug)]
pub(super) struct SetUpdate {
    pub(super) name: String,
    pub(super) removed: Vec<Element>,
    pub(super) added: Vec<Element>,
}

impl Table {
    pub(super) fn new(
        plan: AddressLayout,
        body: String,
        sets: BTreeMap<String, Set>,
        networks: MemberSets,
    ) -> Self {
        Self {
            plan,
            body: Arc::new(body),
            sets: Arc::new(sets),
            networks,
            redirects: Redirects::default(),
        }
    }

    /// The same table with other members in its networks. `members_of` gets the names of these.
    #[must_use]
    pub fn with_members(&self, members_of: impl FnOnce(&[&NetworkName]) -> MemberSets) -> Self {
        let names: Vec<&NetworkName> = self.networks.keys().collect();
        let mut members = members_of(&names);
        // The rules refer to the networks by their positions, so none may be added or left out.
        let networks =
            names.into_iter().map(|name| (name.clone(), members.remove(name).unwrap_or_default()));
        Self {
            plan: self.plan,
            body: Arc::clone(&self.body),
            sets: Arc::clone(&self.sets),
            networks: networks.collect(),
            redirects: Arc::clone(&self.redirects),
        }
    }

    /// The same table with other redirects. `redirects_for` gets the names of its networks.
    #[must_use]
    pub fn with_redirects(self, redirects_for: impl FnOnce(&[&NetworkName]) -> Redirects) -> Self {
        let names: Vec<&NetworkName> = self.networks.keys().collect();
        let redirects = redirects_for(&names);
        Self { redirects, ..self }
    }

    /// Its redirects.
    #[must_use]
    pub const fn redirects(&self) -> &Redirects {
        &self.redirects
    }

    /// The commands that replace the table as a whole.
    pub(super) fn replacement(&self) -> String {
        let mut text = format!("{DELETION}table inet fizz {{\n");
        for (index, members) in self.networks.values().enumerate() {
            for version in IP_VERSIONS {
                let set = Set {
                    element_type: format!("ipv{version}_addr"),
                    elements: self.address_elements(members.iter(), version).into_iter().collect(),
                };
                set.declare(&network_set(index, version), &mut text);
            }
        }
        for (name, set) in self.sets.iter() {
            set.declare(name, &mut text);
        }
        for (name, set) in redirect_sets(&self.plan, self.redirects.iter()) {
            set.declare(&name, &mut text);
        }
        text + &self.body + "}\n"
    }

    /// The changes that turn the `current` table into this one, if only elements differ.
    pub(super) fn update_from(&self, current: &Self) -> Option<Vec<SetUpdate>> {
        let has_same_rules = (self.plan, &self.body) == (current.plan, &current.body)
            && self.sets.keys().eq(current.sets.keys())
            && self.networks.len() == current.networks.len();
        if !has_same_rules {
            return None;
        }
        let mut updates = vec![];
        if self.sets != current.sets {
            for ((name, new), old) in self.sets.iter().zip(current.sets.values()) {
                updates.push(new.update_from(name, old));
            }
        }
        if self.redirects != current.redirects {
            let [new, old] = [(self, current), (current, self)].map(|(table, other)| {
                let all = table.redirects.iter();
                let differing = all.filter(|(from, it)| other.redirects.get(*from) != Some(*it));
                redirect_sets(&self.plan, differing)
            });
            for ((name, new), (_, old)) in new.iter().zip(&old) {
                updates.push(new.update_from(name, old));
            }
        }
        let networks = self.networks.values().zip(current.networks.values()).enumerate();
        for (index, (new, old)) in networks.filter(|(_, (new, old))| new != old) {
            updates.extend(IP_VERSIONS.map(|version| SetUpdate {
                name: network_set(index, version),
                removed: self.address_elements(old.difference(new), version),
                added: self.address_elements(new.difference(old), version),
            }));
        }
        Some(updates)
    }

    fn address_elements<'a>(
        &self,
        containers: impl Iterator<Item = &'a Ipv4Addr>,
        version: u8,
    ) -> Vec<Element> {
        containers.map(|it| Element::Address(address_in(version, &self.plan, *it))).collect()
    }
}

impl Set {
    /// The set for one version of IP, with its name. `ADDRESS` in its type stands for the addresses of that version.
    pub(super) fn named(
        name: &str,
        version: u8,
        element_type: &str,
        elements: BTreeSet<Element>,
    ) -> (String, Self) {
        let element_type = element_type.replace("ADDRESS", &format!("ipv{version}_addr"));
        (format!("{name}{version}"), Self { element_type, elements })
    }

    fn update_from(&self, name: &str, current: &Self) -> SetUpdate {
        SetUpdate {
            name: name.to_owned(),
            removed: current.elements.difference(&self.elements).cloned().collect(),
            added: self.elements.difference(&current.elements).cloned().collect(),
        }
    }

    fn declare(&self, name: &str, text: &mut String) {
        let kind = if self.element_type.contains(" : ") { "map" } else { "set" };
        let elements = elements(self.elements.iter().map(ToString::to_string));
        let _ = writeln!(text, "  {kind} {name} {{ type {}; {elements} }}", self.element_type);
    }
}

/// The sets and maps with these redirects, by their names.
fn redirect_sets<'a>(
    plan: &AddressLayout,
    redirects: impl Iterator<Item = (&'a Ipv4Addr, &'a Redirect)> + Clone,
) -> Vec<(String, Set)> {
    let mut sets = vec![];
    for version in IP_VERSIONS {
        let address = |container: &Ipv4Addr| address_in(version, plan, *container);
        let mut translations = BTreeSet::new();
        let mut refused = BTreeSet::new();
        let mut exempt = BTreeSet::new();
        for (from, Redirect { to, exempt_clients }) in redirects.clone() {
            match to {
                Some(to) => translations.insert(Element::Translation(address(from), address(to))),
                None => refused.insert(Element::Address(address(from))),
            };
            exempt
                .extend(exempt_clients.iter().map(|it| Element::Pair(address(it), address(from))));
        }

        sets.extend([
            Set::named("redirects", version, "ADDRESS : ADDRESS", translations),
            Set::named("refused", version, "ADDRESS", refused),
            Set::named("exempt", version, "ADDRESS . ADDRESS", exempt),
        ]);
    }
    sets
}

/// A container's address in a version of IP.
pub(super) fn address_in(version: u8, plan: &AddressLayout, container: Ipv4Addr) -> IpAddr {
    if version == 4 { container.into() } else { plan.v6(container).into() }
}

fn network_set(index: usize, version: u8) -> String {
    format!("net{index}_{version}")
}

/// The elements in a set's declaration; empty sets have no `elements`.
pub(super) fn elements(items: impl Iterator<Item = String>) -> String {
    let items: Vec<String> = items.collect();
    if items.is_empty() {
        return String::new();
    }
    format!("elements = {{ {} }};", items.join(", "))
}

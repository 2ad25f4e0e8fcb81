//! Replaces the replicas of single services in a zone. That is possible where they share no name and no address with
//! anything else, which is the usual case.

use std::collections::{BTreeMap, BTreeSet};

use fizz_model::ServiceKey;

use super::{
    DOMAIN, Replica, Zone,
    build::{is_plain, slot_name},
    index::{NameTarget, Owner},
};

impl Zone {
    /// Whether [`Self::replace`] gives the same answers as a zone that is built with these replicas.
    pub(in crate::topology) fn can_replace(
        &self,
        replacements: &BTreeMap<ServiceKey, Vec<Replica>>,
    ) -> bool {
        let mut addresses = BTreeSet::new();
        let mut names = BTreeSet::new();
        for (key, replicas) in replacements {
            let Some(&service) = self.service_indexes.get(key) else {
                if replicas.is_empty() {
                    continue;
                }
                return false;
            };
            let mut own_addresses = replicas.iter().flat_map(|replica| {
                replica.networks.values().flat_map(|it| it.iter()).collect::<BTreeSet<_>>()
            });
            let own_names: BTreeSet<String> = replicas.iter().filter_map(slot_name).collect();
            let is_replaceable = self.can_remove_replicas_of(service)
                && replicas.iter().all(|replica| self.can_add(service, replica))
                && own_addresses.all(|address| addresses.insert(address))
                && own_names.into_iter().all(|name| names.insert(name));
            if !is_replaceable {
                return false;
            }
        }
        true
    }

    /// Replaces all replicas of these services. [`Self::can_replace`] must be true.
    pub(in crate::topology) fn replace(
        &mut self,
        replacements: &BTreeMap<ServiceKey, Vec<Replica>>,
    ) {
        for (key, replicas) in replacements {
            let Some(&service) = self.service_indexes.get(key) else { continue };
            self.remove_replicas_of(service);
            self.add_replicas(replicas);
        }
    }

    fn can_remove_replicas_of(&self, service: usize) -> bool {
        let entry = &self.services[service];
        entry.has_only_plain_replicas
            && entry.replicas.iter().all(|&index| {
                let container = &self.replicas[index];
                let mut addresses = container.addresses.iter().flat_map(|(_, it)| it.iter());
                let name = container.fqdn.as_deref().map(without_domain);
                addresses.all(|it| self.address_owners.get(&it) == Some(&Owner::Container(index)))
                    && name.is_none_or(|name| self.is_name_free_for(service, name))
            })
    }

    fn can_add(&self, service: usize, replica: &Replica) -> bool {
        let is_declared = |network| {
            let index = self.network_indexes.get(network);
            index.is_some_and(|index| self.services[service].networks.contains(index))
        };
        let mut addresses = replica.networks.values().flat_map(|it| it.iter());
        let is_free = |address| match self.address_owners.get(&address) {
            None => true,
            Some(Owner::Container(index)) => self.replicas[*index].service == Some(service),
            Some(Owner::Node(_) | Owner::ThisNode | Owner::Disputed) => false,
        };
        is_plain(replica)
            && replica.networks.keys().all(is_declared)
            && addresses.all(is_free)
            && slot_name(replica).is_none_or(|name| self.is_name_free_for(service, &name))
    }

    /// Whether a name does not exist, or only for replicas of this service.
    fn is_name_free_for(&self, service: usize, name: &str) -> bool {
        let Some(entry) = self.names.get(name) else { return true };
        let NameTarget::Replicas(replicas) = &entry.target else { return false };
        !entry.has_names_below
            && replicas.iter().all(|index| self.replicas[*index].service == Some(service))
    }

    fn remove_replicas_of(&mut self, service: usize) {
        self.services[service].ready.clear();
        for index in std::mem::take(&mut self.services[service].replicas) {
            let container = &self.replicas[index];
            for address in container.addresses.iter().flat_map(|(_, it)| it.iter()) {
                self.address_owners.remove(&address);
            }
            if let Some(fqdn) = &container.fqdn {
                self.names.remove(without_domain(fqdn));
            }
            if let Some(id) = container.short_id {
                self.short_ids.remove(&id);
            }
            if let Some(namesakes) = self.containers.get_mut(&container.name) {
                namesakes.retain(|other| *other != index);
                if namesakes.is_empty() {
                    self.containers.remove(&container.name);
                }
            }
            self.unused_replicas.push(index);
        }
    }
}

fn without_domain(fqdn: &str) -> &str {
    fqdn.strip_suffix(DOMAIN).and_then(|name| name.strip_suffix('.')).unwrap_or(fqdn)
}

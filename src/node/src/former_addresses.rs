//! Writes the records by which the addresses of removed containers keep leading to their services.

use std::{net::Ipv4Addr, sync::Arc};

use fizz_cluster::state::{Change, DesiredState, FORMER_ADDRESSES, FormerAddressRecord};
use fizz_model::{ContainerId, ContainerState};

use crate::{Now, store::Store};

/// Reserves the address of a container for its replica, before the container's records are deleted.
pub(crate) fn keep(store: &mut Store, id: ContainerId, now: Now) {
    let Some(container) = store.state.container(id) else { return };
    let Some(service) = store.state.services().get(&container.service) else { return };
    let is_removed = matches!(service.desired_state, DesiredState::DeleteService { .. });
    if is_removed
        || container.one_off.is_some()
        || (container.state == ContainerState::Pending && !container.has_run())
        || store.state.supports(FORMER_ADDRESSES).is_err()
    {
        return;
    }

    let record = Arc::new(FormerAddressRecord::of(container));
    let addresses: Vec<Ipv4Addr> = store.state.addresses_of(id).collect();
    for address in addresses {
        if store.state.former_addresses().get(&address) != Some(&record) {
            store.write(Change::FormerAddress(address, Some(Arc::clone(&record))), now);
        }
    }
}

/// Ends the reservation of an address that was allocated to another replica, or without a container to an import.
pub(crate) fn take(store: &mut Store, address: Ipv4Addr, owner: Option<ContainerId>, now: Now) {
    let Some(former) = store.state.former_addresses().get(&address) else { return };
    let owner = owner.and_then(|id| store.state.container(id));
    if !owner.is_some_and(|container| former.is_reserved_for(container)) {
        store.write(Change::FormerAddress(address, None), now);
    }
}

//! Floating addresses.

use fizz_node::{
    NodeView,
    floating::{Floating, FloatingState},
};
use fizz_wire::{AddressState, FloatingAddress};

pub(crate) fn floating_addresses(view: &NodeView) -> Vec<FloatingAddress> {
    view.all_floating().map(|floating| floating_address(view, &floating)).collect()
}

pub(crate) fn floating_address(view: &NodeView, floating: &Floating<'_>) -> FloatingAddress {
    FloatingAddress {
        address: floating.address.to_string(),
        state: match floating.state() {
            FloatingState::Held => AddressState::Held,
            FloatingState::Moving(_) => AddressState::Moving,
            FloatingState::Unreachable(_) => AddressState::Unreachable,
            FloatingState::NoCandidate => AddressState::Unheld,
            FloatingState::InUse(_) => AddressState::InUse,
            FloatingState::JobFailed(_) => AddressState::JobFailed,
        },
        summary: floating.state().describe(view),
        node: floating.holder().map(|node| view.name_of(node)),
        candidates: floating.candidates().into_iter().map(|node| view.name_of(node)).collect(),
        on_move: floating.record.on_move.as_ref().map(ToString::to_string),
        routed: floating.record.is_routed,
        created_ms: floating.record.created.0,
    }
}

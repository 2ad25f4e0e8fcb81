//! Floating addresses: which node holds one, and how it takes, keeps and releases it. `docs/protocol/addresses.md` has
//! the rules.
//!
//! The replicated state decides which node *tries* to take an address ([`Floating`]). On a local network, the answers to
//! its probes decide whether it may ([`Keeper`]).

mod choice;
mod keeper;
mod requests;
#[cfg(test)]
mod tests;

pub use choice::{Floating, FloatingState, is_deferring};
pub use keeper::{
    Heard, KEEPER_LIFETIME, KEEPER_RENEWAL, KEEPER_RESTART_LIFETIME, Keeper, Surroundings,
};
pub use requests::{FLOATING_ADDRESSES, check_new_address};
pub(crate) use requests::{check_addition, check_existence};

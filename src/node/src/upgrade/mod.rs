//! The rolling upgrade of the Fizz binary on all nodes.

pub(super) mod requests;
pub(super) mod order;

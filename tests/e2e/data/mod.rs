//! Services with data: moves, standby copies, groups, and data that is lost.

mod deep;
mod groups;
mod lost_data;
mod monitors;
mod network_volumes;
mod primary;
mod pruning;
pub(crate) mod standby;
mod stateful_services;
mod ties;
mod undo;
pub(crate) mod volume_moves;

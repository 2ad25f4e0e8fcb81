//! Rolling reboots (`fizz node reboot`). No node leads one: each begins once those before it are done, and takes itself
//! through the [stages](fizz_cluster::state::RebootStage). `docs/protocol/reboots.md` has the rules.

mod obstacles;
mod order;
mod requests;
mod stages;

pub use order::RebootState;
pub(crate) use requests::change_reboot;

pub use crate::request::reboot::{MachineReport, RebootRequest};

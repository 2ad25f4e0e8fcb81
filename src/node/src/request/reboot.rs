//! Requests about rolling reboots.

use fizz_cluster::state::RebootRecord;

/// A request about a rolling reboot.
#[derive(Clone, Debug)]
pub enum RebootRequest {
    /// Check whether a reboot could start.
    Check,
    /// Start a reboot.
    Start(RebootRecord),
    /// End the reboot before the next machine goes down, or acknowledge its failure.
    Abort,
    /// Take this node's next step.
    Step(MachineReport),
}

/// What the daemon knows for the next step of a reboot.
#[derive(Clone, Debug, Default)]
pub struct MachineReport {
    /// Identifies the machine's current boot.
    pub boot: String,
    /// Something in the cluster that is not healthy, as a text that follows "it waits for".
    pub awaited: Option<String>,
    /// Why the machine can't reboot, if that is known.
    pub failure: Option<String>,
}

//! The pending and finished replicas of a job.

use fizz_model::Slot;

use super::Assignment;

/// The pending and finished replicas of a job.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JobRuns {
    /// The slots that have not finished, sorted.
    pub pending: Vec<Slot>,
    /// The finished replicas with their nodes, sorted. They are not placed again.
    pub finished: Vec<Assignment>,
}

//! Texts that records store, which the inner crates read and write through enums.

use fizz_cluster::state::{AdvertisedRuntime, ContainerReason, RolloutFailure};

/// The reason for the state of a container that the kernel has killed because it was out of memory.
pub const OUT_OF_MEMORY: &str = ContainerReason::OUT_OF_MEMORY;

/// The reason for the rollback of an aborted rollout.
pub const ROLLOUT_ABORTED: &str = RolloutFailure::Aborted.text();

/// The runtime in the record of a node that is configured to run no containers.
pub const NO_RUNTIME: &str = AdvertisedRuntime::Disabled.text();

//! Collects the facts about this machine for the node's record in the replicated state.

use std::collections::BTreeMap;

use fizz_cluster::state::{EncodingVersion, NodeRecord};
use fizz_model::{NodeName, NodeState, WallTime};
use fizz_runtime::memory_bytes;

/// The machine's host name up to its first dot, if that is a valid node name.
#[must_use]
pub fn host_name() -> Option<NodeName> {
    let name = nix::unistd::gethostname().ok()?.into_string().ok()?;
    name.split('.').next()?.parse().ok()
}

/// The version that this node advertises to other nodes: its release, and the newest encoding version (format of the
/// replicated records) that it reads.
#[must_use]
pub fn advertised_version() -> String {
    EncodingVersion::NEWEST.advertised_version(env!("CARGO_PKG_VERSION"))
}

/// Creates this node's record, with the current facts about the machine.
#[must_use]
pub fn measure(
    name: NodeName,
    labels: BTreeMap<String, String>,
    runtime: Option<String>,
    now: WallTime,
) -> NodeRecord {
    let system = nix::sys::utsname::uname().ok();
    let text_or_unknown = |text: Option<&std::ffi::OsStr>| {
        text.map_or_else(|| "unknown".to_owned(), |name| name.to_string_lossy().into_owned())
    };
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    NodeRecord {
        version: advertised_version(),
        labels,
        cpus: u32::try_from(cores).unwrap_or(u32::MAX),
        memory_bytes: memory_bytes().unwrap_or(0),
        architecture: text_or_unknown(system.as_ref().map(|system| system.machine())),
        kernel: text_or_unknown(system.as_ref().map(|system| system.release())),
        runtime,
        ..NodeRecord::without_machine_facts(name, NodeState::Alive, now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_information_is_read() {
        let record = measure("a".parse().unwrap(), BTreeMap::new(), None, WallTime(1));
        assert!(record.memory_bytes > 1 << 20 && record.cpus > 0);
        assert!(!record.kernel.is_empty() && record.kernel != "unknown");
    }
}

//! Writes the names of containers in the mesh to the `/etc/hosts` of containers that are still on the runtime's networks.
//! The runtime's DNS server does not know those names, and a running container can't be given another one.

use std::{
    collections::BTreeSet,
    fmt::Write as _,
    fs::File,
    io::{self, Read},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use fizz_cluster::topology::{HostEntries, bridged_addresses};
use fizz_model::RuntimeId;
use fizz_node::NodeView;
use fizz_runtime::Runtime;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::{duty::Duty, tasks};

/// The end of each line that Fizz has written.
const MARK: &str = "# in the mesh of Fizz";

/// A container can write to its own file.
const FILE_BYTES_MAX: u64 = 1 << 20;

const RETRY_DELAY: Duration = Duration::from_secs(10);

/// Keeps the files up to date.
pub(crate) struct BridgedHosts {
    pub(crate) runtime: Arc<dyn Runtime>,
}

/// The entries that a container should have.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct HostsFile {
    container: RuntimeId,
    /// The runtime writes the file again at each start.
    restart_count: u32,
    entries: HostEntries,
}

impl Duty for BridgedHosts {
    type Item = HostsFile;

    fn list(&self, view: &NodeView) -> Option<Vec<HostsFile>> {
        let plan = view.address_plan?;
        let mut own = view.state.containers_on(view.me);
        if own.all(|container| bridged_addresses(container, &plan).next().is_none()) {
            return Some(vec![]);
        }
        let hosts = view.topology_inputs(plan).local_view().bridged_hosts();
        let files = hosts.into_iter().filter_map(|(id, entries)| {
            let record = view.state.container(id)?;
            let container = record.runtime_id.clone()?;
            Some(HostsFile { container, restart_count: record.restart_count, entries })
        });
        Some(files.collect())
    }

    fn may_start(file: &HostsFile, running: &[HostsFile]) -> bool {
        running.iter().all(|other| other.container != file.container)
    }

    async fn run(&self, file: &HostsFile, _: &CancellationToken) -> Option<Duration> {
        let error = self.write(file).await.err()?;
        warn!(container = %file.container, %error, "can't give a container the names of the mesh; retrying");
        Some(RETRY_DELAY)
    }
}

impl BridgedHosts {
    async fn write(&self, file: &HostsFile) -> io::Result<()> {
        let inspection = self.runtime.inspect(&file.container).await.map_err(io::Error::other)?;
        // The runtime has no such file if the service mounts one of its own.
        let Some(path) = inspection["HostsPath"].as_str().filter(|path| !path.is_empty()) else {
            return Ok(());
        };
        let is_mounted_over = inspection["Mounts"]
            .as_array()
            .is_some_and(|mounts| mounts.iter().any(|mount| mount["Destination"] == "/etc/hosts"));
        if is_mounted_over {
            return Ok(());
        }
        let path = PathBuf::from(path);
        let entries = file.entries.clone();
        tasks::blocking(move || rewrite(&path, &entries)).await.map_err(io::Error::other)?
    }
}

/// Changes the file in place, as it is mounted into the container.
fn rewrite(path: &Path, entries: &HostEntries) -> io::Result<()> {
    let file = File::options().read(true).write(true).open(path)?;
    if file.metadata()?.len() > FILE_BYTES_MAX {
        return Err(io::Error::other("its /etc/hosts is larger than 1 MiB"));
    }
    let mut before = String::new();
    (&file).take(FILE_BYTES_MAX).read_to_string(&mut before)?;
    let after = with_entries(&before, entries);
    if after != before {
        file.write_all_at(after.as_bytes(), 0)?;
        file.set_len(after.len() as u64)?;
    }
    Ok(())
}

/// Replaces Fizz's lines. Names that other lines have, such as those of `extra_hosts`, keep their addresses.
fn with_entries(text: &str, entries: &HostEntries) -> String {
    let others = || text.lines().filter(|line| !line.ends_with(MARK));
    let taken: BTreeSet<&str> = others().flat_map(|line| line.split_whitespace().skip(1)).collect();
    let mut text: String = others().flat_map(|line| [line, "\n"]).collect();
    for (name, addresses) in entries {
        if !is_host_name(name) || taken.contains(&**name) {
            continue;
        }
        for address in addresses {
            // Writing to a string cannot fail.
            let _ = writeln!(text, "{address}\t{name} {MARK}");
        }
    }
    text
}

fn is_host_name(name: &str) -> bool {
    name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_lines_of_fizz_change() {
        let original = "127.0.0.1\tlocalhost\n192.0.2.1\tmail\n";
        let entries = |last: u8| -> HostEntries {
            let names = ["db", "mail", "two\nlines"];
            names.map(|name| (name.to_owned(), [[10, 100, 0, last].into()].into())).into()
        };
        let first = with_entries(original, &entries(2));
        assert_eq!(first, format!("{original}10.100.0.2\tdb {MARK}\n"));
        let second = with_entries(&first, &entries(3));
        assert_eq!(second, format!("{original}10.100.0.3\tdb {MARK}\n"));
        assert_eq!(with_entries(&second, &HostEntries::new()), original);
    }
}

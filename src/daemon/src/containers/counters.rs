//! Reads the kernel's counters of this machine and of its containers. Asking the runtime for them costs far more.
//!
//! The files are described in proc(5) and in the kernel's documents of cgroups, versions 1 and 2. A counter that can't
//! be read is 0.

use std::{
    fs,
    path::{Path, PathBuf},
};

use super::main_process::MainProcess;

const CGROUP_ROOT: &str = "/sys/fs/cgroup";

/// The beginnings of the names of physical network interfaces. Others carry the same packets again.
const PHYSICAL_INTERFACES: [&str; 6] = ["eth", "en", "wl", "ww", "ib", "venet"];

/// The unit of the times in `/proc/stat`, which is the same on all supported architectures.
const TICK_US: u64 = 10_000;

/// Counters that only grow, and the memory in use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counters {
    pub(crate) cpu_us: u64,
    pub(crate) memory_bytes: u64,
    pub(crate) read_bytes: u64,
    pub(crate) write_bytes: u64,
    pub(crate) rx_bytes: u64,
    pub(crate) tx_bytes: u64,
}

/// Where the counters of a running container are.
#[derive(Clone, Debug)]
pub(crate) struct Source {
    pid: u32,
    cgroup: Cgroup,
    /// The inode of its network namespace, unless that is the machine's.
    pub(crate) network: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Cgroup {
    V1 { cpu: PathBuf, memory: PathBuf, io: PathBuf },
    V2(PathBuf),
}

impl Source {
    /// Finds the counters of the container with this main process and this id in the runtime.
    pub(crate) fn find(process: &MainProcess, id: &str) -> Option<Self> {
        let cgroup = Cgroup::parse(&read(format!("/proc/{}/cgroup", process.pid)), id)?;
        Some(Self { pid: process.pid, cgroup, network: process.network_inode() })
    }

    /// Reads the counters. Several containers can share a network, so the caller chooses one that counts it.
    pub(crate) fn read(&self, with_network: bool) -> Counters {
        let (rx_bytes, tx_bytes) = if with_network {
            traffic(&read(format!("/proc/{}/net/dev", self.pid)), |name| name != "lo")
        } else {
            (0, 0)
        };
        Counters { rx_bytes, tx_bytes, ..self.cgroup.read() }
    }

    /// The number of its processes that the kernel has killed for lack of memory.
    pub(crate) fn oom_kills(&self) -> u64 {
        let file = match &self.cgroup {
            Cgroup::V1 { memory, .. } => memory.join("memory.oom_control"),
            Cgroup::V2(directory) => directory.join("memory.events"),
        };
        field(&read(file), "oom_kill")
    }
}

impl Cgroup {
    fn parse(text: &str, id: &str) -> Option<Self> {
        match cgroup_directory(text, id, "memory") {
            Some(memory) => {
                let [cpu, io] = ["cpuacct", "blkio"]
                    .map(|name| cgroup_directory(text, id, name).unwrap_or_else(|| memory.clone()));
                Some(Self::V1 { cpu, memory, io })
            }
            None => cgroup_directory(text, id, "").map(Self::V2),
        }
    }

    fn read(&self) -> Counters {
        let number = |path: PathBuf| read(path).trim().parse::<u64>().unwrap_or(0);
        let (cpu_us, memory_bytes, cache_bytes, (read_bytes, write_bytes)) = match self {
            Self::V1 { cpu, memory, io } => {
                let io = read(io.join("blkio.throttle.io_service_bytes_recursive"));
                let sum = |operation: &str| {
                    io.lines()
                        .filter_map(|line| line.split_once(operation)?.1.parse::<u64>().ok())
                        .sum()
                };
                let cache = field(&read(memory.join("memory.stat")), "total_inactive_file");
                let cpu_us = number(cpu.join("cpuacct.usage")) / 1000;
                (
                    cpu_us,
                    number(memory.join("memory.usage_in_bytes")),
                    cache,
                    (sum(" Read "), sum(" Write ")),
                )
            }
            Self::V2(directory) => {
                let io = read(directory.join("io.stat"));
                let sum = |key: &str| {
                    io.split_whitespace()
                        .filter_map(|word| word.strip_prefix(key)?.parse::<u64>().ok())
                        .sum()
                };
                let cache = field(&read(directory.join("memory.stat")), "inactive_file");
                let cpu_us = field(&read(directory.join("cpu.stat")), "usage_usec");
                (
                    cpu_us,
                    number(directory.join("memory.current")),
                    cache,
                    (sum("rbytes="), sum("wbytes=")),
                )
            }
        };
        Counters {
            cpu_us,
            memory_bytes: memory_bytes.saturating_sub(cache_bytes),
            read_bytes,
            write_bytes,
            ..Counters::default()
        }
    }
}

/// The directory of a container's cgroup for one controller, from the text of `/proc/PID/cgroup`.
fn cgroup_directory(text: &str, id: &str, controller: &str) -> Option<PathBuf> {
    let (mount, path) = text.lines().find_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        controllers.split(',').any(|name| name == controller).then_some((controllers, path))
    })?;
    // The process may be in a cgroup below the container's, as with systemd in a container.
    let start = path.find(id)?;
    let end = path[start..].find('/').map_or(path.len(), |length| start + length);
    Some(PathBuf::from(format!("{CGROUP_ROOT}/{mount}{}", &path[..end])))
}

/// The counters of the whole machine.
pub(crate) fn of_machine() -> Counters {
    let stat = read("/proc/stat");
    let memory = read("/proc/meminfo");
    let paging = read("/proc/vmstat");
    let ticks =
        stat.split_whitespace().skip(1).take(7).map(|ticks| ticks.parse::<u64>().unwrap_or(0));
    // The fourth and fifth column are the idle times.
    let busy: u64 = ticks
        .enumerate()
        .filter(|(column, _)| ![3, 4].contains(column))
        .map(|(_, ticks)| ticks)
        .sum();
    let (rx_bytes, tx_bytes) = traffic(&read("/proc/self/net/dev"), is_physical_interface);
    Counters {
        cpu_us: busy * TICK_US,
        memory_bytes: field(&memory, "MemTotal:").saturating_sub(field(&memory, "MemAvailable:"))
            * 1024,
        read_bytes: field(&paging, "pgpgin") * 1024,
        write_bytes: field(&paging, "pgpgout") * 1024,
        rx_bytes,
        tx_bytes,
    }
}

fn is_physical_interface(name: &str) -> bool {
    !name.contains('.') && PHYSICAL_INTERFACES.iter().any(|start| name.starts_with(start))
}

fn read(path: impl AsRef<Path>) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

/// The number after a name at the beginning of a line.
fn field(text: &str, name: &str) -> u64 {
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    value.and_then(|value| value.split_whitespace().next()?.parse().ok()).unwrap_or(0)
}

/// The bytes that the selected interfaces have received and sent.
fn traffic(table: &str, is_selected: impl Fn(&str) -> bool) -> (u64, u64) {
    let rows = table
        .lines()
        .filter_map(|line| line.split_once(':'))
        .filter(|(name, _)| is_selected(name.trim()));
    rows.fold((0, 0), |(rx, tx), (_, row)| {
        let column = |index| {
            row.split_whitespace().nth(index).and_then(|text| text.parse::<u64>().ok()).unwrap_or(0)
        };
        (rx + column(0), tx + column(8))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::persistence::disk::tests::Scratch;

    #[test]
    fn the_cgroup_is_that_of_the_whole_container() {
        let v2 = Cgroup::parse("0::/machine.slice/libpod-abc.scope/container/init.scope\n", "abc");
        assert_eq!(v2, Some(Cgroup::V2("/sys/fs/cgroup/machine.slice/libpod-abc.scope".into())));
        let v1 = Cgroup::parse(
            "4:memory:/docker/abc\n3:cpu,cpuacct:/docker/abc\n2:blkio:/docker/abc\n0::/\n",
            "abc",
        );
        let [cpu, memory, io] = ["cpu,cpuacct", "memory", "blkio"]
            .map(|name| format!("/sys/fs/cgroup/{name}/docker/abc").into());
        assert_eq!(v1, Some(Cgroup::V1 { cpu, memory, io }));
        assert_eq!(
            Cgroup::parse("0::/user.slice\n", "abc"),
            None,
            "the process id belongs to another process now"
        );
    }

    #[test]
    fn the_files_of_version_2_are_read() {
        let scratch = Scratch::new();
        for (name, text) in [
            ("cpu.stat", "usage_usec 1500\nuser_usec 1000\n"),
            ("memory.current", "9000\n"),
            ("memory.stat", "anon 5000\ninactive_anon 1\ninactive_file 3000\n"),
            (
                "io.stat",
                "8:0 rbytes=10 wbytes=20 rios=1 wios=2 dbytes=0 dios=0\n8:16 rbytes=1 wbytes=2\n",
            ),
        ] {
            fs::write(scratch.0.join(name), text).unwrap();
        }
        let expected = Counters {
            cpu_us: 1500,
            memory_bytes: 6000,
            read_bytes: 11,
            write_bytes: 22,
            ..Counters::default()
        };
        assert_eq!(Cgroup::V2(scratch.0.clone()).read(), expected);
    }
}

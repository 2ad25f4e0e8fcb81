//! The processor time of a lab's daemon and of its helpers.

use std::{fs, os::unix::fs::MetadataExt, time::Duration};

use nix::{time::clock_getcpuclockid, unistd::Pid};

/// The unit of the times in `/proc/PID/stat`.
const TICK_MS: f64 = 10.0;

/// The fields of `/proc/PID/stat` that the bench needs.
struct Stat {
    parent: i32,
    /// The time of the children that the process has waited for.
    children_ticks: u64,
}

/// The time so far of the daemon, of the helpers that run its binary, and of the programs that they have waited for.
pub(crate) fn total_ms(daemon: i32) -> f64 {
    let init = stat_of(daemon).expect("the daemon has ended").parent;
    let binary = binary_of(daemon);
    let mut sum_ms = 0.0;
    for entry in fs::read_dir("/proc").unwrap().flatten() {
        // A helper that has outlived an earlier daemon, such as the WireGuard device, is a child of the node's init.
        if let Ok(pid) = entry.file_name().to_string_lossy().parse::<i32>()
            && let Some(stat) = stat_of(pid)
            && [init, daemon].contains(&stat.parent)
            && binary_of(pid) == binary
            && let Some(time) = own_time(pid)
        {
            sum_ms += time.as_secs_f64() * 1000.0 + stat.children_ticks as f64 * TICK_MS;
        }
    }
    sum_ms
}

/// The time of all threads of a process. That in `/proc` is too coarse for a process at rest.
fn own_time(pid: i32) -> Option<Duration> {
    let clock = clock_getcpuclockid(Pid::from_raw(pid)).ok()?;
    clock.now().ok().map(Duration::from)
}

/// The device and the inode of a process's binary.
fn binary_of(pid: i32) -> Option<(u64, u64)> {
    let file = fs::metadata(format!("/proc/{pid}/exe")).ok()?;
    Some((file.dev(), file.ino()))
}

fn stat_of(pid: i32) -> Option<Stat> {
    let text = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // After the name in parentheses, proc_pid_stat(5) continues with field 3. `ppid` is 4, `cutime` 16 and `cstime` 17.
    let fields: Vec<&str> = text.rsplit_once(')')?.1.split_whitespace().collect();
    let user_ticks: u64 = fields.get(13)?.parse().ok()?;
    let system_ticks: u64 = fields.get(14)?.parse().ok()?;
    Some(Stat { parent: fields.get(1)?.parse().ok()?, children_ticks: user_ticks + system_ticks })
}

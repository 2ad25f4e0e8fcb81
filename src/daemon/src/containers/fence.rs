//! The *fence*: a process that kills this node's singletons once their lease has ended, so that no other node starts them beside
//! a daemon that is dead or hangs.
//!
//! The daemon writes an [`Order`] to a file in `run_dir` with each renewal of the lease. The fence reads only that file, and finds
//! the processes by their control groups, so it needs neither the daemon nor the container runtime. It ends when the file is gone.

use std::{
    ffi::OsString,
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    process::{ExitCode, Stdio},
    thread::sleep,
    time::Duration,
};

use fizz_model::RuntimeId;
use fizz_node::Fence;
use nix::{
    sys::signal::{Signal, kill},
    time::{ClockId, clock_gettime},
    unistd::Pid,
};
use serde::{Deserialize, Serialize};
use tokio::{process::Command, sync::watch};
use tracing::warn;

use crate::clock::Clock;

/// The first argument of the fence. The second is its directory.
const COMMAND: &str = "singleton-fence";

const DIRECTORY: &str = "fence";
const ORDER_FILE: &str = "order";
/// The running fence holds a lock on this file.
const LOCK_FILE: &str = "lock";
/// The last order by which the fence has killed a process.
const CARRIED_OUT_FILE: &str = "carried-out";

const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// For how long after its deadline the fence keeps looking, as the runtime may still be starting a container.
const KILLING_TIME: Duration = Duration::from_secs(10);

/// What the fence must do, unless a later order replaces this one.
#[derive(Serialize, Deserialize)]
struct Order {
    /// The deadline, as the time since the machine's boot.
    kill_at: Duration,
    /// The ids of the containers in the runtime.
    containers: Vec<String>,
}

impl Order {
    fn read(path: &Path) -> io::Result<Self> {
        Ok(serde_json::from_slice(&fs::read(path)?)?)
    }

    /// Replaces a file at once. It is not synced, as a reboot ends the containers, too.
    fn write(&self, path: &Path) -> io::Result<()> {
        let temporary = path.with_extension("new");
        fs::write(&temporary, serde_json::to_vec(self)?)?;
        fs::rename(temporary, path)
    }
}

fn time_since_boot() -> io::Result<Duration> {
    Ok(clock_gettime(ClockId::CLOCK_BOOTTIME)?.into())
}

/// Passes each change of the node's fence on to the process, until the daemon stops.
pub(crate) async fn renew(run_dir: PathBuf, mut fence: watch::Receiver<Fence>, clock: Clock) {
    let directory = run_dir.join(DIRECTORY);
    while fence.changed().await.is_ok() {
        let current = fence.borrow_and_update().clone();
        if let Err(error) = give_order(&directory, current, clock) {
            warn!(%error, "can't set the fence that stops singletons without the daemon; check `run_dir`");
        }
    }
    // The event loop has ended, and the other tasks are about to.
    std::future::pending().await
}

fn give_order(directory: &Path, fence: Fence, clock: Clock) -> io::Result<()> {
    let (containers, kill_at) = match fence {
        Fence::Unchanged => return Ok(()),
        Fence::Off => return remove_if_present(&directory.join(ORDER_FILE)),
        Fence::Armed { containers, kill_at } => (containers, kill_at),
    };
    let remaining = Duration::from_millis((kill_at - clock.now().monotonic).0);
    let order = Order {
        kill_at: time_since_boot()? + remaining,
        containers: containers.iter().map(|id| id.0.to_string()).collect(),
    };
    fs::create_dir_all(directory)?;
    order.write(&directory.join(ORDER_FILE))?;
    // This daemon has seen those containers end.
    remove_if_present(&directory.join(CARRIED_OUT_FILE))?;

    let is_running = take_lock(directory)?.is_none();
    if !is_running {
        let mut command = Command::new("/proc/self/exe");
        command.arg0("fizz").arg(COMMAND).arg(directory).env_clear().process_group(0);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
    }
    Ok(())
}

fn remove_if_present(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// The lock of the only fence. `None` if another process has it.
fn take_lock(directory: &Path) -> io::Result<Option<File>> {
    let file = File::create(directory.join(LOCK_FILE))?;
    match file.try_lock() {
        Ok(()) => Ok(Some(file)),
        Err(fs::TryLockError::WouldBlock) => Ok(None),
        Err(fs::TryLockError::Error(error)) => Err(error),
    }
}

/// The containers that the fence has killed since a daemon last gave it an order.
pub(crate) fn killed_containers(run_dir: &Path) -> Vec<RuntimeId> {
    let Ok(order) = Order::read(&run_dir.join(DIRECTORY).join(CARRIED_OUT_FILE)) else {
        return vec![];
    };
    warn!("this node's singletons were killed, because no daemon renewed their lease");
    order.containers.into_iter().map(|id| RuntimeId(id.into())).collect()
}

/// Runs the fence if the arguments of this process ask for it, and returns its exit status.
pub fn run_fence(arguments: impl Iterator<Item = OsString>) -> Option<ExitCode> {
    let [command, directory]: [OsString; 2] = arguments.collect::<Vec<_>>().try_into().ok()?;
    if command != COMMAND {
        return None;
    }
    Some(guard(Path::new(&directory)).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS))
}

/// Follows the orders, until there is none or the last one is carried out.
fn guard(directory: &Path) -> io::Result<()> {
    let Some(_lock) = take_lock(directory)? else { return Ok(()) };
    loop {
        let order = match Order::read(&directory.join(ORDER_FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            order => order?,
        };
        let now = time_since_boot()?;
        if now >= order.kill_at && kill_processes(&order.containers)? > 0 {
            order.write(&directory.join(CARRIED_OUT_FILE))?;
        } else if now >= order.kill_at + KILLING_TIME {
            return Ok(());
        }
        sleep(CHECK_INTERVAL);
    }
}

/// Kills the processes of containers, and returns their number.
fn kill_processes(containers: &[String]) -> io::Result<usize> {
    let mut count = 0;
    for entry in fs::read_dir("/proc")?.flatten() {
        let Some(pid) = entry.file_name().to_str().and_then(|name| name.parse().ok()) else {
            continue;
        };
        // A process may end at any time.
        let groups = fs::read_to_string(entry.path().join("cgroup")).unwrap_or_default();
        if containers.iter().any(|id| is_in_container(&groups, id))
            && kill(Pid::from_raw(pid), Signal::SIGKILL).is_ok()
        {
            count += 1;
        }
    }
    Ok(count)
}

/// Whether a process with this `/proc/PID/cgroup` belongs to a container. Podman's monitor of the container does not, and must
/// live to report the end.
fn is_in_container(groups: &str, id: &str) -> bool {
    let mut names = groups.lines().flat_map(|line| line.split('/').skip(1));
    !id.is_empty()
        && names.any(|name| {
            let name = name.strip_suffix(".scope").unwrap_or(name);
            matches!(name.strip_suffix(id), Some("" | "docker-" | "libpod-"))
        })
}

#[cfg(test)]
mod tests {
    use super::is_in_container;

    #[test]
    fn only_the_processes_of_the_container_itself_are_found() {
        for groups in [
            "0::/docker/ab12",
            "0::/system.slice/docker-ab12.scope\n",
            "0::/machine.slice/libpod-ab12.scope/container",
            "2:cpu:/\n1:pids:/fizz/ab12",
        ] {
            assert!(is_in_container(groups, "ab12"), "{groups}");
            assert!(!is_in_container(groups, "b12") && !is_in_container(groups, ""), "{groups}");
        }
        for groups in ["0::/", "0::/docker/ab123", "0::/machine.slice/libpod-conmon-ab12.scope"] {
            assert!(!is_in_container(groups, "ab12") && !is_in_container(groups, ""), "{groups}");
        }
    }
}

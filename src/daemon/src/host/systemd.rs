//! Notifies the service manager, and stores sockets in it (sd_notify(3)). Does nothing without a service manager.

use std::{
    os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd},
    process::Command,
    sync::{Mutex, PoisonError},
    time::Duration,
};

use nix::fcntl::{FcntlArg, FdFlag, fcntl};
use sd_notify::{NotifyState, listen_fds_with_names, notify_with_fds};
use tracing::warn;

/// How often the watchdog must be notified: half of its timeout. `None` if it is not enabled.
#[must_use]
pub(crate) fn watchdog_interval() -> Option<Duration> {
    sd_notify::watchdog_enabled().map(|timeout| timeout / 2)
}

/// Reports that the daemon has started.
pub(crate) fn ready(status: &str) {
    notify(&[NotifyState::Ready, NotifyState::Status(status)]);
}

/// Reports that the daemon is stopping.
pub(crate) fn stopping() {
    notify(&[NotifyState::Stopping]);
}

/// Notifies the watchdog that the event loop still runs.
pub(crate) fn alive() {
    notify(&[NotifyState::Watchdog]);
}

/// The name of the stored DNS sockets in the service manager.
const FD_NAME: &str = "names";

/// Copies of the sockets that the service manager stores: those on which the DNS server listens for containers.
static STORED_SOCKETS: Mutex<Vec<OwnedFd>> = Mutex::new(vec![]);

/// The environment variable with the numbers of the file descriptors that a new binary of the daemon inherits.
const SOCKETS_VARIABLE: &str = "FIZZ_SOCKETS";

/// Copies of the stored sockets that a new process inherits.
pub(crate) struct InheritableSockets(Vec<OwnedFd>);

/// Makes the next process inherit the stored sockets. No other process may be started until the value is dropped.
pub(crate) fn inheritable_sockets() -> InheritableSockets {
    let mut copies = stored_sockets();
    copies.retain(|socket| fcntl(socket, FcntlArg::F_SETFD(FdFlag::empty())).is_ok());
    InheritableSockets(copies)
}

impl InheritableSockets {
    /// Passes the numbers of the sockets to a command.
    pub(crate) fn pass_to<'a>(&self, command: &'a mut Command) -> &'a mut Command {
        let numbers = self.0.iter().map(|socket| socket.as_raw_fd().to_string());
        // This process has already taken the sockets of `LISTEN_FDS`.
        command
            .env_remove("LISTEN_FDS")
            .env(SOCKETS_VARIABLE, numbers.collect::<Vec<_>>().join(","))
    }
}

/// Takes the sockets that this process has inherited from an older binary of the daemon.
fn take_inherited_sockets() -> Vec<OwnedFd> {
    let numbers = std::env::var(SOCKETS_VARIABLE).unwrap_or_default();
    let numbers = numbers.split(',').filter_map(|number| number.parse().ok());
    // SAFETY: the older binary has left them open for this process, and they are taken only here, once.
    let sockets = numbers.map(|number| unsafe { OwnedFd::from_raw_fd(number) });
    let set_close_on_exec =
        |socket: &OwnedFd| fcntl(socket, FcntlArg::F_SETFD(FdFlag::FD_CLOEXEC)).is_ok();
    sockets.filter(set_close_on_exec).collect()
}

/// Takes the sockets that the service manager has stored for the previous daemon (sd_listen_fds(3)). Must be called
/// once, and before any process is started, as that would inherit them.
pub(crate) fn load_stored_sockets() {
    *STORED_SOCKETS.lock().unwrap_or_else(PoisonError::into_inner) = take_inherited_sockets();
    let named = match listen_fds_with_names() {
        Ok(named) => named.filter(|socket| socket.1 == FD_NAME),
        Err(error) => return warn!(%error, "can't take over the sockets that systemd kept"),
    };
    let mut stored = STORED_SOCKETS.lock().unwrap_or_else(PoisonError::into_inner);
    for (number, _) in named {
        // SAFETY: the service manager has opened it for this process, and it is taken only here, once.
        stored.push(unsafe { OwnedFd::from_raw_fd(number) });
    }
}

/// Copies of the sockets that this daemon or the previous one has stored.
pub(crate) fn stored_sockets() -> Vec<OwnedFd> {
    let stored = STORED_SOCKETS.lock().unwrap_or_else(PoisonError::into_inner);
    stored.iter().filter_map(|socket| socket.try_clone().ok()).collect()
}

/// Stores these sockets in the service manager for the next daemon, instead of the current ones (`FDSTORE`).
pub(crate) fn store_sockets(sockets: Vec<OwnedFd>) {
    notify(&[NotifyState::FdStoreRemove, NotifyState::FdName(FD_NAME)]);
    let descriptors: Vec<BorrowedFd<'_>> = sockets.iter().map(AsFd::as_fd).collect();
    // Without `FDPOLL=0`, the service manager closes a socket that has a pending error.
    let state =
        [NotifyState::FdStore, NotifyState::FdName(FD_NAME), NotifyState::Custom("FDPOLL=0")];
    if !descriptors.is_empty()
        && let Err(error) = notify_with_fds(&state, &descriptors)
    {
        warn!(%error, "can't store the DNS sockets in systemd; queries will go unanswered while the daemon is down");
    }
    *STORED_SOCKETS.lock().unwrap_or_else(PoisonError::into_inner) = sockets;
}

fn notify(state: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(state) {
        warn!(%error, "can't notify systemd");
    }
}

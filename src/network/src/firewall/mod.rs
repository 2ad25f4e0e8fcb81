//! Network isolation and published ports as nftables(8) rules.
//!
//! The table `fizz` belongs to this node alone, and each of its changes is one transaction of the kernel. So it is
//! never missing, and open connections continue. A packet passes only if no other table drops it, such as Docker's.

mod bridged;
mod element;
pub(crate) mod fixed_addresses;
mod forwarding;
mod host_firewalls;
mod imports;
mod presence;
mod redirects;
mod rules;
mod table;
mod transaction;

use std::{
    fs, io,
    process::Stdio,
    sync::atomic::{AtomicU32, Ordering},
    time::Duration,
};

use rtnetlink::sys::Socket;
use tokio::{io::AsyncWriteExt, process::Command, task::spawn_blocking, time::timeout};

pub use forwarding::{Forwarding, ForwardingError};
pub use host_firewalls::{accept_in_host_firewalls, remove_from_host_firewalls};
pub use imports::{ImportRule, RELAY_ADDRESS};
pub use presence::{generation, table_exists};
pub use rules::Rules;
pub use table::Table;

use crate::Namespace;
use transaction::Transaction;

/// The longest wait for a program: `nft` may wait for another process that changes tables, and `firewall-cmd` for its daemon.
const PROGRAM_TIMEOUT: Duration = Duration::from_secs(30);

/// The number of transactions that this process has committed.
static OWN_TRANSACTIONS: AtomicU32 = AtomicU32::new(0);

/// Why a firewall program failed.
#[derive(Debug, thiserror::Error)]
pub enum FirewallError {
    /// The program is not installed, or cannot be run.
    #[error("can't run `{program}`: {error}; install the nftables package")]
    Program {
        /// The program's name.
        program: &'static str,
        /// The system's error.
        error: std::io::Error,
    },
    /// The program failed.
    #[error("`{program}` failed: {message}")]
    Refused {
        /// The program's name.
        program: &'static str,
        /// Its error output.
        message: String,
    },
}

impl FirewallError {
    /// Whether the program is not installed, or a chain or table does not exist. A daemon without root sees none.
    fn is_absence(&self) -> bool {
        // Some versions of iptables call a missing chain incompatible.
        const PHRASES: [&str; 6] = [
            "No chain/target/match",
            "is incompatible",
            "does not exist",
            "No such file",
            "Permission denied",
            "not permitted",
        ];
        match self {
            Self::Program { error, .. } => error.kind() == io::ErrorKind::NotFound,
            Self::Refused { message, .. } => PHRASES.iter().any(|phrase| message.contains(phrase)),
        }
    }
}

/// Replaces this node's table.
pub async fn apply(rules: &Rules) -> Result<(), FirewallError> {
    commit(&rules.text()).await
}

/// Loads this node's table again and again. It keeps its socket, as closing one after a transaction waits until no
/// processor uses the old elements any more.
#[derive(Debug, Default)]
pub struct TableLoader {
    socket: Option<Socket>,
}

impl TableLoader {
    /// Loads a table. If the kernel is known to have the `current` one, only the elements that differ are changed where
    /// that suffices: every container of a shared network changes the tables of all nodes.
    pub async fn load(
        &mut self,
        table: &Table,
        current: Option<&Table>,
    ) -> Result<(), FirewallError> {
        if let Some(updates) = current.and_then(|current| table.update_from(current)) {
            match self.commit_elements(Transaction::new(&updates)).await {
                Ok(()) => return Ok(()),
                Err(error) => {
                    tracing::debug!(%error, "can't update the firewall's table; replacing it")
                }
            }
        }
        commit(&table.replacement()).await
    }

    /// The same as [`generation`].
    pub fn generation(&mut self) -> io::Result<u32> {
        let socket = self.take_socket()?;
        let generation = presence::generation_at(&socket)?;
        self.socket = Some(socket);
        Ok(generation)
    }

    async fn commit_elements(&mut self, transaction: Transaction) -> io::Result<()> {
        let socket = self.take_socket()?;
        let commit = spawn_blocking(move || transaction.commit(&socket).map(|()| socket));
        self.socket = Some(commit.await??);
        OWN_TRANSACTIONS.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    /// The socket is put back only after a success, as it may otherwise have unread answers.
    fn take_socket(&mut self) -> io::Result<Socket> {
        self.socket.take().map_or_else(presence::connect, Ok)
    }
}

/// Removes this node's table, if it exists.
pub async fn remove() -> Result<(), FirewallError> {
    if matches!(table_exists(), Ok(false)) {
        return Ok(());
    }
    commit(table::DELETION).await
}

/// Runs a script of nft(8) as one transaction.
async fn commit(script: &str) -> Result<(), FirewallError> {
    run("nft", &["-f", "-"], script).await?;
    OWN_TRANSACTIONS.fetch_add(1, Ordering::Relaxed);
    Ok(())
}

/// A number that changes when another program changes a table of nftables.
pub fn foreign_generation() -> io::Result<u32> {
    Ok(generation()?.wrapping_sub(OWN_TRANSACTIONS.load(Ordering::Relaxed)))
}

/// All tables of nftables as JSON (libnftables-json(5)).
pub async fn ruleset() -> Result<String, FirewallError> {
    run("nft", &["--json", "list", "ruleset"], "").await
}

/// The rules of iptables-legacy, by family; none if the program is not installed or not in use.
pub async fn legacy_rules() -> Result<Vec<(&'static str, String)>, FirewallError> {
    let mut families = vec![];
    for (program, family) in [("iptables-legacy", "ip"), ("ip6tables-legacy", "ip6")] {
        // The program would create the table.
        let tables = fs::read_to_string(format!("/proc/thread-self/net/{family}_tables_names"));
        if !tables.is_ok_and(|tables| tables.lines().any(|table| table == "filter")) {
            continue;
        }
        match run(program, &["-S"], "").await {
            Ok(rules) => families.push((family, rules)),
            Err(FirewallError::Program { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(families)
}

/// The output of `-S` of each iptables program that is installed, with the program's name.
pub async fn iptables_rules() -> Result<Vec<(&'static str, String)>, FirewallError> {
    let mut outputs = vec![];
    for program in ["iptables", "ip6tables"] {
        match run(program, &["-w", "-S"], "").await {
            Ok(rules) => outputs.push((program, rules)),
            Err(FirewallError::Program { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(outputs)
}

/// Whether Docker has its rules for published ports in iptables or nftables. With `"iptables": false` it has none, but
/// its empty chains may be left from before. So if it has published a port, there must be a rule that forwards one.
pub async fn has_docker_rules(has_published_ports: bool) -> Result<bool, FirewallError> {
    let listings: [(_, &[&str]); 2] = [
        ("iptables", &["-w", "-t", "nat", "-S", "DOCKER"]),
        ("nft", &["list", "table", "ip", "docker-bridges"]),
    ];
    let mut result = Ok(false);
    for (program, arguments) in listings {
        match run(program, arguments, "").await {
            Ok(rules) if !has_published_ports || rules.to_lowercase().contains("dnat") => {
                return Ok(true);
            }
            Err(error) if !error.is_absence() => result = Err(error),
            Ok(_) | Err(_) => {}
        }
    }
    result
}

async fn run(
    program: &'static str,
    arguments: &[&str],
    input: &str,
) -> Result<String, FirewallError> {
    run_in(None, program, arguments, input).await
}

/// Runs a program in a network namespace, by default in that of the host.
async fn run_in(
    namespace: Option<&Namespace>,
    program: &'static str,
    arguments: &[&str],
    input: &str,
) -> Result<String, FirewallError> {
    let program_error = |error| FirewallError::Program { program, error };
    let mut command = Command::new(program);
    command
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true);
    let child = match namespace {
        Some(namespace) => namespace.run(|| command.spawn()),
        None => command.spawn(),
    };
    let mut child = child.map_err(program_error)?;
    if let Some(mut stdin) = child.stdin.take() {
        // If the program exits early, its error output says why.
        drop(stdin.write_all(input.as_bytes()).await);
    }
    let output = timeout(PROGRAM_TIMEOUT, child.wait_with_output()).await;
    let Ok(output) = output else {
        let message = format!("no response within {} s", PROGRAM_TIMEOUT.as_secs());
        return Err(FirewallError::Refused { program, message });
    };
    let output = output.map_err(program_error)?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy_owned(output.stdout));
    }
    let message = String::from_utf8_lossy(&output.stderr).trim().to_owned();
    Err(FirewallError::Refused { program, message })
}

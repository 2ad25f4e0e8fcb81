//! The exit status of a command that has not reached all containers, as their node is dead.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use fizz_client::{Notice, Notifier};

use crate::{
    args::Command,
    error::{CliError, EXIT_INCOMPLETE},
    output::Output,
};

/// Whether a command is done only once it has reached each container. Others wait for a replacement on another node instead.
pub(super) fn acts_on_existing_containers(command: &Command) -> bool {
    matches!(
        command,
        Command::Down(_)
            | Command::Rm(_)
            | Command::Stop(_)
            | Command::Kill(_)
            | Command::Pause(_)
            | Command::Unpause(_)
    )
}

/// Remembers whether the client has reported a container that it has not reached.
#[derive(Debug, Default)]
pub(super) struct MissedNodes(Arc<AtomicBool>);

impl MissedNodes {
    /// A notifier that also prints all notices.
    pub(super) fn notifier(&self, output: Output) -> Notifier {
        let has_missed = Arc::clone(&self.0);
        Notifier::new(move |notice| {
            has_missed.fetch_or(matches!(notice, Notice::Unreached(_)), Ordering::Relaxed);
            output.notice(notice);
        })
    }

    /// The result of a command that has done the rest of its work. The warnings have said what is missing.
    pub(super) fn into_result(self) -> Result<(), CliError> {
        if self.0.load(Ordering::Relaxed) { Err(CliError::Exit(EXIT_INCOMPLETE)) } else { Ok(()) }
    }
}

//! The reason for a container's state, and the text that its record stores for it.
//!
//! Users see this text, and nodes of all releases decide by it. So the wording here never changes.

use std::fmt;

pub(super) const MACHINE_WENT_DOWN: &str = "its machine went down";
pub(super) const RUNTIME_WENT_DOWN: &str = "the container runtime went down";
pub(super) const STOPPED_OUTSIDE: &str = "it was stopped outside Fizz";
pub(super) const DISK_WAS_FULL: &str = "its node's disk was full";
const PAUSED: &str = "paused";

/// What follows the reason for the end of the last run. The text of an outage has another subject than the container.
const RESTARTED: &str = ", and was restarted";
const RESTARTED_AFTER_OUTAGE: &str = ", so the container was restarted";

/// What keeps a node from knowing the state of its containers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outage {
    /// The machine was restarted, so no container runs.
    Machine,
    /// The runtime did not answer. Its containers may have ended with it.
    Runtime,
}

impl Outage {
    fn parse(text: &str) -> Option<Self> {
        [Self::Machine, Self::Runtime].into_iter().find(|outage| outage.text() == text)
    }

    fn text(self) -> &'static str {
        match self {
            Self::Machine => MACHINE_WENT_DOWN,
            Self::Runtime => RUNTIME_WENT_DOWN,
        }
    }
}

/// The reason for a container's state. [`Self::parse`] reads the stored text, and `Display` writes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ContainerReason<'a> {
    /// Its processes are frozen.
    Paused,
    /// Another tool has stopped it, as with `docker stop`.
    StoppedOutside,
    /// The kernel has killed it for lack of memory.
    OutOfMemory,
    /// It could not be created or started for lack of space.
    DiskFull {
        /// The error of the program that has failed to write.
        error: Option<&'a str>,
    },
    /// It has ended because its machine or its runtime went down.
    Interrupted(Outage),
    /// Its restart policy has restarted it after an outage.
    RestartedAfterOutage(Outage),
    /// Its restart policy has restarted it after any other end.
    Restarted {
        /// Why its last run has ended.
        last_end: &'a str,
    },
    /// A reason that is only shown.
    Other(&'a str),
}

impl<'a> ContainerReason<'a> {
    /// The text of [`Self::OutOfMemory`].
    pub const OUT_OF_MEMORY: &'static str = "killed: out of memory";

    /// The reason that a stored text stands for.
    #[must_use]
    pub fn parse(text: &'a str) -> Self {
        // Release 0.4 has the first ending after an outage, too.
        let endings = [RESTARTED, RESTARTED_AFTER_OUTAGE];
        if let Some(last_end) = endings.iter().find_map(|ending| text.strip_suffix(ending)) {
            return Self::restarted_after(last_end);
        }
        if let Some(error) = text.strip_prefix(DISK_WAS_FULL).and_then(|it| it.strip_prefix(": ")) {
            return Self::DiskFull { error: Some(error) };
        }
        match text {
            PAUSED => Self::Paused,
            STOPPED_OUTSIDE => Self::StoppedOutside,
            Self::OUT_OF_MEMORY => Self::OutOfMemory,
            DISK_WAS_FULL => Self::DiskFull { error: None },
            _ => Outage::parse(text).map_or(Self::Other(text), Self::Interrupted),
        }
    }

    /// The reason of a container that its restart policy restarts. `last_end` is the stored reason for its end.
    #[must_use]
    pub fn restarted_after(last_end: &'a str) -> Self {
        Outage::parse(last_end).map_or(Self::Restarted { last_end }, Self::RestartedAfterOutage)
    }

    /// The outage that has ended the container's last run, whether or not it was restarted since.
    #[must_use]
    pub fn outage(self) -> Option<Outage> {
        match self {
            Self::Interrupted(outage) | Self::RestartedAfterOutage(outage) => Some(outage),
            Self::Paused
            | Self::StoppedOutside
            | Self::OutOfMemory
            | Self::DiskFull { .. }
            | Self::Restarted { .. }
            | Self::Other(_) => None,
        }
    }

    /// Whether it tells why the container was restarted.
    #[must_use]
    pub fn is_restart(self) -> bool {
        matches!(self, Self::Restarted { .. } | Self::RestartedAfterOutage(_))
    }
}

impl fmt::Display for ContainerReason<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Paused => f.write_str(PAUSED),
            Self::StoppedOutside => f.write_str(STOPPED_OUTSIDE),
            Self::OutOfMemory => f.write_str(Self::OUT_OF_MEMORY),
            Self::DiskFull { error: None } => f.write_str(DISK_WAS_FULL),
            Self::DiskFull { error: Some(error) } => write!(f, "{DISK_WAS_FULL}: {error}"),
            Self::Interrupted(outage) => f.write_str(outage.text()),
            Self::RestartedAfterOutage(outage) => {
                write!(f, "{}{RESTARTED_AFTER_OUTAGE}", outage.text())
            }
            Self::Restarted { last_end } => write!(f, "{last_end}{RESTARTED}"),
            Self::Other(text) => f.write_str(text),
        }
    }
}

#[cfg(test)]
mod tests {
    use fizz_model::{ContainerId, ContainerState, NodeId, ServiceKey, TemplateHash, WallTime};

    use super::{ContainerReason as Reason, *};
    use crate::state::ContainerRecord;

    /// Each kind of reason, with the text that release 0.6 stores for it.
    const STORED: [(Reason<'static>, &str); 13] = [
        (Reason::Paused, "paused"),
        (Reason::StoppedOutside, "it was stopped outside Fizz"),
        (Reason::OutOfMemory, "killed: out of memory"),
        (Reason::DiskFull { error: None }, "its node's disk was full"),
        (
            Reason::DiskFull { error: Some("mkdir: ENOSPC") },
            "its node's disk was full: mkdir: ENOSPC",
        ),
        (Reason::Interrupted(Outage::Machine), "its machine went down"),
        (Reason::Interrupted(Outage::Runtime), "the container runtime went down"),
        (
            Reason::RestartedAfterOutage(Outage::Machine),
            "its machine went down, so the container was restarted",
        ),
        (
            Reason::RestartedAfterOutage(Outage::Runtime),
            "the container runtime went down, so the container was restarted",
        ),
        (
            Reason::Restarted { last_end: "killed: out of memory" },
            "killed: out of memory, and was restarted",
        ),
        (
            Reason::Restarted { last_end: "its node's disk was full: ENOSPC" },
            "its node's disk was full: ENOSPC, and was restarted",
        ),
        (Reason::Other("exited with status 1"), "exited with status 1"),
        (Reason::Other("the container runtime is down: EOF"), "the container runtime is down: EOF"),
    ];

    fn record(state: ContainerState, reason: &str) -> ContainerRecord {
        let service =
            ServiceKey { project: "shop".parse().unwrap(), service: "db".parse().unwrap() };
        let pending = ContainerRecord::pending(
            ContainerId(1),
            NodeId(1),
            service,
            TemplateHash(1),
            WallTime(1),
        );
        ContainerRecord { state, reason: Some(reason.into()), stopped_on_request: true, ..pending }
    }

    #[test]
    fn each_reason_prints_and_parses_as_the_released_text() {
        for (reason, text) in STORED {
            assert_eq!(reason.to_string(), text);
            assert_eq!(Reason::parse(text), reason);
        }
    }

    #[test]
    fn released_texts_lead_to_the_decisions_of_their_release() {
        let texts = STORED.map(|(_, text)| text);
        for text in texts.into_iter().chain(["its machine went down, and was restarted"]) {
            let reason = Reason::parse(text);
            // Only a container that starts or runs has the reason of a restart.
            let is_restart = text.ends_with(" was restarted");
            let state = if is_restart { ContainerState::Pending } else { ContainerState::Failed };
            let container = record(state, text);
            let is_reboot = text.starts_with("its machine went down");
            let is_interrupted = is_reboot || text.starts_with("the container runtime went down");
            let lacked_space = !is_restart && text.starts_with("its node's disk was full");
            assert_eq!(reason.is_restart(), is_restart, "{text}");
            assert_eq!(reason.outage() == Some(Outage::Machine), is_reboot, "{text}");
            assert_eq!(container.was_interrupted(), is_interrupted, "{text}");
            assert_eq!(container.lacked_space(), lacked_space, "{text}");
            assert_eq!(container.was_stopped_outside(), text == "it was stopped outside Fizz");
            assert_eq!(record(ContainerState::Healthy, text).is_paused(), text == "paused");
        }
    }
}

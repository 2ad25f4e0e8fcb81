//! The lifecycles of containers and nodes: a state enum and a transition function for each.

use std::fmt;

/// The lifecycle state of a container.
///
/// A run ends with `stopped` or `failed`. If the container is restarted, its next run starts with `pending`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ContainerState {
    /// It is recorded and was not started yet.
    Pending,
    /// It runs. It has no health check, or no result of one yet.
    Running,
    /// Its health check passes.
    Healthy,
    /// Its health check fails.
    Unhealthy,
    /// It was stopped on request, or it exited with status 0.
    Stopped,
    /// It exited with another status, could not be started, or stayed unhealthy.
    Failed,
}

/// An event that changes the state of a container.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ContainerEvent {
    /// The runtime started its process.
    Started,
    /// Its health check passed.
    HealthCheckPassed,
    /// Its health check failed `retries` times in a row.
    BecameUnhealthy,
    /// Its health check failed so often that it must be replaced.
    LivenessFailed,
    /// It has no health check any more.
    HealthCheckRemoved,
    /// Its process exited after a request to stop it, or with status 0.
    Stopped,
    /// Its process exited with another status, or could not be started.
    Failed,
}

/// The membership state of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NodeState {
    /// It is about to join its cluster.
    Joining,
    /// It answers the probes of the failure detector (SWIM).
    Alive,
    /// It is suspected to have failed, as probes had no answer.
    Unreachable,
    /// Its failure is confirmed.
    Dead,
    /// It has left the cluster, or was removed from it.
    Left,
    /// It could not join.
    JoinFailed,
}

/// An event that changes the membership state of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NodeEvent {
    /// The cluster admitted it.
    Joined,
    /// The cluster did not admit it.
    JoinRejected,
    /// Probes had no answer.
    Suspected,
    /// It has refuted the suspicion: it has told the others that it is alive.
    Refuted,
    /// The suspicion has expired without a refutation.
    Confirmed,
    /// It has announced that it leaves.
    Left,
}

/// An event that is not possible in a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InvalidTransition<S, E> {
    /// The state when the event occurred.
    pub state: S,
    /// The event that is not possible in that state.
    pub event: E,
}

impl ContainerState {
    /// The state after an event.
    pub fn next(
        self,
        event: ContainerEvent,
    ) -> Result<Self, InvalidTransition<Self, ContainerEvent>> {
        use ContainerEvent as E;
        match (self, event) {
            (Self::Pending, E::Started) => Ok(Self::Running),
            (Self::Pending, E::Failed) => Ok(Self::Failed),
            (Self::Running | Self::Healthy | Self::Unhealthy, E::HealthCheckPassed) => {
                Ok(Self::Healthy)
            }
            (Self::Running | Self::Healthy | Self::Unhealthy, E::BecameUnhealthy) => {
                Ok(Self::Unhealthy)
            }
            (Self::Unhealthy, E::LivenessFailed) => Ok(Self::Failed),
            (Self::Running | Self::Healthy | Self::Unhealthy, E::HealthCheckRemoved) => {
                Ok(Self::Running)
            }
            (Self::Running | Self::Healthy | Self::Unhealthy, E::Stopped) => Ok(Self::Stopped),
            (Self::Running | Self::Unhealthy, E::Failed) => Ok(Self::Failed),
            (state, event) => Err(InvalidTransition { state, event }),
        }
    }

    /// Whether its process runs.
    #[must_use]
    pub fn is_up(self) -> bool {
        matches!(self, Self::Running | Self::Healthy | Self::Unhealthy)
    }

    /// Whether its process has ended, or could not start.
    #[must_use]
    pub fn has_ended(self) -> bool {
        matches!(self, Self::Stopped | Self::Failed)
    }
}

impl NodeState {
    /// The state after an event.
    pub fn next(self, event: NodeEvent) -> Result<Self, InvalidTransition<Self, NodeEvent>> {
        use NodeEvent as E;
        match (self, event) {
            (Self::Joining, E::Joined) => Ok(Self::Alive),
            (Self::Joining, E::JoinRejected) => Ok(Self::JoinFailed),
            (Self::Alive, E::Suspected) => Ok(Self::Unreachable),
            (Self::Unreachable, E::Refuted) => Ok(Self::Alive),
            (Self::Unreachable, E::Confirmed) => Ok(Self::Dead),
            (Self::Alive, E::Left) => Ok(Self::Left),
            (state, event) => Err(InvalidTransition { state, event }),
        }
    }
}

impl fmt::Display for ContainerState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Pending => "pending",
            Self::Running => "running",
            Self::Healthy => "healthy",
            Self::Unhealthy => "unhealthy",
            Self::Stopped => "stopped",
            Self::Failed => "failed",
        })
    }
}

impl fmt::Display for NodeState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Joining => "joining",
            Self::Alive => "alive",
            Self::Unreachable => "suspicious",
            Self::Dead => "dead",
            Self::Left => "left",
            Self::JoinFailed => "failed",
        })
    }
}

impl<S: fmt::Debug, E: fmt::Debug> fmt::Display for InvalidTransition<S, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} cannot happen in state {:?}", self.event, self.state)
    }
}

impl<S: fmt::Debug, E: fmt::Debug> std::error::Error for InvalidTransition<S, E> {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_listed_container_transitions_are_valid() {
        use {ContainerEvent as E, ContainerState as S};
        let states = [S::Pending, S::Running, S::Healthy, S::Unhealthy, S::Stopped, S::Failed];
        let events = [
            E::Started,
            E::HealthCheckPassed,
            E::BecameUnhealthy,
            E::LivenessFailed,
            E::HealthCheckRemoved,
            E::Stopped,
            E::Failed,
        ];
        let transitions = [
            (S::Pending, E::Started, S::Running),
            (S::Pending, E::Failed, S::Failed),
            (S::Running, E::HealthCheckPassed, S::Healthy),
            (S::Running, E::BecameUnhealthy, S::Unhealthy),
            (S::Running, E::HealthCheckRemoved, S::Running),
            (S::Running, E::Stopped, S::Stopped),
            (S::Running, E::Failed, S::Failed),
            (S::Healthy, E::HealthCheckPassed, S::Healthy),
            (S::Healthy, E::BecameUnhealthy, S::Unhealthy),
            (S::Healthy, E::HealthCheckRemoved, S::Running),
            (S::Healthy, E::Stopped, S::Stopped),
            (S::Unhealthy, E::HealthCheckPassed, S::Healthy),
            (S::Unhealthy, E::BecameUnhealthy, S::Unhealthy),
            (S::Unhealthy, E::LivenessFailed, S::Failed),
            (S::Unhealthy, E::HealthCheckRemoved, S::Running),
            (S::Unhealthy, E::Stopped, S::Stopped),
            (S::Unhealthy, E::Failed, S::Failed),
        ];
        for state in states {
            for event in events {
                let expected = transitions
                    .iter()
                    .find(|row| row.0 == state && row.1 == event)
                    .map(|row| row.2);
                assert_eq!(state.next(event).ok(), expected, "{state} on {event:?}");
            }
        }
    }

    #[test]
    fn only_the_listed_node_transitions_are_valid() {
        use {NodeEvent as E, NodeState as S};
        let states = [S::Joining, S::Alive, S::Unreachable, S::Dead, S::Left, S::JoinFailed];
        let events = [E::Joined, E::JoinRejected, E::Suspected, E::Refuted, E::Confirmed, E::Left];
        let transitions = [
            (S::Joining, E::Joined, S::Alive),
            (S::Joining, E::JoinRejected, S::JoinFailed),
            (S::Alive, E::Suspected, S::Unreachable),
            (S::Unreachable, E::Refuted, S::Alive),
            (S::Unreachable, E::Confirmed, S::Dead),
            (S::Alive, E::Left, S::Left),
        ];
        for state in states {
            for event in events {
                let expected = transitions
                    .iter()
                    .find(|row| row.0 == state && row.1 == event)
                    .map(|row| row.2);
                assert_eq!(state.next(event).ok(), expected, "{state} on {event:?}");
            }
        }
    }
}

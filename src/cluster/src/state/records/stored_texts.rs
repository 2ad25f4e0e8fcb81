//! The texts in the records of nodes and services that nodes decide by, each with its parser and its printer.
//!
//! Users see these texts, and nodes of all releases compare them. So the wording here never changes.

/// What a node advertises about its container runtime, in [`NodeRecord::runtime`](super::NodeRecord::runtime).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AdvertisedRuntime<'a> {
    /// The runtime answers, and has this name and version.
    Named(&'a str),
    /// The node is configured to run no containers.
    Disabled,
    /// The runtime has not answered for a long time.
    Unavailable,
}

impl<'a> AdvertisedRuntime<'a> {
    /// What a stored text stands for.
    #[must_use]
    pub fn parse(text: &'a str) -> Self {
        let mut fixed = [Self::Disabled, Self::Unavailable].into_iter();
        fixed.find(|runtime| runtime.text() == text).unwrap_or(Self::Named(text))
    }

    /// The text to store.
    #[must_use]
    pub const fn text(self) -> &'a str {
        match self {
            Self::Named(name) => name,
            Self::Disabled => "none",
            Self::Unavailable => "none (it is away)",
        }
    }
}

/// Why a node's firewall forwards its published ports, in
/// [`MeshRecord::ingress_degraded`](super::MeshRecord::ingress_degraded).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FirewallReason<'a> {
    /// The user has chosen the firewall.
    Setting,
    /// The eBPF programs can't be loaded, because of this error.
    Error(&'a str),
}

impl<'a> FirewallReason<'a> {
    /// What a stored text stands for.
    #[must_use]
    pub fn parse(text: &'a str) -> Self {
        if text == Self::Setting.text() { Self::Setting } else { Self::Error(text) }
    }

    /// The text to store.
    #[must_use]
    pub const fn text(self) -> &'a str {
        match self {
            Self::Setting => "`network.ingress` is `firewall`",
            Self::Error(error) => error,
        }
    }
}

/// Why the rollout of a template has not completed, in [`Rollout::last_failure`](super::Rollout::last_failure).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RolloutFailure<'a> {
    /// A user has aborted it.
    Aborted,
    /// It has failed for this reason.
    Failed(&'a str),
}

impl<'a> RolloutFailure<'a> {
    /// What a stored text stands for.
    #[must_use]
    pub fn parse(text: &'a str) -> Self {
        if text == Self::Aborted.text() { Self::Aborted } else { Self::Failed(text) }
    }

    /// The text to store.
    #[must_use]
    pub const fn text(self) -> &'a str {
        match self {
            Self::Aborted => "it was aborted",
            Self::Failed(reason) => reason,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runtimes_have_their_released_texts() {
        for (runtime, text) in [
            (AdvertisedRuntime::Named("docker 29.0"), "docker 29.0"),
            (AdvertisedRuntime::Disabled, "none"),
            (AdvertisedRuntime::Unavailable, "none (it is away)"),
        ] {
            assert_eq!((runtime.text(), AdvertisedRuntime::parse(text)), (text, runtime));
        }
    }

    #[test]
    fn reasons_for_the_firewall_have_their_released_texts() {
        for (reason, text) in [
            (FirewallReason::Setting, "`network.ingress` is `firewall`"),
            (FirewallReason::Error("EPERM"), "EPERM"),
        ] {
            assert_eq!((reason.text(), FirewallReason::parse(text)), (text, reason));
        }
    }

    #[test]
    fn failures_of_rollouts_have_their_released_texts() {
        for (failure, text) in [
            (RolloutFailure::Aborted, "it was aborted"),
            (RolloutFailure::Failed("web-1: it was aborted"), "web-1: it was aborted"),
        ] {
            assert_eq!((failure.text(), RolloutFailure::parse(text)), (text, failure));
        }
    }
}

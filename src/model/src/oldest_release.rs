//! The oldest release of Fizz that this one works with, as a member of its cluster, as its client or as its daemon.

/// The major and the minor version of that release.
const OLDEST: (u32, u32) = (0, 7);

/// An error: a node or a client runs a release that this one does not work with.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}; {}", self.cause(), self.way_to_upgrade())]
pub struct ReleaseTooOld {
    /// What runs the release.
    pub program: OldProgram,
    /// The release: `0.6.0`.
    pub release: String,
}

/// What runs an old release.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OldProgram {
    /// The node with this name or address.
    Node(String),
    /// The daemon that has started this binary for the trial of an upgrade.
    Predecessor,
    /// The sender of a request.
    Client,
}

impl ReleaseTooOld {
    /// Fails if a release is too old. For a program whose encoding version is known, that decides instead.
    pub fn check(program: OldProgram, release: &str) -> Result<(), Self> {
        let mut numbers = release.split('.').map(str::parse::<u32>);
        match (numbers.next(), numbers.next()) {
            (Some(Ok(major)), Some(Ok(minor))) if (major, minor) < OLDEST => {
                Err(Self { program, release: release.to_owned() })
            }
            _ => Ok(()),
        }
    }

    /// What is wrong.
    #[must_use]
    pub fn cause(&self) -> String {
        let (major, minor) = OLDEST;
        let program = match &self.program {
            OldProgram::Node(name) => format!("node `{name}`"),
            OldProgram::Predecessor => "this node".to_owned(),
            OldProgram::Client => "this client".to_owned(),
        };
        format!(
            "{program} runs Fizz {}, and Fizz {} works only with {major}.{minor} or newer",
            self.release,
            env!("CARGO_PKG_VERSION")
        )
    }

    /// What the user must do.
    #[must_use]
    pub fn way_to_upgrade(&self) -> String {
        let (major, minor) = OLDEST;
        match self.program {
            OldProgram::Node(_) | OldProgram::Predecessor => format!(
                "install the current package on that machine, or if its whole cluster is that old, first upgrade the \
                 cluster to {major}.{minor} with `fizz cluster upgrade --file BINARY`"
            ),
            OldProgram::Client => {
                "install the current release of `fizz` on this machine".to_owned()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_releases_before_the_oldest_one_are_refused() {
        let is_refused = |release| ReleaseTooOld::check(OldProgram::Client, release).is_err();
        assert!(["0.1.0", "0.6.12", "0.6.0-rc.1"].into_iter().all(is_refused));
        assert!(!["0.7.0", "0.10.0", "1.0.0", "", "next"].into_iter().any(is_refused));
    }
}

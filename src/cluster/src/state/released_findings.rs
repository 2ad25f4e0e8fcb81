//! The form in which the library has released findings about data.
//!
//! It is here and not in `compat`, because a released method of [`DataRecord`](super::DataRecord) names it.

use fizz_model::WallTime;

use super::records::{self as inner, DataIdentity};

/// The time of emptying of something that no container can have emptied.
const NEVER_EMPTIED: WallTime = WallTime(u64::MAX);

/// What a node finds when it looks at a volume or path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DataFinding {
    /// Nothing has the name.
    Missing,
    /// It has no content.
    Empty {
        /// What it is.
        identity: DataIdentity,
        /// When its last entry was removed, or the greatest time if it is known to have never had one.
        since: WallTime,
    },
    /// It has content, or the node cannot look into it.
    Filled(DataIdentity),
}

impl From<DataFinding> for inner::DataFinding {
    fn from(finding: DataFinding) -> Self {
        match finding {
            DataFinding::Missing => Self::Missing,
            DataFinding::Empty { identity, since } => {
                Self::Empty { identity, emptied_at: (since != NEVER_EMPTIED).then_some(since) }
            }
            DataFinding::Filled(identity) => Self::Filled(identity),
        }
    }
}

impl inner::DataFinding {
    /// The same finding in its released form.
    #[must_use]
    pub fn into_released(self) -> DataFinding {
        match self {
            Self::Missing => DataFinding::Missing,
            Self::Empty { identity, emptied_at } => {
                DataFinding::Empty { identity, since: emptied_at.unwrap_or(NEVER_EMPTIED) }
            }
            Self::Filled(identity) => DataFinding::Filled(identity),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_greatest_time_stands_for_never_emptied() {
        let identity = || DataIdentity::MountPoint("/".to_owned());
        for (emptied_at, since) in [(None, u64::MAX), (Some(WallTime(7)), 7)] {
            let finding = inner::DataFinding::Empty { identity: identity(), emptied_at };
            let released = DataFinding::Empty { identity: identity(), since: WallTime(since) };
            assert_eq!(finding.clone().into_released(), released);
            assert_eq!(inner::DataFinding::from(released), finding);
        }
    }
}

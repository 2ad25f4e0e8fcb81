//! The records of users' requests that concern single replicas of a service.

use std::collections::{BTreeMap, BTreeSet};

use fizz_model::{ContainerId, Millis, Slot};
use serde::{Deserialize, Serialize};

use super::{
    container::ContainerRecord,
    turn::{Disruption, MemberEncoding, MemberId},
};
use crate::state::{codec_error::CodecError, lists::List};

/// One run of a container: its id and its number of restarts. A request for a run ends with that run, so no node has to
/// record that it is done.
pub type ContainerRun = (ContainerId, u32);

/// What users have asked of single replicas of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaRequests {
    /// The runs to restart, each with whether it waits for the other replicas (`fizz restart --rolling`).
    pub restarts: BTreeMap<ContainerRun, bool>,
    /// The replicas that stay stopped while the service runs.
    pub stopped: BTreeSet<Slot>,
    /// The stop grace period of the last of these requests.
    pub grace: Option<Millis>,
    /// The last `--force`.
    pub forced: Option<Forced>,
}

/// A user's permission to take members of a group away although others are missing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Forced {
    /// The version of the deployment. The next one ends the permission.
    pub version: u64,
    /// The runs that were about to be taken away, with the causes.
    pub runs: BTreeMap<ContainerRun, Disruption>,
    /// The members that these do not wait for.
    pub excused: BTreeSet<MemberId>,
}

impl ContainerRecord {
    /// Its current or last run.
    #[must_use]
    #[doc(hidden)]
    pub fn run(&self) -> ContainerRun {
        (self.id, self.restart_count)
    }
}

/// The encoding on disk and between nodes. The order and the types of its fields and variants never change.
#[derive(Serialize, Deserialize)]
pub(in crate::state) struct ReplicaRequestsEncoding {
    restarts: List<(u128, u32, bool)>,
    stopped: List<u32>,
    grace: Option<u64>,
    forced: Option<ForcedEncoding>,
}

#[derive(Serialize, Deserialize)]
struct ForcedEncoding {
    version: u64,
    runs: List<(u128, u32, u8)>,
    excused: List<MemberEncoding>,
}

impl From<&ReplicaRequests> for ReplicaRequestsEncoding {
    fn from(requests: &ReplicaRequests) -> Self {
        let restarts = requests.restarts.iter();
        let restarts = restarts.map(|((id, count), is_rolling)| (id.0, *count, *is_rolling));
        let forced = requests.forced.as_ref().map(|forced| {
            let runs =
                forced.runs.iter().map(|((id, count), cause)| (id.0, *count, cause.encode()));
            ForcedEncoding {
                version: forced.version,
                runs: List(runs.collect()),
                excused: List(forced.excused.iter().map(Into::into).collect()),
            }
        });
        Self {
            restarts: List(restarts.collect()),
            stopped: List(requests.stopped.iter().map(|slot| slot.0).collect()),
            grace: requests.grace.map(|grace| grace.0),
            forced,
        }
    }
}

impl ReplicaRequestsEncoding {
    pub(in crate::state) fn into_record(self) -> Result<ReplicaRequests, CodecError> {
        let restarts = self.restarts.0.into_iter();
        let restarts =
            restarts.map(|(id, count, is_rolling)| ((ContainerId(id), count), is_rolling));
        Ok(ReplicaRequests {
            restarts: restarts.collect(),
            stopped: self.stopped.0.into_iter().map(Slot).collect(),
            grace: self.grace.map(Millis),
            forced: self.forced.map(ForcedEncoding::into_forced).transpose()?,
        })
    }
}

impl ForcedEncoding {
    fn into_forced(self) -> Result<Forced, CodecError> {
        let runs = self.runs.0.into_iter();
        let runs = runs
            .map(|(id, count, cause)| Ok(((ContainerId(id), count), Disruption::decode(cause)?)));
        let excused = self.excused.0.into_iter().map(MemberEncoding::into_id);
        Ok(Forced {
            version: self.version,
            runs: runs.collect::<Result<_, CodecError>>()?,
            excused: excused.collect::<Result<_, _>>()?,
        })
    }
}

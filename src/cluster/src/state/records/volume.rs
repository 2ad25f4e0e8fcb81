//! The records of data that can move between nodes: volumes, and the host paths of bind mounts (*data paths*).
//!
//! The *owner* is the node that has the data. A move copies the data in *passes*, like repeated runs of rsync. The new
//! owner then *installs* the copy: it renames it into the place of the data.

use std::{collections::BTreeMap, sync::Arc};

use fizz_model::{NodeId, ServiceKey, WallTime};
use serde::{Deserialize, Serialize};

use crate::state::{codec_error::CodecError, lists::List};

/// The owner of a volume or a data path that was moved or has standby copies. Its key is the name under which nodes
/// advertise the data. Only the owner writes it, except for the write that begins a new [`Term`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumeRecord {
    /// The only node whose copy counts.
    pub owner: NodeId,
    /// Decides between concurrent writes.
    pub term: Term,
    /// Grows with each write of the record.
    pub revision: u64,
    /// When the data got this owner.
    pub since: WallTime,
    /// The owner before that.
    pub previous_owner: Option<NodeId>,
    /// The volumes and paths that change their owner together, this one included, sorted.
    pub group: Vec<String>,
    /// Whether it has files of its own. A path below another path of the group has none, nor has a volume that only
    /// names a path or a tmpfs.
    pub has_files: bool,
    /// The time of the copy that the owner must install before any container may use the data.
    pub copy_to_install: Option<WallTime>,
    /// The last requested move.
    pub last_move: Option<VolumeMove>,
    /// The nodes that keep standby copies, each with the time of its last complete one.
    pub standby: BTreeMap<NodeId, Option<WallTime>>,
    /// Why the last attempt to make or install a standby copy has failed, if it has.
    pub standby_copy_failure: Option<Arc<str>>,
    /// The time of the standby copy from which the owner has the data, if it has it from one.
    pub failover_copy_time: Option<WallTime>,
}

/// A period in which each write of a record follows from the one before. A failover begins a new one. Of concurrent
/// writes, the one with the greater term wins, as in Raft.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Term {
    /// The number of terms before it.
    pub number: u64,
    /// When it began.
    pub began: WallTime,
}

/// A move of data to another node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumeMove {
    /// The node that had the data.
    pub from: NodeId,
    /// The node that gets it.
    pub to: NodeId,
    /// When it was requested. It identifies the move.
    pub started: WallTime,
    /// When the services began to stop.
    pub stopped: Option<WallTime>,
    /// The phase that it has reached.
    pub phase: MovePhase,
    /// The progress of the current or the last pass.
    pub progress: CopyProgress,
    /// The services that move with the data.
    pub services: Vec<ServiceKey>,
}

/// The phase of a move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MovePhase {
    /// The data is copied while the services run.
    Precopy,
    /// The services stop, and the rest is copied.
    LastPass,
    /// The new owner puts the copy into its place.
    Installing,
    /// The new owner has the data.
    Done,
    /// The data stays with its old owner, for this reason.
    Failed(Arc<str>),
}

/// The progress of a pass over the data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CopyProgress {
    /// The number of the pass, from 1.
    pub pass: u32,
    /// The bytes that the pass has sent.
    pub sent_bytes: u64,
    /// The size of all files before the first pass.
    pub total_bytes: u64,
}

impl VolumeRecord {
    /// The first record of data that a node has.
    #[must_use]
    pub fn new(owner: NodeId, now: WallTime) -> Self {
        Self {
            owner,
            term: Term { number: 0, began: now },
            revision: 0,
            since: now,
            previous_owner: None,
            group: vec![],
            has_files: true,
            copy_to_install: None,
            last_move: None,
            standby: BTreeMap::new(),
            standby_copy_failure: None,
            failover_copy_time: None,
        }
    }

    /// The move whose data the owner still copies, if there is one.
    #[must_use]
    pub fn outgoing_move(&self) -> Option<&VolumeMove> {
        self.last_move.as_ref().filter(|last_move| match last_move.phase {
            MovePhase::Precopy | MovePhase::LastPass => true,
            MovePhase::Installing | MovePhase::Done | MovePhase::Failed(_) => false,
        })
    }

    /// Whether no move and no installation is in progress.
    #[must_use]
    pub fn has_stable_owner(&self) -> bool {
        self.outgoing_move().is_none() && self.copy_to_install.is_none()
    }

    /// Whether containers on a node may use the data now.
    #[must_use]
    pub fn is_usable_on(&self, node: NodeId) -> bool {
        let is_in_last_pass =
            self.outgoing_move().is_some_and(|moving| moving.phase == MovePhase::LastPass);
        self.owner == node && self.copy_to_install.is_none() && !is_in_last_pass
    }

    /// Whether the owner sends copies to a node.
    #[must_use]
    pub fn is_copied_to(&self, node: NodeId) -> bool {
        self.standby.contains_key(&node)
            || self.outgoing_move().is_some_and(|moving| moving.to == node)
    }

    /// Gives the data to a node, which must first install its copy of this time, if there is one.
    pub fn hand_over(&mut self, to: NodeId, copy: Option<WallTime>, now: WallTime) {
        self.previous_owner = Some(self.owner);
        self.owner = to;
        self.since = now;
        self.copy_to_install = copy;
        self.failover_copy_time = None;
        self.standby.remove(&to);
    }
}

/// The encoding on disk and between nodes. The order and the types of its fields and variants never change.
#[derive(Serialize, Deserialize)]
pub(in crate::state) struct VolumeEncoding {
    owner: u128,
    term: (u64, u64),
    revision: u64,
    since: u64,
    previous_owner: Option<u128>,
    group: List<String>,
    has_files: bool,
    copy_to_install: Option<u64>,
    last_move: Option<MoveEncoding>,
    standby: List<(u128, Option<u64>)>,
    standby_copy_failure: Option<String>,
    failover_copy_time: Option<u64>,
}

#[derive(Serialize, Deserialize)]
struct MoveEncoding {
    from: u128,
    to: u128,
    started: u64,
    stopped: Option<u64>,
    phase: PhaseEncoding,
    progress: (u32, u64, u64),
    services: List<(String, String)>,
}

#[derive(Serialize, Deserialize)]
enum PhaseEncoding {
    Precopy,
    LastPass,
    Installing,
    Done,
    Failed(String),
}

impl From<&VolumeRecord> for VolumeEncoding {
    fn from(volume: &VolumeRecord) -> Self {
        let standby = volume.standby.iter().map(|(node, copy)| (node.0, copy.map(|time| time.0)));
        Self {
            owner: volume.owner.0,
            term: (volume.term.number, volume.term.began.0),
            revision: volume.revision,
            since: volume.since.0,
            previous_owner: volume.previous_owner.map(|node| node.0),
            group: List(volume.group.clone()),
            has_files: volume.has_files,
            copy_to_install: volume.copy_to_install.map(|time| time.0),
            last_move: volume.last_move.as_ref().map(encode_move),
            standby: List(standby.collect()),
            standby_copy_failure: volume.standby_copy_failure.as_ref().map(ToString::to_string),
            failover_copy_time: volume.failover_copy_time.map(|time| time.0),
        }
    }
}

fn encode_move(volume_move: &VolumeMove) -> MoveEncoding {
    let CopyProgress { pass, sent_bytes, total_bytes } = volume_move.progress;
    let service = |key: &ServiceKey| (key.project.to_string(), key.service.to_string());
    MoveEncoding {
        from: volume_move.from.0,
        to: volume_move.to.0,
        started: volume_move.started.0,
        stopped: volume_move.stopped.map(|time| time.0),
        phase: match &volume_move.phase {
            MovePhase::Precopy => PhaseEncoding::Precopy,
            MovePhase::LastPass => PhaseEncoding::LastPass,
            MovePhase::Installing => PhaseEncoding::Installing,
            MovePhase::Done => PhaseEncoding::Done,
            MovePhase::Failed(reason) => PhaseEncoding::Failed(reason.to_string()),
        },
        progress: (pass, sent_bytes, total_bytes),
        services: List(volume_move.services.iter().map(service).collect()),
    }
}

fn decode_move(encoding: MoveEncoding) -> Result<VolumeMove, CodecError> {
    let (pass, sent_bytes, total_bytes) = encoding.progress;
    let service = |(project, service): (String, String)| {
        Ok(ServiceKey { project: project.parse()?, service: service.parse()? })
    };
    Ok(VolumeMove {
        from: NodeId(encoding.from),
        to: NodeId(encoding.to),
        started: WallTime(encoding.started),
        stopped: encoding.stopped.map(WallTime),
        phase: match encoding.phase {
            PhaseEncoding::Precopy => MovePhase::Precopy,
            PhaseEncoding::LastPass => MovePhase::LastPass,
            PhaseEncoding::Installing => MovePhase::Installing,
            PhaseEncoding::Done => MovePhase::Done,
            PhaseEncoding::Failed(reason) => MovePhase::Failed(reason.into()),
        },
        progress: CopyProgress { pass, sent_bytes, total_bytes },
        services: encoding
            .services
            .0
            .into_iter()
            .map(service)
            .collect::<Result<_, CodecError>>()?,
    })
}

impl VolumeEncoding {
    pub(in crate::state) fn into_record(self) -> Result<VolumeRecord, CodecError> {
        let standby = self.standby.0.into_iter();
        Ok(VolumeRecord {
            owner: NodeId(self.owner),
            term: Term { number: self.term.0, began: WallTime(self.term.1) },
            revision: self.revision,
            since: WallTime(self.since),
            previous_owner: self.previous_owner.map(NodeId),
            group: self.group.0,
            has_files: self.has_files,
            copy_to_install: self.copy_to_install.map(WallTime),
            last_move: self.last_move.map(decode_move).transpose()?,
            standby: standby.map(|(node, copy)| (NodeId(node), copy.map(WallTime))).collect(),
            standby_copy_failure: self.standby_copy_failure.map(Into::into),
            failover_copy_time: self.failover_copy_time.map(WallTime),
        })
    }
}

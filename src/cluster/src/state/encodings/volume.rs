//! The encoding of volumes' records, since version 6 of the replicated state's encoding. A record names the *owner*,
//! the node that has the data, and the nodes that keep *standby* copies for a failover. A *term* orders concurrent
//! writes, as in Raft. [`VolumeRecord`] documents the fields.

use fizz_model::{NodeId, ServiceKey, WallTime};
use serde::{Deserialize, Serialize};

use crate::state::{
    codec_error::CodecError,
    lists::List,
    records::{CopyProgress, MovePhase, Term, VolumeMove, VolumeRecord},
};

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

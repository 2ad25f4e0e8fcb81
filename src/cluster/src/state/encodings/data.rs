//! The encoding of the records of data, since version 7 of the replicated state's encoding. [`DataRecord`] documents
//! the fields.

use fizz_model::{Slot, WallTime};
use serde::{Deserialize, Serialize};

use crate::state::{
    codec_error::CodecError,
    lists::List,
    records::{
        BackupRepository, BackupStatus, DataCondition, DataIdentity, DataKind, DataLoss, DataRecord,
    },
};

#[derive(Serialize, Deserialize)]
pub(in crate::state) struct DataEncoding {
    project: String,
    services: List<String>,
    kind: KindEncoding,
    identity: Option<IdentityEncoding>,
    is_used: bool,
    condition: ConditionEncoding,
    since: u64,
    repository: Option<(String, String)>,
    last_backup: Option<u64>,
    last_verified_backup: Option<u64>,
    backup_failure: Option<(u64, String)>,
}

#[derive(Serialize, Deserialize)]
enum KindEncoding {
    Volume,
    ExternalVolume,
    Path,
    AnonymousVolume(u32, String),
    StandbyCopies,
}

#[derive(Serialize, Deserialize)]
enum IdentityEncoding {
    Volume(String),
    MountPoint(String),
    NetworkFileSystem,
}

#[derive(Serialize, Deserialize)]
enum ConditionEncoding {
    Present,
    MayBeEmpty,
    Released,
    Missing,
    Empty,
    Replaced,
    NodeRemoved,
}

impl From<&DataRecord> for DataEncoding {
    fn from(data: &DataRecord) -> Self {
        let BackupStatus { repository, last_success, last_verified, failure } = data.backup.clone();
        Self {
            project: data.project.to_string(),
            services: List(data.services.iter().map(ToString::to_string).collect()),
            kind: match data.kind.clone() {
                DataKind::Volume => KindEncoding::Volume,
                DataKind::ExternalVolume => KindEncoding::ExternalVolume,
                DataKind::Path => KindEncoding::Path,
                DataKind::AnonymousVolume { slot, target } => {
                    KindEncoding::AnonymousVolume(slot.0, target)
                }
                DataKind::StandbyCopies => KindEncoding::StandbyCopies,
            },
            identity: data.identity.clone().map(|identity| match identity {
                DataIdentity::Volume(label) => IdentityEncoding::Volume(label),
                DataIdentity::MountPoint(path) => IdentityEncoding::MountPoint(path),
                DataIdentity::NetworkFileSystem => IdentityEncoding::NetworkFileSystem,
            }),
            is_used: data.is_used,
            condition: match data.condition {
                DataCondition::Present => ConditionEncoding::Present,
                DataCondition::MayBeEmpty => ConditionEncoding::MayBeEmpty,
                DataCondition::Released => ConditionEncoding::Released,
                DataCondition::Lost(DataLoss::Missing) => ConditionEncoding::Missing,
                DataCondition::Lost(DataLoss::Empty) => ConditionEncoding::Empty,
                DataCondition::Lost(DataLoss::Replaced) => ConditionEncoding::Replaced,
                DataCondition::Lost(DataLoss::NodeRemoved) => ConditionEncoding::NodeRemoved,
            },
            since: data.since.0,
            repository: repository.map(|repository| (repository.location, repository.id)),
            last_backup: last_success.map(|time| time.0),
            last_verified_backup: last_verified.map(|time| time.0),
            backup_failure: failure.map(|(time, reason)| (time.0, reason.to_string())),
        }
    }
}

impl DataEncoding {
    pub(in crate::state) fn into_record(self) -> Result<DataRecord, CodecError> {
        let services = self.services.0.iter().map(|service| service.parse());
        Ok(DataRecord {
            project: self.project.parse()?,
            services: services.collect::<Result<_, _>>()?,
            kind: match self.kind {
                KindEncoding::Volume => DataKind::Volume,
                KindEncoding::ExternalVolume => DataKind::ExternalVolume,
                KindEncoding::Path => DataKind::Path,
                KindEncoding::AnonymousVolume(slot, target) => {
                    DataKind::AnonymousVolume { slot: Slot(slot), target }
                }
                KindEncoding::StandbyCopies => DataKind::StandbyCopies,
            },
            identity: self.identity.map(|identity| match identity {
                IdentityEncoding::Volume(label) => DataIdentity::Volume(label),
                IdentityEncoding::MountPoint(path) => DataIdentity::MountPoint(path),
                IdentityEncoding::NetworkFileSystem => DataIdentity::NetworkFileSystem,
            }),
            is_used: self.is_used,
            condition: match self.condition {
                ConditionEncoding::Present => DataCondition::Present,
                ConditionEncoding::MayBeEmpty => DataCondition::MayBeEmpty,
                ConditionEncoding::Released => DataCondition::Released,
                ConditionEncoding::Missing => DataCondition::Lost(DataLoss::Missing),
                ConditionEncoding::Empty => DataCondition::Lost(DataLoss::Empty),
                ConditionEncoding::Replaced => DataCondition::Lost(DataLoss::Replaced),
                ConditionEncoding::NodeRemoved => DataCondition::Lost(DataLoss::NodeRemoved),
            },
            since: WallTime(self.since),
            backup: BackupStatus {
                repository: self.repository.map(|(location, id)| BackupRepository { location, id }),
                last_success: self.last_backup.map(WallTime),
                last_verified: self.last_verified_backup.map(WallTime),
                failure: self.backup_failure.map(|(time, reason)| (WallTime(time), reason.into())),
            },
        })
    }
}

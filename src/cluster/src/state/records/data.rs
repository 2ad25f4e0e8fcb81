//! The records of the places where services keep data: one for each volume or host path on each node.
//!
//! A record exists from the first start of a service until a person deletes the data. So data that has disappeared can
//! be told from data that is new. `docs/decisions/032-data-is-recorded.md` has the reasons.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    sync::Arc,
};

use fizz_model::{NodeId, ProjectName, ServiceKey, ServiceName, Slot, WallTime};
use serde::{Deserialize, Serialize};

use crate::state::{
    codec_error::CodecError,
    encoding_version::{EncodingVersion, Feature},
    lists::List,
};

/// Anonymous volumes, volumes of plugins and paths that are only read limit where replicas run, and the records of data
/// say where services mount it. Older releases would place replicas differently.
pub const DATA_TIES: Feature = Feature {
    name: "ties to anonymous volumes, volumes of plugins and read-only paths",
    encoding_version: EncodingVersion(17),
    first_release: "0.8",
};

/// Identifies the data of one name on one node. The replicas of a service may each have a volume of the same name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DataKey {
    /// The volume's name, or the absolute path.
    pub name: String,
    /// The node that has the data.
    pub node: NodeId,
}

/// What the cluster remembers of some data. Its node writes what it finds. Other nodes write what users request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataRecord {
    /// The project that has used it first.
    pub project: ProjectName,
    /// The services of that project that mount it, or did so when they were removed.
    pub services: BTreeSet<ServiceName>,
    /// What it is.
    pub kind: DataKind,
    /// How its node recognises it. `None`: the node has not looked at it yet, and accepts what it finds.
    pub identity: Option<DataIdentity>,
    /// Whether it has ever been seen with content. Data that was never used cannot be lost.
    pub is_used: bool,
    /// Whether its node still has it.
    pub condition: DataCondition,
    /// When it entered that condition.
    pub since: WallTime,
    /// Its backups.
    pub backup: BackupStatus,
    /// Where the services of that project have last mounted it. Unlike their definitions, this outlasts `fizz down`.
    pub places: BTreeMap<ServiceName, BTreeSet<MountPlace>>,
}

/// Where a container finds some data.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MountPlace {
    /// The normalized path in the container.
    pub target: String,
    /// The part of the volume that is mounted there, if that is not all of it.
    pub subpath: Option<String>,
}

/// The kind of a place with data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DataKind {
    /// A named volume of the project.
    Volume,
    /// A volume that the project declares as `external`, and so never removes.
    ExternalVolume,
    /// The host path of a bind mount.
    Path,
    /// An anonymous volume of one replica, from the Compose file or from `VOLUME` in the image.
    AnonymousVolume {
        /// The replica's number.
        slot: Slot,
        /// Where the container mounts it.
        target: String,
    },
    /// The standby copies of a deleted volume. The record tells their node to remove them. A node also writes it
    /// for a copy that a person has removed, with the time of that copy.
    StandbyCopies,
}

/// How a node recognises data. Nothing is written into the data for this.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DataIdentity {
    /// A volume, with the label that it got at its creation. Engines never change labels.
    Volume(String),
    /// A path on the local file system that is mounted here.
    MountPoint(String),
    /// A path on a network file system.
    NetworkFileSystem,
}

/// Whether a node still has some data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataCondition {
    /// The node has it, or is about to create it.
    Present,
    /// The node has it, and it may be empty: its own service has emptied it, or it has just been moved or restored.
    MayBeEmpty,
    /// It was used, and is gone.
    Lost(DataLoss),
    /// No service waits for it any more: a person has deleted it or given it up, or its replica has left it behind.
    Released,
}

/// How used data was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataLoss {
    /// The volume or path does not exist.
    Missing,
    /// It exists, and has no content.
    Empty,
    /// Another volume has its name, or another file system is at its path.
    Replaced,
    /// Its node was removed from the cluster.
    NodeRemoved,
}

/// What a node finds when it looks at a volume or path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DataFinding {
    /// Nothing has the name.
    Missing,
    /// It has no content.
    Empty {
        /// What it is.
        identity: DataIdentity,
        /// When its last entry was removed. `None` if it is known to have never had one.
        emptied_at: Option<WallTime>,
    },
    /// It has content, or the node cannot look into it.
    Filled(DataIdentity),
}

/// The backups of some data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BackupStatus {
    /// The repository that has had its backups.
    pub repository: Option<BackupRepository>,
    /// When the last successful backup was made.
    pub last_success: Option<WallTime>,
    /// When a backup was last restored and read as a test.
    pub last_verified: Option<WallTime>,
    /// When and why the last attempt has failed, if it has.
    pub failure: Option<(WallTime, Arc<str>)>,
}

/// A repository of restic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupRepository {
    /// Where it is, without credentials.
    pub location: String,
    /// The id in its configuration.
    pub id: String,
}

impl DataRecord {
    /// The record of data that its node has not looked at yet.
    #[must_use]
    pub fn new(project: ProjectName, kind: DataKind, now: WallTime) -> Self {
        Self {
            project,
            services: BTreeSet::new(),
            kind,
            identity: None,
            is_used: false,
            condition: DataCondition::Present,
            since: now,
            backup: BackupStatus::default(),
            places: BTreeMap::new(),
        }
    }

    /// The service of an anonymous volume. Other data belongs to no single service.
    #[must_use]
    pub fn service(&self) -> Option<ServiceKey> {
        if !matches!(self.kind, DataKind::AnonymousVolume { .. }) {
            return None;
        }
        let service = self.services.first()?.clone();
        Some(ServiceKey { project: self.project.clone(), service })
    }

    /// Whether it has content that its services need.
    #[must_use]
    pub fn is_needed(&self) -> bool {
        self.is_used && self.condition != DataCondition::Released
    }

    /// Whether it is needed, and no other node can reach it.
    #[must_use]
    pub fn ties_to_node(&self) -> bool {
        self.is_needed() && self.identity != Some(DataIdentity::NetworkFileSystem)
    }

    /// Changes the condition.
    pub fn set_condition(&mut self, condition: DataCondition, now: WallTime) {
        if self.condition != condition {
            self.condition = condition;
            self.since = now;
        }
    }

    /// Why a finding is not this data. No container may start on such a finding, and no copy may be made of it.
    #[must_use]
    #[doc(hidden)]
    pub fn loss_in(&self, finding: &DataFinding) -> Option<DataLoss> {
        if !self.is_needed() {
            return None;
        }
        let is_other = |found| self.identity.as_ref().is_some_and(|own| !own.accepts(found));
        match finding {
            DataFinding::Missing => Some(DataLoss::Missing),
            DataFinding::Empty { identity, .. } | DataFinding::Filled(identity)
                if is_other(identity) =>
            {
                Some(DataLoss::Replaced)
            }
            DataFinding::Empty { .. } => {
                (self.condition != DataCondition::MayBeEmpty).then_some(DataLoss::Empty)
            }
            DataFinding::Filled(_) => None,
        }
    }
}

impl DataIdentity {
    /// Whether data that was recorded with this identity may now have the other. A path may get a file system of its
    /// own, as when a person moves it to a larger disk, but it may not lose one.
    fn accepts(&self, found: &Self) -> bool {
        match (self, found) {
            (Self::MountPoint(recorded), Self::MountPoint(found)) => {
                Path::new(found).starts_with(recorded)
            }
            (Self::MountPoint(_), Self::NetworkFileSystem) => true,
            (Self::Volume(_) | Self::MountPoint(_) | Self::NetworkFileSystem, _) => self == found,
        }
    }
}

/// The encoding on disk and between nodes. The order and the types of its fields and variants never change.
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
    /// Encoding version 17.
    WithPlaces(MountedKindEncoding, List<PlaceEncoding>),
}

#[derive(Serialize, Deserialize)]
enum MountedKindEncoding {
    Volume,
    ExternalVolume,
    Path,
}

#[derive(Serialize, Deserialize)]
struct PlaceEncoding {
    service: String,
    target: String,
    subpath: Option<String>,
}

impl From<&DataRecord> for KindEncoding {
    fn from(data: &DataRecord) -> Self {
        let (plain, mounted) = match &data.kind {
            DataKind::Volume => (Self::Volume, MountedKindEncoding::Volume),
            DataKind::ExternalVolume => (Self::ExternalVolume, MountedKindEncoding::ExternalVolume),
            DataKind::Path => (Self::Path, MountedKindEncoding::Path),
            DataKind::AnonymousVolume { slot, target } => {
                return Self::AnonymousVolume(slot.0, target.clone());
            }
            DataKind::StandbyCopies => return Self::StandbyCopies,
        };

        let mut places = vec![];
        for (service, of_service) in &data.places {
            for MountPlace { target, subpath } in of_service.iter().cloned() {
                places.push(PlaceEncoding { service: service.to_string(), target, subpath });
            }
        }
        if places.is_empty() { plain } else { Self::WithPlaces(mounted, List(places)) }
    }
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
            kind: data.into(),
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
        let mut places: BTreeMap<ServiceName, BTreeSet<MountPlace>> = BTreeMap::new();
        if let KindEncoding::WithPlaces(_, encoded) = &self.kind {
            for PlaceEncoding { service, target, subpath } in &encoded.0 {
                let place = MountPlace { target: target.clone(), subpath: subpath.clone() };
                places.entry(service.parse()?).or_default().insert(place);
            }
        }

        Ok(DataRecord {
            places,
            project: self.project.parse()?,
            services: services.collect::<Result<_, _>>()?,
            kind: match self.kind {
                KindEncoding::Volume | KindEncoding::WithPlaces(MountedKindEncoding::Volume, _) => {
                    DataKind::Volume
                }
                KindEncoding::ExternalVolume
                | KindEncoding::WithPlaces(MountedKindEncoding::ExternalVolume, _) => {
                    DataKind::ExternalVolume
                }
                KindEncoding::Path | KindEncoding::WithPlaces(MountedKindEncoding::Path, _) => {
                    DataKind::Path
                }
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

#[cfg(test)]
mod tests {
    use super::*;

    fn used(identity: DataIdentity) -> DataRecord {
        let record = DataRecord::new("shop".parse().unwrap(), DataKind::Path, WallTime(1));
        DataRecord { identity: Some(identity), is_used: true, ..record }
    }

    #[test]
    fn a_path_may_gain_a_file_system_but_not_lose_one() {
        let at = |path: &str| DataIdentity::MountPoint(path.to_owned());
        let mismatch = |recorded, found| used(recorded).loss_in(&DataFinding::Filled(found));
        assert_eq!(mismatch(at("/"), at("/srv")), None);
        assert_eq!(mismatch(at("/srv"), DataIdentity::NetworkFileSystem), None);
        assert_eq!(mismatch(at("/srv"), at("/")), Some(DataLoss::Replaced));
        assert_eq!(mismatch(at("/srv"), at("/srv2")), Some(DataLoss::Replaced));
        assert_eq!(mismatch(DataIdentity::NetworkFileSystem, at("/")), Some(DataLoss::Replaced));
    }

    #[test]
    fn the_places_of_mounts_survive_the_encoding() {
        let place = MountPlace { target: "/data".to_owned(), subpath: Some("v1".to_owned()) };
        for kind in [DataKind::Volume, DataKind::ExternalVolume, DataKind::Path] {
            let places = [("db".parse().unwrap(), [place.clone()].into())].into();
            let record = DataRecord { kind, places, ..used(DataIdentity::NetworkFileSystem) };
            assert_eq!(DataEncoding::from(&record).into_record().unwrap(), record);
        }
    }

    #[test]
    fn only_needed_data_can_be_lost() {
        let identity = DataIdentity::Volume("1".to_owned());
        let empty =
            DataFinding::Empty { identity: identity.clone(), emptied_at: Some(WallTime(2)) };
        let record = used(identity);
        assert_eq!(record.loss_in(&DataFinding::Missing), Some(DataLoss::Missing));
        assert_eq!(record.loss_in(&empty), Some(DataLoss::Empty));
        let emptied = DataRecord { condition: DataCondition::MayBeEmpty, ..record.clone() };
        assert_eq!(emptied.loss_in(&empty), None);
        assert_eq!(emptied.loss_in(&DataFinding::Missing), Some(DataLoss::Missing));
        let released = DataRecord { condition: DataCondition::Released, ..record.clone() };
        for record in [released, DataRecord { is_used: false, ..record }] {
            assert_eq!(record.loss_in(&DataFinding::Missing), None);
        }
    }
}

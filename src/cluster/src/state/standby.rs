//! Judges the standby copies of a volume: which of them may take over. Failovers, listings and alerts all ask here.

use fizz_model::{NodeId, WallTime, copies_name};

use super::{
    cluster::ClusterState,
    records::{DataCondition, DataKey, DataKind, StandbyRecord, VolumeRecord},
};

/// A complete standby copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StandbyCopy<'a> {
    /// The node that keeps it.
    pub holder: NodeId,
    /// The moment whose data it has.
    pub time: WallTime,
    /// Whether it is older than the [cutoff](ClusterState::standby_cutoff), and so never takes over by itself.
    pub is_outdated: bool,
    /// Why the holder could not start the services, if it could not.
    pub obstacle: Option<&'a str>,
}

impl StandbyCopy<'_> {
    /// Whether the services could continue with it now.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        !self.is_outdated && self.obstacle.is_none()
    }
}

impl ClusterState {
    /// What a node has recorded about the standby copies of a volume or path while it owned the data.
    #[must_use]
    pub fn standby_record(&self, name: &str, node: NodeId) -> Option<&StandbyRecord> {
        self.standby_records().get(&DataKey { name: name.to_owned(), node }).map(AsRef::as_ref)
    }

    /// The time before which the copies of a volume's group are outdated: they are of another *generation* of the data,
    /// from before a restore, revert, reset, adoption or move, or they lack writes from before a planned stop.
    #[must_use]
    pub fn standby_cutoff(&self, volume: &VolumeRecord) -> WallTime {
        let times = volume.group.iter().flat_map(|name| {
            // The time of a loss begins no generation. The owner's record still has that of the lost data.
            let data = self.data(name, volume.owner);
            let data = data.filter(|data| !matches!(data.condition, DataCondition::Lost(_)));
            let recorded = self.standby_record(name, volume.owner);
            data.map(|data| data.since).into_iter().chain(recorded.map(|record| record.cutoff))
        });
        times.fold(volume.since, WallTime::max)
    }

    /// The copies that have all volumes of a volume's group, of one time.
    pub fn standby_copies<'a>(
        &'a self,
        volume: &'a VolumeRecord,
    ) -> impl Iterator<Item = StandbyCopy<'a>> {
        let cutoff = self.standby_cutoff(volume);
        volume.standby.iter().filter_map(move |(holder, copy)| {
            let time = (*copy)?;
            let has_all = volume.group.iter().all(|name| {
                self.volume(name).is_some_and(|other| other.standby.get(holder) == Some(copy))
                    && !self.is_copy_removed(name, *holder, time)
            });
            has_all.then(|| StandbyCopy {
                holder: *holder,
                time,
                is_outdated: time < cutoff,
                obstacle: self.standby_obstacle(volume, *holder),
            })
        })
    }

    /// Whether a person has removed a holder's copy of this time. The holder records that, as the owner may be dead.
    #[must_use]
    pub fn is_copy_removed(&self, volume: &str, holder: NodeId, copy: WallTime) -> bool {
        let record = self.data(&copies_name(volume), holder);
        record.is_some_and(|record| record.kind == DataKind::StandbyCopies && record.since == copy)
    }

    /// The time of the copy with which a volume has failed over, unless that copy is known to have had every write.
    #[must_use]
    pub fn writes_lost_after(&self, volume: &VolumeRecord) -> Option<WallTime> {
        let copy = volume.failover_copy_time?;
        let was_idle = volume.group.iter().all(|name| {
            let record = volume.previous_owner.and_then(|node| self.standby_record(name, node));
            record.is_some_and(|record| record.is_idle && record.cutoff <= copy)
        });
        if was_idle { None } else { Some(copy) }
    }

    /// Why a holder could not start the services of a volume, if the owner or the holder itself has found that.
    #[must_use]
    pub fn standby_obstacle(&self, volume: &VolumeRecord, holder: NodeId) -> Option<&str> {
        let first = volume.group.first()?;
        let found_by = |node: NodeId| self.standby_record(first, node)?.unready.get(&holder);
        found_by(holder).or_else(|| found_by(volume.owner)).map(String::as_str)
    }
}

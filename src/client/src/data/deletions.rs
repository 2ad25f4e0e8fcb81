//! The lines under `Data:` for commands that delete volumes: what each volume holds, and what goes with it.

use std::collections::BTreeSet;

use fizz_model::{copied_data_name, copies_name, earlier_copy_of};
use fizz_wire::{Data, DataChange, DataEffect, DataState, Volume};

use super::{change, users};

/// What a volume is to Fizz, by its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role<'a> {
    /// Services mount it.
    Data,
    /// It has the standby copy of this volume.
    StandbyCopy(&'a str),
    /// It has what this volume had before a restore, a move, a failover or an update.
    EarlierData(&'a str),
}

impl<'a> Role<'a> {
    pub(crate) fn of(volume: &'a Volume) -> Self {
        // Fizz's own copies have no key in a Compose file.
        if volume.resource.is_some() {
            return Self::Data;
        }
        let earlier = earlier_copy_of(&volume.name).map(|(name, _)| Self::EarlierData(name));
        copied_data_name(&volume.name).map(Self::StandbyCopy).or(earlier).unwrap_or(Self::Data)
    }
}

/// The name of the volume that a copy was made of, or else the volume's own.
pub fn origin(volume: &Volume) -> &str {
    match Role::of(volume) {
        Role::Data => &volume.name,
        Role::StandbyCopy(name) | Role::EarlierData(name) => name,
    }
}

/// Whether a volume is a standby copy of data that is lost or on a dead node.
fn is_last_copy(volume: &Volume, recorded: &[Data]) -> bool {
    let Role::StandbyCopy(name) = Role::of(volume) else { return false };
    let has = |state| recorded.iter().any(|data| data.name == name && data.state == state);
    (has(DataState::Lost) || has(DataState::Unreachable)) && !has(DataState::Available)
}

/// The line for a volume that is deleted.
pub(crate) fn deleted(volume: &Volume, recorded: &[Data]) -> DataChange {
    let node = &volume.node_name;
    let state = volume.data.as_ref().map(|data| &data.state);
    let message = match Role::of(volume) {
        Role::Data if volume.driver.is_empty() && state != Some(&DataState::Available) => {
            format!("will be abandoned; if {node} still has it, remove it with `fizz volume rm`")
        }
        Role::Data => format!("will be deleted from {node}"),
        Role::StandbyCopy(name) if is_last_copy(volume, recorded) => {
            copy_message(node, name) + ", which is itself lost or unreachable"
        }
        Role::StandbyCopy(name) => copy_message(node, name),
        Role::EarlierData(name) => {
            format!("will be deleted from {node}; it has earlier data of {name}")
        }
    };
    match &volume.data {
        Some(data) => change(data, DataEffect::Deleted, message),
        None => deletion(&volume.name, message),
    }
}

/// The lines for the standby copies of a volume, which the nodes give up by themselves.
pub(crate) fn given_up_copies(volume: &Volume) -> Vec<DataChange> {
    let holders = volume.standby.iter().flat_map(|standby| {
        standby.copies_ms.keys().chain(standby.outdated_ms.keys()).chain(standby.unready.keys())
    });
    BTreeSet::from_iter(holders)
        .into_iter()
        .map(|holder| deletion(&copies_name(&volume.name), copy_message(holder, &volume.name)))
        .collect()
}

/// The lines of `fizz volume rm` for one volume. None if it is known to have no data.
pub fn of_removal(volume: &Volume, recorded: &[Data]) -> Vec<DataChange> {
    let own = match &volume.data {
        Some(data) if data.state == DataState::Lost => {
            let message = format!("is lost, and {} will start without it", users(data));
            Some(change(data, DataEffect::Deleted, message))
        }
        // The daemon refuses to remove a path, or a volume of a dead node.
        Some(_) if volume.driver.is_empty() => return vec![],
        Some(_) | None => volume.may_hold_data().then(|| deleted(volume, recorded)),
    };
    own.into_iter().chain(given_up_copies(volume)).collect()
}

fn copy_message(holder: &str, volume: &str) -> String {
    format!("will be deleted from {holder}; it is a standby copy of {volume}")
}

/// The line for a volume without a record.
pub(crate) fn deletion(volume: &str, message: String) -> DataChange {
    let subject = format!("volume {volume}");
    DataChange { effect: DataEffect::Deleted, subject, message, last_backup_ms: None }
}

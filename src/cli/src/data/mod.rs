//! The commands for volumes and bind-mounted data: lists, moves, backups and recovery.

pub(crate) mod backup_text;
pub(crate) mod restore_all;
pub(crate) mod standby_waits;
pub(crate) mod volume_backups;
pub(crate) mod volume_move;
pub(crate) mod volume_recovery;
mod volume_revert;
pub(crate) mod volumes;

//! The commands for volumes and bind-mounted data: lists, moves, backups and recovery.

pub(crate) mod backup_text;
pub(crate) mod restore_all;
pub(crate) mod volume_backups;
pub(crate) mod volume_move;
pub(crate) mod volume_recovery;
pub(crate) mod volumes;

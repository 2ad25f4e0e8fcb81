//! The machine and the process: facts about them, the service manager and the log.

pub(crate) mod allocator;
pub(crate) mod disks;
pub(crate) mod file_systems;
pub mod host_info;
pub(crate) mod host_stats;
pub(crate) mod link_names;
pub(crate) mod logging;
pub(crate) mod own_address;
pub(crate) mod port_holders;
pub(crate) mod priority;
pub(crate) mod privileges;
pub(crate) mod systemd;

//! This node's containers: carries out what the node decides, and reports what the runtime observes.

pub(crate) mod oci_hook;
pub(crate) mod bridged_hosts;
pub(crate) mod commands;
pub(crate) mod container_inspector;
pub(crate) mod container_runtime;
pub(crate) mod counters;
mod creations;
pub(crate) mod devices;
pub(crate) mod executor;
pub(crate) mod fence;
pub(crate) mod file_servers;
pub(crate) mod former_primaries;
pub(crate) mod leftovers;
mod liveness;
pub(crate) mod main_process;
mod measurements;
pub(crate) mod mesh_link;
pub(crate) mod monitors;
pub(crate) mod observer;
mod oom_events;
mod other_containers;
pub(crate) mod paused_pass;
pub(crate) mod pauses;
pub(crate) mod prober;
pub mod pull_times;
pub(crate) mod sandbox;
pub(crate) mod taken_ports_and_names;

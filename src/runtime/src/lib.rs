//! Container runtimes behind one trait.
//!
//! A runtime makes no decisions: it creates containers on request and reports their state. The node decides about
//! restarts, health checks, start order and names. The runtime's own restart policies and health checks are turned off.

mod build_memory;
pub mod cdi;
mod containerd;
mod contract;
mod docker;
mod find;
mod freezer;
mod kill;
mod lines;
mod locks;
mod log_rotation;
mod machine;
mod mistakes;
mod modes;
mod mount_point;
mod none;
mod options;
mod progress;
mod registry_client;
mod signals;
mod terminal;
mod traffic;
mod weak_map;

pub use build_memory::BuildMemory;
pub use containerd::{Containerd, run_container_subprogram};
pub use contract::{
    AttachRequest, BuildRequest, ComposeChange, ComposeContainer, ComposeMount, ComposeMountKind,
    ContainerStats, ContainerSummary, CreateContainer, CreatedContainer, Credentials, ExecRequest,
    ExecSession, IdOffset, ImageInfo, LogLine, LogsRequest, MountedFile, PauseContainer,
    ProcessList, Progress, Reply, ResolvedNetwork, Runtime, RuntimeError, RuntimeEvent,
    RuntimeEventKind, RuntimeInfo, Sandbox, SandboxRequest, Session, SessionInput, SessionOutput,
    StreamKind, VolumeInfo, anonymous_mounts, is_anonymous_volume, labels, loopback_registry,
};
pub use docker::{
    BuildConfinement, Docker, Flavour, InspectedContainer, OciHook, RunningContainer,
};
pub use find::find;
pub use fizz_io::credential_helper;
pub use fizz_model::{ObservedContainer, ObservedPort, RuntimeId, RuntimeState};
pub use locks::KeyedLocks;
pub use machine::{is_installed, memory_bytes};
pub use mount_point::is_mount_point;
pub use none::NoRuntime;
pub use options::mount_options;
pub use registry_client::{DigestCache, LookupError, Repository, newest_image};
pub use signals::signal_number;
pub use terminal::{HangUpGuard, Terminal};
pub use weak_map::WeakMap;

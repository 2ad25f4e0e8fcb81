//! Containers that Docker Compose has created, and that Fizz may take over.
//!
//! While Fizz replaces such a container, it is *set aside*: it is stopped, has another name, and is not restarted by
//! the runtime. It still has its volumes, and can be restored.

use fizz_model::RuntimeId;

/// A container of a Docker Compose project.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ComposeContainer {
    /// Its id in the runtime.
    pub id: RuntimeId,
    /// The name that Compose gave it.
    pub name: String,
    /// The name of its service.
    pub service: String,
    /// Its position among the containers of its service, from one. `None` for a container of `docker compose run`.
    pub replica: Option<u32>,
    /// Whether its process runs, is paused, or is being restarted.
    pub is_running: bool,
    /// Whether Fizz has begun to set it aside.
    pub is_set_aside: bool,
    /// Its volumes and bind mounts.
    pub mounts: Vec<ComposeMount>,
    /// The host ports that it publishes, while it runs.
    pub ports: Vec<u16>,
}

/// A volume or a bind mount of a [`ComposeContainer`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ComposeMount {
    /// The kind of the mount.
    pub kind: ComposeMountKind,
    /// The volume's name, or the path on the node.
    pub source: String,
    /// The path in the container.
    pub target: String,
    /// Whether the container can write to it.
    pub is_writable: bool,
}

/// The kind of a [`ComposeMount`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ComposeMountKind {
    /// A volume with a name of its own.
    NamedVolume,
    /// A volume that the runtime has named.
    AnonymousVolume,
    /// A path of the node.
    Bind,
}

/// A change of a [`ComposeContainer`]. Each can be repeated, also after it was interrupted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ComposeChange {
    /// Sets it aside.
    SetAside,
    /// Gives it its name and its restart policy back, and starts it if it was running.
    Restore {
        /// Whether to wait, for a limited time, until its health check has a result.
        wait_for_health: bool,
    },
}

impl ComposeContainer {
    /// Its anonymous volumes.
    pub fn anonymous_volumes(&self) -> impl Iterator<Item = &ComposeMount> {
        self.mounts.iter().filter(|mount| mount.kind == ComposeMountKind::AnonymousVolume)
    }
}

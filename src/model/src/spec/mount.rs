//! The mounts of a container.

use std::collections::BTreeMap;

/// One mount of a container.
#[derive(Clone, Debug, PartialEq)]
pub struct Mount {
    /// The source of the mount.
    pub kind: MountKind,
    /// The path in the container.
    pub target: String,
    /// Whether the container cannot write to it.
    pub read_only: bool,
}

/// The source of a mount.
#[derive(Clone, Debug, PartialEq)]
pub enum MountKind {
    /// A volume of the project by its key in the file, or an anonymous one.
    Volume {
        /// The key under `volumes:`; `None` is anonymous.
        name: Option<String>,
        /// Whether a new volume stays empty, instead of getting the image's files at that path.
        no_copy: bool,
        /// A path inside the volume.
        subpath: Option<String>,
        /// Labels for an anonymous volume.
        labels: BTreeMap<String, String>,
    },
    /// A path of the node.
    Bind(BindMount),
    /// A file system in memory.
    Tmpfs {
        /// Its maximum size in bytes.
        size_bytes: Option<u64>,
        /// Its file mode.
        mode: Option<u32>,
    },
    /// The file system of an image.
    Image {
        /// The image's reference.
        image: String,
        /// A path inside it.
        subpath: Option<String>,
    },
}

/// A bind mount: a path of the node in a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BindMount {
    /// The path on the node.
    pub source: String,
    /// Whether a missing path is created as a directory.
    pub create_host_path: bool,
    /// The propagation of mounts below the path.
    pub propagation: Option<Propagation>,
    /// SELinux relabelling: `z` or `Z`.
    pub selinux: Option<char>,
    /// `recursive`: `enabled`, `disabled`, `writable` or `readonly`.
    pub recursive: Option<String>,
}

/// The propagation type of a mount, as in mount(2).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Propagation {
    /// `private`
    Private,
    /// `rprivate`
    RPrivate,
    /// `shared`
    Shared,
    /// `rshared`
    RShared,
    /// `slave`
    Slave,
    /// `rslave`
    RSlave,
}

/// A config or a secret that is mounted as a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileMount {
    /// Its key under `configs:` or `secrets:`.
    pub source: String,
    /// The absolute path in the container.
    pub target: String,
    /// The file's owner; 0 if not set.
    pub uid: Option<u32>,
    /// The file's group; 0 if not set.
    pub gid: Option<u32>,
    /// The file's mode; 0444 if not set.
    pub mode: Option<u32>,
}

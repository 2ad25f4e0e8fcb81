//! *File sets*: the files that a commit has at a mounted path, which the nodes keep in their image stores
//! (`docs/protocol/delivery.md`). A service refers to one as to a config, whose key has the set's digest.

use super::{ContainerSpec, FileMount, MountKind, ProjectSpec};
use crate::BlobDigest;

const KEY_PREFIX: &str = "fizz-files-";
const DIGEST_DIGITS: usize = 64;

/// The content of the config of a set that is mounted. That of a set that is copied is its path on the node.
const MOUNTED: &str = "read-only";

/// A file set that a container gets.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FileSetUse {
    /// The digest of the set's manifest.
    pub digest: BlobDigest,
    /// The bind-mounted path of the node that it is copied to. `None`: it is mounted read-only.
    pub destination: Option<String>,
}

impl FileSetUse {
    /// The set that a config stands for, if any.
    #[must_use]
    pub fn of(mount: &FileMount, project: &ProjectSpec) -> Option<Self> {
        let digest = mount.source.strip_prefix(KEY_PREFIX)?.parse().ok()?;
        let content = str::from_utf8(project.configs.get(&mount.source)?.content.as_ref()?).ok()?;
        Some(Self { digest, destination: (content != MOUNTED).then(|| content.to_owned()) })
    }

    /// The sets of a container. One that is copied counts only if the container may write or read there anyway.
    pub fn all(container: &ContainerSpec, project: &ProjectSpec) -> impl Iterator<Item = Self> {
        let sets = container.configs.iter().filter_map(move |mount| Self::of(mount, project));
        sets.filter(move |set| set.destination.as_ref().is_none_or(|path| binds(container, path)))
    }

    /// The digests of the sets in a service's stored definition, without the cost of parsing it.
    pub fn digests_in(definition: &str) -> impl Iterator<Item = BlobDigest> {
        let keys = definition.split(KEY_PREFIX).skip(1);
        keys.filter_map(|rest| rest.get(..DIGEST_DIGITS)?.parse().ok())
    }

    /// The key of its config.
    #[must_use]
    pub fn config_key(&self) -> String {
        format!("{KEY_PREFIX}{}", self.digest)
    }

    /// The content of its config.
    #[must_use]
    pub fn config_content(&self) -> &str {
        self.destination.as_deref().unwrap_or(MOUNTED)
    }
}

fn binds(container: &ContainerSpec, path: &str) -> bool {
    let mut mounts = container.mounts.iter();
    mounts.any(|mount| matches!(&mount.kind, MountKind::Bind(bind) if bind.source == path))
}

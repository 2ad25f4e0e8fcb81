//! Decides how containers get each relative path that a commit's Compose file mounts.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::file_set::paths_below;

/// The files that keep an empty folder in Git.
const PLACEHOLDERS: [&str; 4] = [".empty", ".gitignore", ".gitkeep", ".keep"];

/// What the mounts of a commit depend on besides its files.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct MountRules {
    /// Whether a source deploys the commit. Otherwise `fizz up` does, once.
    pub is_source: bool,
    /// Whether all nodes can use file sets.
    pub has_file_sets: bool,
    /// Whether the project may mount paths in its directory.
    pub may_keep_data: bool,
    /// The services and targets of the mounts that stay read-only, as an earlier release has deployed them. As data, they
    /// would move all replicas to one node.
    pub frozen: BTreeSet<(String, String)>,
    /// The paths that the running version mounts even if they don't exist.
    pub optional_paths: BTreeSet<String>,
    /// The texts of the files of `fizz env`, by their paths in the export.
    pub stored_files: BTreeMap<PathBuf, String>,
}

/// A bind mount with a relative path.
pub(super) struct RelativeMount {
    pub(super) service: String,
    /// Its position in the service's `volumes`.
    pub(super) index: usize,
    pub(super) target: String,
    /// The path in the export.
    pub(super) source: PathBuf,
    /// The path that stands for it on the nodes.
    pub(super) on_node: String,
    pub(super) is_writable: bool,
    /// Whether it has `x-fizz`, all of whose settings are about data.
    has_data_settings: bool,
    /// Whether Git has other files there than those that keep an empty folder.
    is_tracked: bool,
}

impl RelativeMount {
    pub(super) fn new(
        service: &str,
        index: usize,
        mount: &Value,
        on_node: String,
        root: &Path,
    ) -> Self {
        let source = PathBuf::from(mount["source"].as_str().unwrap_or_default());
        Self {
            service: service.to_owned(),
            index,
            target: mount["target"].as_str().unwrap_or_default().to_owned(),
            is_tracked: source.starts_with(root)
                && source.exists()
                && !has_only_placeholders(&source),
            source,
            on_node,
            is_writable: mount["read_only"] != true,
            has_data_settings: mount["x-fizz"].is_object(),
        }
    }

    pub(super) fn key(&self) -> (String, String) {
        (self.service.clone(), self.target.clone())
    }

    fn overlaps(&self, path: &Path) -> bool {
        self.source.starts_with(path) || path.starts_with(&self.source)
    }
}

fn has_only_placeholders(source: &Path) -> bool {
    paths_below(source).is_ok_and(|paths| {
        paths.keys().all(|path| PLACEHOLDERS.iter().any(|name| Path::new(path).ends_with(name)))
    })
}

/// What a container gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// The node's path, which is created if it is missing.
    NodePath,
    /// The node's path, which nothing fills.
    Untracked,
    /// The node's path, after the tracked files were copied there.
    Copied,
    /// The tracked files, read-only.
    Sent,
    /// The same, although the path is data in a checkout. See [`MountRules::frozen`].
    Frozen,
    /// Nothing: the mount is writable, and the project may not keep data. Its writes would fail.
    Refused,
    /// Only files of `fizz env`.
    Stored,
}

impl MountRules {
    /// The form of each mount.
    pub(super) fn forms(&self, mounts: &[RelativeMount]) -> Vec<Form> {
        let data: BTreeSet<&Path> =
            mounts.iter().filter(|it| self.is_data(it)).map(|it| it.source.as_path()).collect();
        let forms =
            mounts.iter().map(|it| self.form(it, data.iter().any(|path| it.overlaps(path))));
        forms.collect()
    }

    /// Whether the containers of a checkout would keep data there. A single file that stays read-only does not turn the
    /// directories around it into data.
    fn is_data(&self, mount: &RelativeMount) -> bool {
        mount.is_writable
            && !self.stored_files.contains_key(&mount.source)
            && !(mount.source.is_file() && self.is_frozen(mount))
    }

    fn is_frozen(&self, mount: &RelativeMount) -> bool {
        self.frozen.contains(&mount.key()) && !(self.may_keep_data && mount.has_data_settings)
    }

    fn form(&self, mount: &RelativeMount, overlaps_data: bool) -> Form {
        if self.stored_files.contains_key(&mount.source) {
            Form::Stored
        } else if mount.is_tracked {
            if !mount.is_writable && !(overlaps_data && self.may_keep_data) {
                Form::Sent
            } else if self.is_frozen(mount) {
                Form::Frozen
            } else if !self.may_keep_data {
                Form::Refused
            } else if self.has_file_sets {
                Form::Copied
            } else {
                Form::Frozen
            }
        } else if overlaps_data {
            Form::NodePath
        } else if self.stored_files.keys().any(|path| path.starts_with(&mount.source)) {
            Form::Stored
        } else if mount.source.exists() {
            Form::NodePath
        } else {
            Form::Untracked
        }
    }

    /// Whether a container must not start if its node lacks an untracked path. What runs without it keeps running.
    pub(super) fn requires(&self, mount: &RelativeMount) -> bool {
        self.is_source && !self.optional_paths.contains(&mount.on_node)
    }

    pub(super) fn way_to_file_sets(&self) -> &'static str {
        if self.is_source {
            "upgrade all nodes to Fizz 0.6"
        } else {
            "deploy it with `fizz git add`"
        }
    }

    /// What makes a tracked path writable.
    pub(super) fn way_to_write(&self) -> &'static str {
        if !self.has_file_sets {
            self.way_to_file_sets()
        } else if !self.may_keep_data {
            "add the source again with `--allow data`"
        } else {
            "give the mount `x-fizz: {disposable: false}` in the long syntax"
        }
    }
}

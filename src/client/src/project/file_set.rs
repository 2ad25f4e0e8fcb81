//! Describes the files that a commit has at a mounted path as an artifact for the nodes' image stores. Its first layer
//! lists the files, and its second has their contents in that order. The same files always have the same digest.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use fizz_io::platform;
use fizz_model::{
    BlobDigest,
    registry::{Digest, oci::OCI_MANIFEST},
    spec::FileSetUse,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::stand_in::read_content;

/// The most files in the sets of a project.
pub(super) const FILES_MAX: usize = 50_000;

/// The first layer of a set.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FileList {
    /// See [`Self::VERSION`].
    pub version: u32,
    /// The only project whose containers may get the files.
    pub project: String,
    /// See [`FileSetUse::destination`].
    pub destination: Option<String>,
    /// By the path in the mount, which is empty if a single file is mounted.
    pub entries: BTreeMap<String, FileEntry>,
}

impl FileList {
    /// The version of the format.
    pub const VERSION: u32 = 1;
}

/// What Git has at a path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FileEntry {
    /// A regular file.
    File {
        /// Its size.
        bytes: u64,
        /// The digest of its content.
        digest: Digest,
        /// Whether it is executable.
        is_program: bool,
    },
    /// A symbolic link, with its target.
    Link(String),
}

/// A set whose contents are still in the export.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FileSet {
    /// The mounted path in the export, without symbolic links.
    pub source: PathBuf,
    /// The JSON of its [`FileList`].
    pub list: String,
    /// The JSON of its manifest.
    pub manifest: String,
}

impl FileSet {
    /// The configuration in each manifest.
    pub const CONFIG: &[u8] = b"{}";

    /// The maximum size of a [`FileList`].
    pub const LIST_BYTES_MAX: u64 = 32 << 20;

    /// Reads the files at `source` into an empty list. Messages have paths from `root`.
    pub(super) fn read(source: &Path, root: &Path, list: &mut FileList) -> Result<Self, String> {
        let source = source.canonicalize().map_err(|error| error.to_string())?;
        let mut contents = Sha256::new();
        let mut total_bytes = 0;
        for (name, path) in paths_below(&source).map_err(|error| error.to_string())? {
            let metadata = fs::symlink_metadata(&path).map_err(|error| error.to_string())?;
            let entry = if metadata.is_symlink() {
                let target = fs::read_link(&path).and_then(|target| utf8_name(&target));
                FileEntry::Link(target.map_err(|error| error.to_string())?)
            } else {
                let content = read_content(&path, root)?;
                contents.update(&content);
                total_bytes += content.len();
                FileEntry::File {
                    bytes: content.len() as u64,
                    digest: Digest::of(&content),
                    is_program: platform::ownership(&metadata)
                        .is_some_and(|it| it.mode & 0o100 != 0),
                }
            };
            list.entries.insert(name, entry);
        }
        let list = json!(list).to_string();
        let contents = Digest::from(BlobDigest(contents.finalize().into()));
        let manifest = json!({
            "schemaVersion": 2,
            "mediaType": OCI_MANIFEST,
            "artifactType": "application/vnd.fizz.files.v1",
            "config": descriptor("application/vnd.oci.empty.v1+json", &Digest::of(Self::CONFIG), Self::CONFIG.len()),
            "layers": [
                descriptor("application/json", &Digest::of(list.as_bytes()), list.len()),
                descriptor("application/octet-stream", &contents, total_bytes),
            ],
        });
        Ok(Self { source, list, manifest: manifest.to_string() })
    }

    pub(super) fn used_at(&self, destination: Option<String>) -> FileSetUse {
        FileSetUse { digest: (&Digest::of(self.manifest.as_bytes())).into(), destination }
    }
}

fn descriptor(media_type: &str, digest: &Digest, size: usize) -> Value {
    json!({"mediaType": media_type, "digest": digest, "size": size})
}

/// The files and links at or below a path, by their paths from there.
pub(super) fn paths_below(source: &Path) -> std::io::Result<BTreeMap<String, PathBuf>> {
    if !source.is_dir() {
        return Ok([(String::new(), source.to_owned())].into());
    }
    let mut found = BTreeMap::new();
    let mut folders = vec![source.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            let path = entry.path();
            if entry.file_type()?.is_dir() {
                folders.push(path);
            } else {
                found.insert(utf8_name(path.strip_prefix(source).unwrap_or(&path))?, path);
            }
        }
    }
    Ok(found)
}

fn utf8_name(path: &Path) -> std::io::Result<String> {
    path.to_str().map(str::to_owned).ok_or_else(|| {
        std::io::Error::other(format!("the name `{}` is not UTF-8; rename it", path.display()))
    })
}

//! Finds what a project in a checkout has beside Git, and would lack if a source deployed it.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    ffi::OsString,
    fs, io,
    path::{Path, PathBuf},
};

use fizz_compose::{files::Files, lexical, recipe::Recipe};
use fizz_git::Git;
use fizz_io::platform;
use fizz_model::git::STORED_FILE_BYTES_MAX;

use super::{
    LocalFiles, Project, ProjectOptions, exported::rebase, file_set::paths_below, load_request,
    project_files::bind_sources,
};
use crate::error::Error;

/// A project on this machine, and what Git tracks of it.
pub struct WorkingTree {
    /// The project.
    pub project: Project,
    root: PathBuf,
    tracked: BTreeSet<PathBuf>,
    /// The files from which the project was loaded.
    inputs: BTreeSet<PathBuf>,
}

impl WorkingTree {
    /// Fails if the project is invalid, or not in a checkout.
    pub async fn load(options: &ProjectOptions) -> Result<Self, Error> {
        let files = RecordingFiles::default();
        let project = Project::load_from(load_request(options)?, &files, &[], false)?;
        let inputs = files.paths.into_inner();
        let listed = Git::default().tracked_files(&project.folder).await;
        let (up, names) = listed.map_err(|error| Error::Failed(error.to_string()))?;
        let root = PathBuf::from(lexical::clean_local(&project.folder.join(up).to_string_lossy()));
        let tracked = names.iter().map(|name| root.join(name)).collect();
        Ok(Self { project, root, tracked, inputs })
    }

    /// The untracked files that the project reads or mounts, without `.env` and data, by their names for `fizz env`.
    /// Containers get the `node_paths` from their node, and a source keeps those in which Git tracks nothing.
    pub fn untracked_files(
        &self,
        node_paths: &BTreeSet<&Path>,
    ) -> Result<BTreeMap<String, PathBuf>, Error> {
        let folder = &self.project.folder;
        let mut paths = self.inputs.clone();
        paths.remove(&folder.join(".env"));
        for mounted in self.mounted_paths(true) {
            let stays = node_paths.contains(mounted)
                && !self.tracked.iter().any(|it| it.starts_with(mounted));
            if !stays && !self.project.project_files.is_written(mounted) {
                let found = paths_below(mounted)
                    .map_err(Error::io(format!("can't read {}", mounted.display())))?;
                paths.extend(found.into_values());
            }
        }
        paths.retain(|path| self.is_untracked(path));
        Ok(paths.into_iter().map(|path| (stored_name(&path, folder), path)).collect())
    }

    /// The paths that containers write to, and that have more than Git tracks. One that can't be read probably has.
    #[must_use]
    pub fn data_paths(&self) -> BTreeSet<&Path> {
        let mut paths = self.mounted_paths(false);
        paths.retain(|path| {
            paths_below(path).ok().is_none_or(|all| all.values().any(|it| self.is_untracked(it)))
        });
        paths
    }

    /// The content of a file for `fizz env`, or why that can't store it.
    pub fn text_of(path: &Path) -> Result<String, String> {
        let metadata = fs::metadata(path).map_err(|error| error.to_string())?;
        if !metadata.is_file() {
            return Err("it is not a regular file".to_owned());
        }
        if metadata.len() > STORED_FILE_BYTES_MAX as u64 {
            return Err("it is larger than 256 KiB".to_owned());
        }
        if platform::ownership(&metadata).is_some_and(|it| it.mode & 0o100 != 0) {
            return Err("it is executable".to_owned());
        }
        let bytes = fs::read(path).map_err(|error| error.to_string())?;
        String::from_utf8(bytes).map_err(|_| "it is not UTF-8 text".to_owned())
    }

    fn mounted_paths(&self, read_only: bool) -> BTreeSet<&Path> {
        let paths = self.project.spec.services.values().flat_map(|it| bind_sources(it, read_only));
        paths.filter(|path| path.starts_with(&self.root) && path.exists()).collect()
    }

    fn is_untracked(&self, path: &Path) -> bool {
        path.starts_with(&self.root)
            && !path.ancestors().any(|it| self.tracked.contains(it) || it.ends_with(".git"))
    }
}

fn stored_name(path: &Path, folder: &Path) -> String {
    let name = rebase(path, folder, Path::new(""));
    if name.starts_with("../") { name } else { format!("./{name}") }
}

/// Remembers which local files were read.
#[derive(Default)]
struct RecordingFiles {
    files: LocalFiles,
    paths: RefCell<BTreeSet<PathBuf>>,
}

impl Files for RecordingFiles {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let content = self.files.read(path)?;
        self.paths.borrow_mut().insert(path.to_owned());
        Ok(content)
    }

    fn recipes(&self) -> &[Recipe] {
        self.files.recipes()
    }

    fn exists(&self, path: &Path) -> bool {
        self.files.exists(path)
    }

    fn is_dir(&self, path: &Path) -> bool {
        self.files.is_dir(path)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<OsString>> {
        self.files.list(directory)
    }
}

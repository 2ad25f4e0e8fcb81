//! A project that `-f` names by the URL of a Git repository, as `URL[#REFERENCE[:PATH]]`. `git` runs with the user's own
//! settings and credentials.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

use fizz_git::Git;
use fizz_io::platform::variable;
use fizz_model::git::GitUrl;
use sha2::{Digest, Sha256};

use super::{Export, ProjectOptions};
use crate::error::Error;

/// The export of a repository in the user's cache. Its path is always the same, as it is a part of the deployed model.
#[derive(Debug)]
pub struct Checkout {
    /// Where its files are.
    pub export: Export,
    /// The commit.
    pub commit: fizz_git::Commit,
    _lock: File,
}

impl Checkout {
    /// Exports the repository that the first file of the options names, if it names one, and makes the options select the
    /// project in the export.
    pub async fn of(options: &mut ProjectOptions) -> Result<Option<Self>, Error> {
        let Some(text) = options.files.first().filter(|text| is_url(text)).cloned() else {
            return Ok(None);
        };
        let (url, fragment) = text.split_once('#').unwrap_or((&text, ""));
        let (reference, path) = fragment.split_once(':').unwrap_or((fragment, ""));
        let url: GitUrl = url.parse().map_err(|why| Error::Usage(format!("--file: {why}")))?;
        let scope = cache_folder()?.join(&hex::encode(Sha256::digest(&text))[..16]);
        let export = Export::new(
            scope,
            Some(url.name())
                .filter(|name| !name.trim_matches('.').is_empty())
                .unwrap_or("repository"),
        );
        let lock = empty_export(&export)
            .map_err(Error::io(format!("can't prepare {}", export.scope.display())))?;
        let reference = if reference.is_empty() { "HEAD" } else { reference };
        let commit = Git::default().export(&url, reference, &export.root).await;
        let commit =
            commit.map_err(|error| Error::Failed(format!("can't fetch {url}: {error}")))?;
        let target = export.root.join(path.trim_start_matches('/'));
        let file = if target.is_dir() {
            super::FILE_NAMES.iter().map(|name| target.join(name)).find(|file| file.exists())
        } else {
            Some(target).filter(|file| file.exists())
        };
        let Some(file) = file else {
            return Err(Error::Failed(format!(
                "{text} has no Compose file; name one as `URL#REFERENCE:PATH`"
            )));
        };
        options.files.splice(..1, [file.display().to_string()]);
        Ok(Some(Self { export, commit, _lock: lock }))
    }
}

fn is_url(text: &str) -> bool {
    (text.contains("://") || text.starts_with("git@")) && !Path::new(text).exists()
}

fn cache_folder() -> Result<PathBuf, Error> {
    let folder = |name| variable(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let cache = folder("XDG_CACHE_HOME").or_else(|| Some(folder("HOME")?.join(".cache")));
    let Some(cache) = cache else {
        return Err(Error::Usage(
            "no directory for a copy of the repository; set HOME or XDG_CACHE_HOME".to_owned(),
        ));
    };
    Ok(cache.join("fizz/git"))
}

/// Returns its lock. Another command that uses the export keeps this one from replacing it.
fn empty_export(export: &Export) -> io::Result<File> {
    fs::create_dir_all(&export.root)?;
    let lock = File::create(export.scope.with_extension("lock"))?;
    lock.try_lock().map_err(|_| {
        io::Error::other("another command uses it; select the project with `-p` instead")
    })?;
    fs::remove_dir_all(&export.root)?;
    fs::create_dir(&export.root)?;
    Ok(lock)
}

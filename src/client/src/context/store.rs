//! The file that stores a user's contexts, with a lock for commands that change it at the same time.

use std::{
    ffi::OsString,
    fs::{self, OpenOptions},
    io,
    path::{Path, PathBuf},
};

use fizz_io::atomic_file::write_atomically;

use super::{cluster::ContextCluster, file::Contexts};
use crate::error::Error;

/// The file with a user's contexts.
#[derive(Debug)]
pub struct ContextStore {
    /// The path of the file. `None` for a user without a home directory.
    path: Option<PathBuf>,
}

impl ContextStore {
    /// The file of the current user, by the XDG Base Directory Specification.
    pub fn for_user() -> Self {
        Self { path: contexts_path(fizz_io::platform::variable) }
    }

    #[cfg(test)]
    pub(super) fn at(path: PathBuf) -> Self {
        Self { path: Some(path) }
    }

    /// Reads the contexts. A missing file counts as empty.
    pub fn read(&self) -> Result<Contexts, Error> {
        let Some(path) = &self.path else { return parse(Path::new(""), b"") };
        match fs::read(path) {
            Ok(text) => parse(path, &text),
            Err(error) if error.kind() == io::ErrorKind::NotFound => parse(path, b""),
            Err(error) => Err(Error::io(format!("can't read {}", path.display()))(error)),
        }
    }

    /// The file with the access token of a context, in the same directory.
    pub fn token_file(&self, name: &str) -> Option<PathBuf> {
        self.path.as_ref().map(|path| path.with_file_name(format!("{name}.token")))
    }

    /// The cluster that a context is for.
    pub fn cluster(&self, name: &str) -> Result<ContextCluster, Error> {
        let Some(path) = self.cluster_file(name) else { return Ok(ContextCluster::Unknown) };
        match fs::read_to_string(&path) {
            Ok(text) => text.trim().parse().map_err(|reason| {
                Error::Usage(format!(
                    "{}: {reason} with `fizz context update {name} --cluster`",
                    path.display()
                ))
            }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(ContextCluster::Unknown),
            Err(error) => Err(Error::io(format!("can't read {}", path.display()))(error)),
        }
    }

    /// Sets the cluster that a context is for.
    pub fn set_cluster(&self, name: &str, cluster: &ContextCluster) -> Result<(), Error> {
        let Some(path) = self.cluster_file(name) else { return Ok(()) };
        let result = match cluster {
            ContextCluster::Unknown if !path.exists() => Ok(()),
            ContextCluster::Unknown => fs::remove_file(&path),
            ContextCluster::Standalone | ContextCluster::Id(_) => {
                fs::create_dir_all(path.parent().unwrap_or(&path))
                    .and_then(|()| write_atomically(&path, format!("{cluster}\n").as_bytes()))
            }
        };
        result.map_err(Error::io(format!("can't write {}", path.display())))
    }

    /// Any command may learn the cluster. It has a file of its own, as rewriting the contexts drops their comments.
    fn cluster_file(&self, name: &str) -> Option<PathBuf> {
        self.path.as_ref().map(|path| path.with_file_name(format!("{name}.cluster")))
    }

    /// Changes the contexts under a lock, so that concurrent commands lose no change.
    pub fn update<T>(
        &self,
        change: impl FnOnce(&mut Contexts) -> Result<T, String>,
    ) -> Result<T, Error> {
        let Some(path) = &self.path else {
            return Err(Error::Usage(
                "no directory to store contexts in; set HOME or XDG_CONFIG_HOME".to_owned(),
            ));
        };
        let write_error = || Error::io(format!("can't write {}", path.display()));
        fs::create_dir_all(path.parent().unwrap_or(path)).map_err(write_error())?;
        // A change replaces the file, so the lock is on another one.
        let lock = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .open(path.with_extension("lock"));
        let lock = lock.map_err(write_error())?;
        lock.lock().map_err(write_error())?;
        let mut contexts = self.read()?;
        let result = change(&mut contexts).map_err(Error::Usage)?;
        write_atomically(path, contexts.to_yaml().as_bytes()).map_err(write_error())?;
        Ok(result)
    }
}

fn parse(path: &Path, text: &[u8]) -> Result<Contexts, Error> {
    Contexts::parse(&path.display().to_string(), text)
        .map_err(|problems| Error::Compose(Box::new(problems)))
}

fn contexts_path(variable: impl Fn(&str) -> Option<OsString>) -> Option<PathBuf> {
    // The specification says to ignore relative paths.
    let directory =
        |name: &str| variable(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let config = directory("XDG_CONFIG_HOME")
        .or_else(|| directory("HOME").map(|home| home.join(".config")))?;
    Some(config.join("fizz/contexts.yaml"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::context::file::Context;

    fn path_for(config: &str, home: &str) -> Option<PathBuf> {
        let value = |name: &str| if name == "HOME" { home } else { config };
        contexts_path(|name| Some(OsString::from(value(name))).filter(|value| !value.is_empty()))
    }

    #[test]
    fn the_file_is_in_the_users_configuration_directory() {
        assert_eq!(path_for("/c", "/home/a"), Some("/c/fizz/contexts.yaml".into()));
        assert_eq!(path_for("", "/home/a"), Some("/home/a/.config/fizz/contexts.yaml".into()));
        assert_eq!(path_for("c", "/home/a"), path_for("", "/home/a"));
        assert_eq!(path_for("", ""), None);
    }

    #[test]
    fn concurrent_changes_are_all_kept() {
        let directory = std::env::temp_dir().join(format!("fizz-contexts-{}", std::process::id()));
        let store = ContextStore::at(directory.join("fizz/contexts.yaml"));
        assert_eq!(store.read().unwrap().names().count(), 0);
        let names: Vec<String> = (0..20).map(|number| format!("c{number:02}")).collect();
        let context = Context { ssh_nodes: vec!["node1".into()], ..Context::default() };
        std::thread::scope(|scope| {
            for name in &names {
                scope.spawn(|| store.update(|contexts| contexts.add(name, &context)).unwrap());
            }
        });
        assert_eq!(store.read().unwrap().names().collect::<Vec<_>>(), names);
        let error = store.update(|contexts| contexts.set_current("gone")).unwrap_err().to_string();
        assert!(error.contains("context `gone` does not exist"), "{error}");
        fs::remove_dir_all(directory).unwrap();
    }
}

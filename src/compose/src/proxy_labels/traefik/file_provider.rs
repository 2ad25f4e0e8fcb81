//! Reads the routers, middlewares and TLS options in the files of Traefik's file provider.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use super::{
    documents::{Documents, Setting, Templates, entries, has_extension, unread},
    mounts::{Mounts, Source},
    objects::{self, Options},
};
use crate::{
    files::{DIRECTORY_ENTRIES_MAX, Files},
    proxy_labels::label::Label,
};

/// The kinds of objects that decide about routes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Router,
    Middleware,
    TlsOptions,
}

struct Object {
    kind: Kind,
    name: String,
    /// The length of what the names of all its settings begin with.
    prefix_bytes: usize,
    settings: Vec<Setting>,
}

/// What the file provider defines.
#[derive(Default)]
pub(super) struct FileProvider {
    /// The objects of the files that have been read completely.
    objects: Vec<Object>,
    /// Completes a sentence about the proxy if it may have further objects.
    pub(super) unread: Option<String>,
}

impl FileProvider {
    /// Reads the files that the static settings name.
    pub(super) fn read(
        settings: &[(String, String)],
        mounts: &Mounts<'_>,
        documents: &mut Documents<'_>,
    ) -> Self {
        let path = |name: &str| {
            let (_, value) = settings.iter().rfind(|(other, _)| other == name)?;
            (!value.is_empty()).then(|| mounts.absolute(value))
        };
        let mut provider = Self::default();
        let paths = match (path("providers.file.directory"), path("providers.file.filename")) {
            (Some(directory), _) => provider.find_files(directory, mounts, documents.project.files),
            (None, file) => Vec::from_iter(file),
        };
        for path in &paths {
            if let Err(reason) = provider.read_file(path, mounts, documents) {
                provider.skip(path, &reason);
            }
        }
        if paths.is_empty() && settings.iter().any(|(name, _)| name.starts_with("providers.file")) {
            provider.unread.get_or_insert_with(|| {
                "has a file provider without any files in the project".to_owned()
            });
        }
        provider
    }

    /// The objects of one kind, with the names by which labels refer to them. `proxy` is Traefik's Compose service.
    pub(super) fn objects<'a>(
        &'a self,
        kind: Kind,
        proxy: &'a str,
    ) -> impl Iterator<Item = (String, Options<'a>)> {
        self.objects.iter().filter(move |object| object.kind == kind).map(move |object| {
            let options = object.settings.iter().filter_map(|Setting { position, name, value }| {
                let option = name.get(object.prefix_bytes..)?.to_ascii_lowercase();
                Some((option, Label::in_file(*position, proxy, name, value)))
            });
            (objects::file_name(&object.name), options.collect())
        })
    }

    fn skip(&mut self, path: &Path, reason: &str) {
        self.unread.get_or_insert_with(|| unread(path, reason));
    }

    /// The files that Traefik reads in a directory and its subdirectories.
    fn find_files(
        &mut self,
        root: PathBuf,
        mounts: &Mounts<'_>,
        files: &dyn Files,
    ) -> Vec<PathBuf> {
        let mut found = Vec::new();
        let mut pending = vec![root.clone()];
        let mut count = 0;
        while let Some(path) = pending.pop() {
            match children(&path, mounts, files) {
                Ok(Some(children)) => {
                    count += children.len();
                    pending.extend(children.into_iter().rev());
                }
                Ok(None) if has_extension(&path, &["toml", "yaml", "yml"]) => found.push(path),
                Ok(None) => {}
                Err(reason) => self.skip(&path, reason),
            }
            // This also ends a loop of symbolic links.
            if count > DIRECTORY_ENTRIES_MAX {
                self.skip(&root, &format!("it has more than {DIRECTORY_ENTRIES_MAX} entries"));
                break;
            }
        }
        found
    }

    fn read_file(
        &mut self,
        path: &Path,
        mounts: &Mounts<'_>,
        documents: &mut Documents<'_>,
    ) -> Result<(), String> {
        let root = documents.read(path, mounts.source(path), Templates::Expanded)?;
        let mut objects = Vec::new();
        // Traefik skips other top-level keys, so one file can have the static settings too.
        let is_read =
            |key: &str| ["http", "tcp", "tls"].contains(&key.to_ascii_lowercase().as_str());
        for (protocol, entry) in root.iter().filter(|(key, _)| is_read(key)) {
            for (key, entry) in entries(&entry.node)? {
                let section = format!("{protocol}.{key}");
                let kind = match section.to_ascii_lowercase().as_str() {
                    "http.routers" => Kind::Router,
                    "http.middlewares" => Kind::Middleware,
                    "tls.options" => Kind::TlsOptions,
                    "http.services"
                    | "http.serverstransports"
                    | "tcp.middlewares"
                    | "tcp.services"
                    | "tcp.serverstransports"
                    | "tls.certificates"
                    | "tls.stores" => continue,
                    // TCP routers, for example, can take connections before any HTTP router gets them.
                    _ if entries(&entry.node)?.next().is_some() => {
                        return Err(format!("it has `{section}`"));
                    }
                    _ => continue,
                };
                for (name, entry) in entries(&entry.node)? {
                    let prefix = format!("{section}.{name}");
                    let mut settings = Vec::new();
                    documents.flatten(&prefix, entry.key_position, &entry.node, &mut settings)?;
                    objects.push(Object {
                        kind,
                        name: name.clone(),
                        prefix_bytes: prefix.len() + 1,
                        settings,
                    });
                }
            }
        }
        self.objects.append(&mut objects);
        Ok(())
    }
}

/// The entries of a directory in the container. `None` if the path is a file.
fn children(
    path: &Path,
    mounts: &Mounts<'_>,
    files: &dyn Files,
) -> Result<Option<BTreeSet<PathBuf>>, &'static str> {
    let mut children = mounts.mounted_in(path);
    match mounts.source(path) {
        Some(Source::Hidden(reason)) => return Err(reason),
        Some(Source::Project(directory)) if files.is_dir(&directory) => {
            let names = files.list(&directory).map_err(|_| "its files can't be listed")?;
            children.extend(names.iter().map(|name| path.join(name)));
        }
        Some(Source::Project(file)) if !files.exists(&file) => return Err("it is missing"),
        Some(Source::Project(_) | Source::Inline(_)) => return Ok(None),
        None if children.is_empty() => return Err("it is not mounted"),
        None => {}
    }
    Ok(Some(children))
}

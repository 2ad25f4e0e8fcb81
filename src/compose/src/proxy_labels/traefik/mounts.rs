//! The files in Traefik's container, as far as the project shows them: bind mounts from the project's directory,
//! `configs` and `secrets`. Other paths of the host are on a node, which may be another machine, so they are never read.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use crate::{files::Files, lexical, proxy_labels::label::Service, tree::Node};

/// The files of a project.
#[derive(Clone, Copy)]
pub(crate) struct ProjectFiles<'a> {
    pub(crate) files: &'a dyn Files,
    /// The project's directory, absolute.
    pub(crate) directory: &'a Path,
}

/// What is at a path in the container.
#[derive(Clone)]
pub(super) enum Source<'a> {
    /// A file or a directory of the project. It may be missing.
    Project(PathBuf),
    /// The `content` of a config.
    Inline(&'a str),
    /// Something that Fizz cannot read. The text says why.
    Hidden(&'static str),
}

/// The mounts of a container.
pub(super) struct Mounts<'a> {
    by_target: BTreeMap<PathBuf, Source<'a>>,
    working_dir: &'a str,
}

impl<'a> Mounts<'a> {
    pub(super) fn of(service: Service<'a>, model: &'a Node, directory: &Path) -> Self {
        let on_host = |path: &str| match PathBuf::from(lexical::clean(path)) {
            path if path.starts_with(directory) => Source::Project(path),
            _ => Source::Hidden("it is mounted from outside the project's directory"),
        };
        let mut by_target = BTreeMap::new();
        for volume in service.items("volumes") {
            let source = match (text(volume, "type"), text(volume, "source")) {
                (Some("bind"), Some(path)) => on_host(path),
                _ => Source::Hidden("it is in a volume"),
            };
            by_target.extend(text(volume, "target").map(|target| (absolute("/", target), source)));
        }
        for (kind, base) in [("configs", "/"), ("secrets", "/run/secrets")] {
            for item in service.items(kind) {
                let name = text(item, "source").unwrap_or_default();
                let definition = model.get(kind).and_then(|section| section.get(name));
                let value = |key| text(definition?, key);
                let source = match (value("file"), value("content"), value("template_driver")) {
                    (Some(path), None, None) => on_host(path),
                    (None, Some(content), None) => Source::Inline(content),
                    _ => Source::Hidden("its content is not in the project"),
                };
                by_target.insert(absolute(base, text(item, "target").unwrap_or(name)), source);
            }
        }
        Self { by_target, working_dir: text(service.node, "working_dir").unwrap_or("/") }
    }

    /// The absolute form of a path in Traefik's settings.
    pub(super) fn absolute(&self, path: &str) -> PathBuf {
        absolute(self.working_dir, path)
    }

    pub(super) fn targets(&self) -> impl Iterator<Item = &Path> {
        self.by_target.keys().map(PathBuf::as_path)
    }

    /// What the innermost mount provides at a path. `None` if the path belongs to the image.
    pub(super) fn source(&self, path: &Path) -> Option<Source<'a>> {
        let (target, source) = self.innermost(path)?;
        let rest = path.strip_prefix(target).ok()?;
        match source {
            _ if target == path => Some(source.clone()),
            Source::Project(directory) => Some(Source::Project(directory.join(rest))),
            Source::Inline(_) => None,
            Source::Hidden(_) => Some(source.clone()),
        }
    }

    /// Whether a path is in a mounted directory that exists in the project.
    pub(super) fn is_in_project_directory(&self, path: &Path, files: &dyn Files) -> bool {
        matches!(self.innermost(path), Some((_, Source::Project(root))) if files.is_dir(root))
    }

    fn innermost(&self, path: &Path) -> Option<(&PathBuf, &Source<'a>)> {
        path.ancestors().find_map(|target| self.by_target.get_key_value(target))
    }

    /// The entries of a directory that are mount points, or that have mount points below them.
    pub(super) fn mounted_in(&self, directory: &Path) -> BTreeSet<PathBuf> {
        let names =
            self.targets().filter_map(|target| target.strip_prefix(directory).ok()?.iter().next());
        names.map(|name| directory.join(name)).collect()
    }
}

fn text<'a>(node: &'a Node, key: &str) -> Option<&'a str> {
    node.get(key)?.as_text()
}

fn absolute(base: &str, path: &str) -> PathBuf {
    let base = if path.starts_with('/') { "" } else { base };
    lexical::clean(&format!("/{base}/{path}")).into()
}

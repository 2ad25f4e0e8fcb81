//! Reads Traefik's YAML files, and flattens them into the form that flags and labels have: names with dots, and lists with
//! commas. Each function's error says why a file cannot be read.

use std::{collections::BTreeSet, path::Path};

use super::mounts::{ProjectFiles, Source};
use crate::{
    problem::Problems,
    tree::{Entry, Map, Node, Position, ScalarKind, Value},
    yaml,
};

/// The maximum size of all files of a project's Traefik together with their flattened form.
const BYTES_MAX: usize = 4 << 20;
/// The maximum number of files of a project's Traefik.
const FILES_MAX: usize = 256;

/// A value in a file.
pub(super) struct Setting {
    pub(super) position: Position,
    /// The keys that lead to it, with dots between them.
    pub(super) name: String,
    pub(super) value: String,
}

/// Whether Traefik expands Go templates in a file. It does in those of the file provider, even in comments.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Templates {
    Expanded,
    Literal,
}

/// Reads files within the limits.
pub(super) struct Documents<'a> {
    pub(super) project: ProjectFiles<'a>,
    /// The project's problems. They get only the names of the files, for the positions of later warnings.
    problems: &'a mut Problems,
    bytes_left: usize,
    files_left: usize,
}

impl<'a> Documents<'a> {
    pub(super) fn new(project: ProjectFiles<'a>, problems: &'a mut Problems) -> Self {
        Self { project, problems, bytes_left: BYTES_MAX, files_left: FILES_MAX }
    }

    /// The top-level mapping of the file at a path in the container.
    pub(super) fn read(
        &mut self,
        path: &Path,
        source: Option<Source<'_>>,
        templates: Templates,
    ) -> Result<Map, String> {
        if self.files_left == 0 {
            return Err(format!("Fizz reads at most {FILES_MAX} files"));
        }
        self.files_left -= 1;
        let (name, bytes) = match source.ok_or("it is not mounted")? {
            Source::Hidden(reason) => return Err(reason.to_owned()),
            _ if !has_extension(path, &["yml", "yaml"]) => {
                return Err("Fizz reads only YAML".to_owned());
            }
            Source::Inline(content) => (path.display().to_string(), content.as_bytes().to_vec()),
            Source::Project(file) => {
                let name = file.strip_prefix(self.project.directory).unwrap_or(&file).display();
                let bytes = self.project.files.read(&file);
                (name.to_string(), bytes.map_err(|_| format!("`{name}` is missing or unreadable"))?)
            }
        };
        self.spend(bytes.len())?;
        if templates == Templates::Expanded && bytes.windows(2).any(|pair| pair == b"{{") {
            return Err("it is a Go template".to_owned());
        }
        let source = self.problems.add_source(name);
        let mut problems = self.problems.empty_for_same_files();
        let documents = yaml::parse(&bytes, source, &mut problems);
        let documents = if problems.has_errors() { None } else { documents };
        match documents.as_deref().ok_or("it is not valid YAML")? {
            [] => Ok(Map::new()),
            [root] => Ok(entries(root)?.map(|(key, entry)| (key.clone(), entry.clone())).collect()),
            _ => Err("it has several YAML documents".to_owned()),
        }
    }

    /// Adds the values in a node to `settings`. An empty mapping turns a feature on, as `true` does in a flag. The YAML
    /// parser limits the depth.
    pub(super) fn flatten(
        &mut self,
        name: &str,
        position: Position,
        node: &Node,
        settings: &mut Vec<Setting>,
    ) -> Result<(), String> {
        self.spend(name.len())?;
        let value = match &node.value {
            Value::Null => return Ok(()),
            Value::Scalar(scalar) => match scalar.kind {
                ScalarKind::Int(number) => number.to_string(),
                ScalarKind::String | ScalarKind::Bool(_) | ScalarKind::Float(_) => {
                    scalar.text.clone()
                }
            },
            Value::List(items) => {
                let texts =
                    items.iter().map(|item| item.as_text().filter(|text| !text.contains(',')));
                let Some(texts) = texts.collect::<Option<Vec<_>>>() else {
                    return items.iter().enumerate().try_for_each(|(index, item)| {
                        self.flatten(&format!("{name}[{index}]"), item.position, item, settings)
                    });
                };
                texts.join(",")
            }
            Value::Map(map) => {
                let first = settings.len();
                let mut keys = BTreeSet::new();
                for (key, entry) in map {
                    if key.contains('.') || !keys.insert(key.to_ascii_lowercase()) {
                        return Err(format!("the key `{key}` in `{name}` is ambiguous"));
                    }
                    self.flatten(
                        &format!("{name}.{key}"),
                        entry.key_position,
                        &entry.node,
                        settings,
                    )?;
                }
                if first < settings.len() {
                    return Ok(());
                }
                "true".to_owned()
            }
        };
        self.spend(value.len())?;
        settings.push(Setting { position, name: name.to_owned(), value });
        Ok(())
    }

    fn spend(&mut self, bytes: usize) -> Result<(), String> {
        self.bytes_left = self.bytes_left.saturating_sub(bytes);
        match self.bytes_left {
            0 => Err(format!("Fizz reads at most {} MiB of settings", BYTES_MAX >> 20)),
            _ => Ok(()),
        }
    }
}

/// The entries of a mapping. An empty value has none.
pub(super) fn entries(node: &Node) -> Result<impl Iterator<Item = (&String, &Entry)>, String> {
    match node.as_map() {
        None if node.value != Value::Null => {
            Err(format!("line {} needs a mapping", node.position.line))
        }
        map => Ok(map.into_iter().flatten()),
    }
}

pub(super) fn has_extension(path: &Path, extensions: &[&str]) -> bool {
    let name = path.to_string_lossy().to_ascii_lowercase();
    name.rsplit_once('.').is_some_and(|(_, extension)| extensions.contains(&extension))
}

/// Completes a sentence about a proxy with a file that cannot be read.
pub(super) fn unread(path: &Path, reason: &str) -> String {
    format!("has settings in `{}` that Fizz can't read ({reason})", path.display())
}

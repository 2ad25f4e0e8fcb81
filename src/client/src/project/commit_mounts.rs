//! Rewrites the relative mounts of a commit in its model, so that none refers to the export.

use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    path::{Path, PathBuf},
};

use base64::{Engine, engine::general_purpose::STANDARD};
use fizz_compose::files::MemoryFiles;
use fizz_model::registry::Digest;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{
    file_set::{FILES_MAX, FileList, FileSet},
    mount_forms::{Form, MountRules, RelativeMount},
    project_files::{ProjectFiles, empty_folder},
    stand_in::read_content,
};
use crate::error::Error;

/// What the mounts of a commit need besides its model.
#[derive(Debug, Serialize, Deserialize)]
pub struct MountedFiles {
    /// The sets that must be stored before the model is deployed.
    pub sets: Vec<FileSet>,
    /// The next [`MountRules::frozen`].
    pub frozen: BTreeSet<(String, String)>,
}

pub(super) struct MountWriter<'a> {
    rules: &'a MountRules,
    /// The root of the repository.
    root: &'a Path,
    model: &'a mut Value,
    /// The files that become configs.
    small_files: ProjectFiles,
    contents: MemoryFiles,
    /// By their path in the export and their destination.
    sets: BTreeMap<(PathBuf, Option<String>), FileSet>,
    files_in_sets: usize,
    frozen: BTreeSet<(String, String)>,
}

impl<'a> MountWriter<'a> {
    pub(super) fn new(rules: &'a MountRules, root: &'a Path, model: &'a mut Value) -> Self {
        Self {
            rules,
            root,
            model,
            small_files: ProjectFiles::default(),
            contents: MemoryFiles::default(),
            sets: BTreeMap::new(),
            files_in_sets: 0,
            frozen: BTreeSet::new(),
        }
    }

    /// Gives a mount its form.
    pub(super) fn write(&mut self, mount: &RelativeMount, form: Form) -> Result<(), String> {
        match form {
            Form::NodePath => self.entry(mount)["source"] = json!(mount.on_node),
            Form::Untracked => {
                self.entry(mount)["source"] = json!(mount.on_node);
                if self.rules.requires(mount) {
                    self.entry(mount)["bind"]["create_host_path"] = json!(false);
                }
            }
            Form::Copied => {
                self.entry(mount)["source"] = json!(mount.on_node);
                self.add_set(mount, Some(mount.on_node.clone()))?;
            }
            Form::Sent => self.send(mount)?,
            Form::Frozen => {
                self.frozen.insert(mount.key());
                self.send(mount)?;
            }
            Form::Refused => {
                let path = mount.source.strip_prefix(self.root).unwrap_or(&mount.source);
                return Err(format!(
                    "Git tracks `./{}`, and the container could not write to it; add `:ro`, or to keep data there, {}",
                    path.display(),
                    self.rules.way_to_write()
                ));
            }
            Form::Stored if self.rules.stored_files.contains_key(&mount.source) => {
                *self.entry(mount) = Value::Null;
            }
            Form::Stored => *self.entry(mount) = empty_folder(&mount.target),
        }
        Ok(())
    }

    /// A mount in the model. [`Self::finish`] removes those that are null.
    fn entry(&mut self, mount: &RelativeMount) -> &mut Value {
        &mut self.model["services"][&mount.service]["volumes"][mount.index]
    }

    fn send(&mut self, mount: &RelativeMount) -> Result<(), String> {
        let source = mount.source.to_string_lossy();
        if let Err(why) = self.small_files.add_tracked(&source) {
            if self.rules.has_file_sets {
                *self.entry(mount) = Value::Null;
                return self.add_set(mount, None);
            }
            let path = mount.source.strip_prefix(self.root).unwrap_or(&mount.source).display();
            let way = self.rules.way_to_file_sets();
            return Err(format!(
                "`{path}` can't be sent to the nodes, as {why}; copy it into an image, or {way}"
            ));
        }
        for path in self.small_files.paths_in(&source) {
            if !self.contents.0.contains_key(path) {
                self.contents.0.insert(path.to_owned(), read_content(path, self.root)?);
            }
        }
        Ok(())
    }

    fn add_set(
        &mut self,
        mount: &RelativeMount,
        destination: Option<String>,
    ) -> Result<(), String> {
        let set = match self.sets.entry((mount.source.clone(), destination.clone())) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                let mut list = FileList {
                    version: FileList::VERSION,
                    project: self.model["name"].as_str().unwrap_or_default().to_owned(),
                    destination: destination.clone(),
                    entries: BTreeMap::new(),
                };
                let set = FileSet::read(&mount.source, self.root, &mut list)?;
                self.files_in_sets += list.entries.len();
                if self.files_in_sets > FILES_MAX {
                    return Err(format!(
                        "the project mounts more than {FILES_MAX} tracked files; copy them into an image"
                    ));
                }
                entry.insert(set)
            }
        };
        let used = set.used_at(destination);
        let key = used.config_key();
        self.model["configs"][&key] = json!({"name": key, "content": used.config_content()});
        let configs = &mut self.model["services"][&mount.service]["configs"];
        push(configs, json!({"source": key, "target": mount.target}));
        Ok(())
    }

    /// Completes the model. The files of `fizz env` become secrets, so they stay encrypted.
    pub(super) fn finish(
        mut self,
        mounts: &[RelativeMount],
        secrets: &mut BTreeMap<String, String>,
    ) -> Result<MountedFiles, Error> {
        for mount in mounts {
            retain(&mut self.model["services"][&mount.service], "volumes", |it| !it.is_null());
        }
        if let Some(model) = self.small_files.attach_from(self.model, self.root, &self.contents)? {
            *self.model = model;
        }
        for mount in mounts {
            self.add_stored_files(mount, secrets);
        }
        Ok(MountedFiles { sets: self.sets.into_values().collect(), frozen: self.frozen })
    }

    fn add_stored_files(&mut self, mount: &RelativeMount, secrets: &mut BTreeMap<String, String>) {
        for (path, text) in &self.rules.stored_files {
            let Ok(inside) = path.strip_prefix(&mount.source) else { continue };
            let target: PathBuf = Path::new(&mount.target).join(inside).components().collect();
            let target = target.display().to_string();
            let key = secret_key(path);
            let name = format!("{}_{key}", self.model["name"].as_str().unwrap_or_default());
            self.model["secrets"][&key] = json!({"name": name, "file": path});
            let service = &mut self.model["services"][&mount.service];
            retain(service, "configs", |it| it["target"] != target);
            retain(service, "secrets", |it| it["target"] != target);
            push(&mut service["secrets"], json!({"source": key, "target": target}));
            secrets.insert(key, STANDARD.encode(text));
        }
    }
}

/// A unique key for the secret that holds a file: `file.app_ini.3f9c2d1a`.
fn secret_key(path: &Path) -> String {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let name = name.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
    format!("file.{name:.32}.{:.8}", Digest::of(path.as_os_str().as_encoded_bytes()).hex())
}

/// Adds an item to a list that may not exist yet.
fn push(list: &mut Value, item: Value) {
    match list.as_array_mut() {
        Some(items) => items.push(item),
        None => *list = json!([item]),
    }
}

fn retain(service: &mut Value, key: &str, is_kept: impl FnMut(&Value) -> bool) {
    if let Some(items) = service.get_mut(key).and_then(Value::as_array_mut) {
        items.retain(is_kept);
    }
}

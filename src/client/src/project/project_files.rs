//! Files in the project's folder that containers mount and only read, such as configuration and certificates. If the
//! project's networks span the nodes, these files are part of the deployment, like Compose's `configs`, so that they
//! are the same on every node.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::{Path, PathBuf},
};

use fizz_compose::{
    decode::{CONTENT_BYTES_MAX, inline_config_contents},
    files::Files,
    json,
    problem::Problems,
};
use fizz_io::platform::{self, Ownership};
use fizz_model::spec::{MountKind, ProjectSpec, ServiceSpec};
use fizz_wire::{Plan, PlanError};
use serde_json::{Map, Value, json};

use super::local_files::LocalFiles;
use crate::error::Error;

/// The maximum total size of the files of a project that are sent to other nodes.
const PROJECT_BYTES_MAX: u64 = 4 << 20;

/// The most files of one mount that are sent, as each becomes a separate mount.
const FILES_MAX: usize = 64;

/// The maximum depth of folders in a mount.
const DEPTH_MAX: usize = 8;

const TOO_MANY_BYTES: &str = "the project's files exceed 4 MiB in total";
const UNKNOWN_PERMISSIONS: &str = "Windows does not show whether its files are secret";

/// The mounted files of a project, and which of them are sent to other nodes.
#[derive(Clone, Debug, Default)]
pub(crate) struct ProjectFiles {
    /// The files that are sent, by the path of their mount on this machine.
    mounts: BTreeMap<String, Vec<ProjectFile>>,
    /// The paths of the mounts whose files are not sent, and the reasons.
    not_sent: BTreeMap<String, &'static str>,
    /// The paths that containers write to. Containers that read there must run on the same node.
    written_paths: BTreeSet<PathBuf>,
}

/// A file that is sent to other nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
struct ProjectFile {
    /// The path on this machine.
    path: PathBuf,
    /// The path relative to the mount's path. It is empty if the mount is the file itself.
    relative_path: PathBuf,
    uid: u32,
    gid: u32,
    mode: u32,
    bytes: u64,
}

impl ProjectFiles {
    /// Selects the files that may be sent to other nodes: small ones in
    /// the project's folder that no container may write to.
    pub(crate) fn select(project: &ProjectSpec, folder: &Path) -> Self {
        let written_paths =
            project.services.values().flat_map(|service| bind_sources(service, false));
        let written_paths = written_paths.map(Path::to_owned).collect();
        let mut selected = Self { written_paths, ..Self::default() };
        let read_paths = project.services.values().flat_map(|service| bind_sources(service, true));
        let paths =
            read_paths.filter(|path| path.starts_with(folder) && !selected.is_written(path));
        let paths: BTreeSet<&Path> = paths.collect();
        let mut bytes_left: u64 = PROJECT_BYTES_MAX;
        for path in paths {
            let Some(name) = path.to_str() else { continue };
            let mut files = vec![];
            let result = collect_files((path, Path::new("")), 0, local_ownership, &mut files);
            let bytes: u64 = files.iter().map(|file: &ProjectFile| file.bytes).sum();
            let result = result.and_then(|()| bytes_left.checked_sub(bytes).ok_or(TOO_MANY_BYTES));
            match result {
                // The path does not exist. Containers get an empty folder on every node.
                Ok(_) if files.is_empty() => {}
                Ok(remaining) => {
                    bytes_left = remaining;
                    selected.mounts.insert(name.to_owned(), files);
                }
                Err(reason) => {
                    selected.not_sent.insert(name.to_owned(), reason);
                }
            }
        }
        selected
    }

    /// Adds a mounted path in the export of a commit, unless its files exceed the limits.
    pub(super) fn add_tracked(&mut self, path: &str) -> Result<(), &'static str> {
        if self.mounts.contains_key(path) {
            return Ok(());
        }
        let mut files = vec![];
        collect_files((Path::new(path), Path::new("")), 0, tracked_ownership, &mut files)?;
        let all_files = self.mounts.values().flatten().chain(&files);
        if all_files.map(|file| file.bytes).sum::<u64>() > PROJECT_BYTES_MAX {
            return Err(TOO_MANY_BYTES);
        }
        self.mounts.insert(path.to_owned(), files);
        Ok(())
    }

    /// The paths on this machine of the files that are sent for a mount.
    pub(super) fn paths_in(&self, mount: &str) -> impl Iterator<Item = &Path> + use<'_> {
        self.mounts.get(mount).into_iter().flatten().map(|file| file.path.as_path())
    }

    /// Why the files of a mount are not sent to other nodes. `None` if they are sent, if there are none, or if the
    /// service must run on their node anyway.
    pub(crate) fn why_not_sent(&self, path: &str) -> Option<&'static str> {
        self.not_sent.get(path).copied()
    }

    /// Errors for the planned services whose files are on this machine only: they are not sent, and no node has them.
    pub(crate) fn unsent_errors(&self, project: &ProjectSpec, plan: &Plan) -> Vec<PlanError> {
        let is_planned =
            |spec: &ServiceSpec| plan.services.iter().any(|it| it.service == spec.name.as_str());
        let mut errors = vec![];
        for spec in project.services.values().filter(|spec| is_planned(spec)) {
            for source in bind_sources(spec, true) {
                let is_missing = plan.missing_paths.iter().any(|path| Path::new(path) == source);
                if is_missing
                    && let Some(reason) = source.to_str().and_then(|it| self.why_not_sent(it))
                {
                    errors.push(PlanError {
                        path: ["services", spec.name.as_str(), "volumes"].map(str::to_owned).into(),
                        message: format!(
                            "{} is not sent with the deployment, because {reason}, and the node does not have it. Copy \
                             it to the same path on the node, or into the image",
                            source.display()
                        ),
                    });
                }
            }
        }
        errors
    }

    /// Whether a container can write to the path, to something below it, or to a parent of it.
    pub(super) fn is_written(&self, path: &Path) -> bool {
        self.written_paths
            .iter()
            .any(|written| written.starts_with(path) || path.starts_with(written))
    }

    /// Returns the Compose model with the files as configs, which replace their mounts. `None` if there are no files to
    /// send.
    pub(crate) fn attach_to(&self, model: &Value, folder: &Path) -> Result<Option<Value>, Error> {
        self.attach_from(model, folder, &LocalFiles::default())
    }

    /// The same with files that may have been read already.
    pub(super) fn attach_from(
        &self,
        model: &Value,
        folder: &Path,
        contents: &dyn Files,
    ) -> Result<Option<Value>, Error> {
        if self.mounts.is_empty() {
            return Ok(None);
        }
        let mut model = model.clone();
        let mut names = BTreeMap::new();
        for (path, files) in &self.mounts {
            for file in files {
                let relative_path = file.path.strip_prefix(folder).unwrap_or(&file.path);
                names.insert(
                    (path.as_str(), file.relative_path.as_path()),
                    (config_name(relative_path, &names, &model), file),
                );
            }
        }
        let services = model.get_mut("services").and_then(Value::as_object_mut);
        for service in services.into_iter().flat_map(Map::values_mut) {
            self.replace_mounts(service, &names);
        }
        let configs = names.values().map(|(name, file)| {
            (name.clone(), json!({"name": name, "file": file.path.display().to_string()}))
        });
        let configs = read_contents(configs.collect(), contents)?;
        let all_configs =
            model.as_object_mut().map(|map| map.entry("configs").or_insert_with(|| json!({})));
        if let (Some(Value::Object(all_configs)), Value::Object(configs)) = (all_configs, configs) {
            all_configs.extend(configs);
        }
        Ok(Some(model))
    }

    /// Gives a service configs in place of its mounts of the files that are sent.
    fn replace_mounts(
        &self,
        service: &mut Value,
        names: &BTreeMap<(&str, &Path), (String, &ProjectFile)>,
    ) {
        let Some(service) = service.as_object_mut() else { return };
        let Some(volumes) = service.get_mut("volumes").and_then(Value::as_array_mut) else {
            return;
        };
        let mut configs = vec![];
        volumes.retain_mut(|mount| {
            let text = |key: &str| mount.get(key).and_then(Value::as_str);
            let (Some("bind"), Some(source), Some(target)) = (text("type"), text("source"), text("target"))
            else {
                return true;
            };
            let Some((source, mounted_files)) = self.mounts.get_key_value(source) else { return true };
            let target = target.to_owned();
            configs.extend(mounted_files.iter().filter_map(|file| {
                let (name, _) = names.get(&(source.as_str(), file.relative_path.as_path()))?;
                let target = if file.relative_path.as_os_str().is_empty() {
                    PathBuf::from(&target)
                } else {
                    Path::new(&target).join(&file.relative_path)
                };
                Some(json!({
                    "source": name, "target": target.display().to_string(),
                    "uid": file.uid.to_string(), "gid": file.gid.to_string(), "mode": format!("{:04o}", file.mode),
                }))
            }));
            let is_file = mounted_files.iter().any(|file| file.relative_path.as_os_str().is_empty());
            if !is_file {
                *mount = empty_folder(&target);
            }
            !is_file
        });
        if volumes.is_empty() {
            service.remove("volumes");
        }
        if let Some(all_configs) =
            service.entry("configs").or_insert_with(|| json!([])).as_array_mut()
        {
            all_configs.extend(configs);
        }
        if service.get("configs").and_then(Value::as_array).is_some_and(Vec::is_empty) {
            service.remove("configs");
        }
    }
}

/// An empty file system, which hides the image's files at a path as the mount of a folder does. The runtime makes it
/// read-only after it has mounted the files in it.
pub(super) fn empty_folder(target: &str) -> Value {
    json!({"type": "tmpfs", "target": target, "read_only": true, "tmpfs": {"mode": "0755"}})
}

/// The paths that a service mounts, either those that it only reads or those that it can write to.
pub(super) fn bind_sources(service: &ServiceSpec, read_only: bool) -> impl Iterator<Item = &Path> {
    let mounts = service.container.mounts.iter().filter(move |mount| mount.read_only == read_only);
    mounts.filter_map(|mount| match &mount.kind {
        MountKind::Bind(bind) => Some(Path::new(&bind.source)),
        MountKind::Volume { .. } | MountKind::Tmpfs { .. } | MountKind::Image { .. } => None,
    })
}

/// Configs are not encrypted, so files that other users of this machine cannot read do not become configs.
fn local_ownership(metadata: &fs::Metadata) -> Result<Ownership, &'static str> {
    let ownership = platform::ownership(metadata).ok_or(UNKNOWN_PERMISSIONS)?;
    if ownership.mode & 0o004 == 0 { Err("not all of it is world-readable") } else { Ok(ownership) }
}

/// Git stores only whether a file is a program.
fn tracked_ownership(metadata: &fs::Metadata) -> Result<Ownership, &'static str> {
    let is_program = platform::ownership(metadata).ok_or(UNKNOWN_PERMISSIONS)?.mode & 0o100 != 0;
    Ok(Ownership { uid: 0, gid: 0, mode: if is_program { 0o755 } else { 0o644 } })
}

/// Adds the file at a path, or all files of a folder, to `found`. Returns an error if they cannot be sent.
fn collect_files(
    (mount_path, relative_path): (&Path, &Path),
    depth: usize,
    ownership: fn(&fs::Metadata) -> Result<Ownership, &'static str>,
    found: &mut Vec<ProjectFile>,
) -> Result<(), &'static str> {
    // There the mount's path is not the file's.
    if cfg!(windows) {
        return Err(UNKNOWN_PERMISSIONS);
    }
    let path = if relative_path.as_os_str().is_empty() {
        mount_path.to_owned()
    } else {
        mount_path.join(relative_path)
    };
    let unreadable = |_: io::Error| "it can't be read on this machine";
    let metadata = match fs::metadata(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        metadata => metadata.map_err(unreadable)?,
    };
    if metadata.is_dir() {
        if depth == DEPTH_MAX {
            return Err("it is more than 8 directories deep");
        }
        let entries = fs::read_dir(&path).map_err(unreadable)?;
        let names = entries
            .map(|entry| entry.map(|entry| entry.file_name()))
            .collect::<Result<Vec<_>, _>>();
        let mut names = names.map_err(unreadable)?;
        names.sort();
        for name in &names {
            collect_files((mount_path, &relative_path.join(name)), depth + 1, ownership, found)?;
        }
        return Ok(());
    }
    if !metadata.is_file() {
        return Err("it contains something other than regular files");
    }
    let Ownership { uid, gid, mode } = ownership(&metadata)?;
    if metadata.len() > CONTENT_BYTES_MAX as u64 {
        return Err("a file is larger than 1 MiB");
    }
    if found.len() == FILES_MAX {
        return Err("it has more than 64 files");
    }
    found.push(ProjectFile {
        path,
        relative_path: relative_path.to_owned(),
        uid,
        gid,
        mode,
        bytes: metadata.len(),
    });
    Ok(())
}

/// A unique name for the config that holds a file: `conf-nginx.conf`.
fn config_name(
    path: &Path,
    names: &BTreeMap<(&str, &Path), (String, &ProjectFile)>,
    model: &Value,
) -> String {
    let base_name: String = path
        .to_string_lossy()
        .chars()
        .map(|c| if c.is_ascii_alphanumeric() || matches!(c, '.' | '_') { c } else { '-' })
        .collect();
    let numbered = (2..).map(|number| format!("{base_name}-{number}"));
    std::iter::once(base_name.clone())
        .chain(numbered)
        .find(|name| !is_config_name_taken(name, names, model))
        .unwrap_or(base_name)
}

fn is_config_name_taken(
    name: &str,
    names: &BTreeMap<(&str, &Path), (String, &ProjectFile)>,
    model: &Value,
) -> bool {
    model.get("configs").is_some_and(|configs| configs.get(name).is_some())
        || names.values().any(|pair| pair.0 == name)
}

/// Reads the files of configs, and returns the configs with their contents.
fn read_contents(configs: Map<String, Value>, files: &dyn Files) -> Result<Value, Error> {
    let mut problems = Problems::default();
    let mut root = json::to_tree(&json!({"configs": configs}));
    inline_config_contents(&mut root, files, &BTreeMap::new(), &mut problems);
    if problems.has_errors() {
        return Err(Error::Compose(Box::new(problems)));
    }
    Ok(json::from_tree(&root)["configs"].take())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use fizz_compose::decode;

    use super::*;

    /// A temporary project folder.
    struct Folder(PathBuf);

    impl Folder {
        fn new(name: &str) -> Self {
            let path = std::env::temp_dir().join(format!("fizz-own-{}-{name}", std::process::id()));
            fs::create_dir_all(path.join("conf/sites")).unwrap();
            fs::write(path.join("conf/nginx.conf"), "events {}").unwrap();
            fs::write(path.join("conf/sites/shop"), [0xff, 0]).unwrap();
            fs::write(path.join("large"), vec![0; CONTENT_BYTES_MAX + 1]).unwrap();
            fs::create_dir_all(path.join("data")).unwrap();
            fs::write(path.join("data/row"), "row").unwrap();
            Self(path)
        }

        fn mount(&self, source: &str, target: &str, read_only: bool) -> Value {
            let source = self.0.join(source).display().to_string();
            json!({"type": "bind", "source": source, "target": target, "read_only": read_only})
        }
    }

    impl Drop for Folder {
        fn drop(&mut self) {
            drop(fs::remove_dir_all(&self.0));
        }
    }

    /// The model of a service with these mounts, with the files as configs.
    fn attach(folder: &Folder, volumes: &Value) -> Option<Value> {
        let model =
            json!({"name": "shop", "services": {"web": {"image": "web", "volumes": volumes}}});
        let project = decode::project(&json::to_tree(&model), &mut Problems::default()).unwrap();
        let attached =
            ProjectFiles::select(&project, &folder.0).attach_to(&model, &folder.0).unwrap();
        if let Some(model) = &attached {
            let mut problems = Problems::default();
            decode::project(&json::to_tree(model), &mut problems)
                .unwrap_or_else(|| panic!("{problems}"));
        }
        attached
    }

    #[test]
    fn small_files_that_are_only_read_become_configs() {
        let folder = Folder::new("small");
        let large = folder.mount("large", "/large", true);
        let volumes = json!([folder.mount("conf", "/etc/nginx", true), large]);
        let model = attach(&folder, &volumes).unwrap();
        let web = &model["services"]["web"];
        let cover = json!({"type": "tmpfs", "target": "/etc/nginx", "read_only": true, "tmpfs": {"mode": "0755"}});
        assert_eq!(web["volumes"], json!([cover, large]));
        let targets: Vec<&Value> =
            web["configs"].as_array().unwrap().iter().map(|config| &config["target"]).collect();
        assert_eq!(targets, ["/etc/nginx/nginx.conf", "/etc/nginx/sites/shop"]);
        assert_eq!(model["configs"]["conf-nginx.conf"]["content"], "events {}");
        assert_eq!(model["configs"].as_object().unwrap().len(), 2);
    }

    #[test]
    fn files_that_containers_write_to_are_not_sent() {
        let folder = Folder::new("written");
        let volumes =
            json!([folder.mount("data", "/data", false), folder.mount("data/row", "/row", true)]);
        assert_eq!(attach(&folder, &volumes), None);
        assert_eq!(attach(&folder, &json!([folder.mount("none", "/none", true)])), None);
    }

    #[test]
    fn files_that_are_not_sent_have_a_reason_unless_they_are_missing() {
        let folder = Folder::new("reasons");
        let names = ["large", "conf", "none"];
        let volumes = names.map(|name| folder.mount(name, "/data", true));
        let model =
            json!({"name": "shop", "services": {"web": {"image": "web", "volumes": volumes}}});
        let project = decode::project(&json::to_tree(&model), &mut Problems::default()).unwrap();
        let files = ProjectFiles::select(&project, &folder.0);
        let reasons =
            names.map(|name| files.why_not_sent(&folder.0.join(name).display().to_string()));
        assert_eq!(reasons, [Some("a file is larger than 1 MiB"), None, None]);
    }

    #[test]
    fn files_that_are_neither_sent_nor_on_a_node_are_an_error() {
        let folder = Folder::new("unsent");
        let names = ["large", "none"];
        let volumes = names.map(|name| folder.mount(name, &format!("/{name}"), true));
        let model =
            json!({"name": "shop", "services": {"web": {"image": "web", "volumes": volumes}}});
        let project = decode::project(&json::to_tree(&model), &mut Problems::default()).unwrap();
        let files = ProjectFiles::select(&project, &folder.0);
        let web = fizz_wire::ServicePlan { service: "web".to_owned(), ..Default::default() };
        let mut plan = Plan { services: vec![web], ..Plan::default() };
        assert_eq!(files.unsent_errors(&project, &plan).len(), 0);

        plan.missing_paths = names.map(|name| folder.0.join(name).display().to_string()).into();
        let [error] = &files.unsent_errors(&project, &plan)[..] else { panic!("not one error") };
        assert!(
            error.message.contains("large is not sent with the deployment"),
            "{}",
            error.message
        );
    }

    #[test]
    fn files_that_other_users_cannot_read_are_not_sent() {
        let folder = Folder::new("private");
        let key = folder.0.join("conf/key.pem");
        fs::write(&key, "key").unwrap();
        fs::set_permissions(&key, fs::Permissions::from_mode(0o640)).unwrap();
        assert_eq!(attach(&folder, &json!([folder.mount("conf", "/conf", true)])), None);
    }
}

//! Makes a project that was loaded from the export of a commit independent of that export, which no node keeps.

use std::path::{Component, Path, PathBuf};

use base64::{Engine, engine::general_purpose::STANDARD};
use fizz_compose::{decode, json, lexical, problem::Problems, support};
use fizz_model::git::default_folder;
use serde_json::Value;

use super::{
    Project, StandIn, check_for_mesh,
    commit_mounts::{MountWriter, MountedFiles},
    mount_forms::{Form, MountRules, RelativeMount},
    position,
    project_files::ProjectFiles,
    to_path,
};
use crate::error::Error;

/// The folders between [`Export::scope`] and the files. So a path such as `../data` is recognized as a relative one.
const NESTING: &str = "a/b/c";

/// Where the files of a commit are.
#[derive(Clone, Debug)]
pub struct Export {
    /// A folder that has nothing else. Every path below it was written as a relative one.
    pub scope: PathBuf,
    /// The root of the repository.
    pub root: PathBuf,
}

impl Export {
    /// The export in a folder. `name` is that of the repository's root.
    #[must_use]
    pub fn new(scope: PathBuf, name: &str) -> Self {
        Self { root: scope.join(NESTING).join(name), scope }
    }
}

impl Project {
    /// Sends the mounted files that Git tracks with the deployment. Other relative paths are data, and become relative to
    /// `folder` on the nodes.
    #[doc(hidden)]
    pub fn detach(
        &mut self,
        export: &Export,
        folder: &Path,
        rules: &MountRules,
    ) -> Result<MountedFiles, Error> {
        let mut problems = self.warnings.empty_for_same_files();
        self.refuse_stand_ins(&mut problems);
        let base = self.folder.clone();
        let devices = entries(&mut self.model, "volumes")
            .filter_map(|(_, it)| it.pointer_mut("/driver_opts/device"));
        for device in devices {
            relocate(device, export, &base, folder);
        }
        let has_default_folder = folder == Path::new(&default_folder(&self.name));
        let mounts = self.relative_mounts(export, folder);
        let mut writer = MountWriter::new(rules, &export.root, &mut self.model);
        for (mount, form) in mounts.iter().zip(rules.forms(&mounts)) {
            let keys = ["services".to_owned(), mount.service.clone(), "volumes".to_owned()];
            let at = position(&self.tree, &keys);
            if let Err(message) = writer.write(mount, form) {
                problems.error(at, to_path(&keys), message);
            }
            let on_node = Path::new(&mount.on_node);
            let is_on_node = [Form::NodePath, Form::Untracked, Form::Copied].contains(&form);
            if is_on_node && has_default_folder && !on_node.starts_with(folder) {
                self.warnings.warn(at, to_path(&keys), shared_path(on_node, folder));
            }
            if let Some(message) = difference_from_checkout(mount, form, rules, export) {
                self.warnings.warn(at, to_path(&keys), message);
            }
        }
        if problems.has_errors() {
            return Err(Error::Compose(Box::new(problems)));
        }
        let mounted = writer.finish(&mounts, &mut self.secrets)?;
        let spec = decode::project(&json::to_tree(&self.model), &mut problems);
        self.spec = match spec {
            Some(spec) if !problems.has_errors() => spec,
            Some(_) | None => return Err(Error::Compose(Box::new(problems))),
        };
        if rules.has_file_sets {
            // Unlike with `fizz up`, no tracked file is too large to be sent.
            let mut ignored = self.warnings.empty_for_same_files();
            check_for_mesh(&self.tree, &mut ignored);
            support::check_project_files(&self.tree, &export.root, &|_| None, &mut ignored);
            self.ignored_with_mesh = ignored;
        }
        self.project_files = ProjectFiles::default();
        self.files = self.files.iter().map(|file| rebase(file, &base, folder).into()).collect();
        folder.clone_into(&mut self.folder);
        Ok(mounted)
    }

    fn relative_mounts(&self, export: &Export, folder: &Path) -> Vec<RelativeMount> {
        let mut mounts = vec![];
        for (name, service) in self.model["services"].as_object().into_iter().flatten() {
            for (index, mount) in service["volumes"].as_array().into_iter().flatten().enumerate() {
                let source = Path::new(mount["source"].as_str().unwrap_or_default());
                if mount["type"] == "bind" && source.starts_with(&export.scope) {
                    let on_node = rebase(source, &self.folder, folder);
                    mounts.push(RelativeMount::new(name, index, mount, on_node, &export.root));
                }
            }
        }
        mounts
    }

    /// Adds an error for each config and secret that only stands for its content.
    fn refuse_stand_ins(&self, problems: &mut Problems) {
        let configs = self.spec.configs.iter();
        let configs = configs
            .filter_map(|(key, it)| Some(("configs", key, StandIn::of(it.content.as_ref()?)?)));
        let secrets = self.secrets.iter();
        let secrets = secrets.filter_map(|(key, it)| {
            Some(("secrets", key, StandIn::of(&STANDARD.decode(it).ok()?)?))
        });
        for (section, key, stand_in) in configs.chain(secrets) {
            let keys = [section.to_owned(), key.clone()];
            let message = format!("its file {}", stand_in.explanation());
            problems.error(position(&self.tree, &keys), to_path(&keys), message);
        }
    }
}

/// The warning about data above the default folder, which has the same parent for all projects.
fn shared_path(path: &Path, folder: &Path) -> String {
    format!(
        "{} is outside the project's directory, so other projects may use it, too; to keep it apart, add the source \
         with `--project-directory {}/code`",
        path.display(),
        folder.display()
    )
}

/// The warning about a mount that may not be what it is in a checkout.
fn difference_from_checkout(
    mount: &RelativeMount,
    form: Form,
    rules: &MountRules,
    export: &Export,
) -> Option<String> {
    let path = mount.source.strip_prefix(&export.root).unwrap_or(&mount.source);
    let path = if path.as_os_str().is_empty() { Path::new(".") } else { path }.display();
    let on_node = &mount.on_node;
    let way = rules.way_to_write();
    Some(match form {
        Form::Frozen if mount.is_writable => {
            format!(
                "Git tracks `{path}`, so the container can't write to it; add `:ro`, or to keep data there, {way}"
            )
        }
        Form::Frozen => format!(
            "`{path}` has only the files that Git tracks; to see the data there, too, {way}"
        ),
        Form::Stored if mount.is_writable => {
            format!(
                "`{path}` is a file of `fizz env`, so the container can't write to it; add `:ro`"
            )
        }
        Form::Untracked if rules.requires(mount) => format!(
            "Git does not track this read-only mount, so the service can't start on a node that lacks {on_node}; commit \
             it or a `.gitkeep` in it, store it with `fizz env set ./FILE`, or create it on the nodes"
        ),
        Form::Untracked => format!(
            "Git does not track this read-only mount, so a node that lacks {on_node} mounts an empty directory; commit \
             it, make it a secret, or create it on the nodes"
        ),
        Form::NodePath if mount.source.iter().any(|name| name == "~") => format!(
            "a source has no home directory, so this path is {on_node} on the nodes; write an absolute or a relative path"
        ),
        Form::NodePath | Form::Copied | Form::Sent | Form::Refused | Form::Stored => return None,
    })
}

/// Moves a path from `base` to `folder`, if it is inside the export.
fn relocate(path: &mut Value, export: &Export, base: &Path, folder: &Path) {
    if let Some(own) = path.as_str().map(Path::new).filter(|path| path.starts_with(&export.scope)) {
        *path = rebase(own, base, folder).into();
    }
}

fn entries<'a>(
    model: &'a mut Value,
    section: &str,
) -> impl Iterator<Item = (&'a String, &'a mut Value)> + use<'a> {
    model.get_mut(section).and_then(Value::as_object_mut).into_iter().flatten()
}

/// The path that is to `to` what `path` is to `from`.
pub(super) fn rebase(path: &Path, from: &Path, to: &Path) -> String {
    let common = path.components().zip(from.components()).take_while(|(a, b)| a == b).count();
    let up = from.components().skip(common).map(|_| Component::ParentDir);
    lexical::clean(
        &to.join(up.chain(path.components().skip(common)).collect::<PathBuf>()).to_string_lossy(),
    )
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use std::fs;

    use fizz_compose::LoadRequest;
    use serde_json::json;

    use super::*;
    use crate::project::LocalFiles;

    /// Loads the project `shop` from a commit with these files, for its default folder. Returns its warnings, or its errors.
    fn detach(files: &[(&str, &str)]) -> Result<String, String> {
        let scope = tempfile::tempdir().unwrap();
        let export = Export::new(scope.path().to_owned(), "shop");
        for (path, text) in files {
            let path = export.root.join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let request = LoadRequest { working_dir: export.root.clone(), ..LoadRequest::default() };
        let mut project = Project::load_from(request, &LocalFiles::default(), &[], false).unwrap();
        project
            .detach(&export, Path::new("/srv/fizz/shop"), &MountRules::default())
            .map_err(|it| it.to_string())?;
        Ok(project.warnings.to_string())
    }

    #[test]
    fn no_pointer_and_no_ciphertext_is_sent_in_place_of_a_file() {
        let pointer = "version https://git-lfs.github.com/spec/v1\noid sha256:4d7a\nsize 1\n";
        let ciphertext = r#"{"data": "ENC[AES256_GCM,data:AA==]", "sops": {"mac": "ENC[]"}}"#;
        for (keys, section, subject) in [
            ("volumes: ['./pub:/pub:ro']", "", "`pub/file` is"),
            ("volumes: ['./pub/file:/file:ro']", "", "`pub/file` is"),
            ("configs: [it]", "configs: {it: {file: pub/file}}", "configs.it: its file is"),
            ("secrets: [it]", "secrets: {it: {file: pub/file}}", "secrets.it: its file is"),
        ] {
            let compose = format!("services: {{web: {{image: web, {keys}}}}}\n{section}");
            for (text, tool) in [(pointer, "Git LFS"), (ciphertext, "SOPS")] {
                let error = detach(&[("compose.yaml", &compose), ("pub/file", text)]).unwrap_err();
                assert!(error.contains(subject) && error.contains(tool), "{error}");
            }
            detach(&[("compose.yaml", &compose), ("pub/file", "text"), ("unused", pointer)])
                .unwrap();
        }
    }

    #[test]
    fn shared_and_missing_paths_get_warnings() {
        for (volumes, warning) in [
            ("'../files/db:/data'", Some("--project-directory /srv/fizz/shop/code")),
            ("'~/db:/data'", Some("no home directory, so this path is /srv/fizz/shop/~/db")),
            ("'./app.ini:/app.ini:ro'", Some("lacks /srv/fizz/shop/app.ini")),
            ("'./data:/data', './data/log:/log:ro', './kept:/kept:ro', '/srv/none:/none:ro'", None),
        ] {
            let compose = format!("services: {{web: {{image: web, volumes: [{volumes}]}}}}");
            let warnings = detach(&[("compose.yaml", &compose), ("kept/.gitkeep", "")]).unwrap();
            assert!(warning.map_or(warnings.is_empty(), |it| warnings.contains(it)), "{warnings}");
        }
    }

    #[test]
    fn tracked_files_are_sent_and_other_paths_are_data() {
        let scope = tempfile::tempdir().unwrap();
        let export = Export::new(scope.path().to_owned(), "shop");
        let compose = "services:\n  web:\n    image: web\n    volumes: [../web.conf:/web.conf:ro, ./data:/data, ../new:/new, \
                       ../../out:/out, /etc/hosts:/hosts]\n";
        for (path, text) in
            [("deploy/compose.yaml", compose), ("web.conf", "on"), ("deploy/data/.gitkeep", "")]
        {
            let path = export.root.join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let request =
            LoadRequest { working_dir: export.root.join("deploy"), ..LoadRequest::default() };
        let mut project = Project::load_from(request, &LocalFiles::default(), &[], false).unwrap();
        project.detach(&export, Path::new("/srv/x/deploy"), &MountRules::default()).unwrap();

        let web = &project.model["services"]["web"];
        let sources: Vec<&Value> =
            web["volumes"].as_array().unwrap().iter().map(|it| &it["source"]).collect();
        assert_eq!(sources, ["/srv/x/deploy/data", "/srv/x/new", "/srv/out", "/etc/hosts"]);
        assert_eq!(
            (&web["configs"][0]["target"], &web["configs"][0]["uid"]),
            (&json!("/web.conf"), &json!("0"))
        );
        assert_eq!(project.files, [Path::new("/srv/x/deploy/compose.yaml")]);
    }

    #[test]
    fn a_writable_tracked_path_is_refused_if_it_cannot_be_data() {
        for path in ["./conf", "./conf/web.ini"] {
            let compose = format!("services: {{web: {{image: web, volumes: ['{path}:/it']}}}}");
            let error = detach(&[("compose.yaml", &compose), ("conf/web.ini", "on")]).unwrap_err();
            assert!(
                error.contains(&format!("Git tracks `{path}`")) && error.contains("add `:ro`"),
                "{error}"
            );
        }
    }
}

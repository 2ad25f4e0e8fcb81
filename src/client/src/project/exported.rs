//! Makes a project that was loaded from the export of a commit independent of that export, which no node keeps.

use std::path::{Component, Path, PathBuf};

use fizz_compose::{decode, json, lexical};
use serde_json::Value;

use super::{Project, position, project_files::ProjectFiles, to_path};
use crate::error::Error;

/// The folders between [`Export::scope`] and the files. So a path such as `../data` is recognized as a relative one.
const NESTING: &str = "a/b/c";

/// Where the files of a commit are.
#[derive(Clone, Debug)]
#[doc(hidden)]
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
    pub fn detach_from(&mut self, export: &Export, folder: &Path) -> Result<(), Error> {
        let mut tracked = ProjectFiles::default();
        let mut problems = self.warnings.empty_for_same_files();
        let base = self.folder.clone();
        for (name, service) in entries(&mut self.model, "services") {
            let keys = ["services".to_owned(), name.clone(), "volumes".to_owned()];
            let at = position(&self.tree, &keys);
            let mounts =
                service.get_mut("volumes").and_then(Value::as_array_mut).into_iter().flatten();
            for mount in mounts.filter(|mount| mount["type"] == "bind") {
                let source = mount["source"].as_str().unwrap_or_default().to_owned();
                let relative = Path::new(&source).strip_prefix(&export.root).ok();
                match relative.map(|path| (path.display(), tracked.add_tracked(&source))) {
                    None | Some((_, Ok(false))) => {
                        relocate(&mut mount["source"], export, &base, folder)
                    }
                    Some((_, Ok(true))) if mount["read_only"] == true => {}
                    Some((path, Ok(true))) => {
                        let message = format!(
                            "Git tracks `{path}`, so the container can't write to it; add `:ro`"
                        );
                        self.warnings.warn(at, to_path(&keys), message);
                    }
                    Some((path, Err(why))) => {
                        let message = format!(
                            "`{path}` can't be sent to the nodes, as {why}; copy it into an image"
                        );
                        problems.error(at, to_path(&keys), message);
                    }
                }
            }
        }
        let devices = entries(&mut self.model, "volumes")
            .filter_map(|(_, it)| it.pointer_mut("/driver_opts/device"));
        for device in devices {
            relocate(device, export, &base, folder);
        }
        if let Some(model) = tracked.attach_to(&self.model, &export.root)? {
            self.model = model;
        }
        let spec = decode::project(&json::to_tree(&self.model), &mut problems);
        self.spec = match spec {
            Some(spec) if !problems.has_errors() => spec,
            Some(_) | None => return Err(Error::Compose(Box::new(problems))),
        };
        self.project_files = ProjectFiles::default();
        self.files = self.files.iter().map(|file| rebase(file, &base, folder).into()).collect();
        folder.clone_into(&mut self.folder);
        Ok(())
    }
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
fn rebase(path: &Path, from: &Path, to: &Path) -> String {
    let common = path.components().zip(from.components()).take_while(|(a, b)| a == b).count();
    let up = from.components().skip(common).map(|_| Component::ParentDir);
    lexical::clean(
        &to.join(up.chain(path.components().skip(common)).collect::<PathBuf>()).to_string_lossy(),
    )
}

#[cfg(all(test, unix))]
mod tests {
    use std::fs;

    use fizz_compose::LoadRequest;
    use serde_json::json;

    use super::*;
    use crate::project::LocalFiles;

    #[test]
    fn tracked_files_are_sent_and_other_paths_are_data() {
        let scope = tempfile::tempdir().unwrap();
        let export = Export::new(scope.path().to_owned(), "shop");
        let compose = "services:\n  web:\n    image: web\n    volumes: [../web.conf:/web.conf, ./data:/data, ../new:/new, \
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
        project.detach_from(&export, Path::new("/srv/x/deploy")).unwrap();

        let web = &project.model["services"]["web"];
        let sources: Vec<&Value> =
            web["volumes"].as_array().unwrap().iter().map(|it| &it["source"]).collect();
        assert_eq!(sources, ["/srv/x/deploy/data", "/srv/x/new", "/srv/out", "/etc/hosts"]);
        assert_eq!(
            (&web["configs"][0]["target"], &web["configs"][0]["uid"]),
            (&json!("/web.conf"), &json!("0"))
        );
        assert_eq!(project.files, [Path::new("/srv/x/deploy/compose.yaml")]);
        assert!(
            project.warnings.to_string().contains("Git tracks `web.conf`"),
            "{}",
            project.warnings
        );
    }
}

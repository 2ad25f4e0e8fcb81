//! Turns the model of a branch into that of its preview (`docs/guide/previews.md`): small, at its own hosts, and without
//! effects outside itself. Each change is a warning.
//!
//! This makes the files of a real project work as a preview. What keeps a branch inside its project is
//! [`confinement`](crate::confinement), which refuses whatever is left.

mod edit;
mod resources;
mod routes;
mod services;
#[cfg(test)]
mod tests;

use fizz_model::HostName;

use crate::{LoadRequest, LoadedProject, files::Files, project, reader::Reader, tree::Path};
use edit::Editor;
pub use resources::own_name;
pub use services::OOM_SCORE;

/// The most entries of these sections. Each takes addresses that real projects need, too.
const SIZE_LIMITS: [(&str, usize); 2] = [("services", 100), ("networks", 8)];

/// The file that is merged last into a preview, if the project's directory has it.
const OVERRIDE_NAME: &str = "compose.preview.yaml";

/// The settings with which the recipes run one member, and use no archive.
const RECIPE_VARIABLES: [(&str, &str); 4] = [
    ("POSTGRES_ARCHIVE", ""),
    ("POSTGRES_COPY_OF", ""),
    ("POSTGRES_MEMBERS", "1"),
    ("REDIS_MEMBERS", "1"),
];

/// Adds the variables and the Compose file of a preview to the request that loads a branch.
pub fn extend_request(request: &mut LoadRequest, files: &dyn Files, branch: &str, host: &HostName) {
    let own = [("FIZZ_BRANCH", branch), ("FIZZ_PREVIEW_HOST", host.as_str())];
    for (name, value) in own.into_iter().chain(RECIPE_VARIABLES) {
        request.environment.insert(name.to_owned(), value.to_owned());
    }
    let mut reader = Reader::new(files, &request.options, &request.working_dir);
    // If there is no project, loading reports why.
    let Some(mut found) = project::find(request, &mut reader) else { return };
    let override_file = found.folder.join(OVERRIDE_NAME);
    if files.exists(&override_file) && !found.files.contains(&override_file) {
        found.files.push(override_file);
        request.files = found.files.iter().map(|path| path.display().to_string()).collect();
    }
}

/// Changes a loaded project into a preview with this main host.
pub fn adapt(loaded: &mut LoadedProject, host: &HostName) {
    let LoadedProject { model, name, problems, .. } = loaded;
    let mut root = Editor::new(model, Path::default(), problems);
    for (key, limit) in SIZE_LIMITS {
        if let Some(mut section) = root.at(&[key])
            && section.node.as_map().is_some_and(|entries| entries.len() > limit)
        {
            section.error(format!("a preview can have at most {limit} {key}"));
        }
    }
    routes::adapt(&mut root, host, name);
    root.each("services", services::adapt);
    resources::adapt(&mut root, name);
}

//! Keeps two folders of the same name from being taken for one project.
//!
//! On one machine, Docker Compose lets them share a project. In a cluster, the folders `app` of two people would replace each
//! other's services, on the same volumes.

use std::path::Path;

use crate::{error::CliError, invocation::Invocation};

/// Fails if a project that only has the name of `folder` is deployed from another one.
pub(crate) async fn refuse_other_folder(
    invocation: &Invocation,
    project: &str,
    folder: &Path,
) -> Result<(), CliError> {
    // A project from a repository's URL has a temporary folder here, and keeps its own on the nodes.
    if invocation.remote.is_some() {
        return Ok(());
    }

    let Some(deployment) = invocation.client.deployment(project).await? else { return Ok(()) };
    let deployed = &deployment.working_dir;
    if deployed.is_empty() || is_same_folder(Path::new(deployed), folder) {
        return Ok(());
    }

    Err(CliError::Failed(format!(
        "nothing was changed: project {project} was deployed from {deployed}, and {} only has the same name\n  hint: if it \
         is the same project, add `name: {project}` to the Compose file, or `-p {project}` to the command; otherwise choose \
         another name",
        folder.display()
    )))
}

fn is_same_folder(deployed: &Path, own: &Path) -> bool {
    let real = |path: &Path| path.canonicalize().unwrap_or_else(|_| path.to_owned());
    real(deployed) == real(own)
}

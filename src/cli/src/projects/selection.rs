//! Reads from the global options and the Compose files which deployed services a command acts on.

use fizz_client::project::{Outline, Selection};

use crate::{error::CliError, invocation::Invocation};

/// What happens if the Compose files can't be read, and `COMPOSE_PROJECT_NAME` names the project.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnInvalidFile {
    /// The command acts on the whole project, as Docker Compose does.
    UseName,
    /// The command fails.
    Fail,
}

/// Reads the Compose files, unless `-p` without `-f` names the project. Services that are `named` count as active.
pub(crate) fn read_selection(
    invocation: &Invocation,
    named: &[String],
    on_invalid: OnInvalidFile,
) -> Result<Selection, CliError> {
    let globals = &invocation.globals;
    if globals.file.is_empty()
        && let Some(project) = globals.project_name.clone()
    {
        if !globals.profile.is_empty() && named.is_empty() {
            invocation.output.warn(&format!(
                "--profile has no effect, because -p without -f selects all services of project {project}"
            ));
        }
        return Ok(Selection::whole(project));
    }
    match Outline::load(&globals.project_options(), !named.is_empty()) {
        Ok(outline) => Ok(Selection { project: outline.name.clone(), outline: Some(outline) }),
        Err(CliError::NoComposeFile(_)) => invocation.project_name().map(Selection::whole),
        Err(error) if on_invalid == OnInvalidFile::Fail || !globals.file.is_empty() => Err(error),
        Err(error) => invocation.project_name().map(Selection::whole).map_err(|_| error),
    }
}

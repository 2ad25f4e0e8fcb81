//! Finds the Compose files, the directory, the variables and the name of a project.
//!
//! The order of precedence is that of `docker compose`: flags, environment variables, `.env`, and last the Compose
//! files and the directory's name.

use std::path::{Path, PathBuf};

use super::{
    files::{Files, STDIN},
    interpolate::{
        Environment,
        template::{self, Variables},
    },
    problem::Problems,
    reader::Reader,
    request::LoadRequest,
    tree::{self, Node, Position},
};

/// The names of Compose files, in order of preference.
const FILE_NAMES: [&str; 4] =
    ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];

/// The names of override files, which are merged into the Compose file, in order of preference.
const OVERRIDE_NAMES: [&str; 4] = [
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
];

/// A project whose Compose files are known but not yet read.
pub(super) struct Project {
    pub(super) files: Vec<PathBuf>,
    pub(super) folder: PathBuf,
    pub(super) environment: Environment,
}

/// Finds the Compose files, the directory and the variables of a project.
pub(super) fn find(request: &LoadRequest, reader: &mut Reader<'_>) -> Option<Project> {
    let mut environment = request.environment.clone();
    environment
        .entry("PWD".into())
        .or_insert_with(|| request.working_dir.to_string_lossy().into_owned());
    let mut project = Project {
        files: request.files.iter().map(|file| resolve_path(&request.working_dir, file)).collect(),
        folder: PathBuf::new(),
        environment,
    };
    project.folder = folder(request, &project.files);
    let env_files = env_files(request, &mut reader.problems)?;
    project.read_env_files(env_files.as_deref(), request, reader);
    if project.files.is_empty() {
        project.files = files_of_environment(request, &project.environment, reader)
            .unwrap_or_else(|| find_files(&project.folder, reader.files, &mut reader.problems));
        let previous_folder =
            std::mem::replace(&mut project.folder, folder(request, &project.files));
        if project.folder != previous_folder && env_files.is_none() {
            project.read_env_files(None, request, reader);
        }
    }
    if project.files.is_empty() {
        let message = format!(
            "no configuration file provided: neither {} nor its parent directories contain any of {}; specify one with \
             -f",
            request.working_dir.display(),
            FILE_NAMES.join(", ")
        );
        add_error(&mut reader.problems, message);
        return None;
    }
    (!reader.problems.has_errors()).then_some(project)
}

/// Adds an error without a position.
pub(super) fn add_error(problems: &mut Problems, message: impl Into<String>) {
    problems.error(Position::default(), tree::Path::default(), message);
}

/// The absolute path of a file that is named relative to a directory. `-` stays as it is.
pub(super) fn resolve_path(folder: &Path, name: &str) -> PathBuf {
    if name == STDIN {
        return name.into();
    }
    let joined = folder.join(name);
    super::lexical::clean_local(&joined.to_string_lossy()).into()
}

/// The project's directory: that of the request, else that of the first Compose file, else the working directory.
fn folder(request: &LoadRequest, files: &[PathBuf]) -> PathBuf {
    if let Some(folder) = request.project_directory.as_deref().filter(|text| !text.is_empty()) {
        return resolve_path(&request.working_dir, folder);
    }
    let parent = files.iter().find(|path| path.as_os_str() != STDIN).and_then(|path| path.parent());
    parent.map_or_else(|| request.working_dir.clone(), Path::to_path_buf)
}

/// The requested `.env` files. The inner `None` stands for the default, `.env` in the project's directory; the outer
/// one for an error.
fn env_files(request: &LoadRequest, problems: &mut Problems) -> Option<Option<Vec<String>>> {
    if !request.env_files.is_empty() {
        return Some(Some(request.env_files.clone()));
    }
    let from_environment = request.environment.get("COMPOSE_ENV_FILES");
    let listed: Vec<String> = from_environment
        .into_iter()
        .flat_map(|names| names.split(','))
        .filter(|name| !name.is_empty())
        .map(str::to_owned)
        .collect();
    if !listed.is_empty() {
        return Some(Some(listed));
    }
    match request.environment.get("COMPOSE_DISABLE_ENV_FILE").map(String::as_str) {
        None | Some("0" | "f" | "F" | "false" | "False" | "FALSE") => Some(None),
        Some("1" | "t" | "T" | "true" | "True" | "TRUE") => Some(Some(Vec::new())),
        Some(other) => {
            let message = format!("COMPOSE_DISABLE_ENV_FILE is {other:?}; set it to true or false");
            add_error(problems, message);
            None
        }
    }
}

impl Project {
    /// Adds the variables of the requested `.env` files, or of the default one. Variables that are set already keep
    /// their values.
    fn read_env_files(
        &mut self,
        requested: Option<&[String]>,
        request: &LoadRequest,
        reader: &mut Reader<'_>,
    ) {
        let paths: Vec<PathBuf> = match requested {
            Some(names) => {
                names.iter().map(|name| resolve_path(&request.working_dir, name)).collect()
            }
            None => {
                let default = self.folder.join(".env");
                let is_file = reader.files.exists(&default) && !reader.files.is_dir(&default);
                is_file.then_some(default).into_iter().collect()
            }
        };
        let variables = reader.read_env_files(
            &paths,
            &self.environment,
            Position::default(),
            &tree::Path::default(),
        );
        for (name, value) in variables {
            self.environment.entry(name).or_insert(value);
        }
    }
}

/// The Compose files that `COMPOSE_FILE` names, if it is set.
fn files_of_environment(
    request: &LoadRequest,
    environment: &Environment,
    reader: &mut Reader<'_>,
) -> Option<Vec<PathBuf>> {
    let separator = environment.get("COMPOSE_PATH_SEPARATOR").filter(|text| !text.is_empty());
    let separator = separator.map_or(if cfg!(windows) { ";" } else { ":" }, String::as_str);
    let names = environment.get("COMPOSE_FILE")?.split(separator);
    let paths: Vec<PathBuf> = names.map(|name| resolve_path(&request.working_dir, name)).collect();
    for path in &paths {
        if path.as_os_str() != STDIN && !reader.files.exists(path) {
            let name = reader.display_name(path);
            let message = format!("{name} in COMPOSE_FILE does not exist; correct the path");
            add_error(&mut reader.problems, message);
        }
    }
    Some(paths)
}

/// The Compose file and the override file in a directory, or in the nearest parent directory that has a Compose file.
fn find_files(folder: &Path, files: &dyn Files, problems: &mut Problems) -> Vec<PathBuf> {
    for folder in folder.ancestors() {
        let compose_file = first_existing(&FILE_NAMES, folder, files, problems);
        if let Some(compose_file) = compose_file {
            let override_file = first_existing(&OVERRIDE_NAMES, folder, files, problems);
            return std::iter::once(compose_file).chain(override_file).collect();
        }
    }
    Vec::new()
}

/// The first of these files that exists in a directory. Warns if there are several.
fn first_existing(
    names: &[&str],
    folder: &Path,
    files: &dyn Files,
    problems: &mut Problems,
) -> Option<PathBuf> {
    let mut existing: Vec<PathBuf> =
        names.iter().map(|name| folder.join(name)).filter(|path| files.exists(path)).collect();
    if existing.len() > 1 {
        let names: Vec<String> = existing.iter().map(|path| path.display().to_string()).collect();
        let message = format!(
            "found multiple Compose files: {}; using {}, remove the others",
            names.join(", "),
            names[0]
        );
        problems.warn(Position::default(), tree::Path::default(), message);
    }
    existing.drain(..).next()
}

/// The name of a project; `None` after an error. `documents` are those of its Compose files, without included ones.
pub(super) fn name<'a>(
    request: &LoadRequest,
    project: &Project,
    documents: impl Iterator<Item = &'a Node>,
    problems: &mut Problems,
) -> Option<String> {
    if let Some(name) = given_name(request, project) {
        if normalise_name(name) != *name {
            let message = format!(
                "invalid project name {name:?}: must consist only of lowercase alphanumeric \
                 characters, hyphens, and underscores as well as start with a letter or number"
            );
            add_error(problems, message);
            return None;
        }
        return Some(name.clone());
    }
    let named = written_name(documents);
    let written = match named {
        Some(node) => name_from_file(node, request, &project.environment, problems)?,
        None => project.folder.file_name().unwrap_or_default().to_string_lossy().into_owned(),
    };
    let is_kept = named.is_some() && !(request.options.interpolate && request.options.normalise);
    let name = if is_kept { written.clone() } else { normalise_name(&written) };
    if name.is_empty() {
        add_error(problems, why_name_is_empty(&written));
        return None;
    }
    Some(name)
}

/// Whether nobody has named a project, so that it gets the name of its folder.
pub(super) fn is_unnamed<'a>(
    request: &LoadRequest,
    project: &Project,
    documents: impl Iterator<Item = &'a Node>,
) -> bool {
    given_name(request, project).is_none() && written_name(documents).is_none()
}

/// The name from `-p` or `COMPOSE_PROJECT_NAME`.
fn given_name<'a>(request: &'a LoadRequest, project: &'a Project) -> Option<&'a String> {
    let flag = request.project_name.as_ref().filter(|text| !text.is_empty());
    let variable = project.environment.get("COMPOSE_PROJECT_NAME").filter(|name| !name.is_empty());
    flag.or(variable)
}

/// The last `name` of the files.
fn written_name<'a>(documents: impl Iterator<Item = &'a Node>) -> Option<&'a Node> {
    let is_named = |node: &&Node| node.as_text().is_some_and(|text| !text.is_empty());
    documents.filter_map(|node| node.get("name")).filter(is_named).last()
}

fn why_name_is_empty(written: &str) -> String {
    if written.is_empty() {
        return "project name must not be empty; set `name:` in the file or use -p".to_owned();
    }
    format!(
        "{written:?} can't be a project name, as it has none of the letters a to z and no digit; set another `name:` in \
         the file or use -p"
    )
}

fn name_from_file(
    node: &Node,
    request: &LoadRequest,
    environment: &Environment,
    problems: &mut Problems,
) -> Option<String> {
    let text = node.as_text().unwrap_or_default();
    if !request.options.interpolate {
        return Some(text.into());
    }
    match template::substitute(text, &mut SilentVariables(environment)) {
        Ok(name) => Some(name),
        Err(error) => {
            problems.error(node.position, tree::Path::default().key("name"), error.to_string());
            None
        }
    }
}

/// Looks up variables without warning about unset ones: the interpolation of the whole file warns about them.
struct SilentVariables<'a>(&'a Environment);

impl Variables for SilentVariables<'_> {
    fn get(&self, name: &str) -> Option<String> {
        self.0.get(name).cloned()
    }

    fn report_unset(&mut self, _: &str) {}
}

/// Converts a text to a valid project name: in lower case, without invalid characters.
#[must_use]
pub fn normalise_name(name: &str) -> String {
    let allowed = |c: &char| matches!(c, 'a'..='z' | '0'..='9' | '_' | '-');
    let name: String = name.to_lowercase().chars().filter(allowed).collect();
    name.trim_start_matches(['_', '-']).into()
}

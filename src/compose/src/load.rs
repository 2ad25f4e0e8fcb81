//! Loads a project: from a request to a canonical model.
//!
//! Loading is a pure function of the request and the files. The request has the environment variables and the working
//! directory.

use std::{collections::BTreeSet, path::PathBuf};

use super::{
    check::check_partly_loaded,
    consistency, decode,
    files::Files,
    interpolate::Environment,
    normalise,
    problem::Problems,
    project::{self, Project},
    proxy_labels,
    reader::{File, Folder, Reader, Scope},
    recipe_loading,
    request::LoadRequest,
    secret_variables,
    select::ServiceSelection,
    transform,
    tree::{self, Entry, Node, Position},
    tree_query, variables, x_fizz,
};

/// A loaded project.
#[derive(Clone, Debug)]
pub struct LoadedProject {
    /// The canonical model, with only the selected services.
    pub model: Node,
    /// The project's name.
    pub name: String,
    /// Whether that is only the name of its folder, as neither an option, a variable nor a file gives one.
    pub is_unnamed: bool,
    /// The project's directory.
    pub folder: PathBuf,
    /// The Compose files, without those that they include.
    pub files: Vec<PathBuf>,
    /// The variables that the Compose files can refer to.
    pub environment: Environment,
    /// The variables for the contents of configs and secrets: those of `environment`, and those of included projects.
    pub content_variables: Environment,
    /// The services without an active profile.
    pub inactive_services: Vec<String>,
    /// The active profiles.
    pub profiles: Vec<String>,
    /// The warnings of loading.
    pub problems: Problems,
}

/// Loads a project. The error has every problem of the project.
pub fn load(request: &LoadRequest, files: &dyn Files) -> Result<LoadedProject, Problems> {
    let (loaded, problems) = try_load(request, files);
    require_no_errors(loaded, problems)
}

/// Loads a project that [`check()`](super::check()) checks next. If loading finds errors, this also reports those that
/// the check would find, so that the user sees all of them at once.
pub fn load_to_check(request: &LoadRequest, files: &dyn Files) -> Result<LoadedProject, Problems> {
    let (mut loaded, mut problems) = try_load(request, files);
    let is_canonical = request.options.produces_canonical_model();
    if is_canonical
        && problems.has_errors()
        && let Some(loaded) = &mut loaded
    {
        let model = &mut loaded.model;
        let variables = &loaded.content_variables;
        let mut unreadable = problems.empty_for_same_files();
        decode::inline_config_contents(model, files, variables, &mut unreadable);
        decode::secret_values(model, files, variables, &mut unreadable);
        let mut check_problems = problems.empty_for_same_files();
        check_problems.add_as_warnings(&unreadable);
        decode::inline_seccomp_profiles(model, files, &mut check_problems);
        check_partly_loaded(model, &request.scale, &mut check_problems);
        problems.add_unless_reported(check_problems);
    }
    require_no_errors(loaded, problems)
}

/// The name of a project whose files can be parsed, whatever errors the rest of their content has.
pub fn project_name(request: &LoadRequest, files: &dyn Files) -> Option<String> {
    let mut reader = Reader::new(files, &request.options, &request.working_dir);
    let project = project::find(request, &mut reader)?;
    let files = read_files(&project, &mut reader)?;
    let documents = files.iter().flat_map(|file| &file.documents);
    let name = project::name(request, &project, documents, &mut reader.problems);
    name.filter(|_| !reader.problems.has_errors())
}

/// The project, unless it is unreadable, and its problems.
fn try_load(request: &LoadRequest, files: &dyn Files) -> (Option<LoadedProject>, Problems) {
    let mut reader = Reader::new(files, &request.options, &request.working_dir);
    let loaded = load_with(request, &mut reader);
    (loaded, reader.problems)
}

fn require_no_errors(
    loaded: Option<LoadedProject>,
    problems: Problems,
) -> Result<LoadedProject, Problems> {
    match loaded {
        Some(loaded) if !problems.has_errors() => Ok(LoadedProject { problems, ..loaded }),
        Some(_) | None => Err(problems),
    }
}

fn load_with(request: &LoadRequest, reader: &mut Reader<'_>) -> Option<LoadedProject> {
    let mut project = project::find(request, reader)?;
    let files = read_files(&project, reader)?;
    let documents = files.iter().flat_map(|file| &file.documents);
    let is_unnamed = project::is_unnamed(request, &project, documents.clone());
    let name = project::name(request, &project, documents, &mut reader.problems);
    // A missing name is an error, but the rest is checked nevertheless.
    let name = name.unwrap_or_else(|| "project".into());
    project.environment.insert("COMPOSE_PROJECT_NAME".into(), name.clone());
    let model = merged_model(files, &name, &project, request, reader)?;
    let profiles = active_profiles(request, &project.environment);
    let mut content_variables = project.environment.clone();
    content_variables.append(&mut reader.content_variables);
    let mut loaded = LoadedProject {
        content_variables,
        inactive_services: Vec::new(),
        model,
        name,
        is_unnamed,
        folder: project.folder,
        files: project.files,
        environment: project.environment,
        profiles,
        problems: Problems::default(),
    };
    if request.options.interpolate {
        select_services(&mut loaded, request, reader);
    }
    Some(loaded)
}

/// Reads and parses all files, so that the syntax errors of all of them are reported.
fn read_files(project: &Project, reader: &mut Reader<'_>) -> Option<Vec<File>> {
    let mut files = Vec::with_capacity(project.files.len());
    for path in &project.files {
        files.push(reader.read_file(path.clone(), Position::default(), &tree::Path::default()));
    }
    files.into_iter().collect()
}

/// The merged model of all files, with all services.
fn merged_model(
    files: Vec<File>,
    name: &str,
    project: &Project,
    request: &LoadRequest,
    reader: &mut Reader<'_>,
) -> Option<Node> {
    let base = project.folder.to_string_lossy().into_owned();
    let folder = Folder { path: project.folder.clone(), prefix: base.clone() };
    let scope = Scope { folder: &folder, environment: &project.environment, include_chain: &[] };
    let start = files.first().map_or_else(Position::default, |file| file.start);
    let mut model = reader.merge_files(files, scope);
    reader.check_recipe_services();
    reader.apply_recipe_limits(&mut model);
    recipe_loading::name_built_images(&mut model, name);
    reader.report_deferred_warnings(&model);
    transform::split_commands(&mut model, !request.options.interpolate, &mut reader.problems);
    let root = model.as_map_mut()?;
    if root.is_empty() {
        if !reader.problems.has_errors() {
            let message = "empty compose file; add a `services:` section";
            reader.error(start, tree::Path::default(), message);
        }
        return None;
    }
    let position = root.get("name").map_or_else(Position::default, |entry| entry.node.position);
    root.insert(
        "name".into(),
        Entry { key_position: position, node: Node::string(name, position) },
    );
    if request.options.resolve_paths {
        reader.resolve_paths(&mut model, &base, &project.environment);
    }
    if request.options.normalise {
        let environment = request.options.interpolate.then_some(&project.environment);
        normalise::normalise(&mut model, name, environment);
    }
    Some(model)
}

/// The active profiles: those of the request, else those of `COMPOSE_PROFILES`. As in Docker Compose, an empty
/// list activates the empty profile, which marks the services that any other profile turns off.
fn active_profiles(request: &LoadRequest, environment: &Environment) -> Vec<String> {
    if !request.profiles.is_empty() {
        return request.profiles.clone();
    }
    let listed = environment.get("COMPOSE_PROFILES").map(String::as_str).unwrap_or_default();
    listed.split(',').map(str::trim).map(str::to_owned).collect()
}

/// Selects the services, checks them, reads their `env_file`s and `label_file`s, and derives HTTP routes from their
/// labels for other proxies, such as Traefik.
fn select_services(loaded: &mut LoadedProject, request: &LoadRequest, reader: &mut Reader<'_>) {
    let options = &request.options;
    let model = &mut loaded.model;
    let selection = ServiceSelection {
        profiles: loaded.profiles.clone(),
        services: request.services.clone(),
        all_resources: options.all_resources,
    };
    // `COMPOSE_PROFILES` may be meant for another project, so its profiles are not checked.
    if !request.profiles.is_empty() && !reader.problems.is_partly_loaded() {
        selection.check_profiles(model, &mut reader.problems);
    }
    let mut active = selection.by_profile(model);
    let names = tree_query::section(model, "services").map(|(name, _)| name.to_owned());
    loaded.inactive_services = names.filter(|name| !active.contains(name)).collect();
    if options.check_consistency && !reader.problems.is_partly_loaded() {
        let mut check_problems = reader.problems.empty_for_same_files();
        consistency::check(model, &active, &mut check_problems);
        x_fizz::mask::check_inactive(model, &active, &mut check_problems);
        reader.problems.add_unless_reported(check_problems);
    }
    // This includes active services that are not selected below: their missing files are errors, too.
    variables::read_service_files(reader, model, &loaded.environment, |name| active.contains(name));
    let selected = if options.all_services {
        active.clone()
    } else {
        selection.selected_services(model, &mut reader.problems)
    };
    variables::read_service_files(reader, model, &loaded.environment, |name| {
        selected.contains(name)
    });
    if options.produces_canonical_model() {
        secret_variables::grant_referenced(model);
    }
    // A route can depend on the labels of any service, so this is done while all of them are in the model.
    if options.produces_canonical_model()
        && options.resolve_environment
        && !reader.problems.has_errors()
    {
        active.extend(selected.iter().cloned());
        read_files_of_inactive_proxies(reader, model, &loaded.environment, &active);
        let files = proxy_labels::ProjectFiles { files: reader.files, directory: &loaded.folder };
        proxy_labels::derive_routes(model, &active, &selected, files, &mut reader.problems);
    }
    if !options.all_services {
        selection.apply(model, &selected);
    }
}

/// Reads the `env_file`s and `label_file`s of proxies that a profile turns off, as they can restrict access to other
/// services. Docker Compose would not read them, so a file that cannot be read is no error. The service then keeps its
/// keys for the files.
fn read_files_of_inactive_proxies(
    reader: &mut Reader<'_>,
    model: &mut Node,
    environment: &Environment,
    active: &BTreeSet<String>,
) {
    let proxies = tree_query::section(model, "services")
        .filter(|(name, service)| !active.contains(*name) && proxy_labels::is_proxy(service));
    let proxies: BTreeSet<String> = proxies.map(|(name, _)| name.to_owned()).collect();
    if proxies.is_empty() {
        return;
    }
    let mut with_files = model.clone();
    let empty = reader.problems.empty_for_same_files();
    let problems = std::mem::replace(&mut reader.problems, empty);
    variables::read_service_files(reader, &mut with_files, environment, |name| {
        proxies.contains(name)
    });
    if !std::mem::replace(&mut reader.problems, problems).has_errors() {
        *model = with_files;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files::MemoryFiles;

    #[test]
    fn services_without_an_active_profile_are_inactive() {
        let text = "services: {web: {image: a}, debug: {image: a, profiles: [debug]}}";
        let files = MemoryFiles([("/p/compose.yaml".into(), text.into())].into());
        let inactive_services = |profiles: &[&str]| {
            let profiles = profiles.iter().map(|profile| (*profile).to_owned()).collect();
            let working_dir = "/p".into();
            let request = LoadRequest { working_dir, profiles, ..LoadRequest::default() };
            load(&request, &files).unwrap().inactive_services
        };
        assert_eq!(inactive_services(&[]), ["debug"]);
        assert!(inactive_services(&["debug"]).is_empty());
    }

    #[test]
    fn the_empty_profile_is_active_until_another_one_is_chosen() {
        let text = "services: {single: {image: a, profiles: ['']}, cluster: {image: a, profiles: [cluster]}}";
        let inactive_services = |profiles: &[&str], dotenv: &str| {
            let files =
                [("/p/compose.yaml".into(), text.into()), ("/p/.env".into(), dotenv.into())];
            let profiles = profiles.iter().map(|profile| (*profile).to_owned()).collect();
            let request =
                LoadRequest { working_dir: "/p".into(), profiles, ..LoadRequest::default() };
            load(&request, &MemoryFiles(files.into())).unwrap().inactive_services
        };
        assert_eq!(inactive_services(&[], ""), ["cluster"]);
        assert_eq!(inactive_services(&["cluster"], ""), ["single"]);
        assert_eq!(inactive_services(&[], "COMPOSE_PROFILES=cluster"), ["single"]);
        assert!(inactive_services(&[], "COMPOSE_PROFILES=cluster,").is_empty());
    }

    #[test]
    fn unset_variables_are_reported_only_for_extended_services() {
        let compose_file = "services:\n  web:\n    image: a\n    labels: {own: $GONE}\n    extends: {file: variants.yaml, \
                   service: plain}\n";
        let variants_file = "services:\n  plain: {labels: {theirs: '$GONE $USED'}}\n  proxied: {labels: {rule: $PROXY}}\n  \
                        other: {labels: {theirs: $USED}}\n";
        let files = MemoryFiles(
            [
                ("/p/compose.yaml".into(), compose_file.into()),
                ("/p/variants.yaml".into(), variants_file.into()),
            ]
            .into(),
        );
        let request = LoadRequest { working_dir: "/p".into(), ..LoadRequest::default() };
        let problems = load(&request, &files).unwrap().problems;
        let variable_name = |line: &str| line.split('"').nth(1).unwrap().to_owned();
        assert_eq!(
            problems.to_string().lines().map(variable_name).collect::<Vec<_>>(),
            ["GONE", "USED"]
        );
    }
}

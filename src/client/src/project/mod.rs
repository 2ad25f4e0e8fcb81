//! A project that is loaded from its Compose files, or only its name.

mod commit_mounts;
mod exported;
mod file_set;
mod local_files;
mod mount_forms;
mod outline;
mod project_files;
mod remote;
mod selection;
mod stand_in;
mod untracked;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use base64::{Engine, engine::general_purpose::STANDARD};
use fizz_compose::{
    LoadRequest, LoadedProject, check_scaled, decode,
    files::Files,
    init, json, lexical, load_to_check, preview,
    problem::Problems,
    recipe, suggest, support,
    tree::{self, Map, Node, Position},
};
use fizz_model::{
    HostName, ServiceName,
    registry::PROJECT_IMAGE_PREFIX,
    spec::{ProjectSpec, ServiceSpec},
};
use fizz_wire::PlanError;
use serde_json::Value;

use crate::error::Error;
pub use commit_mounts::MountedFiles;
pub use exported::Export;
pub use file_set::{FileEntry, FileList, FileSet};
pub use local_files::LocalFiles;
pub use mount_forms::MountRules;
pub use outline::Outline;
use project_files::ProjectFiles;
pub use remote::Checkout;
pub use selection::{Selection, Standing};
pub use stand_in::StandIn;
pub use untracked::WorkingTree;

/// The default names of a Compose file, which is searched for in the folder and its parents.
const FILE_NAMES: [&str; 4] =
    ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];

/// Selects a project, as the global options of `docker compose` do. By default it is the project in the working
/// directory. The environment variables of this process apply, too.
#[derive(Clone, Debug, Default)]
pub struct ProjectOptions {
    /// The Compose files, in the order in which they are merged; `-` is standard input.
    pub files: Vec<String>,
    /// The files to use instead of `.env`.
    pub env_files: Vec<String>,
    /// The profiles to enable.
    pub profiles: Vec<String>,
    /// The project's name.
    pub project_name: Option<String>,
    /// The project's directory.
    pub project_directory: Option<String>,
    /// Whether warnings about the Compose files are errors.
    pub strict: bool,
}

/// A project that was loaded and checked.
#[derive(Debug)]
pub struct Project {
    /// The project's name.
    pub name: String,
    /// Whether that is only the name of its folder, as neither an option, a variable nor a file gives one.
    pub is_unnamed: bool,
    /// The project's folder.
    pub folder: PathBuf,
    /// The project's Compose files.
    pub files: Vec<PathBuf>,
    /// The canonical model: the Compose files merged, interpolated and in the long syntax. It includes the contents of
    /// configs, and each init container as a service that runs once.
    pub model: Value,
    /// The model with the positions of its values in the files.
    tree: Node,
    /// The model as typed values.
    pub spec: ProjectSpec,
    /// The secrets by key, in base64.
    pub secrets: BTreeMap<String, String>,
    /// The mounted files that are sent to other nodes if the project's networks span the nodes.
    pub(crate) project_files: ProjectFiles,
    /// The warnings about the files.
    pub warnings: Problems,
    /// Warnings about the Compose keys that Fizz ignores if the project uses the mesh, which spans the nodes.
    /// Only the daemon knows whether it does.
    pub(crate) ignored_with_mesh: Problems,
    /// The same warnings if the project's networks do not span the nodes.
    pub(crate) ignored_without_mesh: Problems,
    /// The services whose profiles are inactive.
    pub(crate) inactive: Vec<String>,
    /// The new names of built images, by the names that the files have.
    pub(crate) renamed_images: BTreeMap<String, String>,
    /// Whether a node loads it from a source, so that no user's machine has variables or programs for its builds.
    pub(crate) is_source: bool,
}

impl Project {
    /// Loads the project's files, or fails with all their problems. `services` activate their own profiles. `scale`
    /// has other numbers of replicas than the files, by service.
    pub fn load(
        options: &ProjectOptions,
        services: &[String],
        scale: BTreeMap<String, u32>,
    ) -> Result<Self, Error> {
        let request = LoadRequest { scale, ..load_request(options)? };
        Self::load_from(request, &LocalFiles::default(), services, options.strict)
    }

    /// Like [`Self::load`], but sees only the request's variables and these files, and nothing else of this process.
    pub fn load_from(
        mut request: LoadRequest,
        files: &impl Files,
        services: &[String],
        is_strict: bool,
    ) -> Result<Self, Error> {
        let mut loaded = read(&request, files, is_strict)?;
        let inactive = inactive_services(&loaded.model, services);
        if !inactive.is_empty() {
            request.profiles = loaded.profiles.clone();
            request.profiles.extend(profiles_of(&request, files, &inactive, is_strict)?);
            loaded = read(&request, files, is_strict)?;
        }
        Self::from_loaded(loaded, files, &request.scale, is_strict)
    }

    /// Like [`Self::load_from`], for the preview of a branch with this main host.
    #[doc(hidden)]
    pub fn load_preview(
        mut request: LoadRequest,
        files: &impl Files,
        branch: &str,
        host: &HostName,
    ) -> Result<Self, Error> {
        preview::extend_request(&mut request, files, branch, host);
        let mut loaded = read(&request, files, false)?;
        preview::adapt(&mut loaded, host);
        Self::from_loaded(loaded, files, &request.scale, false)
    }

    /// Attaches the contents of configs and secrets, checks the model and decodes it.
    fn from_loaded(
        loaded: LoadedProject,
        contents: &impl Files,
        scale: &BTreeMap<String, u32>,
        is_strict: bool,
    ) -> Result<Self, Error> {
        let LoadedProject {
            mut model,
            name,
            is_unnamed,
            folder,
            files,
            content_variables,
            inactive_services,
            mut problems,
            ..
        } = loaded;
        let mut ignored_with_mesh = problems.empty_for_same_files();
        let mut ignored_without_mesh = problems.empty_for_same_files();
        check_for_mesh(&model, &mut ignored_with_mesh);
        support::check_without_mesh(&model, &mut ignored_without_mesh);
        decode::inline_config_contents(&mut model, contents, &content_variables, &mut problems);
        decode::inline_seccomp_profiles(&mut model, contents, &mut problems);
        let secrets = decode::secret_values(&model, contents, &content_variables, &mut problems);
        let spec = check_scaled(&model, scale, &mut problems);
        let on_node = folder_on_node(&folder);
        let project_files = spec
            .as_ref()
            .map(|project| ProjectFiles::select(project, &on_node))
            .unwrap_or_default();
        support::check_project_files(
            &model,
            &on_node,
            &|path: &str| project_files.why_not_sent(path),
            &mut ignored_with_mesh,
        );
        if is_strict {
            problems.make_strict();
            ignored_with_mesh.make_strict();
            ignored_without_mesh.make_strict();
        }
        let spec = match spec {
            Some(spec) if !problems.has_errors() => spec,
            Some(_) | None => return Err(Error::Compose(Box::new(problems))),
        };
        let warnings = problems.clone();
        let secrets = secrets.into_iter().map(|(key, bytes)| (key, STANDARD.encode(bytes)));
        let secrets = secrets.collect();
        let tree = model;
        let model = json::from_tree(&tree);
        let (model, spec) = match init::with_jobs(&model) {
            Some(with_jobs) => {
                let spec = decode::project(&json::to_tree(&with_jobs), &mut problems);
                (with_jobs, spec.ok_or_else(|| Error::Compose(Box::new(problems)))?)
            }
            None => (model, spec),
        };
        Ok(Self {
            name,
            is_unnamed,
            folder,
            files,
            model,
            tree,
            spec,
            secrets,
            project_files,
            warnings,
            ignored_with_mesh,
            ignored_without_mesh,
            renamed_images: BTreeMap::new(),
            is_source: false,
            inactive: inactive_services,
        })
    }

    /// Fails if the daemon has found errors in the project. They get their positions in the files.
    pub fn check_errors(&self, errors: &[PlanError]) -> Result<(), Error> {
        let problems = self.locate_errors(errors);
        if problems.has_errors() { Err(Error::Compose(Box::new(problems))) } else { Ok(()) }
    }

    /// The daemon's errors about the project, with their positions in the files.
    fn locate_errors(&self, errors: &[PlanError]) -> Problems {
        let mut problems = self.ignored_without_mesh.empty_for_same_files();
        for PlanError { path, message } in errors {
            problems.error(position(&self.tree, path), to_path(path), message);
        }
        problems
    }

    /// The daemon's warnings, with their positions in the files.
    pub fn locate_warnings(&self, warnings: &[PlanError]) -> Problems {
        let mut problems = self.ignored_without_mesh.empty_for_same_files();
        problems.add_as_warnings(&self.locate_errors(warnings));
        problems
    }

    /// The service with a name, or an error.
    pub fn service(&self, name: &str) -> Result<&ServiceSpec, Error> {
        let entry = self.spec.services.iter().find(|(key, _)| key.as_str() == name);
        let known = self.spec.services.keys().map(ServiceName::as_str);
        entry.map(|(_, spec)| &**spec).ok_or_else(|| no_such_service(name, known))
    }

    /// The named services with their init containers, or all.
    pub fn services<'a>(&'a self, names: &[String]) -> Result<Vec<&'a ServiceSpec>, Error> {
        if names.is_empty() {
            return Ok(self.spec.services.values().map(AsRef::as_ref).collect());
        }
        let mut services =
            names.iter().map(|name| self.service(name)).collect::<Result<Vec<_>, _>>()?;
        let init_containers = services.iter().flat_map(|service| &service.init_containers);
        let init_containers =
            init_containers.filter(|init| !names.iter().any(|name| name == init.as_str()));
        let init_containers: Vec<&ServiceSpec> =
            init_containers.filter_map(|name| Some(&**self.spec.services.get(name)?)).collect();
        services.extend(init_containers);
        Ok(services)
    }

    /// The named services and all their dependencies. Without names, all services.
    pub fn with_dependencies<'a>(
        &'a self,
        names: &[String],
    ) -> Result<Vec<&'a ServiceSpec>, Error> {
        let mut queue = self.services(names)?;
        let mut found = BTreeMap::new();
        while let Some(service) = queue.pop() {
            if found.insert(service.name.clone(), service).is_none() {
                let dependencies = service.depends_on.keys();
                queue.extend(
                    dependencies.filter_map(|service| Some(&**self.spec.services.get(service)?)),
                );
            }
        }
        Ok(found.into_values().collect())
    }

    /// Whether a service has the key `image`. The image of a service with only `build` is named after the project. So is the
    /// image that a recipe builds, which no registry has.
    #[must_use]
    pub fn has_image_key(&self, service: &str) -> bool {
        let service = &self.model["services"][service];
        let Some(image) = service["image"].as_str() else { return false };
        !(recipe::is_context_of(&service["build"]) && image.starts_with(PROJECT_IMAGE_PREFIX))
    }

    /// The key `build` of a service, in the long syntax.
    #[must_use]
    pub fn build_of(&self, service: &str) -> Option<&Value> {
        self.model.get("services")?.get(service)?.get("build").filter(|build| build.is_object())
    }
}

/// Warns about the keys that work differently if the project's networks span the nodes.
fn check_for_mesh(model: &Node, problems: &mut Problems) {
    support::check_engine_socket(model, problems);
    support::check_host_access(model, problems);
    support::check_with_mesh(model, problems);
}

/// A local folder as the sources of bind mounts name it.
fn folder_on_node(folder: &Path) -> PathBuf {
    if cfg!(windows) {
        lexical::linux_path(&folder.to_string_lossy()).into()
    } else {
        folder.to_owned()
    }
}

fn to_path(path: &[String]) -> tree::Path {
    path.iter().fold(tree::Path::default(), |path, key| path.key(key))
}

/// The position of a value in the files, or of the nearest parent that has a position.
fn position(root: &Node, path: &[String]) -> Position {
    let mut node = root;
    let mut position = root.position;
    for key in path {
        let Some(entry) = node.as_map().and_then(|map| map.get(key)) else { break };
        node = &entry.node;
        let positions = [entry.key_position, node.position];
        position = positions.into_iter().find(|position| position.line != 0).unwrap_or(position);
    }
    position
}

/// The error that no service has a name. It suggests a similar one of the `known` names.
#[must_use]
pub fn no_such_service<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> Error {
    Error::Failed(format!("no such service: {name}{}", suggest::did_you_mean(name, known)))
}

/// The request to load the project that the options and the environment variables select.
pub fn load_request(options: &ProjectOptions) -> Result<LoadRequest, Error> {
    let working_dir = working_dir().map_err(Error::io("can't find the working directory"))?;
    let home = fizz_io::platform::variable("HOME").map(|home| ("HOME".into(), home));
    let environment = std::env::vars_os()
        .chain(home)
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    Ok(LoadRequest {
        files: options.files.clone(),
        env_files: options.env_files.clone(),
        profiles: options.profiles.clone(),
        project_name: options.project_name.clone(),
        project_directory: options.project_directory.clone(),
        working_dir,
        environment: environment.collect(),
        ..LoadRequest::default()
    })
}

/// The working directory. If `PWD` names the same directory, possibly by a symbolic link, the result is that path.
pub fn working_dir() -> std::io::Result<PathBuf> {
    let working_dir = std::env::current_dir()?;
    if cfg!(windows) {
        return Ok(lexical::clean_local(&working_dir.to_string_lossy()).into());
    }
    let shell_path = std::env::var_os("PWD").map(PathBuf::from).filter(|path| path.is_absolute());
    Ok(shell_path.filter(|path| is_same_directory(path, &working_dir)).unwrap_or(working_dir))
}

fn is_same_directory(path: &Path, working_dir: &Path) -> bool {
    path.canonicalize()
        .is_ok_and(|canonical| Ok(canonical) == working_dir.canonicalize().map_err(drop))
}

/// Loads the project's files. Fails early if there is no Compose file at all.
fn read(
    request: &LoadRequest,
    files: &impl Files,
    is_strict: bool,
) -> Result<LoadedProject, Error> {
    if !may_name_files(request, files) && !has_file_in_parents(request, files) {
        return Err(Error::NoComposeFile(format!(
            "no configuration file provided: neither {} nor any parent directory has a {}\n  hint: specify a file with \
             -f, or a deployed project with -p",
            request.working_dir.display(),
            FILE_NAMES[0],
        )));
    }
    load_to_check(request, files).map_err(|mut problems| {
        if is_strict {
            problems.make_strict();
        }
        Error::Compose(Box::new(problems))
    })
}

/// Whether an option, a variable or a `.env` file may name the Compose files.
fn may_name_files(request: &LoadRequest, files: &impl Files) -> bool {
    !request.files.is_empty()
        || !request.env_files.is_empty()
        || request.environment.get("COMPOSE_FILE").is_some_and(|value| !value.is_empty())
        || files.exists(&request.working_dir.join(".env"))
}

/// Whether the project's folder or one of its parents has a Compose file.
fn has_file_in_parents(request: &LoadRequest, files: &impl Files) -> bool {
    let folder = request.working_dir.join(request.project_directory.as_deref().unwrap_or_default());
    folder.ancestors().any(|folder| FILE_NAMES.iter().any(|name| files.exists(&folder.join(name))))
}

/// The services that are not in the model, as their profiles are inactive or they do not exist.
fn inactive_services<'a>(model: &Node, services: &'a [String]) -> BTreeSet<&'a str> {
    let known = model.get("services");
    services
        .iter()
        .map(String::as_str)
        .filter(|name| known.is_none_or(|node| node.get(name).is_none()))
        .collect()
}

/// The profiles of inactive services. Fails if one of the services does not exist.
fn profiles_of(
    request: &LoadRequest,
    files: &impl Files,
    services: &BTreeSet<&str>,
    is_strict: bool,
) -> Result<Vec<String>, Error> {
    let mut request = request.clone();
    request.options.all_services = true;
    let loaded = read(&request, files, is_strict)?;
    let mut profiles = Vec::new();
    for name in services {
        let services = loaded.model.get("services").and_then(Node::as_map);
        let service = services.and_then(|service| service.get(*name)).map(|entry| &entry.node);
        let known = services.into_iter().flat_map(Map::keys).map(String::as_str);
        let service = service.ok_or_else(|| no_such_service(name, known))?;
        let listed = service.get("profiles").and_then(Node::as_list).unwrap_or_default();
        profiles.extend(listed.iter().filter_map(Node::as_text).map(str::to_owned));
    }
    Ok(profiles)
}

/// The name of the selected project: from an option or a
/// variable, else from the Compose files, else from the folder's name.
pub fn name(options: &ProjectOptions) -> Result<String, Error> {
    let given_name = options
        .project_name
        .clone()
        .or_else(|| std::env::var("COMPOSE_PROJECT_NAME").ok().filter(|name| !name.is_empty()));
    if let Some(name) = given_name {
        return Ok(name);
    }
    let request = load_request(options)?;
    match read(&request, &LocalFiles::default(), options.strict) {
        Ok(loaded) => Ok(loaded.name),
        Err(Error::NoComposeFile(message)) => {
            let folder = request.working_dir.file_name().and_then(|name| name.to_str());
            folder
                .map(normalize)
                .filter(|name| !name.is_empty())
                .ok_or(Error::NoComposeFile(message))
        }
        Err(error) => Err(error),
    }
}

/// The name of the project in Compose files that have errors, such as missing variables. `None` if they can't be parsed.
#[must_use]
pub fn name_despite_errors(options: &ProjectOptions) -> Option<String> {
    fizz_compose::project_name(&load_request(options).ok()?, &LocalFiles::default())
}

/// Makes a project's name of a folder's name: in lower case, and without characters that are not allowed.
#[must_use]
pub fn normalize(folder: &str) -> String {
    let lower = folder.to_lowercase();
    let name: String = lower
        .chars()
        .filter(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || matches!(c, '-' | '_'))
        .collect();
    name.trim_start_matches(['-', '_']).to_owned()
}

#[cfg(test)]
mod tests {
    use fizz_compose::files::MemoryFiles;

    use super::*;

    #[test]
    fn the_daemons_errors_have_positions_in_the_files() {
        let text = "services:\n  web:\n    image: web\n    ports: ['80:80']\n";
        let files = MemoryFiles([("/p/compose.yaml".into(), text.into())].into());
        let request = LoadRequest { working_dir: "/p".into(), ..LoadRequest::default() };
        let loaded = load_to_check(&request, &files).unwrap();
        for (path, line, column) in [
            (&["services", "web", "ports"][..], 4, 5),
            (&["services", "web", "container_name"], 2, 3),
            (&["services", "web"], 2, 3),
        ] {
            let path: Vec<String> = path.iter().map(|text| (*text).to_owned()).collect();
            let position = position(&loaded.model, &path);
            assert_eq!((position.line, position.column), (line, column), "{path:?}");
        }
    }

    fn load_service(service: &str) -> Result<Project, Error> {
        let text = format!("services:\n  web: {{image: 'web:$TAG', {service}}}\n");
        let files = MemoryFiles([("/p/compose.yaml".into(), text.into())].into());
        let environment = [("TAG".to_owned(), "7".to_owned())].into();
        let request =
            LoadRequest { working_dir: "/p".into(), environment, ..LoadRequest::default() };
        Project::load_from(request, &files, &[], false)
    }

    #[test]
    fn a_project_sees_only_the_variables_and_files_that_it_is_given() {
        let web = &load_service("hostname: '${PATH:-unset}'").unwrap().model["services"]["web"];
        assert_eq!([&web["image"], &web["hostname"]], ["web:7", "unset"]);
        let own_file = concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml");
        let error = load_service(&format!("env_file: '{own_file}'")).unwrap_err();
        assert!(format!("{error:?}").contains("not found"), "{error:?}");
    }

    /// The names of `docker compose` variables that a text has between two marks.
    fn variables(text: &str, mark: char) -> BTreeSet<&str> {
        text.split(mark).filter(|text| is_variable_name(text)).collect()
    }

    fn is_variable_name(text: &str) -> bool {
        text.strip_prefix("COMPOSE_").is_some_and(|rest| {
            !rest.is_empty() && rest.chars().all(|c| matches!(c, 'A'..='Z' | '_'))
        })
    }

    #[test]
    fn the_guide_lists_the_variables_that_are_read() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let read = |path: &str| std::fs::read_to_string(root.join(path)).unwrap();
        let sources = [
            "src/compose/src/project.rs",
            "src/compose/src/load.rs",
            "src/client/src/project/mod.rs",
        ];
        let sources = sources.map(read).concat();
        assert_eq!(variables(&read("docs/guide/cli.md"), '`'), variables(&sources, '"'));
    }

    #[test]
    fn a_folders_name_becomes_a_projects_name() {
        assert_eq!(normalize("My Shop.2"), "myshop2");
        assert_eq!(normalize("__x-Y_"), "x-y_");
        assert_eq!(normalize("..."), "");
    }
}

//! `fizz config`: prints a project's resolved model (its Compose files, merged and interpolated), in the formats of
//! `docker compose config`.

use std::collections::{BTreeMap, BTreeSet};

use clap::{Args, ValueEnum};
use fizz_client::{
    error::problem_lines,
    project::{self, LocalFiles},
};
use fizz_compose::{
    LoadOptions, LoadedProject, check, decode,
    interpolate::{self, template::VariableReference},
    load_to_check,
    print::{self, Style},
    problem::Problems,
    tree::{Entry, Map, Node, Position, Value},
};
use sha2::{Digest as _, Sha256};

use crate::{error::CliError, invocation::Invocation};

/// `fizz config`.
#[derive(Debug, Args)]
pub(crate) struct ConfigArgs {
    /// Print only these services and their dependencies
    services_named: Vec<String>,
    /// Output format
    #[arg(long, value_enum)]
    format: Option<Format>,
    /// Only validate the files, without the daemon, and print nothing; `up --dry-run` also checks the cluster
    #[arg(short, long)]
    quiet: bool,
    /// Print the names of the services, one per line
    #[arg(long, group = "what")]
    services: bool,
    /// Print the names of the volumes, one per line
    #[arg(long, group = "what")]
    volumes: bool,
    /// Print the names of the networks, one per line
    #[arg(long, group = "what")]
    networks: bool,
    /// Print the names of the models, one per line
    #[arg(long, group = "what")]
    models: bool,
    /// Print the names of the images, one per line
    #[arg(long, group = "what")]
    images: bool,
    /// Print the names of the profiles, one per line
    #[arg(long, group = "what")]
    profiles: bool,
    /// Print the environment used for interpolation
    #[arg(long, group = "what")]
    environment: bool,
    /// Print the variables used in the files, and their defaults
    #[arg(long, group = "what")]
    variables: bool,
    /// Print a hash of each service's configuration, `*` for all services
    #[arg(long, value_name = "SERVICE", group = "what")]
    hash: Option<String>,
    /// Don't interpolate variables
    #[arg(long)]
    no_interpolate: bool,
    /// Don't normalize the model by filling in implied values
    #[arg(long)]
    no_normalize: bool,
    /// Don't check the project for consistency
    #[arg(long)]
    no_consistency: bool,
    /// Don't resolve relative paths
    #[arg(long)]
    no_path_resolution: bool,
    /// Don't read the services' env files
    #[arg(long)]
    no_env_resolution: bool,
    /// Pin images to digests
    #[arg(long)]
    resolve_image_digests: bool,
    /// Print an override file that pins images to digests
    #[arg(long)]
    lock_image_digests: bool,
    /// Keep resources that no service uses
    #[arg(long)]
    all_resources: bool,
    /// Write to a file instead of standard output; use --format to set the format
    #[arg(short, long, value_name = "FILE", value_hint = clap::ValueHint::FilePath)]
    output: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Format {
    Yaml,
    Json,
}

/// `fizz config`.
pub(crate) fn config(invocation: &Invocation, args: &ConfigArgs) -> Result<(), CliError> {
    if args.resolve_image_digests || args.lock_image_digests {
        let message = "fizz config does not query registries for digests; write image@sha256:... in the file, or omit \
             --resolve-image-digests and --lock-image-digests";
        return Err(CliError::Failed(message.into()));
    }
    let project = load_project(args, invocation)?;
    if args.quiet {
        return Ok(());
    }
    let text = render(args, &project)?;
    match &args.output {
        Some(path) => {
            std::fs::write(path, text).map_err(CliError::io(format!("can't write {path}")))?;
            // Commands that print lists use `-o` for the format.
            if args.format.is_none() && Format::from_str(path, false).is_ok() {
                invocation.output.warn(&format!(
                    "wrote the file ./{path}, because -o names the output file; if you meant the format, use \
                     `fizz config --format {path}`"
                ));
            }
            Ok(())
        }
        None => invocation.output.bytes(text.as_bytes()),
    }
}

/// Loads the project with the options of the command, and prints its warnings.
fn load_project(args: &ConfigArgs, invocation: &Invocation) -> Result<LoadedProject, CliError> {
    let mut request = project::load_request(&invocation.globals.project_options())?;
    // Lists of names and hashes concern the whole project, even if services are named.
    let is_whole_project =
        args.services || args.volumes || args.networks || args.models || args.hash.is_some();
    if args.no_interpolate || args.variables {
        if !args.services_named.is_empty() {
            invocation.output.warn("variables are not interpolated, so all services are shown");
        }
    } else if !is_whole_project {
        request.services.clone_from(&args.services_named);
    }
    request.options = LoadOptions {
        interpolate: !(args.no_interpolate || args.variables),
        normalise: !args.no_normalize,
        check_consistency: !args.no_consistency,
        resolve_paths: !args.no_path_resolution,
        resolve_environment: !args.no_env_resolution && (!is_whole_project || args.hash.is_some()),
        all_resources: args.all_resources,
        all_services: args.profiles,
    };
    let local_files = LocalFiles::default();
    let (mut problems, project) = match load_to_check(&request, &local_files) {
        Ok(project) => (project.problems.clone(), Some(project)),
        Err(problems) => (problems, None),
    };
    if let Some(project) = &project
        && request.options.produces_canonical_model()
    {
        add_unsupported(project, args.quiet, &mut problems);
    }
    if invocation.globals.strict {
        problems.make_strict();
    }
    match project {
        Some(project) if !problems.has_errors() => {
            let warnings = problem_lines(&problems);
            if !warnings.is_empty() {
                invocation.output.note(&warnings);
            }
            Ok(project)
        }
        _ => Err(CliError::Compose(Box::new(problems))),
    }
}

/// Adds the problems of what Fizz cannot run. They are errors only for `--quiet`, which checks whether `up` would
/// refuse the files on any cluster. Otherwise they are warnings, as other tools may run the printed model.
fn add_unsupported(project: &LoadedProject, as_errors: bool, problems: &mut Problems) {
    let mut model = project.model.clone();
    let mut unsupported = problems.empty_for_same_files();
    // The files of configs may be missing here, but exist where the project runs.
    decode::inline_config_contents(
        &mut model,
        &LocalFiles::default(),
        &project.content_variables,
        &mut unsupported,
    );
    if as_errors {
        decode::inline_seccomp_profiles(&mut model, &LocalFiles::default(), problems);
        check(&model, problems)
    } else {
        decode::project(&model, &mut unsupported)
    };
    problems.add_as_warnings(&unsupported);
}

fn render(args: &ConfigArgs, project: &LoadedProject) -> Result<String, CliError> {
    let names = |section: &str| -> Vec<String> {
        let entries = project.model.get(section).and_then(Node::as_map);
        entries.into_iter().flat_map(Map::keys).cloned().collect()
    };
    Ok(if args.services {
        lines(names("services"))
    } else if args.volumes {
        lines(names("volumes"))
    } else if args.networks {
        lines(names("networks"))
    } else if args.models {
        lines(values_of_key(project, "models", "model"))
    } else if args.images {
        lines(images(project))
    } else if args.profiles {
        lines(profiles(project))
    } else if args.environment {
        lines(project.environment.iter().map(|(name, value)| format!("{name}={value}")))
    } else if args.variables {
        variables(&project.model, args.format)
    } else if let Some(services) = &args.hash {
        hashes(project, services)?
    } else {
        render_model(project, args)
    })
}

fn lines(items: impl IntoIterator<Item = String>) -> String {
    items.into_iter().map(|item| item + "\n").collect()
}

fn render_model(project: &LoadedProject, args: &ConfigArgs) -> String {
    let (model, style) = if args.no_interpolate {
        (project.model.clone(), Style::Tree)
    } else {
        (print::printable(project.model.clone()), Style::Project)
    };
    render_node(&model, style, args.format)
}

fn render_node(model: &Node, style: Style, format: Option<Format>) -> String {
    match format {
        None | Some(Format::Yaml) => print::yaml(model, style),
        Some(Format::Json) => print::json(model, style),
    }
}

fn services(project: &LoadedProject) -> impl Iterator<Item = (&String, &Node)> {
    let services = project.model.get("services").and_then(Node::as_map);
    services.into_iter().flatten().map(|(name, entry)| (name, &entry.node))
}

/// The value of a key in each entry of a section.
fn values_of_key(project: &LoadedProject, section: &str, key: &str) -> Vec<String> {
    let entries = project.model.get(section).and_then(Node::as_map).into_iter().flatten();
    entries.filter_map(|(_, entry)| Some(entry.node.get(key)?.as_text()?.to_owned())).collect()
}

/// The image of each service, and the images of its `pre_start` steps that differ from it.
fn images(project: &LoadedProject) -> Vec<String> {
    let mut images = Vec::new();
    for (name, service) in services(project) {
        let service_image =
            service.get("image").and_then(Node::as_text).filter(|image| !image.is_empty());
        let service_image =
            service_image.map_or_else(|| format!("{}-{name}", project.name), str::to_owned);
        let steps = service.get("pre_start").and_then(Node::as_list).unwrap_or_default();
        let step_images = steps
            .iter()
            .filter_map(|step| step.get("image")?.as_text())
            .filter(|image| *image != service_image);
        let step_images: Vec<String> = step_images.map(str::to_owned).collect();
        images.push(service_image);
        images.extend(step_images);
    }
    images
}

fn profiles(project: &LoadedProject) -> BTreeSet<String> {
    let lists = services(project).filter_map(|(_, node)| node.get("profiles")?.as_list());
    lists.flatten().filter_map(Node::as_text).map(str::to_owned).collect()
}

/// The hash of each service's configuration, without the keys for its build, its scale and its dependencies, as these
/// do not change its containers.
fn hashes(project: &LoadedProject, requested: &str) -> Result<String, CliError> {
    let requested: BTreeSet<&str> = requested.split(',').filter(|name| *name != "*").collect();
    let known: BTreeSet<&str> = services(project).map(|service| service.0.as_str()).collect();
    if let Some(unknown) = requested.difference(&known).next() {
        return Err(project::no_such_service(unknown, known.iter().copied()));
    }
    let mut text = String::new();
    for (name, service) in services(project) {
        if !requested.is_empty() && !requested.contains(name.as_str()) {
            continue;
        }
        let mut service = service.clone();
        if let Some(map) = service.as_map_mut() {
            for key in ["build", "depends_on", "profiles", "pull_policy", "scale"] {
                map.remove(key);
            }
            if let Some(deploy) = map.get_mut("deploy").and_then(|entry| entry.node.as_map_mut()) {
                deploy.remove("replicas");
            }
        }
        let hash = Sha256::digest(print::json(&service, Style::Tree));
        text.push_str(&format!("{name} {}\n", hex::encode(hash)));
    }
    Ok(text)
}

fn variables(model: &Node, format: Option<Format>) -> String {
    let references = interpolate::variable_references(model);
    let Some(format) = format else { return table(&references) };
    let position = Position::default();
    let entry = |node| Entry { key_position: position, node };
    let entries = references.into_iter().map(|(name, reference)| {
        let VariableReference { default, alternative, required, .. } = reference;
        let fields = [
            ("name", Node::string(&name, position)),
            ("defaultvalue", Node::string(default, position)),
            ("presencevalue", Node::string(alternative, position)),
            ("required", Node::bool(required, position)),
        ];
        let fields: Map = fields.into_iter().map(|(key, node)| (key.into(), entry(node))).collect();
        (name, entry(Node::new(Value::Map(fields), position)))
    });
    render_node(&Node::new(Value::Map(entries.collect()), position), Style::Tree, Some(format))
}

fn table(references: &BTreeMap<String, VariableReference>) -> String {
    let header = ["NAME", "REQUIRED", "DEFAULT VALUE", "ALTERNATE VALUE"].map(str::to_owned);
    let rows = references.values().map(|reference| {
        [
            reference.name.clone(),
            reference.required.to_string(),
            reference.default.clone(),
            reference.alternative.clone(),
        ]
    });
    let rows: Vec<[String; 4]> = std::iter::once(header).chain(rows).collect();
    let width =
        |column: usize| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0) + 3;
    let widths = [width(0), width(1), width(2)];
    lines(rows.iter().map(|[name, required, default, alternative]| {
        let [name_width, required_width, default_width] = widths;
        let line = format!(
            "{name:name_width$}{required:required_width$}{default:default_width$}{alternative}"
        );
        line.trim_end().to_owned()
    }))
}

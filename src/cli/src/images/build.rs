//! Builds the images of services, for `build` and `up`.
//!
//! A node's engine (its container runtime) builds an image, or `docker buildx` on this machine does. In a cluster the
//! image is then *shared*: copied to the cluster's own image store, from which all nodes can pull it.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    path::Path,
};

use clap::Args;
use fizz_model::spec::ServiceSpec;
use fizz_wire::Progress;
use serde_json::Value;

use super::{
    build_context::{ADDED_DOCKERFILE_PATH, BuildContext},
    build_request::{BuildFlags, BuildPlan, plan_build},
    buildx::{self, Builder},
    credentials,
    image_catalog::{self, ImageCatalog},
    image_transfer::ImageTransfers,
    push::{self, PushFlags},
};
use crate::{
    client::{Lines, Route},
    error::{CliError, problem_text},
    invocation::Invocation,
    output::{
        ProgressMode,
        progress_display::ProgressDisplay,
        progress_row::{Row, Severity},
    },
    projects::project::Project,
};

/// How many lines of a failed build's output are shown.
const OUTPUT_LINES_MAX: usize = 200;

/// Builds the images of services, and returns the image ids by service. Services with the same image name and the same
/// `build:` share one build.
pub(crate) async fn build_all(
    invocation: &Invocation,
    project: &Project,
    services: &[&ServiceSpec],
    flags: &BuildFlags,
    display: &ProgressDisplay,
) -> Result<BTreeMap<String, String>, CliError> {
    let mut builds: Vec<(&str, Option<&Value>, String)> = vec![];
    let mut ids = BTreeMap::new();
    for service in services {
        let image = service.container.image.as_str();
        let definition = project.build_of(service.name.as_str());
        let finished = builds.iter().find(|build| build.0 == image && build.1 == definition);
        let id = match finished {
            Some((_, _, id)) => id.clone(),
            None => build_service(invocation, project, service, flags, display).await?,
        };
        builds.push((image, definition, id.clone()));
        ids.insert(service.name.to_string(), id);
    }
    Ok(ids)
}

/// Builds the image of a service. Returns its id, or its reference in the cluster's image store if buildx built it.
async fn build_service(
    invocation: &Invocation,
    project: &Project,
    service: &ServiceSpec,
    flags: &BuildFlags,
    display: &ProgressDisplay,
) -> Result<String, CliError> {
    let Some(definition) = project.build_of(service.name.as_str()) else {
        return Err(CliError::Failed(format!("service {} has no `build:`", service.name)));
    };
    let plan = plan_build(service, definition, flags)?;
    let Some(builder) = select_buildx(invocation, service, definition, flags).await? else {
        return build_on_node(invocation, service, plan, flags, display).await;
    };
    // buildx prints its own progress.
    display.finish();
    let reference = builder.build(invocation, project, definition, &plan, flags.quiet).await?;
    let (name, status) = (service.container.image.clone(), "Built".to_owned());
    display.show(&Row { kind: "Image", name, status, severity: Severity::Done });
    Ok(reference)
}

/// The builder of `docker buildx`, if a build needs it.
async fn select_buildx(
    invocation: &Invocation,
    service: &ServiceSpec,
    definition: &Value,
    flags: &BuildFlags,
) -> Result<Option<Builder>, CliError> {
    let has_platform = service.container.platform.is_some();
    let Some(key) = buildx::key_requiring_buildx(definition, has_platform) else { return Ok(None) };
    let why = match flags.node {
        Some(_) => "which builds on this machine; omit `--on`",
        None => match Builder::find().await {
            Some(builder) => return Ok(Some(builder)),
            None => {
                "but `docker buildx inspect` fails on this machine; install Docker with the buildx plugin"
            }
        },
    };
    let message = format!("services.{}.build.{key} needs buildx, {why}", service.name);
    if key != buildx::CACHE_KEY {
        return Err(CliError::Failed(message));
    }
    invocation.output.warn(&format!("{message}; building without exporting the cache"));
    Ok(None)
}

/// Has a node's engine build an image, and returns its id.
async fn build_on_node(
    invocation: &Invocation,
    service: &ServiceSpec,
    BuildPlan { mut request, context, dockerfile, .. }: BuildPlan,
    flags: &BuildFlags,
    display: &ProgressDisplay,
) -> Result<String, CliError> {
    let context = BuildContext::open(Path::new(&context), &dockerfile)?;
    request.dockerfile = Some(match &context.added_dockerfile {
        Some(_) => ADDED_DOCKERFILE_PATH.to_owned(),
        None => context.dockerfile.clone(),
    });
    request.buildkit = context.needs_buildkit;
    let json =
        serde_json::to_string(&request).map_err(|error| CliError::Failed(error.to_string()))?;
    let route = match &flags.node {
        Some(node) => Route::new(&["nodes", node, "images", "build"]),
        None => Route::new(&["images", "build"]),
    };
    let route = route.with_param("request", json);
    let row = |status: String, severity| Row {
        kind: "Image",
        name: service.container.image.clone(),
        status,
        severity,
    };
    display.show(&row("Building".into(), Severity::Working));
    let (credentials, warnings) = credentials::collect_all().await?;
    for warning in warnings {
        invocation.output.warn(&warning);
    }
    let response = invocation.client.build(&route, context.stream()?, &credentials).await?;
    let mut lines = Lines::<Progress>::new(response);
    let mut output_lines = VecDeque::new();
    while let Some(step) = lines.next().await? {
        if let Some(error) = step.error {
            display.show(&row("Failed".into(), Severity::Failed));
            display.finish();
            show_output(invocation, &output_lines, flags);
            return Err(CliError::Failed(format!(
                "service {}: {}",
                service.name,
                problem_text(&error)
            )));
        }
        if let Some(id) = step.image {
            display.show(&row("Built".into(), Severity::Done));
            return Ok(id);
        }
        for line in step.status.lines().filter(|line| !line.trim().is_empty()) {
            if !flags.quiet && invocation.output.progress == ProgressMode::Plain {
                invocation.output.note(&format!("{}  | {line}", service.name));
            }
            display.step(&row(format!("Building: {line}"), Severity::Working));
            if output_lines.len() == OUTPUT_LINES_MAX {
                output_lines.pop_front();
            }
            output_lines.push_back(line.to_owned());
        }
    }
    Err(CliError::Failed(format!(
        "service {}: the build was interrupted; check the daemon's log",
        service.name
    )))
}

/// Prints the output of a failed build, unless it was printed during the build.
fn show_output(invocation: &Invocation, lines: &VecDeque<String>, flags: &BuildFlags) {
    if flags.quiet || invocation.output.progress != ProgressMode::Plain {
        lines.iter().for_each(|line| invocation.output.note(line));
    }
}

/// `fizz build`.
#[derive(Args, Debug)]
pub(crate) struct BuildArgs {
    /// Services to build [default: all]
    pub(crate) services: Vec<String>,
    /// Set build-time variables for services
    #[arg(long, value_name = "NAME=VALUE")]
    pub(crate) build_arg: Vec<String>,
    /// Do not use cache when building the image
    #[arg(long)]
    pub(crate) no_cache: bool,
    /// Build on this node, for example to target its architecture
    #[arg(long, value_name = "NODE", conflicts_with = "push")]
    pub(crate) on: Option<String>,
    /// Always attempt to pull a newer version of the image
    #[arg(long)]
    pub(crate) pull: bool,
    /// Push service images
    #[arg(long)]
    pub(crate) push: bool,
    /// Suppress the build output
    #[arg(short, long)]
    pub(crate) quiet: bool,
    /// Also build dependencies (transitively)
    #[arg(long)]
    pub(crate) with_dependencies: bool,
}

/// `fizz build`.
pub(crate) async fn build(invocation: &Invocation, args: BuildArgs) -> Result<(), CliError> {
    let project = Project::load(&invocation.globals, &args.services, &invocation.output)?;
    let services = match args.with_dependencies {
        true => project.with_dependencies(&args.services)?,
        false => project.services(&args.services)?,
    };
    let buildable: Vec<_> = services.into_iter().filter(|service| service.has_build).collect();
    if buildable.is_empty() {
        invocation.output.warn("no services to build");
    }
    let flags = BuildFlags {
        no_cache: args.no_cache,
        pull: args.pull,
        args: args.build_arg,
        quiet: args.quiet,
        node: args.on,
    };
    let display = ProgressDisplay::new(invocation.output);
    let catalog = ImageCatalog::read(invocation, &buildable).await?;
    let ids = build_all(invocation, &project, &buildable, &flags, &display).await?;
    if let Some(node) = catalog.sharing_node() {
        let transfers = ImageTransfers { invocation, display: &display, quiet: args.quiet };
        let images = buildable.iter().filter_map(|service| {
            Some((&service.container.image, ids.get(service.name.as_str())?))
        });
        for (name, id) in
            images.filter(|(_, id)| !image_catalog::is_shared(id)).collect::<BTreeSet<_>>()
        {
            let node = flags.node.as_deref().unwrap_or(node);
            image_catalog::share(&transfers, node, name, Some(id)).await?;
        }
    }
    display.finish();
    if args.push {
        let flags = PushFlags { quiet: args.quiet, ..PushFlags::default() };
        push::push_all(invocation, &project, &buildable, flags).await?;
    }
    Ok(())
}

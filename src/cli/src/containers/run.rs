//! `fizz run`: runs a one-off container of a service, in addition to its replicas.

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use clap::Args;
use fizz_client::{
    DeployOptions, Events, Project, Session, deploy,
    images::{
        image_catalog::ImageCatalog,
        pull::{self, ImageOptions},
    },
    project,
    wait::{
        pending_reasons,
        readiness::{self, ConditionStatus, ServiceFilter, Snapshot},
    },
};
use fizz_compose::{LoadRequest, files::MemoryFiles, json as tree_json, load};
use fizz_model::spec::ServiceSpec;
use fizz_wire::{Container, ContainerState, Deploy, Event, EventKind, RunOneOff, ServiceIntent};
use serde_json::{Value, json};

use super::{
    attached::{AttachedStreams, SessionEnd, run_session},
    env_file,
    exec::resolve_variables,
};
use crate::{
    deployment::{
        plan,
        watch::{self, ProjectWatcher},
    },
    error::{CliError, exit_with},
    images::{
        image_progress::{self, Quiet},
        pull::PullWhen,
    },
    invocation::Invocation,
    output::{Output, terminal},
    projects::down,
    signals::ShutdownSignals,
};

/// How long `--rm` waits for the removal, and how often it checks.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(60);
const REMOVAL_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// `fizz run`.
#[derive(Args, Clone, Debug, Default)]
pub(crate) struct RunArgs {
    /// Run container in background and print container ID
    #[arg(short, long)]
    pub(crate) detach: bool,
    /// Automatically remove the container when it exits
    #[arg(long)]
    pub(crate) rm: bool,
    /// Set environment variables
    #[arg(short, long, value_name = "NAME=VALUE")]
    pub(crate) env: Vec<String>,
    /// Set environment variables from file
    #[arg(long, value_name = "FILE", value_hint = clap::ValueHint::FilePath)]
    pub(crate) env_from_file: Vec<PathBuf>,
    /// Add Linux capabilities
    #[arg(long, value_name = "CAPABILITY")]
    pub(crate) cap_add: Vec<String>,
    /// Drop Linux capabilities
    #[arg(long, value_name = "CAPABILITY")]
    pub(crate) cap_drop: Vec<String>,
    /// Run as specified username or uid
    #[arg(short, long)]
    pub(crate) user: Option<String>,
    /// Working directory inside the container
    #[arg(short, long)]
    pub(crate) workdir: Option<String>,
    /// Override the entrypoint of the image
    #[arg(long)]
    pub(crate) entrypoint: Option<String>,
    /// Add or override a label
    #[arg(short, long, value_name = "NAME=VALUE")]
    pub(crate) label: Vec<String>,
    /// Assign a name to the container
    #[arg(long)]
    pub(crate) name: Option<String>,
    /// Don't start linked services
    #[arg(long)]
    pub(crate) no_deps: bool,
    /// Publish a container's port(s) to the host
    #[arg(short, long, value_name = "PORTS")]
    pub(crate) publish: Vec<String>,
    /// Run command with all service's ports enabled and mapped to the host
    #[arg(short = 'P', long, conflicts_with = "publish")]
    pub(crate) service_ports: bool,
    /// Keep STDIN open even if not attached (always on; accepted for compatibility)
    #[arg(short, long, hide = true)]
    pub(crate) interactive: bool,
    /// Allocate a pseudo-TTY (on when standard output is a terminal; accepted for compatibility)
    #[arg(short, long, hide = true, overrides_with = "no_tty")]
    pub(crate) tty: bool,
    /// Disable pseudo-TTY allocation
    #[arg(short = 'T', long = "no-tty", visible_alias = "no-TTY")]
    pub(crate) no_tty: bool,
    /// Use the service's network aliases in the networks the container connects to
    #[arg(long)]
    pub(crate) use_aliases: bool,
    /// Bind mount a volume
    #[arg(short, long, value_name = "VOLUME")]
    pub(crate) volume: Vec<String>,
    /// Build image before starting container
    #[arg(long)]
    pub(crate) build: bool,
    /// Pull image before running
    #[arg(long, value_name = "POLICY")]
    pub(crate) pull: Option<PullWhen>,
    /// Pull without printing progress information
    #[arg(long)]
    pub(crate) quiet_pull: bool,
    /// Suppress the build output
    #[arg(long)]
    pub(crate) quiet_build: bool,
    /// Print no progress of pulls and builds
    #[arg(short, long)]
    pub(crate) quiet: bool,
    /// Remove containers for services not defined in the Compose file
    #[arg(long)]
    pub(crate) remove_orphans: bool,
    /// The service
    pub(crate) service: String,
    /// The command and its arguments
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    pub(crate) command: Vec<String>,
}

/// `fizz run`.
pub(crate) async fn run(invocation: &Invocation, args: RunArgs) -> Result<(), CliError> {
    let service_names = [args.service.clone()];
    let project = invocation.load_project(&service_names)?;
    project.service(&args.service)?;
    let tty = !args.no_tty && !args.detach && terminal::is_interactive();
    let request = run_request(&args, &project, tty, &invocation.output)?;
    if args.remove_orphans {
        down::remove_orphans(invocation).await?;
    }
    let is_deployed = deploy_missing(invocation, &project, &args).await?;
    if !is_deployed {
        return Ok(());
    }
    let mut events = invocation.client.events(Some(&project.name), None);
    if args.detach {
        events.connect().await?;
    }
    let change = invocation.client.run_one_off(&project.name, &args.service, &request);
    let Some(created) = invocation.perform(change).await? else {
        return Ok(());
    };
    let id = created.container;
    if args.detach {
        let engine_id = wait_until_created(invocation, &mut events, &id).await?;
        return invocation.output.line(args.name.as_deref().unwrap_or(&engine_id));
    }
    let session = attach(invocation, &id).await?;
    match run_session(session, AttachedStreams { tty, stdin: true }, &invocation.output).await? {
        SessionEnd::Exited(code) => {
            if args.rm {
                wait_until_removed(invocation, &id).await?;
            }
            exit_with(code)
        }
        SessionEnd::Signalled(status) => {
            end_container(invocation, &id, args.rm).await?;
            Err(CliError::Exit(status))
        }
        SessionEnd::Detached => {
            note_still_running(invocation, &id);
            Ok(())
        }
    }
}

/// Waits until the container runtime has created a container, and returns the runtime's id for it.
async fn wait_until_created(
    invocation: &Invocation,
    events: &mut Events,
    id: &str,
) -> Result<String, CliError> {
    let failed = |reason: Option<&str>| {
        CliError::Failed(format!("can't start {id}: {}", reason.unwrap_or("it was removed")))
    };
    let mut signals = ShutdownSignals::new()?;
    let mut reason = String::new();
    loop {
        match invocation.client.container(id).await {
            Ok(Container { runtime_id: Some(engine_id), .. }) => return Ok(engine_id),
            Ok(container) if container.state == ContainerState::Failed => {
                return Err(failed(container.reason.as_deref()));
            }
            Ok(container) => {
                reason = container.reason.map(|reason| format!(": {reason}")).unwrap_or_default()
            }
            // A container that has ended may be removed already. Its events still have the result.
            Err(error) if error.is_not_found() => {}
            Err(error) => return Err(error),
        }
        let event = tokio::select! {
            event = next_container_event(events, id) => event?,
            () = tokio::time::sleep(pending_reasons::NOTICE_INTERVAL) => {
                invocation.output.note(&format!("Waiting for container {id} to be created{reason}"));
                continue;
            }
            status = signals.next() => {
                note_still_running(invocation, id);
                return Err(watch::interrupt_error(status));
            }
        };
        if let Some(engine_id) = event.runtime_id {
            return Ok(engine_id);
        }
        let has_failed = event.container_state() == Some(ContainerState::Failed);
        if event.kind == EventKind::ContainerRemoved || has_failed {
            return Err(failed(event.reason.as_deref()));
        }
    }
}

/// Waits until a container is gone, so that the next command can reuse its name or remove its volumes. If it is not,
/// that is only a warning, as the command's exit status must remain that of the container.
async fn wait_until_removed(invocation: &Invocation, id: &str) -> Result<(), CliError> {
    let first_error = async {
        loop {
            match invocation.client.container(id).await {
                Ok(_) => tokio::time::sleep(REMOVAL_POLL_INTERVAL).await,
                Err(error) => return error,
            }
        }
    };
    let mut signals = ShutdownSignals::new()?;
    let is_removed = tokio::select! {
        error = first_error => error.is_not_found(),
        () = tokio::time::sleep(REMOVAL_TIMEOUT) => false,
        _ = signals.next() => false,
    };
    if !is_removed {
        let warning = format!("container {id} may not be removed yet; check with `fizz ps -a`");
        invocation.output.warn(&warning);
    }
    Ok(())
}

/// Waits for the next event of a container, or for a `Gap`, which says that the daemon has dropped events.
async fn next_container_event(events: &mut Events, id: &str) -> Result<Event, CliError> {
    loop {
        let event = events.next().await?;
        if event.container.as_deref() == Some(id) || event.kind == EventKind::Gap {
            return Ok(event);
        }
    }
}

/// Attaches to a new container, which is started only after that. If this fails, the container is removed.
async fn attach(invocation: &Invocation, id: &str) -> Result<Session, CliError> {
    let mut signals = ShutdownSignals::new()?;
    let session = tokio::select! {
        session = invocation.client.attach(id, true) => session,
        status = signals.next() => Err(CliError::Exit(status)),
    };
    if session.is_err() {
        // If the removal fails, too, the first error is still the more important one.
        drop(end_container(invocation, id, true).await);
    }
    session
}

/// Prints that the container continues without the command.
fn note_still_running(invocation: &Invocation, id: &str) {
    invocation.output.note(&format!("container {id} is still running; `fizz ps -a` lists it"));
}

/// Ends a container after a signal to the command: removes it with `--rm`, and else leaves it running.
async fn end_container(invocation: &Invocation, id: &str, remove: bool) -> Result<(), CliError> {
    if !remove {
        note_still_running(invocation, id);
        return Ok(());
    }
    match invocation.client.discard_container(id).await {
        Err(error) if !error.is_not_found() => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// The request for the container that the options describe.
fn run_request(
    args: &RunArgs,
    project: &Project,
    tty: bool,
    output: &Output,
) -> Result<RunOneOff, CliError> {
    let (publish, volumes) = long_syntax(&args.publish, &args.volume, &project.model)?;
    Ok(RunOneOff {
        command: args.command.clone(),
        entrypoint: args.entrypoint.as_deref().map(split_words).transpose()?,
        name: args.name.clone(),
        environment: [
            env_file::read_all(&args.env_from_file, output)?,
            resolve_variables(&args.env),
        ]
        .concat(),
        cap_add: args.cap_add.clone(),
        cap_drop: args.cap_drop.clone(),
        labels: args.label.iter().map(|text| parse_label(text)).collect::<BTreeMap<_, _>>(),
        user: args.user.clone(),
        working_dir: args.workdir.clone(),
        tty,
        stdin: !args.detach,
        service_ports: args.service_ports,
        publish,
        volumes,
        use_aliases: args.use_aliases,
        remove: args.rm,
        no_deps: args.no_deps,
        detach: args.detach,
    })
}

fn parse_label(text: &str) -> (String, String) {
    let (name, value) = text.split_once('=').unwrap_or((text, ""));
    (name.to_owned(), value.to_owned())
}

/// Prepares the images of the service and its dependencies. Then it deploys those that are not deployed yet: the
/// dependencies with all replicas, and the service itself without replicas. Returns whether the service is deployed
/// afterwards, which it may not be in a dry run.
async fn deploy_missing(
    invocation: &Invocation,
    project: &Project,
    args: &RunArgs,
) -> Result<bool, CliError> {
    let service_names = [args.service.clone()];
    let deployment = invocation.client.deployment(&project.name).await?;
    let mut watch = ProjectWatcher::begin(invocation, &project.name).await?;
    // With `--no-deps`, its init containers do not run either.
    let needed = if args.no_deps {
        vec![project.service(&args.service)?]
    } else {
        project.with_dependencies(&service_names)?
    };
    let client = &invocation.client;
    let credentials = pull::credentials_for(client, &needed).await?;
    let options =
        ImageOptions { pull: args.pull.map(Into::into), build: args.build, no_build: false };
    let catalog = ImageCatalog::read(client, &needed).await?;
    let sources = pull::ImageSources { credentials: &credentials, catalog: &catalog };
    let images = if invocation.is_dry_run() {
        BTreeMap::new()
    } else {
        let quiet = Quiet {
            transfers: args.quiet_pull || args.quiet,
            builds: args.quiet_build || args.quiet,
        };
        let on_event = image_progress::show(&watch.display, invocation.output, quiet);
        pull::prepare(client, project, &needed, &options, sources, &on_event).await?
    };
    watch.display.finish();
    // Services that are deployed already keep their definitions and numbers of replicas.
    let names = needed.iter().map(|service| service.name.to_string());
    let services: Vec<String> =
        names.filter(|name| !is_deployed(deployment.as_ref(), name)).collect();
    if services.is_empty() {
        return Ok(true);
    }
    let options = DeployOptions { no_deps: true, no_recreate: true, ..DeployOptions::default() };
    let mut request = Deploy { services: services.clone(), ..options.request(project) };
    if services.contains(&args.service) {
        request.scale.insert(args.service.clone(), 0);
    }
    request.images = images;
    request.credentials = credentials;
    let plan = deploy::plan_with_files(client, project, &mut request).await?;
    project.check_errors(&plan.errors)?;
    if let Some(rehearsal) = &invocation.rehearsal {
        invocation.output.line(&plan::text(&plan, invocation.output.colour))?;
        if !is_deployed(deployment.as_ref(), &args.service) {
            rehearsal.add_step(format!("Fizz then runs {} once", args.service));
        }
        return Ok(is_deployed(deployment.as_ref(), &args.service));
    }
    let deployed = deploy::submit(client, &request).await?;
    let filter: ServiceFilter =
        services.into_iter().filter(|service| *service != args.service).collect();
    wait_for_dependencies(&mut watch, &needed, &filter, deployed.event).await?;
    Ok(true)
}

/// Whether a service is deployed. Its `intent` is its desired state: running, stopped or removed.
fn is_deployed(deployment: Option<&fizz_wire::Deployment>, name: &str) -> bool {
    deployment
        .iter()
        .flat_map(|deployment| &deployment.services)
        .any(|service| service.name == name && service.intent != ServiceIntent::Remove)
}

/// Waits until the services of `filter` have started, and their init containers have completed.
async fn wait_for_dependencies(
    watch: &mut ProjectWatcher<'_>,
    needed: &[&ServiceSpec],
    filter: &ServiceFilter,
    event: u64,
) -> Result<(), CliError> {
    if filter.is_empty() {
        return Ok(());
    }
    watch.filter.clone_from(filter);
    let init_containers = needed.iter().filter(|service| service.init_container_of().is_some());
    let init_containers = init_containers.map(|service| service.name.to_string());
    let init_containers: ServiceFilter =
        init_containers.filter(|name| filter.contains(name)).collect();
    watch
        .wait_until(event, None, |snapshot| dependency_status(snapshot, &init_containers, filter))
        .await?;
    Ok(())
}

/// Whether the init containers are done, and then whether the services have started.
fn dependency_status(
    snapshot: &Snapshot,
    init_containers: &ServiceFilter,
    filter: &ServiceFilter,
) -> ConditionStatus {
    let init_status = if init_containers.is_empty() {
        ConditionStatus::Done
    } else {
        readiness::ready(snapshot, init_containers)
    };
    match init_status {
        ConditionStatus::Done => readiness::started(snapshot, filter),
        status @ (ConditionStatus::Waiting | ConditionStatus::Failed { .. }) => status,
    }
}

/// Converts the values of `-p` and `-v` to the long syntax. For this, they are loaded as part of a Compose file with
/// one service, so the same rules apply.
fn long_syntax(
    publish: &[String],
    volumes: &[String],
    model: &Value,
) -> Result<(Vec<Value>, Vec<Value>), CliError> {
    if publish.is_empty() && volumes.is_empty() {
        return Ok((Vec::new(), Vec::new()));
    }
    let working_dir =
        project::working_dir().map_err(CliError::io("can't find the working directory"))?;
    let path = working_dir.join("options.json");
    let volume_definitions = model.get("volumes").cloned().unwrap_or_else(|| json!({}));
    let text = json!({
        "name": "options", "volumes": volume_definitions,
        "services": {"run": {"image": "x", "ports": publish, "volumes": volumes}},
    });
    let files = MemoryFiles([(path.clone(), text.to_string().into_bytes())].into());
    let mut request = LoadRequest {
        files: vec![path.display().to_string()],
        working_dir,
        ..LoadRequest::default()
    };
    request.options.interpolate = false;
    let loaded = load(&request, &files).map_err(|problems| {
        CliError::Usage(format!("--publish or --volume: {}", problems.to_string().trim_end()))
    })?;
    let model = tree_json::from_tree(&loaded.model);
    let list = |key: &str| {
        let list = model.pointer(&format!("/services/run/{key}")).and_then(Value::as_array);
        list.cloned().unwrap_or_default()
    };
    Ok((list("ports"), list("volumes")))
}

/// Splits a command line into words as a shell does: blanks, quotes, backslashes.
fn split_words(line: &str) -> Result<Vec<String>, CliError> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut quote = None;
    let mut chars = line.chars();
    while let Some(c) = chars.next() {
        match (c, quote) {
            (c, Some(opening)) if c == opening => quote = None,
            ('\\', None | Some('"')) => word.get_or_insert_default().extend(chars.next()),
            (c, Some(_)) => word.get_or_insert_default().push(c),
            ('\'' | '"', None) => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            (c, None) if c.is_whitespace() => words.extend(word.take()),
            (c, None) => word.get_or_insert_default().push(c),
        }
    }
    if quote.is_some() {
        return Err(CliError::Usage(format!("`{line}` has an unterminated quote")));
    }
    words.extend(word);
    Ok(words)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entrypoint_is_split_like_in_a_shell() {
        for (line, expected) in [
            ("sh -c 'a b'", vec!["sh", "-c", "a b"]),
            (r#"a\ b "c \" d"e"#, vec!["a b", "c \" de"]),
            ("'' x", vec!["", "x"]),
            ("  ", vec![]),
        ] {
            assert_eq!(split_words(line).unwrap(), expected, "{line}");
        }
        assert!(split_words("'a").is_err());
    }

    #[test]
    fn ports_and_volumes_follow_the_rules_of_compose_files() {
        let model = json!({"volumes": {"data": {"name": "shop_data"}}});
        let (ports, volumes) =
            long_syntax(&["8080:80/udp".into()], &["data:/d:ro".into(), "/etc:/e".into()], &model)
                .unwrap();
        assert_eq!(ports[0]["target"], 80);
        assert_eq!(ports[0]["published"], "8080");
        assert_eq!(ports[0]["protocol"], "udp");
        assert_eq!(
            (&volumes[0]["type"], &volumes[0]["read_only"]),
            (&json!("volume"), &json!(true))
        );
        assert_eq!((&volumes[1]["type"], &volumes[1]["source"]), (&json!("bind"), &json!("/etc")));
        let error = long_syntax(&["80:http".into()], &[], &model).unwrap_err().to_string();
        assert!(error.contains("http"), "{error}");
    }
}

//! The loader: a process without privileges, whose root directory is the export of a source. It loads the project, and
//! prepares its deployment as `fizz up` does, with the API rights of the source. It has no variables of its own.

use std::{
    collections::BTreeMap,
    ffi::OsString,
    io::{self, Write},
    path::{Path, PathBuf},
    process::ExitCode,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
        mpsc,
    },
    thread,
    time::Duration,
};

use fizz_client::{
    Client, DeployOptions, Error, Notice, Notifier, PlannedDeployment, Project,
    context::choice::DaemonChoice,
    deploy::{forget_images, plan_with_files, prepare},
    error::problem_lines,
    images::{
        build_inputs::build_inputs,
        event::{Direction, ImageEvent},
        own_names, source_builds,
    },
    project::{MountRules, MountedFiles, StandIn},
};
use fizz_compose::{LoadRequest, confinement::Allowance, json};
use fizz_model::{ClusterImage, HostName, ImageId, ProjectRights, spec::PullPolicy};
use fizz_node::sources::BuiltImage;
use fizz_wire::{Plan, PlannedAction, SourcePlan};
use nix::sys::resource::{Resource, setrlimit};
use serde_json::json;

use super::{
    approval::missing_approval,
    dotenv,
    export::export_in_root,
    failure::Failure,
    job::{Goal, Job, Outcome, PreviewJob},
    pulled_images::is_pulled_again,
    sops::DecryptingFiles,
    source_files::SourceFiles,
};
use crate::{redaction::Redactor, sealed_values::SealedValues};

/// The argument that selects this program. The path of its root directory follows.
pub(super) const COMMAND: &str = "load-source";

/// The variable with the id of the commit.
const COMMIT_VARIABLE: &str = "FIZZ_COMMIT";

const PREVIEW_HINT: &str = "a preview has neither the variables of the real project nor its key for SOPS; store its own \
    with `fizz env set --previews`, or override the files in compose.preview.yaml";

const MEMORY_BYTES_MAX: u64 = 2 << 30;

/// How long it may take to read the files, before anything is pulled or built.
const LOAD_TIME_MAX: Duration = Duration::from_secs(120);

/// Runs the loader, if these arguments of the binary ask for it.
pub fn run_loader(arguments: impl Iterator<Item = OsString>) -> Option<ExitCode> {
    let [command, root]: [OsString; 2] = arguments.collect::<Vec<_>>().try_into().ok()?;
    (command == COMMAND).then(|| {
        finish(&work(Path::new(&root)).unwrap_or_else(|error| {
            Outcome::Failed(Failure::Temporary(format!("can't start the loader: {error}")))
        }))
    })
}

fn finish(outcome: &Outcome) -> ExitCode {
    let mut output = io::stdout().lock();
    if serde_json::to_writer(&mut output, outcome).is_ok() && output.flush().is_ok() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

fn work(root: &Path) -> io::Result<Outcome> {
    setrlimit(Resource::RLIMIT_DATA, MEMORY_BYTES_MAX, MEMORY_BYTES_MAX)?;
    fizz_subprocess::confine_to(root, c"fizz-loader")?;
    let mut line = String::new();
    io::stdin().read_line(&mut line)?;
    let job: Job = serde_json::from_str(&line)?;
    thread::Builder::new().spawn(|| {
        drop(io::copy(&mut io::stdin(), &mut io::sink()));
        std::process::exit(1);
    })?;
    if job.goal == Goal::Variables {
        return Ok(match dotenv::parse(&job.dotenv) {
            Ok(parsed) => Outcome::Variables(parsed),
            Err(why) => Outcome::Failed(Failure::Permanent(why)),
        });
    }
    let (loading, loaded) = mpsc::channel::<()>();
    thread::Builder::new().spawn(move || {
        if loaded.recv_timeout(LOAD_TIME_MAX) == Err(mpsc::RecvTimeoutError::Timeout) {
            _ = finish(&Outcome::Failed(Failure::Permanent(
                "its files take more than 2 minutes to read".to_owned(),
            )));
            std::process::exit(1);
        }
    })?;
    let files = DecryptingFiles::new(job.age_identity.as_deref());
    let result = load(&job, &files);
    drop(loading);
    let sealed = SealedValues::new(&job.variables, files.variables());
    let output = Arc::new(Output::new(&sealed, result.as_ref().ok().map(|it| &it.project)));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let result = result.and_then(|loaded| runtime.block_on(deploy(&job, loaded, &output)));
    Ok(result.unwrap_or_else(|error| {
        let is_temporary = output.has_failed_pull.load(Relaxed)
            || matches!(&error, Error::Daemon { .. })
            || matches!(&error, Error::Refused(problem) if problem.status >= 500);
        let text = output.clean(&error.to_string());
        Outcome::Failed(if is_temporary {
            Failure::Temporary(text)
        } else {
            Failure::Permanent(text)
        })
    }))
}

/// A project that needs no more of its files, except to build.
struct Loaded {
    project: Project,
    mounted: MountedFiles,
    fingerprint: String,
    /// The hash of each build's inputs, by service.
    inputs: BTreeMap<String, String>,
    /// The warnings about credentials that stay readable, and about the files of builds.
    warnings: Vec<String>,
}

fn load(job: &Job, files: &DecryptingFiles) -> Result<Loaded, Error> {
    let export = export_in_root();
    let first = job.files.first().map(|file| export.root.join(file));
    let folder = first.as_deref().and_then(Path::parent).unwrap_or(&export.root);
    let checkout = SourceFiles::new(files, folder, &job.variables);
    let mut environment = checkout.variables.clone();
    environment.insert("PWD".to_owned(), folder.display().to_string());
    environment.extend(job.commit.clone().map(|commit| (COMMIT_VARIABLE.to_owned(), commit)));
    let request = LoadRequest {
        files: job.files.clone(),
        profiles: job.profiles.clone(),
        project_name: Some(job.project.clone()),
        working_dir: export.root.clone(),
        environment,
        ..LoadRequest::default()
    };
    let loaded = match &job.preview {
        Some(PreviewJob { branch, host }) => {
            let host = host.parse::<HostName>().map_err(|why| Error::Failed(why.to_string()))?;
            Project::load_preview(request, &checkout, branch, &host)
        }
        None => Project::load_from(request, &checkout, &[], false),
    };
    let mut project = loaded.map_err(|error| {
        if matches!(error, Error::NoComposeFile(_)) {
            return Error::Failed(
                "the repository's root has no compose.yaml; add the source again with `-f PATH`"
                    .to_owned(),
            );
        }
        if job.preview.is_some() {
            return Error::Failed(format!("{error}\n  hint: {PREVIEW_HINT}"));
        }
        if checkout.has_missed_dotenv() {
            let hint =
                format!("store the variables of `.env` with `fizz env import -p {}`", job.project);
            return Error::Failed(format!("{error}\n  hint: {hint}"));
        }
        error
    })?;
    source_builds::admit(&mut project, job.is_trusted)?;
    files.refuse_configs(&project.spec).map_err(Error::Failed)?;
    let sealed = SealedValues::new(&job.variables, files.variables());
    sealed.move_to_secrets(&mut project.model, &mut project.secrets);
    let mut warnings = sealed.warnings(&project.model);
    let rules = MountRules { stored_files: checkout.stored_files, ..job.mounts.clone() };
    let mounted = project.detach(&export, Path::new(&job.folder), &rules)?;
    if job.is_trusted {
        own_names::rename_taken(&mut project, &job.taken_images);
    } else if job.rights.build {
        own_names::rename_all(&mut project);
    }
    let mut inputs = BTreeMap::new();
    for service in
        project.spec.services.values().filter(|service| service.has_build && job.may_build())
    {
        let build = build_inputs(&project, service)?;
        warnings.extend(check_build_files(service.name.as_str(), &build.stand_ins)?);
        inputs.insert(service.name.to_string(), job.hash(&build.hash));
    }
    let fingerprint =
        job.hash(json!([project.model, project.secrets, inputs]).to_string().as_bytes());
    Ok(Loaded { project, mounted, fingerprint, inputs, warnings })
}

/// Fails if a build would get a pointer or a ciphertext in place of a file. Those of SOPS are only warnings: a checkout has
/// them encrypted, too, and a context often includes the `env_file`.
fn check_build_files(
    service: &str,
    stand_ins: &[(PathBuf, StandIn)],
) -> Result<Vec<String>, Error> {
    let mut warnings = vec![];
    for (path, stand_in) in stand_ins {
        let file = format!("services.{service}.build: `{}`", path.display());
        match stand_in {
            StandIn::Sops => warnings.push(format!(
                "warning: {file} stays encrypted in the build; list it in .dockerignore, or pass it in `build.secrets`"
            )),
            StandIn::LfsPointer | StandIn::GitCrypt => {
                let explanation = stand_in.explanation();
                return Err(Error::Failed(format!("{file} {explanation}, or list it in .dockerignore")));
            }
        }
    }
    Ok(warnings)
}

async fn deploy(
    job: &Job,
    Loaded { mut project, mounted, fingerprint, inputs, warnings: load_warnings }: Loaded,
    output: &Arc<Output>,
) -> Result<Outcome, Error> {
    if job.goal == Goal::Fingerprint {
        return Ok(Outcome::Fingerprint(fingerprint));
    }
    let is_unchanged = job.unchanged.as_ref() == Some(&fingerprint);
    // A new image must not bring back files that were rolled back.
    let may_have_new_images = job.running_fingerprint.as_ref() == Some(&fingerprint)
        && project.spec.services.values().any(|service| is_pulled_again(service));
    if is_unchanged && !may_have_new_images {
        return Ok(Outcome::Unchanged(mounted.sets));
    }
    let changes_only_variables = job.has_running_files && !is_unchanged;
    let kept = select_images(job, &inputs, changes_only_variables, &mut project);
    let for_notices = Arc::clone(output);
    let notifier = Notifier::new(move |notice| {
        let (Notice::Warning(text) | Notice::Unreached(text) | Notice::Waiting(text)) = notice;
        for_notices.line(text)
    });
    let client =
        Client::new(&DaemonChoice::Host(format!("unix://{}", job.socket)), Some(notifier))?;
    let options = DeployOptions { remove_orphans: true, ..DeployOptions::default() };
    let planned = fizz_client::plan(&client, &project, &options).await?;
    let mut plan = plan_with(&client, &project, &planned, &kept).await?;
    // Without the right, a build is refused, and so would be its image.
    plan.errors.retain(|error| job.may_build() || !is_about_built_image(&project, &error.path));
    let warnings =
        [&project.warnings, planned.ignored_keys(), &project.locate_warnings(&plan.warnings)]
            .map(problem_lines);
    let warnings: Vec<String> = warnings
        .iter()
        .chain(&load_warnings)
        .flat_map(|text| text.lines())
        .map(|line| output.clean(line))
        .collect();
    warnings.iter().for_each(|line| output.line(line));
    project.check_errors(&plan.errors).map_err(|error| with_trust_hint(job, &project, error))?;
    if job.goal == Goal::Plan {
        let builds = planned.services_to_build().to_vec();
        return Ok(Outcome::Planned(Box::new(SourcePlan { plan, commit: None, builds, warnings })));
    }
    if let Some(unplaced) = plan.unplaced.first() {
        let text = output.clean(&format!("{}: {}", unplaced.path.join("."), unplaced.message));
        return Ok(Outcome::Failed(Failure::Temporary(text)));
    }
    if let Some(missing) =
        missing_approval(job, &project, &plan, &fingerprint).map_err(Error::Failed)?
    {
        return Ok(Outcome::NeedsApproval {
            hash: missing.hash,
            changes: output.clean(&missing.changes),
        });
    }
    let mut request = prepare(&client, planned, &|image, event| output.show(image, event)).await?;
    request.images.extend(kept);
    let builds = inputs
        .into_iter()
        .filter_map(|(service, inputs)| {
            let image = request.images.get(&service)?.clone();
            Some((service, BuiltImage { inputs, image }))
        })
        .collect();
    for service in &plan.services {
        if !is_unchanged && service.action != PlannedAction::Keep {
            output.line(&format!("Service {}: {}", service.service, service.action));
        }
    }
    Ok(Outcome::Ready { request: Box::new(request), fingerprint, builds, mounted })
}

/// Has the services built whose inputs have changed. Returns the images that stay: another node would not build them alike,
/// and might get another image for a tag such as `latest`.
fn select_images(
    job: &Job,
    inputs: &BTreeMap<String, String>,
    changes_only_variables: bool,
    project: &mut Project,
) -> BTreeMap<String, String> {
    let mut kept = BTreeMap::new();
    for (name, service) in &mut project.spec.services {
        let service = Arc::make_mut(service);
        let image = match inputs.get(name.as_str()) {
            Some(inputs) => job
                .builds
                .get(name.as_str())
                .filter(|built| built.inputs == *inputs)
                .map(|built| &built.image),
            // The tag may lead to the image of a commit that has failed, or was rolled back.
            None if changes_only_variables && is_pulled_again(service) => {
                job.pins.get(&service.container.image)
            }
            None if service.pull != PullPolicy::Missing || service.has_build => None,
            // A name in the cluster's own store is the same on all nodes, and changes only when a user pushes to it.
            None => job
                .pins
                .get(&service.container.image)
                .filter(|pinned| !ClusterImage::has_id_prefix(&ImageId(pinned.as_str().into()))),
        };
        if let Some(image) = image {
            kept.insert(name.to_string(), image.clone());
            service.has_build = false;
            service.pull = PullPolicy::Never;
        } else if service.has_build
            && matches!(service.pull, PullPolicy::Missing | PullPolicy::Never)
        {
            service.pull = PullPolicy::Build;
        }
    }
    kept
}

/// The plan with the images that are kept. Their names may belong to builds that were never deployed.
async fn plan_with(
    client: &Client,
    project: &Project,
    planned: &PlannedDeployment<'_>,
    kept: &BTreeMap<String, String>,
) -> Result<Plan, Error> {
    if kept.is_empty() {
        return Ok(planned.plan.clone());
    }
    let mut request = planned.request.clone();
    request.images.extend(kept.clone());
    let mut plan = plan_with_files(client, project, &mut request).await?;
    forget_images(&mut plan, |name| planned.services_to_build().iter().any(|it| it == name));
    Ok(plan)
}

fn is_about_built_image(project: &Project, path: &[String]) -> bool {
    matches!(path, [_, service, key] if key == "image" && project.build_of(service).is_some())
}

/// Adds the narrowest option that would allow the project, if the source lacks a right.
fn with_trust_hint(job: &Job, project: &Project, error: Error) -> Error {
    let model = json::to_tree(&project.model);
    let suffice = |rights: &ProjectRights| {
        let data_directory = rights.data.then(|| job.folder.clone());
        let allowance = Allowance { builds: rights.build, data_directory };
        !allowance.check_model(&model, &project.spec.name).has_errors()
    };
    if job.is_trusted || suffice(&job.rights) {
        return error;
    }
    let wider = [
        ProjectRights { build: true, ..job.rights },
        ProjectRights { data: true, ..job.rights },
        ProjectRights::ALL,
    ];
    let option = match wider.into_iter().find(suffice) {
        Some(rights) => format!("`--allow {rights}`"),
        None if job.preview.is_some() => {
            return Error::Failed(format!(
                "{error}\n  hint: a preview is never trusted; override this in compose.preview.yaml"
            ));
        }
        None if job.rights == ProjectRights::NONE => "`--trusted`".to_owned(),
        None => "`--trusted` instead of `--allow`".to_owned(),
    };
    Error::Failed(format!("{error}\n  hint: to allow this, add the source again with {option}"))
}

/// Writes the log, which the daemon reads from standard error.
struct Output {
    redactor: Redactor,
    has_failed_pull: AtomicBool,
}

impl Output {
    fn new(sealed: &SealedValues, project: Option<&Project>) -> Self {
        use base64::{Engine, engine::general_purpose::STANDARD};
        let secrets = project
            .iter()
            .flat_map(|it| it.secrets.values())
            .filter_map(|text| STANDARD.decode(text).ok());
        let secrets: Vec<Vec<u8>> = secrets.collect();
        let values = secrets.iter().map(Vec::as_slice).chain(sealed.values().map(str::as_bytes));
        Self { redactor: Redactor::of_values(values), has_failed_pull: AtomicBool::new(false) }
    }

    /// A text without secrets, and with paths from the root of the repository.
    fn clean(&self, text: &str) -> String {
        let root = export_in_root().root.display().to_string();
        let mut text = text.replace(&format!("{root}/"), "").replace(&root, ".");
        self.redactor.redact(&mut text);
        text
    }

    fn line(&self, text: &str) {
        // It fails only if the daemon is gone.
        drop(writeln!(io::stderr(), "{}", self.clean(text)));
    }

    fn show(&self, image: &str, event: ImageEvent<'_>) {
        match event {
            ImageEvent::TransferStarted(Direction::Pull) => self.line(&format!("Pulling {image}")),
            ImageEvent::TransferFailed { reason, has_fallback, .. } => {
                self.has_failed_pull.fetch_or(!has_fallback, Relaxed);
                self.line(&format!("{image}: {reason}"));
            }
            ImageEvent::BuildStarted => self.line(&format!("Building {image}")),
            ImageEvent::BuildOutput { service, line } => self.line(&format!("{service} | {line}")),
            ImageEvent::TransferStarted(_)
            | ImageEvent::TransferProgress(_)
            | ImageEvent::TransferDone(_)
            | ImageEvent::BuildxStarted
            | ImageEvent::BuildDone
            | ImageEvent::BuildFailed(_) => {}
        }
    }
}

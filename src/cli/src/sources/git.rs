//! `fizz git`: the repositories that projects follow.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use fizz_client::time::now;
use fizz_model::git::GitUrl;
use fizz_wire::{Commit, SetSource, Source, SourceAction, SourceSettings, SourceState, SourceVerb};

use super::{
    follow::{self, state_text},
    previews::{self, PreviewOptions},
    takeover,
};
use crate::{
    deployment::data_plan,
    error::CliError,
    invocation::Invocation,
    output::{Listing, format::ago, table::columns},
    security::{rights::RightsOption, secrets::read_value},
};

/// `fizz git`.
#[derive(Debug, Subcommand)]
pub(crate) enum GitCommand {
    /// Let a project follow a branch or tags of a repository, or change what it follows
    Add(Box<AddArgs>),
    /// List the projects that follow a repository, and the keys of the repositories
    #[command(visible_alias = "list")]
    Ls(Listing),
    /// List the previews of a project's branches
    Previews {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        listing: Listing,
    },
    /// Delete the data of a preview, and start it again on a fresh copy
    Refresh(Waiting),
    /// Look for a new commit now, or try a failed one again
    Sync {
        #[command(flatten)]
        target: Waiting,
        /// Deploy even if nothing has changed, which undoes a rollback
        #[arg(long)]
        force: bool,
    },
    /// Stop deploying new commits
    Pause(Target),
    /// Deploy new commits again
    Resume(Waiting),
    /// Deploy a commit whose changes wait for approval
    Approve {
        #[command(flatten)]
        target: Waiting,
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
    },
    /// Show the output of the last attempt to deploy, or of a version
    Logs {
        #[command(flatten)]
        target: Target,
        /// Follow the output until the attempt has ended
        #[arg(short, long)]
        follow: bool,
        /// Show the output of this version's build, migrations and failed replicas
        #[arg(long, value_name = "VERSION", conflicts_with = "follow")]
        version: Option<String>,
    },
    /// Show the URL and the secret with which a forge reports pushes
    Webhook {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        listing: Listing,
    },
    /// Stop following a repository; the project keeps running, unless it is a preview
    #[command(visible_alias = "remove")]
    Rm(Target),
}

/// `fizz git add`.
#[derive(Args, Debug)]
pub(crate) struct AddArgs {
    /// URL of the repository, for HTTP or SSH
    url: String,
    /// Branch to follow [default: the repository's default branch]
    #[arg(short, long, value_name = "NAME")]
    branch: Option<String>,
    /// Follow the highest version among the tags that match, such as 'v*'
    #[arg(long, value_name = "PATTERN", conflicts_with = "branch")]
    tags: Option<String>,
    /// With --tags: also follow prereleases such as v2.0.0-rc1 [default: false, or the source's present choice]
    #[arg(long, value_name = "BOOL", requires = "tags", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    prereleases: Option<bool>,
    /// File with TOKEN or USER:TOKEN for HTTP, or `-` for standard input
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// Key of the SSH server, as 'ssh-ed25519 AAAA...' [default: the keys that it presents now]
    #[arg(long, value_name = "KEY")]
    host_key: Vec<String>,
    #[command(flatten)]
    rights: RightsOption,
    /// Give the repository all rights, which amounts to root access to the nodes
    #[arg(long)]
    trusted: bool,
    #[command(flatten)]
    previews: PreviewOptions,
    /// Deploy nothing until `fizz git resume`
    #[arg(long)]
    paused: bool,
    /// Don't ask to confirm that the data in this checkout is not used
    #[arg(short, long)]
    yes: bool,
    /// Don't wait for the deployment
    #[arg(short, long)]
    detach: bool,
}

/// The project of a command.
#[derive(Args, Debug)]
pub(crate) struct Target {
    /// Name of the project [default: the selected project]
    #[arg(value_name = "PROJECT")]
    project: Option<String>,
}

/// The project of a command that waits for its deployment.
#[derive(Args, Debug)]
pub(crate) struct Waiting {
    #[command(flatten)]
    target: Target,
    /// Don't wait for the deployment
    #[arg(short, long)]
    detach: bool,
}

impl Target {
    fn name(self, invocation: &Invocation) -> Result<String, CliError> {
        self.project.map_or_else(|| invocation.project_name(), Ok)
    }
}

/// `fizz git`.
pub(crate) async fn run(invocation: &Invocation, command: GitCommand) -> Result<(), CliError> {
    let Invocation { client, output, .. } = invocation;
    let action = |action| SourceAction { action, ..SourceAction::default() };
    match command {
        GitCommand::Add(args) => add(invocation, *args).await,
        GitCommand::Ls(listing) => {
            let sources = client.sources().await?;
            output.listing(listing.format, &sources, || table(&sources))
        }
        GitCommand::Previews { target, listing } => {
            previews::list(invocation, &target.name(invocation)?, listing).await
        }
        GitCommand::Refresh(target) => act(invocation, target, action(SourceVerb::Refresh)).await,
        GitCommand::Sync { target, force } => {
            act(invocation, target, SourceAction { force, ..action(SourceVerb::Sync) }).await
        }
        GitCommand::Pause(target) => {
            act(invocation, Waiting { target, detach: true }, action(SourceVerb::Pause)).await
        }
        GitCommand::Resume(target) => act(invocation, target, action(SourceVerb::Resume)).await,
        GitCommand::Approve { target, yes } => approve(invocation, target, yes).await,
        GitCommand::Logs { target, version: Some(version), .. } => {
            follow::log_of_version(invocation, &target.name(invocation)?, &version).await
        }
        GitCommand::Logs { target, follow, version: None } => {
            follow::logs(invocation, &target.name(invocation)?, follow).await
        }
        GitCommand::Webhook { target, listing } => {
            let webhook = client.webhook(&target.name(invocation)?).await?;
            let Some(url) = webhook.urls.first() else {
                let message = "no host could receive the webhook\n  hint: give a service of the project a route with \
                               `x-fizz.http`, or run `fizz console publish`";
                return Err(CliError::Failed(message.to_owned()));
            };
            output.listing(listing.format, &webhook, || {
                format!("URL:     {url}\nSecret:  {}", webhook.secret)
            })
        }
        GitCommand::Rm(target) => remove(invocation, &target.name(invocation)?).await,
    }
}

async fn remove(invocation: &Invocation, project: &str) -> Result<(), CliError> {
    let Invocation { client, output, .. } = invocation;
    let source = client.source(project).await?;
    if invocation.perform(client.remove_source(project)).await?.is_none() {
        return Ok(());
    }
    output.note(if source.preview_of.is_some() {
        "The preview is removed with its data. The next commit of its branch gets a new one."
    } else {
        "The project keeps running, and keeps its variables. A repository's token and keys are deleted with its last source."
    });
    if source.settings.previews.is_some() {
        output.note("Its previews are removed with their data.");
    }
    output.line(project)
}

async fn add(invocation: &Invocation, args: AddArgs) -> Result<(), CliError> {
    let Invocation { client, output, globals, .. } = invocation;
    let url: GitUrl = args.url.parse().map_err(|why: &str| CliError::Usage(why.to_owned()))?;
    if !globals.env_file.is_empty() {
        return Err(CliError::Usage(
            "the nodes can't read `--env-file`; store it with `fizz env import`".to_owned(),
        ));
    }
    let project =
        globals.project_name.clone().unwrap_or_else(|| fizz_client::project::normalize(url.name()));
    if project.is_empty() {
        return Err(CliError::Usage(
            "the URL has no name for the project; give one with `-p`".to_owned(),
        ));
    }
    let token = match &args.token_file {
        // The name of a file that does not exist may be the token itself, and must not be repeated.
        Some(file) if file.as_os_str() != "-" && !file.exists() => {
            return Err(CliError::Usage("the file of `--token-file` does not exist".to_owned()));
        }
        Some(file) => Some(
            String::from_utf8_lossy(&read_value(invocation, "Token: ", Some(file)).await?.0)
                .trim()
                .to_owned(),
        ),
        None => None,
    };
    let before = client.sources().await?;
    let own = before
        .iter()
        .find(|it| it.project == project)
        .map(|it| it.settings.url.as_deref().unwrap_or("a pasted file"));
    if let Some(own) = own.filter(|own| *own != url.as_str() && globals.project_name.is_none()) {
        return Err(CliError::Usage(format!(
            "`{project}` follows {own}; choose another name with `-p`, or give this one to replace it"
        )));
    }
    if own.is_none() {
        takeover::confirm_new_data(invocation, &project, args.yes).await?;
    }
    let remove_previews = args.previews.may_remove();
    let settings = SourceSettings {
        url: Some(url.to_string()),
        branch: args.branch,
        tags: args.tags,
        files: globals.file.clone(),
        profiles: globals.profile.clone(),
        folder: globals.project_directory.clone(),
        trusted: args.trusted,
        allow: args.rights.list(),
        paused: args.paused,
        previews: args.previews.into_settings(),
    };
    let request = SetSource {
        settings,
        file: None,
        other_files: None,
        token,
        host_keys: args.host_key,
        prereleases: args.prereleases,
        remove_previews,
    };
    let source = client.set_source(&project, &request).await?;
    output.note(&format!("{project} follows {url}, {}.", followed(&source)));
    previews::announce(invocation, before.iter().find(|it| it.project == project), &source);
    let sharing: Vec<&Source> = before
        .iter()
        .filter(|it| it.settings.url == source.settings.url && it.preview_of.is_none())
        .collect();
    for other in sharing.iter().filter(|it| it.project != project) {
        output.note(&format!("It shares the repository's keys with {}.", other.project));
    }
    if sharing.is_empty()
        && let Some(key) = &source.deploy_key
    {
        output.note(&format!(
            "The server's keys are pinned. Compare them with those that it publishes:\n  {}",
            source.host_keys.join("\n  ")
        ));
        output.note(&format!("Add this deploy key to the repository, with read access. Then run `fizz git sync {project}`."));
        return output.line(key);
    }
    if args.detach || args.paused {
        return Ok(());
    }
    takeover::follow_and_offer(invocation, &project).await
}

async fn act(
    invocation: &Invocation,
    Waiting { target, detach }: Waiting,
    action: SourceAction,
) -> Result<(), CliError> {
    let project = target.name(invocation)?;
    let change = invocation.client.act_on_source(&project, &action);
    let Some(source) = invocation.perform(change).await? else {
        return Ok(());
    };
    if detach || source.state == SourceState::Paused {
        invocation.output.line(&project)
    } else {
        takeover::follow_and_offer(invocation, &project).await
    }
}

async fn approve(
    invocation: &Invocation,
    Waiting { target, detach }: Waiting,
    yes: bool,
) -> Result<(), CliError> {
    let project = target.name(invocation)?;
    let source = invocation.client.source(&project).await?;
    if source.approval.is_none() {
        return Err(CliError::Failed(format!(
            "{project} waits for no approval: its state is {}",
            state_text(&source)
        )));
    }
    invocation.output.note(&format!(
        "{} has these effects:\n  {}",
        follow::subject(&source),
        source.detail.replace('\n', "\n  ")
    ));
    data_plan::ask(invocation, "Deploy it?", yes)?;
    let action =
        SourceAction { action: SourceVerb::Approve, force: false, approval: source.approval };
    act(invocation, Waiting { target: Target { project: Some(project) }, detach }, action).await
}

fn followed(source: &Source) -> String {
    let settings = &source.settings;
    match (&settings.url, &settings.branch, &settings.tags) {
        (None, ..) => "-".to_owned(),
        (_, Some(branch), _) => format!("branch {branch}"),
        (_, None, Some(tags)) if source.skips_prereleases => {
            format!("tags {tags} without prereleases")
        }
        (_, None, Some(tags)) => format!("tags {tags}"),
        (_, None, None) => "default branch".to_owned(),
    }
}

fn table(sources: &[Source]) -> String {
    let commit =
        |commit: &Option<Commit>| format!("{:.7}", commit.as_ref().map_or("-", |it| &it.id));
    let rows = sources.iter().map(|source| {
        [
            source.project.clone(),
            source.settings.url.clone().unwrap_or_else(|| "(pasted file)".to_owned()),
            followed(source),
            commit(&source.running),
            commit(&source.commit),
            source.started_ms.map_or_else(|| "-".to_owned(), |time| ago(now(), time)),
            state_text(source),
        ]
    });
    let table =
        columns(["PROJECT", "REPOSITORY", "FOLLOWS", "RUNS", "NEWEST", "LOADED", "STATUS"], rows);
    let keys = sources.iter().filter_map(|source| {
        let deploy_key = source
            .deploy_key
            .as_ref()
            .map(|key| format!("\n  Deploy key:  {key}"))
            .unwrap_or_default();
        Some(format!(
            "\n\n{}\n  SOPS key:    {}{deploy_key}",
            source.settings.url.as_ref()?,
            source.age_recipient.as_ref()?
        ))
    });
    table + &keys.collect::<std::collections::BTreeSet<_>>().into_iter().collect::<String>()
}

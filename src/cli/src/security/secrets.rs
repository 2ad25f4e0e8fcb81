//! `fizz secret`: secrets that are stored in the cluster. Compose files refer to them as `external`.

use std::{
    io::{self, IsTerminal, Read},
    path::{Path, PathBuf},
};

use clap::{Args, Subcommand};
use fizz_client::wait::rollouts::RolloutWait;
use fizz_compose::decode::CONTENT_BYTES_MAX;
use fizz_model::WallTime;
use fizz_wire::{CreateSecret, RotateSecret, Secret, SecretValue};
use zeroize::Zeroizing;

use super::secrets_lock::{self, LockArgs, SharesArgs, UnlockArgs};
use crate::{
    deployment::{plan, watch::ProjectWatcher},
    error::CliError,
    invocation::Invocation,
    output::{
        Listing, ProgressMode,
        format::{ago, now},
        table::columns,
        terminal,
    },
    projects::{deployments, rollout::wait_for_plan},
};

/// `fizz secret`.
#[derive(Debug, Subcommand)]
pub(crate) enum SecretCommand {
    /// Store a secret in the cluster, for Compose files that declare it `external`
    Create(CreateArgs),
    /// List secrets
    #[command(visible_alias = "list")]
    Ls(LsArgs),
    /// Show which services use secrets, without their values
    Inspect(NamesArgs),
    /// Print the value of a generated secret
    Show {
        /// Name of the secret
        name: String,
        #[command(flatten)]
        scope: Scope,
    },
    /// Change a secret's value and replace the containers that use it, one at a time
    Rotate(RotateArgs),
    /// Remove unused secrets
    #[command(visible_alias = "remove")]
    Rm(NamesArgs),
    /// Stop storing the secrets' key on disk, and print the shares that unlock them after an outage
    Lock(LockArgs),
    /// Enter a share on this node to unlock the secrets after an outage of all nodes
    Unlock(UnlockArgs),
    /// Print new shares and invalidate the old ones
    Shares(SharesArgs),
}

/// Which services may use a secret.
#[derive(Args, Debug, Default)]
pub(crate) struct Scope {
    /// Scope the secret to a project
    #[arg(long, value_name = "PROJECT")]
    project: Option<String>,
    /// Scope the secret to a service
    #[arg(long, value_name = "PROJECT/SERVICE", conflicts_with = "project")]
    service: Option<String>,
}

impl Scope {
    fn text(&self) -> Result<Option<String>, CliError> {
        match &self.service {
            Some(service) if !service.contains('/') => Err(CliError::Usage(format!(
                "`{service}` does not include a project: use --service PROJECT/{service}"
            ))),
            Some(service) => Ok(Some(service.clone())),
            None => Ok(self.project.clone()),
        }
    }
}

/// `fizz secret create`.
#[derive(Args, Debug)]
pub(crate) struct CreateArgs {
    /// The secret's name
    name: String,
    /// File with the value; omit it or use `-` to read standard input
    #[arg(value_name = "FILE", value_hint = clap::ValueHint::FilePath)]
    file: Option<PathBuf>,
    #[command(flatten)]
    scope: Scope,
}

/// `fizz secret rotate`.
#[derive(Args, Debug)]
pub(crate) struct RotateArgs {
    /// The secret's name
    name: String,
    /// File with the new value; omit it or use `-` to read standard input
    #[arg(value_name = "FILE", value_hint = clap::ValueHint::FilePath)]
    file: Option<PathBuf>,
    #[command(flatten)]
    scope: Scope,
    /// Don't wait for the rollout to finish
    #[arg(short, long)]
    detach: bool,
    #[command(flatten)]
    force: crate::projects::force::Force,
}

/// `fizz secret ls`.
#[derive(Args, Debug)]
pub(crate) struct LsArgs {
    /// Only display names
    #[arg(short, long)]
    quiet: bool,
    #[command(flatten)]
    listing: Listing,
}

/// `fizz secret inspect` and `rm`.
#[derive(Args, Debug)]
pub(crate) struct NamesArgs {
    /// Names of secrets
    #[arg(required = true)]
    names: Vec<String>,
    #[command(flatten)]
    scope: Scope,
}

/// `fizz secret`.
pub(crate) async fn secret(
    invocation: &Invocation,
    command: SecretCommand,
) -> Result<(), CliError> {
    match command {
        SecretCommand::Create(args) => create(invocation, args).await,
        SecretCommand::Ls(args) => ls(invocation, &args).await,
        SecretCommand::Inspect(args) => inspect(invocation, &args).await,
        SecretCommand::Show { name, scope } => show(invocation, &name, &scope).await,
        SecretCommand::Rotate(args) => rotate(invocation, args).await,
        SecretCommand::Rm(args) => rm(invocation, &args).await,
        SecretCommand::Lock(args) => secrets_lock::lock(invocation, args).await,
        SecretCommand::Unlock(args) => secrets_lock::unlock(invocation, &args).await,
        SecretCommand::Shares(args) => secrets_lock::shares(invocation, args).await,
    }
}

async fn create(invocation: &Invocation, args: CreateArgs) -> Result<(), CliError> {
    let scope = args.scope.text()?;
    let value = read_value(invocation, "Value: ", args.file.as_deref()).await?;
    let request = CreateSecret { name: args.name, scope, value };
    let created = invocation.perform(invocation.client.create_secret(&request)).await?;
    created.map_or(Ok(()), |created| invocation.output.line(&created.name))
}

/// Reads the value from a file, standard input or a prompt. It is never an argument, which every process could read.
pub(crate) async fn read_value(
    invocation: &Invocation,
    prompt: &str,
    file: Option<&Path>,
) -> Result<SecretValue, CliError> {
    let file = file.filter(|file| file.as_os_str() != "-");
    if file.is_none() && io::stdin().is_terminal() {
        let typed = terminal::ask_secret(&invocation.output, prompt).await?;
        if terminal::discard_pending_input()? {
            let message = "the prompt accepts only one line, so nothing was changed; pass a multi-line value in a file";
            return Err(CliError::Usage(message.to_owned()));
        }
        return check_size(Zeroizing::new(typed.as_bytes().to_vec()));
    }
    let read = match file {
        Some(file) => std::fs::File::open(file).and_then(read_limited),
        None => read_limited(io::stdin().lock()),
    };
    let from = file.map_or_else(|| "standard input".to_owned(), |file| file.display().to_string());
    check_size(read.map_err(CliError::io(format!("can't read the secret from {from}")))?)
}

fn read_limited(from: impl Read) -> io::Result<Zeroizing<Vec<u8>>> {
    // The full capacity from the start: a vector that grows leaves copies of the value in memory.
    let mut bytes = Zeroizing::new(Vec::with_capacity(CONTENT_BYTES_MAX + 1));
    from.take(CONTENT_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn check_size(value: Zeroizing<Vec<u8>>) -> Result<SecretValue, CliError> {
    match value.len() {
        0 => Err(CliError::Usage("the secret is empty: nothing was changed".to_owned())),
        1..=CONTENT_BYTES_MAX => Ok(SecretValue(value)),
        _ => Err(CliError::Usage(format!(
            "the secret exceeds the limit of {CONTENT_BYTES_MAX} bytes: use a volume instead"
        ))),
    }
}

async fn ls(invocation: &Invocation, args: &LsArgs) -> Result<(), CliError> {
    let list = invocation.client.secrets().await?;
    let output = &invocation.output;
    if args.quiet {
        for secret in &list {
            output.line(&secret.name)?;
        }
        return Ok(());
    }
    output.listing(args.listing.format, &list, || secrets_table(&list, now()))
}

fn secrets_table(list: &[Secret], now: WallTime) -> String {
    let rows = list.iter().map(|secret| {
        let scope = if secret.scope == "*" { "all projects" } else { &secret.scope };
        let used_by =
            if secret.used_by.is_empty() { "-".into() } else { secret.used_by.join(", ") };
        // A wrong clock has dated it.
        let changed =
            if secret.changed_ms == 0 { "unknown".to_owned() } else { ago(now, secret.changed_ms) };
        [secret.name.clone(), scope.to_owned(), changed, used_by]
    });
    columns(["NAME", "SCOPE", "CHANGED", "USED BY"], rows)
}

async fn inspect(invocation: &Invocation, args: &NamesArgs) -> Result<(), CliError> {
    let scope = args.scope.text()?;
    let mut found: Vec<Secret> = vec![];
    for name in &args.names {
        found.push(invocation.client.secret(name, scope.as_deref()).await?);
    }
    invocation.output.json(&found)
}

/// Only a terminal gets a line break, so that a file or a pipe has exactly the value.
async fn show(invocation: &Invocation, name: &str, scope: &Scope) -> Result<(), CliError> {
    let secret = invocation.client.reveal_secret(name, scope.text()?.as_deref()).await?;
    if io::stdout().is_terminal() {
        invocation.output.line(&String::from_utf8_lossy(&secret.value.0))
    } else {
        invocation.output.bytes(&secret.value.0)
    }
}

/// Removes each secret. A secret that cannot be removed does not stop the others, but the command fails.
async fn rm(invocation: &Invocation, args: &NamesArgs) -> Result<(), CliError> {
    let scope = args.scope.text()?;
    invocation
        .remove_each(&args.names, async |name: &str| {
            invocation.perform(invocation.client.remove_secret(name, scope.as_deref())).await
        })
        .await
}

/// Shows the plan (the services that would be replaced), rotates the secret unless `--dry-run` is set, and waits for
/// the rollouts unless `--detach` is set.
async fn rotate(invocation: &Invocation, args: RotateArgs) -> Result<(), CliError> {
    let scope = args.scope.text()?;
    let value = read_value(invocation, "Value: ", args.file.as_deref()).await?;
    let client = &invocation.client;
    let output = &invocation.output;
    let mut request = RotateSecret { scope, value, dry_run: true };
    let preview = client.rotate_secret(&args.name, &request).await?;
    let lines = |colour| {
        let plans = preview.plans.iter().map(|plan| plan::text(plan, colour));
        plans.collect::<Vec<_>>().join("\n")
    };
    if invocation.is_dry_run() {
        return output.line(&if preview.plans.is_empty() {
            "No service mounts this secret, so no containers are replaced".to_owned()
        } else {
            lines(output.colour)
        });
    }
    if output.progress != ProgressMode::Quiet && !preview.plans.is_empty() {
        output.note(&lines(output.colour_err));
    }
    let mut watches = vec![];
    for project in preview.plans.iter().map(|plan| &plan.project) {
        let before = deployments::get(client, project).await?.services;
        let watch = ProjectWatcher::begin(invocation, project).await?;
        watches.push((project, watch, RolloutWait::from(&before)));
    }
    request.dry_run = false;
    let rotated = client.rotate_secret(&args.name, &request).await?;
    for plan in &rotated.plans {
        args.force.apply(invocation, &plan.project, &[]).await?;
    }
    if args.detach {
        for plan in &rotated.plans {
            output.note(&format!("Follow the progress with `fizz watch {}`.", plan.project));
        }
        return Ok(());
    }
    for (project, watch, rollout_wait) in watches {
        if let Some(plan) = rotated.plans.iter().find(|plan| plan.project == *project) {
            wait_for_plan(watch, rollout_wait, plan, rotated.event).await?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn secret(name: &str, scope: &str, used_by: &[&str]) -> Secret {
        Secret {
            name: name.into(),
            scope: scope.into(),
            changed_ms: 1_000,
            used_by: used_by.iter().map(|text| (*text).to_owned()).collect(),
        }
    }

    #[test]
    fn secrets_are_listed_with_who_may_and_who_does_use_them() {
        let list = [secret("db", "*", &["blog/db", "shop/db"]), secret("key", "shop/web", &[])];
        let expected = "\
NAME   SCOPE          CHANGED         USED BY
db     all projects   2 minutes ago   blog/db, shop/db
key    shop/web       2 minutes ago   -";
        assert_eq!(secrets_table(&list, WallTime(121_000)), expected);
    }

    #[test]
    fn a_service_is_named_with_its_project() {
        let scope = |service: &str| Scope { project: None, service: Some(service.into()) }.text();
        assert_eq!(scope("shop/db").unwrap().as_deref(), Some("shop/db"));
        let error = scope("db").unwrap_err();
        assert!(crate::error::message(&error).unwrap().contains("--service PROJECT/db"));
    }

    #[test]
    fn what_is_empty_or_too_long_is_no_secret() {
        let check_size = |length| check_size(Zeroizing::new(vec![b'x'; length]));
        assert!(check_size(0).is_err() && check_size(CONTENT_BYTES_MAX + 1).is_err());
        assert_eq!(check_size(CONTENT_BYTES_MAX).unwrap().0.len(), CONTENT_BYTES_MAX);
        let endless = read_limited(io::repeat(b'x')).unwrap();
        assert_eq!(endless.len(), CONTENT_BYTES_MAX + 1);
    }
}

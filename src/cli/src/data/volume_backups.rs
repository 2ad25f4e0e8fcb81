//! `fizz volume backup`, `backups`, `restore` and `rm-backup`: backups of volumes as snapshots in a restic repository.

use std::{
    collections::BTreeMap,
    fs::File,
    io::Read,
    path::{Path, PathBuf},
};

use clap::Args;
use fizz_compose::decode::CONTENT_BYTES_MAX;
use fizz_model::spec::S3Options;
use fizz_wire::{SecretValue, SnapshotMark, VolumeBackupRequest, VolumeSnapshot};

use super::{
    backup_text::{new_repository_text, note_restored, short_id, snapshot_text},
    restore_all::restore_all,
};
use crate::{
    deployment::data_plan,
    error::CliError,
    invocation::Invocation,
    output::{
        ListFormat, Listing,
        format::{ago, decimal_bytes, now, rfc3339},
        table::columns,
    },
};

/// `fizz volume backup`.
#[derive(Args, Debug)]
pub(crate) struct CreateBackupArgs {
    #[command(flatten)]
    data: BackupArgs,
    /// Name the backup, and keep it until you remove it with `fizz volume rm-backup`
    #[arg(long)]
    name: Option<String>,
    /// Verify the new backup by restoring it to a temporary location and reading all of it
    #[arg(long)]
    verify: bool,
    /// Continue even if the repository that was used before is missing or has been replaced
    #[arg(long)]
    new_repository: bool,
}

/// `fizz volume backups`.
#[derive(Args, Debug)]
pub(crate) struct BackupArgs {
    /// Name of a volume, or absolute path of a bind mount on its node
    volume: String,
    #[command(flatten)]
    common: RepositoryArgs,
}

/// `fizz volume rm-backup`.
#[derive(Args, Debug)]
pub(crate) struct RemoveBackupArgs {
    #[command(flatten)]
    data: BackupArgs,
    /// Snapshot name or ID
    snapshot: String,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

/// The options of all these commands.
#[derive(Args, Debug)]
struct RepositoryArgs {
    /// The node to use; by default the one that has the data
    #[arg(long)]
    node: Option<String>,
    /// Use this restic repository instead of x-fizz.backup's; AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and
    /// RESTIC_REST_PASSWORD are read from the environment
    #[arg(short, long, visible_alias = "to", value_name = "REPOSITORY")]
    repo: Option<String>,
    /// Read the repository's password from this file; by default RESTIC_PASSWORD_FILE or RESTIC_PASSWORD
    #[arg(long, value_name = "FILE", requires = "repo")]
    password_file: Option<PathBuf>,
    /// Private key for an SFTP repository
    #[arg(long, value_name = "FILE", requires = "repo")]
    ssh_key: Option<PathBuf>,
    /// Host keys for an SFTP repository
    #[arg(long, value_name = "FILE", requires = "repo")]
    ssh_known_hosts: Option<PathBuf>,
    /// Region of an S3 repository
    #[arg(long, value_name = "REGION", requires = "repo")]
    s3_region: Option<String>,
    /// How S3 requests address the bucket
    #[arg(long, value_name = "STYLE", requires = "repo", value_parser = S3Options::BUCKET_LOOKUPS)]
    s3_bucket_lookup: Option<String>,
    #[command(flatten)]
    listing: Listing,
}

/// `fizz volume restore`.
#[derive(Args, Debug)]
pub(crate) struct RestoreArgs {
    /// Name of a volume, or absolute path of a bind mount on its node
    #[arg(required_unless_present = "all")]
    volume: Option<String>,
    #[command(flatten)]
    common: RepositoryArgs,
    /// Snapshot name or ID; by default the newest that is not of empty or lost data
    snapshot: Option<String>,
    /// Restore from the backup of a different volume or path
    #[arg(long, value_name = "VOLUME")]
    from: Option<String>,
    /// Stop the services that use the data, and start them again afterwards
    #[arg(long)]
    stop: bool,
    /// Restore all lost volumes and paths from their x-fizz.backup repositories
    #[arg(long, conflicts_with_all = ["volume", "from", "repo", "stop"])]
    all: bool,
}

impl RepositoryArgs {
    fn request(&self, volume: &str) -> Result<VolumeBackupRequest, CliError> {
        Ok(VolumeBackupRequest {
            volume: volume.to_owned(),
            node: self.node.clone(),
            repository: self.repo.clone(),
            secrets: self.secrets()?,
            s3_region: self.s3_region.clone(),
            s3_bucket_lookup: self.s3_bucket_lookup.clone(),
            ..VolumeBackupRequest::default()
        })
    }

    /// The credentials for `--repo`, from the variables that restic reads, and from files.
    fn secrets(&self) -> Result<BTreeMap<String, SecretValue>, CliError> {
        let mut secrets = BTreeMap::new();
        let Some(repository) = &self.repo else { return Ok(secrets) };
        let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
        for (scheme, key, name) in [
            ("", "password", "RESTIC_PASSWORD"),
            ("s3:", "s3_access_key", "AWS_ACCESS_KEY_ID"),
            ("s3:", "s3_secret_key", "AWS_SECRET_ACCESS_KEY"),
            ("rest:", "rest_password", "RESTIC_REST_PASSWORD"),
        ] {
            if repository.starts_with(scheme)
                && let Some(text) = variable(name)
            {
                secrets.insert(key.to_owned(), SecretValue(text.into_encoded_bytes().into()));
            }
        }
        let password_file =
            self.password_file.clone().or_else(|| variable("RESTIC_PASSWORD_FILE").map(Into::into));
        for (key, path) in [
            ("password", &password_file),
            ("ssh_key", &self.ssh_key),
            ("ssh_known_hosts", &self.ssh_known_hosts),
        ] {
            if let Some(path) = path {
                secrets.insert(key.to_owned(), read_secret(path)?);
            }
        }
        if !secrets.contains_key("password") {
            let why =
                "the repository needs a password: use --password-file, or set RESTIC_PASSWORD";
            return Err(CliError::Usage(why.to_owned()));
        }
        Ok(secrets)
    }
}

fn read_secret(path: &Path) -> Result<SecretValue, CliError> {
    let mut value = SecretValue::default();
    let name = path.display();
    let read = File::open(path)
        .and_then(|file| file.take(CONTENT_BYTES_MAX as u64 + 1).read_to_end(&mut value.0));
    match read.map_err(CliError::io(format!("can't read {name}")))? {
        0..=CONTENT_BYTES_MAX => Ok(value),
        _ => Err(CliError::Usage(format!("{name} is larger than {CONTENT_BYTES_MAX} bytes"))),
    }
}

/// `fizz volume backup`.
pub(crate) async fn backup(
    invocation: &Invocation,
    args: &CreateBackupArgs,
) -> Result<(), CliError> {
    let output = &invocation.output;
    let BackupArgs { volume, common } = &args.data;
    let request = VolumeBackupRequest {
        name: args.name.clone(),
        verify: args.verify,
        new_repository: args.new_repository,
        ..common.request(volume)?
    };
    let Some(backup) = invocation.perform(invocation.client.back_up_volume(&request)).await? else {
        return Ok(());
    };
    for warning in backup.repository_warning.iter().chain(&backup.warnings) {
        output.warn(warning);
    }
    if common.listing.format == ListFormat::Json {
        return output.json(&backup);
    }
    if backup.is_new_repository {
        output.note(&new_repository_text(&backup.repository, &backup.node_name));
    }
    let paused = backup.paused_ms.map(|ms| format!("; containers were paused for {ms} ms"));
    output.note(&format!(
        "{} {volume} on {}: {}, {} added{}.",
        if backup.mark.is_some() { "Saved a marked snapshot of" } else { "Backed up" },
        backup.node_name,
        decimal_bytes(backup.bytes),
        decimal_bytes(backup.added_bytes),
        paused.unwrap_or_default()
    ));
    if backup.is_verified {
        output.note("The backup is verified.");
    }
    for snapshot in &backup.removed {
        output.note(&format!("Removed the expired {}.", snapshot_text(snapshot)));
    }
    output.line(short_id(&backup.snapshot))
}

/// `fizz volume backups`.
pub(crate) async fn list(invocation: &Invocation, args: &BackupArgs) -> Result<(), CliError> {
    let request = args.common.request(&args.volume)?;
    let snapshots = invocation.client.volume_backups(&request).await?;
    let rows = snapshots.iter().map(|snapshot| {
        [
            short_id(&snapshot.id).to_owned(),
            rfc3339(snapshot.created_ms / 1000, ""),
            ago(now(), snapshot.created_ms),
            snapshot.node_name.clone(),
            snapshot.bytes.map_or_else(|| "-".to_owned(), decimal_bytes),
            kind_text(snapshot),
            snapshot.name.clone().unwrap_or_else(|| "-".to_owned()),
        ]
    });
    let headings = ["SNAPSHOT", "TIME", "CREATED", "NODE", "SIZE", "KIND", "NAME"];
    invocation.output.listing(args.common.listing.format, &snapshots, || columns(headings, rows))
}

fn kind_text(snapshot: &VolumeSnapshot) -> String {
    match (&snapshot.mark, snapshot.is_scheduled) {
        (Some(SnapshotMark::Damaged), _) => "damaged".to_owned(),
        (Some(mark), _) => format!("{mark} data"),
        (None, Some(true)) => "scheduled".to_owned(),
        (None, Some(false)) => "manual".to_owned(),
        (None, None) => "-".to_owned(),
    }
}

/// `fizz volume rm-backup`.
pub(crate) async fn remove(
    invocation: &Invocation,
    args: RemoveBackupArgs,
) -> Result<(), CliError> {
    let output = &invocation.output;
    let RemoveBackupArgs { data: BackupArgs { volume, common }, snapshot, yes } = args;
    let question = format!("Remove the backup {snapshot} of {volume} for good?");
    let request = VolumeBackupRequest { snapshot: Some(snapshot), ..common.request(&volume)? };
    data_plan::ask(invocation, &question, yes)?;
    let Some(removed) =
        invocation.perform(invocation.client.remove_volume_backup(&request)).await?
    else {
        return Ok(());
    };
    for warning in &removed.warnings {
        output.warn(warning);
    }
    if common.listing.format == ListFormat::Json {
        return output.json(&removed);
    }
    output.note(&format!("Removed {}.", snapshot_text(&removed.snapshot)));
    Ok(())
}

/// `fizz volume restore`.
pub(crate) async fn restore(invocation: &Invocation, args: RestoreArgs) -> Result<(), CliError> {
    let output = &invocation.output;
    let RestoreArgs { volume, common, snapshot, from, stop, all } = args;
    let volume = match volume {
        Some(volume) if !all => volume,
        Some(_) | None => {
            return restore_all(invocation, common.node.as_deref(), &common.listing).await;
        }
    };
    let request = VolumeBackupRequest { snapshot, from, stop, ..common.request(&volume)? };
    let Some(restored) = invocation.perform(invocation.client.restore_volume(&request)).await?
    else {
        return Ok(());
    };
    if common.listing.format == ListFormat::Json {
        for warning in &restored.warnings {
            output.warn(warning);
        }
        return output.json(&restored);
    }
    note_restored(output, &volume, &restored);
    Ok(())
}

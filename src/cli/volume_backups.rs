//! `fizz volume backup`, `backups` and `restore`: backups of volumes as snapshots in a restic repository.

use std::{
    collections::BTreeMap,
    fs::File,
    io::Read,
    os::unix::ffi::OsStringExt,
    path::{Path, PathBuf},
};

use clap::Args;

use super::{
    client::Route,
    error::CliError,
    format::{ago, decimal_bytes, now, rfc3339},
    invocation::Invocation,
    output::{ListFormat, Listing},
    table::columns,
};
use crate::{
    api::wire::{SecretValue, VolumeBackedUp, VolumeBackupRequest, VolumeRestored, VolumeSnapshot},
    compose::decode::CONTENT_BYTES_MAX,
};

/// The number of digits of a snapshot's id that restic prints.
const SHORT_ID_DIGITS: usize = 8;

/// `fizz volume backup` and `backups`.
#[derive(Args, Debug)]
pub(super) struct BackupArgs {
    /// Name of a volume, or absolute path of a bind mount on its node
    volume: String,
    /// On this node; by default the one that has the data
    #[arg(long)]
    node: Option<String>,
    /// Use this restic repository, not that of x-fizz.backup; AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and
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
    #[command(flatten)]
    listing: Listing,
}

/// `fizz volume restore`.
#[derive(Args, Debug)]
pub(super) struct RestoreArgs {
    #[command(flatten)]
    common: BackupArgs,
    /// Id of the snapshot; the newest by default
    snapshot: Option<String>,
    /// Restore a backup of this other volume or path
    #[arg(long, value_name = "VOLUME")]
    from: Option<String>,
}

impl BackupArgs {
    fn request(&self) -> Result<VolumeBackupRequest, CliError> {
        Ok(VolumeBackupRequest {
            volume: self.volume.clone(),
            node: self.node.clone(),
            repository: self.repo.clone(),
            secrets: self.secrets()?,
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
            let value = variable(name).filter(|_| repository.starts_with(scheme));
            secrets.extend(value.map(|text| (key.to_owned(), SecretValue(text.into_vec().into()))));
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
    let read = |file: File| file.take(CONTENT_BYTES_MAX as u64 + 1).read_to_end(&mut value.0);
    let name = path.display();
    match File::open(path).and_then(read).map_err(CliError::io(format!("can't read {name}")))? {
        0..=CONTENT_BYTES_MAX => Ok(value),
        _ => Err(CliError::Usage(format!("{name} is larger than {CONTENT_BYTES_MAX} bytes"))),
    }
}

/// `fizz volume backup`.
pub(super) async fn backup(invocation: &Invocation, args: &BackupArgs) -> Result<(), CliError> {
    let Invocation { client, output, .. } = invocation;
    let backup: VolumeBackedUp =
        client.post(&Route::new(&["volume-backups"]), &args.request()?).await?;
    backup.warnings.iter().for_each(|warning| output.warn(warning));
    if args.listing.format == ListFormat::Json {
        return output.json(&backup);
    }
    if backup.is_new_repository {
        output.note(&format!(
            "Created the repository {}. Keep its password outside the cluster: without it nothing can be restored.",
            backup.repository
        ));
    }
    let paused = backup.paused_ms.map(|ms| format!("; containers were paused for {ms} ms"));
    output.note(&format!(
        "Backed up {} on {}: {}, {} added{}.",
        args.volume,
        backup.node_name,
        decimal_bytes(backup.bytes),
        decimal_bytes(backup.added_bytes),
        paused.unwrap_or_default()
    ));
    output.line(short_id(&backup.snapshot))
}

/// `fizz volume backups`.
pub(super) async fn list(invocation: &Invocation, args: &BackupArgs) -> Result<(), CliError> {
    let route = Route::new(&["volume-backups", "list"]);
    let snapshots: Vec<VolumeSnapshot> = invocation.client.post(&route, &args.request()?).await?;
    if args.listing.format == ListFormat::Json {
        return invocation.output.json(&snapshots);
    }
    let rows = snapshots.iter().map(|snapshot| {
        [
            short_id(&snapshot.id).to_owned(),
            rfc3339(snapshot.created_ms / 1000, ""),
            ago(now(), snapshot.created_ms),
            snapshot.node_name.clone(),
        ]
    });
    invocation.output.line(&columns(["SNAPSHOT", "TIME", "CREATED", "NODE"], rows))
}

/// `fizz volume restore`.
pub(super) async fn restore(invocation: &Invocation, args: RestoreArgs) -> Result<(), CliError> {
    let Invocation { client, output, .. } = invocation;
    let RestoreArgs { common, snapshot, from } = args;
    let request = VolumeBackupRequest { snapshot, from, ..common.request()? };
    let restored: VolumeRestored =
        client.post(&Route::new(&["volume-backups", "restore"]), &request).await?;
    restored.warnings.iter().for_each(|warning| output.warn(warning));
    if common.listing.format == ListFormat::Json {
        return output.json(&restored);
    }
    let VolumeRestored { snapshot, node_name, previous, .. } = &restored;
    output.note(&format!(
        "Restored {} on {node_name} from snapshot {}, made on {} at {}.",
        common.volume,
        short_id(&snapshot.id),
        snapshot.node_name,
        rfc3339(snapshot.created_ms / 1000, ""),
    ));
    if let Some(previous) = previous {
        output.note(&format!("The previous data is kept in {previous} until you remove it."));
    }
    Ok(())
}

fn short_id(id: &str) -> &str {
    id.get(..SHORT_ID_DIGITS).unwrap_or(id)
}

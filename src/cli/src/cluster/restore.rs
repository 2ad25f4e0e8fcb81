//! `fizz init --restore`: reads, decrypts and lists a backup of a cluster. The file is JSON, usually encrypted with age
//! (<https://age-encryption.org>). Its `grants` are the access tokens.

use std::{
    fs::File,
    io::{self, IsTerminal, Read},
    path::{Path, PathBuf},
};

use age::{
    DecryptError, Decryptor, Identity, IdentityFile, armor::ArmoredReader, scrypt,
    secrecy::SecretString,
};
use clap::Args;
use fizz_wire::{Backup, NodeAvailability, SavedData, SavedNode, SavedProject, ServiceIntent};
use zeroize::Zeroizing;

use super::backup::{BACKUP_BYTES_MAX, read_passphrase_file, read_secret_file};
use crate::{
    containers::container_row::labels_text,
    error::CliError,
    output::{
        Output,
        format::{ago, now},
        table::columns,
        terminal,
    },
};

/// The first bytes of an age file, and of one with ASCII armour.
const AGE_HEADER: &[u8] = b"age-encryption.org/";
const ARMOUR_HEADER: &[u8] = b"-----BEGIN AGE ENCRYPTED FILE-----";

/// The limit of scrypt's cost for a passphrase, as a power of two. `age` has the same limit.
const WORK_FACTOR_MAX: u8 = 22;

/// The options of `fizz init` for backups.
#[derive(Args, Debug, Default)]
pub(crate) struct RestoreArgs {
    /// Restore the cluster from a file created by `fizz cluster backup`; `-` reads standard input
    #[arg(long, value_name = "FILE", value_hint = clap::ValueHint::FilePath)]
    pub(crate) restore: Option<PathBuf>,
    /// File with the age key that decrypts the backup; can be repeated
    #[arg(short, long = "identity", value_name = "FILE", requires = "restore",
          value_hint = clap::ValueHint::FilePath)]
    pub(crate) identities: Vec<PathBuf>,
    /// File with the passphrase that decrypts the backup
    #[arg(long, value_name = "FILE", requires = "restore", conflicts_with = "identities",
          value_hint = clap::ValueHint::FilePath)]
    pub(crate) passphrase_file: Option<PathBuf>,
}

/// Reads the backup that `--restore` names, if there is one.
pub(crate) async fn read(output: &Output, args: &RestoreArgs) -> Result<Option<Backup>, CliError> {
    let Some(path) = &args.restore else { return Ok(None) };
    let (name, content) = match path.to_str() {
        Some("-") => ("standard input".to_owned(), read_content(io::stdin())),
        Some(_) | None => (path.display().to_string(), File::open(path).and_then(read_content)),
    };
    let content = content.map_err(CliError::io(format!("can't read {name}")))?;
    let failed = |reason: String| CliError::Failed(format!("{name} can't be restored: {reason}"));
    let is_encrypted = [AGE_HEADER, ARMOUR_HEADER]
        .iter()
        .any(|header| content.trim_ascii_start().starts_with(header));
    let json = if is_encrypted {
        let decryptor = Decryptor::new(ArmoredReader::new(&**content));
        let decryptor = decryptor.map_err(|error| failed(error_text(&error, false)))?;
        let by_passphrase = decryptor.is_scrypt();
        let identities = read_identities(output, args, by_passphrase, &name).await?;
        let plaintext =
            decryptor.decrypt(identities.iter().map(|identity| &**identity as &dyn Identity));
        let plaintext = plaintext.map_err(|error| failed(error_text(&error, by_passphrase)))?;
        read_content(plaintext)
            .map_err(|error| failed(format!("it is damaged or incomplete: {error}")))?
    } else {
        content
    };
    Backup::read(&json).map(Some).map_err(|error| failed(error.to_string()))
}

/// Reads at most as many bytes as a backup may have.
fn read_content(source: impl Read) -> io::Result<Zeroizing<Vec<u8>>> {
    let mut content = Zeroizing::new(vec![]);
    source.take(BACKUP_BYTES_MAX as u64).read_to_end(&mut content)?;
    Ok(content)
}

/// The message for a decryption error.
fn error_text(error: &DecryptError, by_passphrase: bool) -> String {
    let is_wrong_key =
        matches!(error, DecryptError::DecryptionFailed | DecryptError::KeyDecryptionFailed);
    if by_passphrase && is_wrong_key {
        return "the passphrase is incorrect".to_owned();
    }
    if matches!(error, DecryptError::NoMatchingKeys) {
        return "none of the given keys can decrypt it".to_owned();
    }
    format!("it is damaged or incomplete: {error}")
}

type BoxedIdentity = Box<dyn Identity + Send + Sync>;

/// The identities that can decrypt the backup: age keys from files, or a passphrase from a file or the terminal.
async fn read_identities(
    output: &Output,
    args: &RestoreArgs,
    by_passphrase: bool,
    name: &str,
) -> Result<Vec<BoxedIdentity>, CliError> {
    let passphrase = match (&args.passphrase_file, by_passphrase) {
        (Some(path), true) => read_passphrase_file(path)?,
        (None, true) if io::stdin().is_terminal() => {
            let question = format!("Passphrase for {name}: ");
            SecretString::from(terminal::ask_secret(output, &question).await?.as_str().to_owned())
        }
        (None, true) => {
            return Err(CliError::Usage(format!(
                "{name} is encrypted with a passphrase: provide it with --passphrase-file"
            )));
        }
        (_, false) if args.identities.is_empty() => {
            return Err(CliError::Usage(format!(
                "{name} is encrypted to age keys: pass a file that contains one of them with --identity, or decrypt the \
                 backup first: `age -d ... | fizz init --restore -`"
            )));
        }
        (_, false) => {
            let mut identities = vec![];
            for path in &args.identities {
                identities.extend(read_identity_file(path)?);
            }
            return Ok(identities);
        }
    };
    let mut identity = scrypt::Identity::new(passphrase);
    identity.set_max_work_factor(WORK_FACTOR_MAX);
    Ok(vec![Box::new(identity)])
}

/// Reads the age keys of a file.
fn read_identity_file(path: &Path) -> Result<Vec<BoxedIdentity>, CliError> {
    let text = read_secret_file(path)?;
    let identities = IdentityFile::from_buffer(text.as_bytes())
        .ok()
        .and_then(|file| file.into_identities().ok());
    identities.filter(|identities| !identities.is_empty()).ok_or_else(|| {
        CliError::Usage(format!(
            "{} is not an age key file (`AGE-SECRET-KEY-1...`, as created by `age-keygen`); to use an SSH key or a \
             plugin, decrypt the backup first: `age -d ... | fizz init --restore -`",
            path.display()
        ))
    })
}

/// The content of a backup as text.
#[must_use]
pub(crate) fn listing(backup: &Backup) -> String {
    let age = ago(now(), backup.created_ms).to_lowercase();
    let mut text =
        format!("Backup of cluster `{}`, made {age} by fizz {}\n\n", backup.cluster, backup.fizz);
    let projects = backup.projects.iter().map(|(name, project)| project_row(name, project));
    text += &columns(["PROJECT", "VERSION", "SERVICES", "SECRETS", "VERSIONS KEPT"], projects);
    text += "\n\n";
    let nodes = backup.nodes.values().map(node_row);
    text += &columns(["NODE", "AVAILABILITY", "LABELS"], nodes);
    if let Some(data) = backup.data.as_ref().filter(|data| !data.is_empty()) {
        text += "\n\n";
        text += &columns(["DATA", "NODE", "LAST BACKUP", "REPOSITORY"], data.iter().map(data_row));
    }
    let lists: [(&str, Vec<&String>); 4] = [
        ("Registry logins", backup.registries.iter().map(|login| &login.registry).collect()),
        ("Cluster secrets", backup.secrets.iter().map(|secret| &secret.name).collect()),
        ("Access tokens", backup.grants.keys().collect()),
        ("Certificates", backup.certificates.iter().map(|certificate| &certificate.name).collect()),
    ];
    for (title, names) in lists.iter().filter(|(_, names)| !names.is_empty()) {
        text += &format!("\n\n{title}: {}", name_list(names.iter().copied()));
    }
    text.extend(data_advice(backup).map(|advice| format!("\n\n{advice}")));
    text
}

/// What happens to services with data, whose files are not in the backup.
fn data_advice(backup: &Backup) -> Option<&'static str> {
    match &backup.data {
        Some(data) if data.is_empty() => None,
        Some(_) => Some(
            "Services with data wait until it is restored. Join the other nodes, then run `fizz volume restore --all`.",
        ),
        None if backup.projects.is_empty() => None,
        None => Some(
            "The backup does not list the volumes. Services whose data has `x-fizz.backup` wait for `fizz volume \
             restore --all`. Other services start immediately, with empty volumes unless you have restored them.",
        ),
    }
}

/// Names with commas between them, or `-` if there are none.
fn name_list<'a>(names: impl Iterator<Item = &'a String>) -> String {
    let names: Vec<&str> = names.map(String::as_str).collect();
    if names.is_empty() { "-".to_owned() } else { names.join(", ") }
}

/// The table row of a project.
fn project_row(name: &str, project: &SavedProject) -> [String; 5] {
    [
        name.to_owned(),
        project.version.to_string(),
        name_list(project.services.keys()),
        name_list(project.secrets.keys()),
        project.history.len().to_string(),
    ]
}

/// The table row of a volume or path.
fn data_row(data: &SavedData) -> [String; 4] {
    [
        data.name.clone(),
        data.node_name.clone(),
        data.last_backup_ms.map_or_else(|| "never".to_owned(), |time| ago(now(), time)),
        data.repository.as_ref().map_or_else(|| "-".to_owned(), |known| known.location.clone()),
    ]
}

/// The table row of a node.
fn node_row(node: &SavedNode) -> [String; 3] {
    let labels = labels_text(&node.labels);
    let labels = if labels.is_empty() { "-".to_owned() } else { labels };
    [node.name.clone(), node.availability.to_string(), labels]
}

/// The result of a restore as text. `node` is the name of this node.
#[must_use]
pub(crate) fn restored_text(backup: &Backup, node: &str) -> String {
    let projects: Vec<&str> = backup.projects.keys().map(String::as_str).collect();
    let mut text = match projects.as_slice() {
        [] => "The backup has no projects.".to_owned(),
        projects => format!("Starting the restored projects: {}.", projects.join(", ")),
    };
    text.extend(data_advice(backup).map(|advice| format!("\n{advice}")));
    for (name, project) in &backup.projects {
        let schedules =
            project.services.iter().filter(|(_, it)| it.cron && it.intent == ServiceIntent::Run);
        let schedules: Vec<&str> = schedules.map(|(service, _)| service.as_str()).collect();
        if !schedules.is_empty() {
            text += &format!(
                "\nThe schedules of {name} are suspended; once its data is back, resume them with `fizz -p {name} start {}`.",
                schedules.join(" ")
            );
        }
    }
    if !backup.grants.is_empty() {
        text += &format!(
            "\nThese access tokens are valid again, even if they were revoked after the backup: {}.",
            name_list(backup.grants.keys())
        );
    }
    if !backup.secrets.is_empty()
        || backup.projects.values().any(|project| !project.secrets.is_empty())
    {
        text += "\nThe secrets are not locked; `fizz secret lock` locks them.";
    }
    let cordoned = backup
        .nodes
        .values()
        .find(|saved| saved.name == node && saved.availability != NodeAvailability::Open);
    if let Some(saved) = cordoned {
        text += &format!(
            "\nNode `{node}` is still {} and gets no containers; run `fizz uncordon {node}` to allow them.",
            saved.availability
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use std::{fs, io::Write};

    use age::{Encryptor, Recipient, secrecy::ExposeSecret, x25519};

    use super::*;
    use crate::output::{Ansi, ProgressMode};

    const EMPTY: &str = r#"{"fizz_backup": 1, "fizz": "0.1.0", "created_ms": 1, "cluster": "home", "secrets_key": "k",
        "nodes": {"n": {"name": "cellar", "labels": {"disk": "ssd"}, "availability": "draining"}},
        "registries": [], "projects": {}}"#;

    /// A temporary directory of one test.
    struct TemporaryDir(PathBuf);

    impl TemporaryDir {
        fn new(name: &str) -> Self {
            let path = std::env::temp_dir().join(format!("fizz-{name}-{}", std::process::id()));
            fs::create_dir_all(&path).unwrap();
            Self(path)
        }

        fn file(&self, name: &str, content: impl AsRef<[u8]>) -> PathBuf {
            let path = self.0.join(name);
            fs::write(&path, content).unwrap();
            path
        }
    }

    impl Drop for TemporaryDir {
        fn drop(&mut self) {
            drop(fs::remove_dir_all(&self.0));
        }
    }

    fn encrypted(key: &x25519::Identity) -> Vec<u8> {
        let recipient = key.to_public();
        let recipient = std::iter::once(&recipient as &dyn Recipient);
        let mut output =
            Encryptor::with_recipients(recipient).unwrap().wrap_output(vec![]).unwrap();
        output.write_all(EMPTY.as_bytes()).unwrap();
        output.finish().unwrap()
    }

    async fn restore(args: RestoreArgs) -> Result<Option<Backup>, CliError> {
        read(&Output::new(Ansi::Never, ProgressMode::Quiet), &args).await
    }

    #[tokio::test]
    async fn a_truncated_backup_is_refused() {
        let dir = TemporaryDir::new("restore-cut");
        let key = x25519::Identity::generate();
        let identities = vec![dir.file("key", key.to_string().expose_secret())];
        let content = encrypted(&key);
        for end in 0..=content.len() {
            let backup = Some(dir.file("backup", &content[..end]));
            let args = RestoreArgs {
                restore: backup,
                identities: identities.clone(),
                ..RestoreArgs::default()
            };
            let is_complete = end == content.len();
            assert_eq!(restore(args).await.is_ok(), is_complete, "byte {end} of {}", content.len());
        }
    }

    #[tokio::test]
    async fn a_decrypted_backup_is_accepted() {
        let dir = TemporaryDir::new("restore-open");
        let restore_from = Some(dir.file("backup", EMPTY));
        let args = RestoreArgs { restore: restore_from, ..RestoreArgs::default() };
        let backup = restore(args).await.unwrap().unwrap();
        let listing = listing(&backup);
        assert!(listing.starts_with("Backup of cluster `home`, made "), "{listing}");
        assert!(listing.ends_with("\ncellar   draining       disk=ssd"), "{listing}");
        let result = restored_text(&backup, "cellar");
        assert!(result.ends_with("`fizz uncordon cellar` to allow them."), "{result}");
        assert_eq!(restored_text(&backup, "attic"), "The backup has no projects.");
    }
}

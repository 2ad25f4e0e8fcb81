//! `fizz cluster backup`: exports what users created in a cluster, to a file encrypted with age.
//!
//! The daemon encrypts only to age keys. For a passphrase, the command generates a key for this one backup, decrypts
//! the result, and encrypts it with the passphrase. So the daemon needs neither the passphrase nor the memory for
//! scrypt.

use std::{
    fs::File,
    io::{self, IsTerminal, Read},
    path::{Path, PathBuf},
};

use age::{Decryptor, Encryptor, Identity, Recipient, scrypt, secrecy::SecretString, x25519};
use clap::Args;
use fizz_io::atomic_file::write_atomically;
use fizz_wire::MakeBackup;
use zeroize::Zeroizing;

use crate::{
    error::CliError,
    invocation::Invocation,
    output::{Output, terminal},
};

/// The longest backup that the client accepts.
pub(crate) const BACKUP_BYTES_MAX: usize = 1 << 30;

/// The work factor of scrypt as a power of two, the same as in `age`. Each guess of a passphrase costs about a second
/// and 256 MiB.
const WORK_FACTOR: u8 = 18;

/// The longest file with a passphrase or keys.
const KEYS_BYTES_MAX: u64 = 1 << 20;

/// `fizz cluster backup`.
#[derive(Args, Debug)]
pub(crate) struct BackupArgs {
    /// Write to this file instead of standard output
    #[arg(short, long, value_name = "FILE", value_hint = clap::ValueHint::FilePath)]
    pub(crate) output: Option<PathBuf>,
    /// Encrypt to this age key, `age1...` (repeatable)
    #[arg(short, long = "recipient", value_name = "KEY")]
    pub(crate) recipients: Vec<String>,
    /// Encrypt to the age keys in this file, one per line (repeatable)
    #[arg(short = 'R', long = "recipients-file", value_name = "FILE",
          value_hint = clap::ValueHint::FilePath)]
    pub(crate) recipients_files: Vec<PathBuf>,
    /// Encrypt with the passphrase in this file instead
    #[arg(long, value_name = "FILE", conflicts_with_all = ["recipients", "recipients_files"],
          value_hint = clap::ValueHint::FilePath)]
    pub(crate) passphrase_file: Option<PathBuf>,
}

/// `fizz cluster backup`.
pub(crate) async fn backup(invocation: &Invocation, args: BackupArgs) -> Result<(), CliError> {
    if args.output.is_none() && io::stdout().is_terminal() {
        return Err(CliError::Usage(
            "refusing to write a backup to a terminal; specify a file with -o, or redirect the output"
                .into(),
        ));
    }
    let recipients = recipients(&args)?;
    let file = if recipients.is_empty() {
        let passphrase = match &args.passphrase_file {
            Some(path) => read_passphrase_file(path)?,
            None => prompt_for_passphrase(&invocation.output).await?,
        };
        let key = x25519::Identity::generate();
        let backup = request_backup(invocation, vec![key.to_public().to_string()]).await?;
        let encrypted = reencrypt(&backup, &key, passphrase);
        encrypted.map_err(CliError::io("can't encrypt the backup"))?
    } else {
        request_backup(invocation, recipients).await?
    };
    match &args.output {
        Some(path) => write_atomically(path, &file)
            .map_err(CliError::io(format!("can't write {}", path.display()))),
        None => invocation.output.bytes(&file),
    }
}

async fn request_backup(
    invocation: &Invocation,
    recipients: Vec<String>,
) -> Result<Vec<u8>, CliError> {
    let mut response = invocation.client.back_up_cluster(&MakeBackup { recipients }).await?;
    response.read_body(BACKUP_BYTES_MAX).await
}

/// The age keys from the command line and from the files that it names.
fn recipients(args: &BackupArgs) -> Result<Vec<String>, CliError> {
    let mut keys = vec![];
    for text in &args.recipients {
        keys.push(parse_recipient(text).map_err(CliError::Usage)?);
    }
    for path in &args.recipients_files {
        let previous_count = keys.len();
        let text = read_secret_file(path)?;
        for (number, line) in (1..).zip(text.lines()) {
            let line = line.trim();
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let key = parse_recipient(line).map_err(|reason| {
                CliError::Usage(format!("{}:{number}: {reason}", path.display()))
            })?;
            keys.push(key);
        }
        if keys.len() == previous_count {
            return Err(CliError::Usage(format!("{} contains no age key", path.display())));
        }
    }
    Ok(keys)
}

fn parse_recipient(text: &str) -> Result<String, String> {
    if text.starts_with("ssh-") {
        return Err(
            "SSH keys are not supported; generate an age key (`age1...`) with `age-keygen`".into(),
        );
    }
    if text.starts_with("AGE-SECRET-KEY-") {
        return Err("this is a secret key; use its public key, which `age-keygen -y` prints".into());
    }
    let key: x25519::Recipient = text.parse().map_err(|error| {
        format!(
            "`{text}` is not a valid age key ({error}); generate one with `age-keygen` (it starts with `age1`)"
        )
    })?;
    Ok(key.to_string())
}

/// Reads a small text file that contains a secret.
pub(crate) fn read_secret_file(path: &Path) -> Result<Zeroizing<String>, CliError> {
    read_keys(path).map_err(CliError::io(format!("can't read {}", path.display())))
}

fn read_keys(path: &Path) -> std::io::Result<Zeroizing<String>> {
    let mut text = Zeroizing::new(String::new());
    File::open(path)?.take(KEYS_BYTES_MAX).read_to_string(&mut text)?;
    Ok(text)
}

/// Reads a passphrase from a file, which must have no other line.
pub(crate) fn read_passphrase_file(path: &Path) -> Result<SecretString, CliError> {
    let text = read_secret_file(path)?;
    let line = text.trim_end_matches(['\n', '\r']);
    if line.is_empty() || line.contains('\n') {
        let message = format!("{} must contain a passphrase on a single line", path.display());
        return Err(CliError::Usage(message));
    }
    Ok(line.to_owned().into())
}

/// Prompts for a new passphrase, twice.
async fn prompt_for_passphrase(output: &Output) -> Result<SecretString, CliError> {
    if !io::stdin().is_terminal() {
        return Err(CliError::Usage(
            "a backup contains all secrets and must be encrypted; specify an age key with -r or -R, or a passphrase \
             with --passphrase-file"
                .into(),
        ));
    }
    let first = terminal::ask_secret(output, "Passphrase for the backup: ").await?;
    if first.is_empty() {
        return Err(CliError::Usage("the passphrase is empty".into()));
    }
    let second = terminal::ask_secret(output, "Confirm passphrase: ").await?;
    if *first != *second {
        return Err(CliError::Usage("the passphrases don't match".into()));
    }
    Ok(first.as_str().to_owned().into())
}

/// Decrypts a backup with a key, and encrypts it with a passphrase.
fn reencrypt(
    backup: &[u8],
    key: &x25519::Identity,
    passphrase: SecretString,
) -> io::Result<Vec<u8>> {
    let decrypted = Decryptor::new(backup).map_err(io::Error::other)?;
    let identities = std::iter::once(key as &dyn Identity);
    let mut decrypted = decrypted.decrypt(identities).map_err(io::Error::other)?;
    let mut recipient = scrypt::Recipient::new(passphrase);
    recipient.set_work_factor(WORK_FACTOR);
    let encryptor = Encryptor::with_recipients(std::iter::once(&recipient as &dyn Recipient));
    let mut output = encryptor.map_err(io::Error::other)?.wrap_output(vec![])?;
    io::copy(&mut decrypted, &mut output)?;
    output.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_for_an_invalid_age_key_says_what_to_use() {
        let key = x25519::Identity::generate().to_public().to_string();
        assert_eq!(parse_recipient(&key), Ok(key));
        for (text, expected) in [
            ("ssh-ed25519 AAAA", "SSH keys are not supported"),
            ("AGE-SECRET-KEY-1X", "use its public key"),
            ("age1x", "`age1x` is not a valid age key"),
        ] {
            let error = parse_recipient(text).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}

//! The certificates of the HTTP proxy: `cert ls`, `cert add`, `cert renew`, `cert rm`, `cert account`.

use std::{
    fs::File,
    io::Read,
    path::{Path, PathBuf},
    time::Duration,
};

use clap::{Args, Subcommand, builder::PossibleValuesParser};
use fizz_client::token_file::read_credential_file;
use fizz_model::{HostName, WallTime};
use fizz_wire::{
    AddCertificate, Certificate, CertificateKind, CertificateState, SecretValue, SetAcmeAccount,
};
use zeroize::Zeroizing;

use crate::{
    error::CliError,
    invocation::Invocation,
    output::{
        ListFormat, Listing,
        format::{now, relative_time, rfc3339},
        table::columns,
    },
};

/// The maximum size of a file in PEM.
const PEM_BYTES_MAX: u64 = 256 << 10;

/// The interval of polling an order, and the number of polls before a note is printed.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const SILENT_POLLS_MAX: u32 = 20;

/// `fizz cert`.
#[derive(Debug, Subcommand)]
pub(crate) enum CertCommand {
    /// List certificates and any problems with them
    #[command(visible_alias = "list")]
    Ls(Listing),
    /// Add or replace your own certificate or certificate authority (CA)
    Add(AddArgs),
    /// Order a certificate for a host now, and wait for it
    Renew(RenewArgs),
    /// Remove a certificate and its key
    #[command(visible_alias = "remove")]
    Rm(RmArgs),
    /// Show or set the ACME account; setting it accepts the CA's terms of service
    Account(AccountArgs),
}

/// `fizz cert add`.
#[derive(Args, Debug)]
pub(crate) struct AddArgs {
    /// PEM file with the certificate, followed by any intermediates
    #[arg(value_name = "CERTIFICATE")]
    certificate: PathBuf,
    /// Private key file, if the key is not in the certificate file
    #[arg(value_name = "KEY")]
    key: Option<PathBuf>,
    /// Add the certificate as a CA that signs certificates for all hosts in this domain
    #[arg(long, value_name = "DOMAIN")]
    authority: Option<HostName>,
}

/// `fizz cert renew`.
#[derive(Args, Debug)]
pub(crate) struct RenewArgs {
    /// Host name
    #[arg(value_name = "HOST")]
    host: HostName,
    /// Don't wait for the certificate
    #[arg(short, long)]
    detach: bool,
}

/// `fizz cert rm`.
#[derive(Args, Debug)]
pub(crate) struct RmArgs {
    /// Certificate name, as shown by `fizz cert ls`
    #[arg(value_name = "NAME")]
    name: HostName,
    /// Kind of certificate, if several have the same name
    #[arg(long, value_name = "KIND", value_parser = PossibleValuesParser::new(CertificateKind::SPELLINGS))]
    kind: Option<String>,
}

/// `fizz cert account`.
#[derive(Args, Debug)]
pub(crate) struct AccountArgs {
    /// Contact email address for the CA
    #[arg(long, value_name = "ADDRESS")]
    email: Option<String>,
    /// ACME directory URL [default: Let's Encrypt]
    #[arg(long, value_name = "URL", requires = "email")]
    directory: Option<String>,
    /// Root certificate to verify the ACME server with, if the nodes don't already trust it
    #[arg(long, value_name = "FILE", requires = "email")]
    root: Option<PathBuf>,
    /// Your account ID at the CA (external account binding)
    #[arg(long, value_name = "ID", requires_all = ["email", "eab_key_file"])]
    eab_id: Option<String>,
    /// File with the external account binding key
    #[arg(long, value_name = "FILE", requires = "eab_id")]
    eab_key_file: Option<PathBuf>,
    /// Remove the account and stop ordering certificates
    #[arg(long, conflicts_with = "email")]
    remove: bool,
}

/// `fizz cert`.
pub(crate) async fn cert(invocation: &Invocation, command: CertCommand) -> Result<(), CliError> {
    match command {
        CertCommand::Ls(listing) => ls(invocation, listing).await,
        CertCommand::Add(args) => add(invocation, args).await,
        CertCommand::Renew(args) => renew(invocation, &args).await,
        CertCommand::Rm(RmArgs { name, kind }) => {
            let kind = kind.map(CertificateKind::from);
            invocation.client.remove_certificate(name.as_str(), kind.as_ref()).await?;
            invocation.output.line(name.as_str())
        }
        CertCommand::Account(args) => account(invocation, args).await,
    }
}

async fn ls(invocation: &Invocation, listing: Listing) -> Result<(), CliError> {
    let certificates = invocation.client.certificates().await?;
    if listing.format == ListFormat::Json {
        return invocation.output.json(&certificates);
    }
    invocation.output.line(&certificates_table(&certificates, now()))?;
    let problems = certificates.iter().filter_map(|certificate| problem_text(certificate, now()));
    for problem in problems {
        invocation.output.line(&format!("\n{problem}"))?;
    }
    Ok(())
}

fn certificates_table(certificates: &[Certificate], now: WallTime) -> String {
    let time = |ms: Option<u64>| ms.map_or_else(|| "-".to_owned(), |ms| relative_time(now, ms));
    let rows = certificates.iter().map(|certificate| {
        [
            certificate.name.clone(),
            certificate.kind.to_string(),
            certificate.state.to_string(),
            certificate.issuer.clone().unwrap_or_else(|| "-".to_owned()),
            time(certificate.not_after_ms),
            time(certificate.next_order_ms.filter(|ms| *ms > now.0)),
            certificate.services.join(", "),
        ]
    });
    columns(["NAME", "KIND", "STATE", "ISSUER", "EXPIRES", "NEXT ORDER", "SERVICES"], rows)
}

/// What is wrong with a certificate and what to do, if anything is.
fn problem_text(certificate: &Certificate, now: WallTime) -> Option<String> {
    let name = &certificate.name;
    let mut text = format!("{name}: {}", certificate.advice.as_ref()?);
    if let Some(detail) = &certificate.detail {
        text = format!("{text}\n  details: {detail}");
    }
    if certificate.state == CertificateState::Failed
        && let Some(ms) = certificate.next_order_ms
    {
        let time = rfc3339(ms / 1000, "");
        let relative = relative_time(now, ms);
        text = format!(
            "{text}\n  next attempt: {time}, {relative}; or run `fizz cert renew '{name}'`"
        );
    }
    Some(text)
}

async fn add(invocation: &Invocation, args: AddArgs) -> Result<(), CliError> {
    let mut pem = read_pem(&args.certificate)?;
    if let Some(key) = &args.key {
        pem = Zeroizing::new([pem.as_str(), "\n", &read_pem(key)?].concat());
    }
    let pem = SecretValue(Zeroizing::new(pem.as_bytes().to_vec()));
    let request =
        AddCertificate { pem, authority_for: args.authority.map(|domain| domain.to_string()) };
    let mut added = invocation.client.add_certificate(&request).await;
    if let Err(CliError::Refused(problem)) = &mut added {
        // The daemon names the field of its request, and the user knows only the files.
        let files = [Some(&args.certificate), args.key.as_ref()].into_iter().flatten();
        let files: Vec<String> = files.map(|file| file.display().to_string()).collect();
        for text in &mut problem.problems {
            if let Some(reason) = text.strip_prefix("pem: ") {
                *text = format!("{}: {reason}", files.join(" and "));
            }
        }
    }
    let added: Certificate = added?;
    invocation.output.line(&certificates_table(&[added], now()))
}

pub(crate) fn read_pem(path: &Path) -> Result<Zeroizing<String>, CliError> {
    let mut bytes = Zeroizing::new(vec![]);
    let read =
        File::open(path).and_then(|file| file.take(PEM_BYTES_MAX + 1).read_to_end(&mut bytes));
    let length = read.map_err(CliError::io(format!("can't read {}", path.display())))?;
    if length as u64 > PEM_BYTES_MAX {
        let kib = PEM_BYTES_MAX >> 10;
        return Err(CliError::Usage(format!(
            "{} is over {kib} KiB, which is too large for a certificate chain",
            path.display()
        )));
    }
    Ok(Zeroizing::new(String::from_utf8_lossy(&bytes).trim_start_matches('\u{feff}').to_owned()))
}

async fn renew(invocation: &Invocation, args: &RenewArgs) -> Result<(), CliError> {
    let host = args.host.as_str();
    invocation.client.renew_certificate(host).await?;
    if args.detach {
        return Ok(());
    }
    for polls in 0.. {
        let requested = invocation.client.certificates().await?.into_iter().find(|certificate| {
            certificate.name == host && certificate.kind == CertificateKind::Managed
        });
        let Some(certificate) = requested else {
            break;
        };
        if let Some(problem) = problem_text(&certificate, now()) {
            return Err(CliError::Failed(problem));
        }
        if certificate.state != CertificateState::Ordering {
            return invocation.output.line(&certificates_table(&[certificate], now()));
        }
        if polls == SILENT_POLLS_MAX {
            let node = certificate.ordered_by.as_deref().unwrap_or("a node");
            invocation.output.note(&format!("Waiting for {node} to obtain the certificate"));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Err(CliError::Failed(format!("no route uses `{host}` any more")))
}

async fn account(invocation: &Invocation, args: AccountArgs) -> Result<(), CliError> {
    let client = &invocation.client;
    if args.remove {
        return client.remove_acme_account().await;
    }
    let account = match args.email {
        None => client.acme_account().await?,
        Some(email) => {
            let key = args
                .eab_key_file
                .map(|path| read_credential_file(&path, "the account key"))
                .transpose()?;
            let request = SetAcmeAccount {
                email,
                directory: args.directory,
                roots: args
                    .root
                    .map(|path| read_pem(&path))
                    .transpose()?
                    .map(|pem| pem.to_string()),
                external_id: args.eab_id,
                external_key: key.map(|key| SecretValue(Zeroizing::new(key.into_bytes()))),
            };
            client.set_acme_account(&request).await?
        }
    };
    invocation.output.line(&columns(["EMAIL", "DIRECTORY"], [[account.email, account.directory]]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_order_says_what_to_do_and_when_it_is_tried_again() {
        let failed = Certificate {
            name: "shop.example.com".to_owned(),
            state: CertificateState::Failed,
            advice: Some("wait".to_owned()),
            detail: Some("too many certificates".to_owned()),
            next_order_ms: Some(7_200_000),
            ..Certificate::default()
        };
        let expected = "shop.example.com: wait\n  details: too many certificates\n  next attempt: \
                        1970-01-01T02:00:00Z, in 2 hours; or run `fizz cert renew 'shop.example.com'`";
        assert_eq!(problem_text(&failed, WallTime(0)).unwrap(), expected);
        assert_eq!(problem_text(&Certificate::default(), WallTime(0)), None);
    }
}

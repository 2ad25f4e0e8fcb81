//! `fizz secret lock`, `unlock` and `shares`: protect secrets against the theft of a node's disk.
//!
//! Users keep Shamir *shares* of the lock's key, and enter them after an outage of all nodes. The secrets are *open* on
//! a node that has the key.

use std::{
    io::{self, IsTerminal},
    path::PathBuf,
};

use clap::Args;
use fizz_client::token_file::{read_credential, read_credential_file};
use fizz_wire::{GiveShare, LockSecrets, LockShares, SecretsLock};
use zeroize::Zeroizing;

use crate::{error::CliError, invocation::Invocation, output::terminal};

/// `fizz secret lock`.
#[derive(Args, Debug)]
pub(crate) struct LockArgs {
    /// Remove the lock, so that nodes decrypt secrets without shares again
    #[arg(long, conflicts_with = "recipients")]
    off: bool,
    #[command(flatten)]
    shares: SharesArgs,
}

/// `fizz secret shares`.
#[derive(Args, Debug)]
pub(crate) struct SharesArgs {
    /// An age key (`age1...`) to encrypt a share to; repeat it for each of the five shares
    #[arg(short, long = "recipient", value_name = "KEY")]
    recipients: Vec<String>,
}

/// `fizz secret unlock`.
#[derive(Args, Debug)]
pub(crate) struct UnlockArgs {
    /// File with a share; omit it or use `-` to read standard input
    #[arg(value_name = "FILE", value_hint = clap::ValueHint::FilePath)]
    file: Option<PathBuf>,
}

/// `fizz secret lock`.
pub(crate) async fn lock(invocation: &Invocation, args: LockArgs) -> Result<(), CliError> {
    if args.off {
        invocation.client.remove_secrets_lock().await?;
        invocation.output.note("The secrets are no longer locked.");
        return Ok(());
    }
    if invocation.client.secrets_lock().await?.locked {
        return Err(CliError::Usage(
            "the secrets are already locked: `fizz secret shares` prints new shares".to_owned(),
        ));
    }
    print_new_shares(invocation, args.shares).await
}

/// `fizz secret shares`.
pub(crate) async fn shares(invocation: &Invocation, args: SharesArgs) -> Result<(), CliError> {
    if !invocation.client.secrets_lock().await?.locked {
        return Err(CliError::Usage(
            "the secrets are not locked: `fizz secret lock` locks them and prints the shares"
                .to_owned(),
        ));
    }
    print_new_shares(invocation, args).await
}

async fn print_new_shares(invocation: &Invocation, args: SharesArgs) -> Result<(), CliError> {
    let request = LockSecrets { recipients: args.recipients };
    let LockShares { shares, needed } = invocation.client.lock_secrets(&request).await?;
    let count = shares.len();
    for share in shares.into_iter().map(Zeroizing::new) {
        invocation.output.line(share.trim_end())?;
    }
    invocation.output.note(&format!(
        "The secrets are locked. Give these {count} shares to {count} people: they will not be shown again. After an \
         outage of all nodes, {needed} of them must run `fizz secret unlock`."
    ));
    Ok(())
}

/// `fizz secret unlock`.
pub(crate) async fn unlock(invocation: &Invocation, args: &UnlockArgs) -> Result<(), CliError> {
    let lock = invocation.client.secrets_lock().await?;
    if lock.open {
        invocation.output.note(&format!("The secrets are unlocked on {}.", lock.node));
        return Ok(());
    }
    let text = read_shares(invocation, args).await?;
    let mut lock = lock;
    for share in text.split_whitespace() {
        let request = GiveShare { share: share.to_owned() };
        lock = invocation.client.give_lock_share(&request).await?;
        if lock.open {
            break;
        }
    }
    let SecretsLock { node, shares_given, shares_needed, .. } = &lock;
    invocation.output.note(&if lock.open {
        format!("The secrets are unlocked on {node}, which will unlock them on the other nodes.")
    } else {
        format!(
            "{node} has {shares_given} of {shares_needed} shares. Enter the remaining shares on the same node."
        )
    });
    Ok(())
}

/// Reads shares from a file, standard input or a prompt. They are never arguments, which every process could read.
async fn read_shares(
    invocation: &Invocation,
    args: &UnlockArgs,
) -> Result<Zeroizing<String>, CliError> {
    let file = args.file.as_deref().filter(|file| file.as_os_str() != "-");
    if file.is_none() && io::stdin().is_terminal() {
        return terminal::ask_secret(&invocation.output, "Share: ").await;
    }
    let text = match file {
        Some(file) => read_credential_file(file, "a share"),
        None => read_credential(io::stdin(), "standard input", "a share"),
    };
    text.map(Zeroizing::new)
}

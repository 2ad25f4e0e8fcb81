//! `fizz cluster upgrade`: upgrades all nodes to one Fizz binary (the `program`), one node after the other.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use clap::{Args, Subcommand};
use fizz_client::full_body;
use fizz_model::{OldProgram, ReleaseTooOld};
use fizz_wire::{Node, NodeState, StartUpgrade, Upgrade, UpgradeAction, UpgradeState, UpgradeVerb};

use crate::{
    edition::Edition,
    error::CliError,
    invocation::Invocation,
    output::{Listing, table::columns},
};

const NO_FILE: &str = "this binary is only a client, so nodes can't run it\n  hint: specify the Linux binary for the \
                       nodes with `--file`";

/// `fizz cluster upgrade`.
#[derive(Args, Debug)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct UpgradeArgs {
    /// The binary to install on all nodes, by default this `fizz`; its signature is read from FILE.minisig
    #[arg(long, value_name = "FILE", value_hint = clap::ValueHint::FilePath)]
    file: Option<PathBuf>,
    /// The node to upgrade first [default: the first by name]
    #[arg(long, value_name = "NODE")]
    canary: Option<String>,
    #[command(flatten)]
    listing: Listing,
    #[command(subcommand)]
    command: Option<UpgradeCommand>,
}

/// The subcommands of `fizz cluster upgrade`, which control an upgrade in progress.
#[derive(Debug, Subcommand)]
enum UpgradeCommand {
    /// Show the upgrade progress of each node
    Status(Listing),
    /// Pause the upgrade before the next node starts
    Pause(Listing),
    /// Resume the upgrade, retrying any node that failed
    Resume(Listing),
    /// Cancel the upgrade; upgraded nodes keep the new version
    Abort(Listing),
}

/// `fizz cluster upgrade`.
pub(crate) async fn upgrade(invocation: &Invocation, args: UpgradeArgs) -> Result<(), CliError> {
    let client = &invocation.client;
    let control =
        async |action| invocation.perform(client.act_on_upgrade(&UpgradeAction { action })).await;
    let (upgrade, listing) = match args.command {
        None => (Some(start(invocation, &args).await?), args.listing),
        Some(UpgradeCommand::Status(listing)) => (Some(client.upgrade_status().await?), listing),
        Some(UpgradeCommand::Pause(listing)) => (control(UpgradeVerb::Pause).await?, listing),
        Some(UpgradeCommand::Resume(listing)) => (control(UpgradeVerb::Resume).await?, listing),
        Some(UpgradeCommand::Abort(listing)) => (control(UpgradeVerb::Abort).await?, listing),
    };
    let Some(upgrade) = upgrade else { return Ok(()) };
    invocation.output.listing(listing.format, &upgrade, || text(&upgrade))
}

/// Uploads the program and starts the upgrade. With `--dry-run`, this only asks for the order of the nodes and for
/// obstacles.
async fn start(invocation: &Invocation, args: &UpgradeArgs) -> Result<Upgrade, CliError> {
    let client = &invocation.client;
    let mut request = StartUpgrade {
        canary: args.canary.clone(),
        dry_run: invocation.is_dry_run(),
        ..StartUpgrade::default()
    };
    if !request.dry_run && args.file.is_none() && invocation.edition == Edition::Client {
        return Err(CliError::Usage(NO_FILE.to_owned()));
    }
    if let Err(too_old) = check_releases(&client.nodes().await?) {
        // Another binary may be the release that such a cluster must go through.
        if args.file.is_none() {
            return Err(CliError::Failed(too_old.to_string()));
        }
        invocation.output.warn(&too_old.to_string());
    }
    if loses_lock_key(invocation).await {
        invocation.output.warn(
            "the secrets are locked, and no other node is alive to keep their key: after the upgrade, three people \
             must run `fizz secret unlock`",
        );
    }
    if !request.dry_run {
        let file = match &args.file {
            Some(file) => file.clone(),
            None => std::env::current_exe().map_err(CliError::io("can't find the fizz binary"))?,
        };
        request.signature = read_signature(&file)?;
        let program =
            fs::read(&file).map_err(CliError::io(format!("can't read {}", file.display())))?;
        let uploaded = client.upload_fizz_binary(full_body(program)).await?;
        request.program = Some(uploaded.program);
    } else if let Some(file) = &args.file {
        read_signature(file)?;
        fs::File::open(file).map_err(CliError::io(format!("can't read {}", file.display())))?;
    }
    client.start_upgrade(&request).await
}

/// Fails if a member is too old to be upgraded to this release. Its own daemon can't know that.
fn check_releases(nodes: &[Node]) -> Result<(), ReleaseTooOld> {
    let mut members = nodes.iter().filter(|node| node.state != NodeState::Left);
    members.try_for_each(|node| {
        ReleaseTooOld::check(OldProgram::Node(node.name.clone()), &node.version)
    })
}

/// Whether a restart of the only living node would lose the key of locked secrets, which nodes keep only in memory
/// (`fizz secret lock`). Older daemons have no lock.
pub(super) async fn loses_lock_key(invocation: &Invocation) -> bool {
    if !invocation.client.secrets_lock().await.is_ok_and(|lock| lock.locked) {
        return false;
    }
    let nodes = invocation.client.nodes().await.unwrap_or_default();
    nodes.iter().filter(|node| node.state == NodeState::Alive).count() < 2
}

/// Reads a program's signature from the file `PROGRAM.minisig`, if there is one.
fn read_signature(program: &Path) -> Result<Option<String>, CliError> {
    let mut path = program.as_os_str().to_owned();
    path.push(".minisig");
    let path = PathBuf::from(path);
    match fs::read_to_string(&path) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(CliError::io(format!("can't read {}", path.display()))(error)),
    }
}

fn text(upgrade: &Upgrade) -> String {
    if upgrade.state == UpgradeState::None {
        return "No cluster upgrade has been requested.".to_owned();
    }
    let mut text = String::new();
    if let (Some(version), Some(program)) = (&upgrade.version, &upgrade.program) {
        let program: String = program.chars().take(12).collect();
        text.push_str(&format!("Upgrade   {version} ({program})\n"));
    }
    text.push_str(&match (&upgrade.program, &upgrade.reason) {
        (Some(_), None) => format!("State     {}", upgrade.state),
        (Some(_), Some(reason)) => format!("State     {}: {reason}", upgrade.state),
        (None, None) => "Not started. Nothing would block it".to_owned(),
        (None, Some(reason)) => format!("Not started. It would wait: {reason}"),
    });
    let hint = match upgrade.state {
        UpgradeState::Failed => {
            "\nAll other nodes are waiting. Retry with `fizz cluster upgrade resume`, or cancel the upgrade with `fizz \
             cluster upgrade abort`"
        }
        UpgradeState::Aborted => "\nUpgraded nodes keep the new version",
        UpgradeState::None
        | UpgradeState::Running
        | UpgradeState::Waiting
        | UpgradeState::Paused
        | UpgradeState::Done
        | UpgradeState::Other(_) => "",
    };
    let nodes = upgrade.nodes.iter();
    let rows = nodes.map(|node| [node.name.clone(), node.version.clone(), node.state.to_string()]);
    format!("{text}{hint}\n\n{}", columns(["NODE", "VERSION", "STATE"], rows))
}

#[cfg(test)]
mod tests {
    use fizz_wire::{NodeUpgradeState, UpgradeNode};

    use super::*;

    fn node(name: &str, state: NodeUpgradeState) -> UpgradeNode {
        UpgradeNode {
            node: String::new(),
            name: name.to_owned(),
            version: "0.2.0".to_owned(),
            state,
            reason: None,
        }
    }

    #[test]
    fn a_status_has_the_program_the_nodes_and_a_hint() {
        let upgrade = Upgrade {
            state: UpgradeState::Failed,
            reason: Some("cellar went back to what it ran before: it hangs".to_owned()),
            program: Some("ab".repeat(32)),
            version: Some("0.3.0".to_owned()),
            nodes: vec![
                node("cellar", NodeUpgradeState::Failed),
                node("attic", NodeUpgradeState::Waiting),
            ],
        };
        let expected = "\
Upgrade   0.3.0 (abababababab)
State     failed: cellar went back to what it ran before: it hangs
All other nodes are waiting. Retry with `fizz cluster upgrade resume`, or cancel the upgrade with `fizz cluster upgrade abort`

NODE     VERSION   STATE
cellar   0.2.0     failed
attic    0.2.0     waiting";
        assert_eq!(text(&upgrade), expected);
        let state = UpgradeState::Waiting;
        let reason = Some("attic is away".to_owned());
        let dry_run = Upgrade { state, reason, program: None, version: None, ..upgrade };
        let text_of_dry_run = text(&dry_run);
        assert!(
            text_of_dry_run.starts_with("Not started. It would wait: attic is away\n\nNODE"),
            "{text_of_dry_run}"
        );
        let ready_text = text(&Upgrade { state: UpgradeState::Running, reason: None, ..dry_run });
        assert!(
            ready_text.starts_with("Not started. Nothing would block it\n\nNODE"),
            "{ready_text}"
        );
    }

    #[test]
    fn a_signature_is_in_a_file_next_to_its_program() {
        let program = std::env::temp_dir().join(format!("fizz-signature-{}", std::process::id()));
        assert_eq!(read_signature(&program).unwrap(), None);
        let signature_path = program.with_extension("minisig");
        fs::write(&signature_path, "signed").unwrap();
        let signature = read_signature(&program);
        fs::remove_file(&signature_path).unwrap();
        assert_eq!(signature.unwrap().as_deref(), Some("signed"));
    }
}

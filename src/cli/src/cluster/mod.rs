//! Commands for the cluster: `init`, `join`, `leave`, `cluster status`, `cluster rotate-keys`.
//!
//! A node joins with a join token or with the cluster's secret; the API calls either one a `ticket`.

mod add_node;
pub(crate) mod backup;
pub(crate) mod doctor;
pub(crate) mod drain;
pub(crate) mod nodes;
pub(crate) mod rebalance;
mod reboot;
pub(crate) mod restore;
pub(crate) mod tokens;
pub(crate) mod upgrade;

use std::{
    fs::{self, File},
    io::Write,
    net::Ipv6Addr,
    path::{Path, PathBuf},
    time::Duration,
};

use clap::{Args, Subcommand};
use fizz_client::{
    Client,
    token_file::{read_token, read_token_file},
};
use fizz_model::{Millis, counted};
use fizz_wire::{Cluster, Join, Leave, Locate, Located};
use tokio::time::{Instant, sleep};

use super::{error::CliError, invocation::Invocation, output::Listing};
use crate::{
    cluster::{
        backup::BackupArgs, restore::RestoreArgs, tokens::parse_lifetime, upgrade::UpgradeArgs,
    },
    context,
    deployment::data_plan,
};

/// The port on which nodes listen for each other, for an address without a port.
const DEFAULT_PORT: u16 = 7780;

/// The environment variable with the token, which applies if the command line has none.
const TOKEN_VARIABLE: &str = "FIZZ_TOKEN";

/// How long the daemon may take to restart after it has created, joined or left a cluster.
const RESTART_TIMEOUT: Duration = Duration::from_secs(30);

/// The interval of checks whether the daemon has restarted.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The interval of checks how many containers still have to move before the node leaves.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// `fizz init`.
#[derive(Args, Debug)]
pub(super) struct InitArgs {
    /// Write the cluster secret to this new file, readable only by its owner
    #[arg(long, value_name = "PATH", value_hint = clap::ValueHint::FilePath)]
    pub(super) secret_file: Option<PathBuf>,
    /// Print the cluster secret
    #[arg(long)]
    pub(super) show_secret: bool,
    #[command(flatten)]
    pub(super) restore: RestoreArgs,
}

/// `fizz join`.
#[derive(Args, Debug)]
pub(super) struct JoinArgs {
    /// Address of a cluster member: HOST or HOST:PORT (the default port is 7780)
    pub(super) address: String,
    /// `-` reads the token from standard input
    #[arg(value_name = "-", value_parser = ["-"])]
    pub(super) stdin: Option<String>,
    /// Join token from `fizz token create`, or `-` for standard input (also FIZZ_TOKEN)
    #[arg(long, conflicts_with_all = ["stdin", "token_file", "secret_file"])]
    pub(super) token: Option<String>,
    /// Read the join token from this file
    #[arg(long, value_name = "FILE", conflicts_with_all = ["stdin", "secret_file"],
          value_hint = clap::ValueHint::FilePath)]
    pub(super) token_file: Option<PathBuf>,
    /// Read the cluster secret from this file, as written by `fizz init --secret-file`
    #[arg(long, value_name = "FILE", conflicts_with = "stdin",
          value_hint = clap::ValueHint::FilePath)]
    pub(super) secret_file: Option<PathBuf>,
}

/// `fizz leave`.
#[derive(Args, Debug)]
pub(super) struct LeaveArgs {
    /// Leave immediately without moving containers, even if no other member can be notified
    #[arg(short, long)]
    pub(super) force: bool,
    /// How long to wait for containers to move to other nodes
    #[arg(long, value_name = "SPAN", default_value = "5m", value_parser = parse_lifetime)]
    pub(super) timeout: Millis,
    /// Don't ask to confirm changes to data
    #[arg(short, long)]
    pub(super) yes: bool,
}

/// `fizz cluster`.
#[derive(Debug, Subcommand)]
pub(super) enum ClusterCommand {
    /// Show the cluster's status as seen by this node
    Status(Listing),
    /// Back up the cluster's configuration and secrets, encrypted with age keys or a passphrase
    Backup(BackupArgs),
    /// Rotate the cluster key; offline members receive it when they reconnect
    RotateKeys,
    /// Upgrade all nodes, one at a time
    Upgrade(UpgradeArgs),
}

/// `fizz init`.
pub(super) async fn init(invocation: &Invocation, args: InitArgs) -> Result<(), CliError> {
    let client = &invocation.client;
    let output = &invocation.output;
    client.require_single_node("init")?;
    let backup = restore::read(output, &args.restore).await?;
    if invocation.is_dry_run()
        && let Some(backup) = &backup
    {
        return output.line(&restore::listing(backup));
    }
    warn_of_bypassed_rules(invocation).await;
    if invocation.is_dry_run() {
        if let Some(path) = args.secret_file.as_ref().filter(|path| path.exists()) {
            return Err(CliError::Usage(format!("the secret file {} exists", path.display())));
        }
        return invocation.perform(client.init_cluster()).await.map(drop);
    }
    // The file must exist before the cluster is created, as the daemon returns the secret only once.
    let secret_file = args.secret_file.as_deref().map(create_secret_file).transpose()?;
    let created = match &backup {
        Some(backup) => client.restore_cluster(backup).await,
        None => client.init_cluster().await,
    };
    let created = match created {
        Ok(created) => created,
        Err(error) => {
            if let Some(path) = &args.secret_file {
                drop(fs::remove_file(path));
            }
            return Err(error);
        }
    };
    let saved = match (secret_file, &args.secret_file) {
        (Some(secret_file), Some(path)) => write_secret(secret_file, path, &created.secret),
        (Some(_) | None, _) => Ok(()),
    };
    if args.show_secret || saved.is_err() {
        output.line(&created.secret)?;
    }
    saved?;
    let cluster =
        wait_for_restart(client, |cluster| cluster.id.as_ref() == Some(&created.id)).await?;
    let node = client.node(&cluster.node).await?;
    let address = node.address.unwrap_or_else(|| "ADDRESS".to_owned());
    output.note(&created_text(&cluster, &address, args.secret_file.as_deref()));
    if let Some(backup) = &backup {
        output.note(&format!("\n{}", restore::restored_text(backup, &cluster.node)));
    }
    Ok(())
}

/// Warns about the firewall rules that stop applying when this node enters a mesh. Older daemons cannot list them.
async fn warn_of_bypassed_rules(invocation: &Invocation) {
    let (rules, warnings) = match invocation.client.bypassed_firewall_rules().await {
        Ok(response) => response,
        Err(CliError::Refused(problem)) => {
            let why = problem.detail;
            (vec![], vec![format!("can't check the firewall chain DOCKER-USER: {why}")])
        }
        // The command's own request reports that the daemon can't be reached.
        Err(_) => return,
    };
    for warning in &warnings {
        invocation.output.warn(warning);
    }
    let rules: Vec<String> = rules.into_iter().map(|bypassed| bypassed.rule).collect();
    if !rules.is_empty() {
        invocation.output.warn(&format!(
            "in a cluster, these firewall rules do not apply to the ports that services publish:\n    {}\n  hint: \
             before you deploy a service whose ports they restrict, list the allowed addresses in its \
             `x-fizz.ingress.allow`",
            rules.join("\n    ")
        ));
    }
}

fn create_secret_file(path: &Path) -> Result<File, CliError> {
    let file = fizz_io::platform::options_with_mode(0o600).write(true).create_new(true).open(path);
    file.map_err(CliError::io(format!("can't create the secret file {}", path.display())))
}

fn write_secret(mut file: File, path: &Path, secret: &str) -> Result<(), CliError> {
    let result = writeln!(file, "{secret}").and_then(|()| file.sync_all());
    result.map_err(CliError::io(format!(
        "the cluster was created, but its secret was printed because it could not be written to {}",
        path.display()
    )))
}

fn created_text(cluster: &Cluster, address: &str, secret_file: Option<&Path>) -> String {
    let secret = match secret_file {
        Some(path) => format!(
            "Saved the cluster secret to {}. Keep it safe: anyone who has it can join without a token.\n",
            path.display()
        ),
        None => String::new(),
    };
    format!(
        "Created cluster `{}` with node `{}` as its first member.\n{secret}\nTo add another machine, create a token \
         on this node:\n    fizz token create\nThen, with `fizz daemon` running on the other machine, run \
         there:\n    fizz join {address} --token TOKEN",
        cluster.name, cluster.node
    )
}

/// `fizz join`.
pub(super) async fn join(invocation: &Invocation, args: JoinArgs) -> Result<(), CliError> {
    let client = &invocation.client;
    client.require_single_node("join")?;
    let address = with_port(&args.address);
    let token = read_join_token(&args)?;
    let own = client.cluster().await?;
    if let Some(rehearsal) = &invocation.rehearsal
        && own.id.is_some()
        && token.is_none()
    {
        rehearsal
            .add_step(format!("node {} looks for a member of its cluster at {address}", own.node));
        return Ok(());
    }
    if own.id.is_some() && !invocation.is_dry_run() {
        let request = Locate { address: address.clone() };
        let located = client.locate_member(&request).await;
        match located {
            // A token also brings a member back that knows none of the others, or has none of their keys.
            Err(_) if token.is_some() => {}
            // A token asks for a change.
            Ok(Located { node, was_connected: true }) if token.is_some() => {
                return Err(CliError::Failed(format!(
                    "this node is already in the cluster `{}`, and is connected to `{node}`",
                    own.name
                )));
            }
            located => {
                invocation.output.note(&located_text(&own.node, &located?, &address));
                return Ok(());
            }
        }
    }
    let token = token.ok_or_else(|| {
        CliError::Usage(format!(
            "a token is required to join; run `fizz token create` on a member, and pass the token with --token, \
             --token-file, {TOKEN_VARIABLE} or `-` for standard input, or use --secret-file"
        ))
    })?;
    warn_of_bypassed_rules(invocation).await;
    let request = Join { address, ticket: token };
    let joined = invocation.perform(client.join_cluster(&request)).await?;
    let Some(joined) = joined else { return Ok(()) };
    let cluster =
        wait_for_restart(client, |cluster| cluster.id.is_some() && cluster.synced).await?;
    let members: u32 = cluster.members.values().sum();
    let nodes = counted(members, "node");
    invocation.output.note(&format!(
        "Node `{}` joined cluster `{}`, which has {nodes}.",
        cluster.node, joined.cluster
    ));
    Ok(())
}

fn located_text(own_name: &str, located: &Located, address: &str) -> String {
    let Located { node, was_connected } = located;
    if *was_connected {
        format!("Node `{own_name}` is already connected to `{node}`.")
    } else {
        format!(
            "Node `{own_name}` found `{node}` at {address}.\nIf `fizz nodes` still lists nodes as dead, repeat the \
             command with their new addresses."
        )
    }
}

/// Adds the default port to an address without one. An IPv6 address gets brackets.
fn with_port(address: &str) -> String {
    if address.parse::<Ipv6Addr>().is_ok() {
        return format!("[{address}]:{DEFAULT_PORT}");
    }
    let has_port = match address.strip_prefix('[') {
        Some(rest) => rest.contains("]:"),
        None => address.contains(':'),
    };
    if has_port { address.to_owned() } else { format!("{address}:{DEFAULT_PORT}") }
}

/// Reads the join token or the cluster's secret, if the arguments or the environment have one.
fn read_join_token(args: &JoinArgs) -> Result<Option<String>, CliError> {
    let file = args.token_file.as_ref().or(args.secret_file.as_ref());
    if let Some(path) = file {
        return read_token_file(path).map(Some);
    }
    if args.stdin.is_some() || args.token.as_deref() == Some("-") {
        return read_token(std::io::stdin(), "standard input").map(Some);
    }
    if let Some(token) = &args.token {
        return Ok(Some(token.clone()));
    }
    Ok(std::env::var(TOKEN_VARIABLE).ok().filter(|token| !token.is_empty()))
}

/// `fizz leave`.
pub(super) async fn leave(invocation: &Invocation, args: LeaveArgs) -> Result<(), CliError> {
    let client = &invocation.client;
    client.require_single_node("leave")?;
    let old_cluster = client.cluster().await?;
    if old_cluster.id.is_some() {
        data_plan::confirm_departure(invocation, &old_cluster.node, args.yes).await?;
    }
    let timeout_ms = (!args.force).then_some(args.timeout.0);
    let client = &invocation.client_with_answer();
    let leave = client.leave_cluster(&Leave { force: args.force, timeout_ms });
    if invocation.is_dry_run() {
        return invocation.perform(leave).await.map(drop);
    }
    client.follow_node();
    let mut pending_leave = leave.into_future();
    let mut last_count = None;
    loop {
        match tokio::time::timeout(PROGRESS_INTERVAL, &mut pending_leave).await {
            Ok(answer) => break answer?,
            Err(_) => {
                // A daemon that is just restarting does not answer.
                let node = client.node(&old_cluster.node).await;
                let Ok(node) = node else { continue };
                if node.containers > 0
                    && last_count.replace(node.containers) != Some(node.containers)
                {
                    invocation.output.note(&moving_text(node.containers));
                }
            }
        }
    }
    let cluster = wait_for_restart(client, |cluster| cluster.id.is_none()).await?;
    invocation.output.note(&format!(
        "Node `{}` left cluster `{}` and is now standalone.",
        cluster.node, old_cluster.name
    ));
    context::note_contexts_of_departed_node(invocation);
    Ok(())
}

fn moving_text(containers: u32) -> String {
    match containers {
        1 => "Waiting for 1 container to move to another node.".to_owned(),
        count => format!("Waiting for {count} containers to move to other nodes."),
    }
}

/// Waits until the daemon has restarted and `is_expected` accepts its cluster, which the context is for from then on.
/// Until then, requests may block or fail.
async fn wait_for_restart(
    client: &Client,
    is_expected: impl Fn(&Cluster) -> bool,
) -> Result<Cluster, CliError> {
    let deadline = Instant::now() + RESTART_TIMEOUT;
    loop {
        let answer = client.cluster().await;
        match answer {
            Ok(cluster) if is_expected(&cluster) => {
                client.remember_cluster(&cluster);
                return Ok(cluster);
            }
            Ok(_) | Err(_) if Instant::now() < deadline => sleep(POLL_INTERVAL).await,
            Err(error) => return Err(error),
            Ok(cluster) => {
                return Err(CliError::Failed(format!(
                    "the change was made, but the daemon is not ready after {} s: {}\n  hint: check `fizz cluster \
                     status` and the daemon's log (`{}`)",
                    RESTART_TIMEOUT.as_secs(),
                    cluster.problems.join("; "),
                    client.command_on_daemon_host("journalctl -u fizz"),
                )));
            }
        }
    }
}

/// `fizz cluster`.
pub(super) async fn cluster(
    invocation: &Invocation,
    command: ClusterCommand,
) -> Result<(), CliError> {
    match command {
        ClusterCommand::Status(listing) => status(invocation, listing).await,
        ClusterCommand::Upgrade(args) => upgrade::upgrade(invocation, args).await,
        ClusterCommand::Backup(args) => backup::backup(invocation, args).await,
        ClusterCommand::RotateKeys => {
            let rotated = invocation.client.rotate_cluster_key().await?;
            invocation.output.note(&format!(
                "Rotated the cluster key to number {}. Earlier join tokens are no longer valid.",
                rotated.key_epoch
            ));
            Ok(())
        }
    }
}

async fn status(invocation: &Invocation, listing: Listing) -> Result<(), CliError> {
    let cluster = invocation.client.cluster().await?;
    invocation.output.listing(listing.format, &cluster, || status_text(&cluster))
}

fn status_text(cluster: &Cluster) -> String {
    let Some(id) = &cluster.id else {
        return format!(
            "Node `{}` is not in a cluster; create one with `fizz init`, or join one with `fizz join`",
            cluster.node
        );
    };
    let members = cluster.members.iter().map(|(state, count)| format!("{count} {state}"));
    let clock = match cluster.clock_error_ms {
        None => "unknown: too few nodes have reported their time".to_owned(),
        Some(0) => "in sync with the other nodes".to_owned(),
        Some(offset_ms) if offset_ms < 0 => {
            format!("{} ms behind the other nodes", offset_ms.unsigned_abs())
        }
        Some(offset_ms) => format!("{offset_ms} ms ahead of the other nodes"),
    };
    let ready = match cluster.problems.as_slice() {
        [] => "yes".to_owned(),
        problems => format!("no: {}", problems.join("; ")),
    };
    let key = cluster.key_epoch.map_or_else(|| "-".to_owned(), |epoch| format!("number {epoch}"));
    format!(
        "Cluster   {} ({id})\nMembers   {}\nKey       {key}\nNode      {}\nClock     {clock}\nReady     {ready}",
        cluster.name,
        members.collect::<Vec<_>>().join(", "),
        cluster.node,
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct TestCli {
        #[command(flatten)]
        args: JoinArgs,
    }

    fn parse_args(line: &str) -> Result<JoinArgs, clap::Error> {
        TestCli::try_parse_from(line.split_whitespace()).map(|parsed| parsed.args)
    }

    #[test]
    fn an_address_without_a_port_gets_the_default_port() {
        for (text, address) in [
            ("10.0.0.5", "10.0.0.5:7780"),
            ("10.0.0.5:1", "10.0.0.5:1"),
            ("kitchen", "kitchen:7780"),
            ("kitchen.lan:1", "kitchen.lan:1"),
            ("fd00::5", "[fd00::5]:7780"),
            ("[fd00::5]", "[fd00::5]:7780"),
            ("[fd00::5]:1", "[fd00::5]:1"),
        ] {
            assert_eq!(with_port(text), address);
        }
    }

    #[test]
    fn a_token_has_exactly_one_source() {
        let token = read_join_token(&parse_args("join a --token T").unwrap()).unwrap();
        assert_eq!(token.as_deref(), Some("T"));
        assert!(parse_args("join a -").unwrap().stdin.is_some());
        assert_eq!(parse_args("join a --token -").unwrap().token.as_deref(), Some("-"));
        for line in [
            "join a - --token T",
            "join a --token T --token-file F",
            "join a --token-file F --secret-file S",
            "join a T",
            "join",
        ] {
            assert!(parse_args(line).is_err(), "{line}");
        }
        let error =
            read_join_token(&parse_args("join a --token-file /no/such/file").unwrap()).unwrap_err();
        assert!(error.to_string().starts_with("can't read /no/such/file: "), "{error}");
    }

    #[test]
    fn the_message_of_init_says_how_others_join() {
        let cluster = Cluster { name: "fizz".into(), node: "a".into(), ..Cluster::default() };
        let expected = "\
Created cluster `fizz` with node `a` as its first member.
Saved the cluster secret to /root/s. Keep it safe: anyone who has it can join without a token.

To add another machine, create a token on this node:
    fizz token create
Then, with `fizz daemon` running on the other machine, run there:
    fizz join 10.0.0.5:7780 --token TOKEN";
        assert_eq!(created_text(&cluster, "10.0.0.5:7780", Some(Path::new("/root/s"))), expected);
    }

    #[test]
    fn the_status_lists_problems() {
        let single_node = Cluster { node: "a".into(), ..Cluster::default() };
        assert!(
            status_text(&single_node).contains("is not in a cluster; create one with `fizz init`")
        );
        let cluster = Cluster {
            name: "fizz".into(),
            id: Some("00ff".into()),
            node: "a".into(),
            key_epoch: Some(2),
            members: [("alive".into(), 2), ("dead".into(), 1)].into(),
            clock_error_ms: Some(-30),
            synced: true,
            state: String::new(),
            ready: false,
            problems: vec!["the container runtime: no socket".into()],
        };
        let expected = "\
Cluster   fizz (00ff)
Members   2 alive, 1 dead
Key       number 2
Node      a
Clock     30 ms behind the other nodes
Ready     no: the container runtime: no socket";
        assert_eq!(status_text(&cluster), expected);
    }
}

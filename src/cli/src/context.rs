//! `fizz context`: manages contexts, which reach a daemon by a socket, by SSH or by TLS.

use std::{
    fs,
    path::{Path, PathBuf},
};

use clap::{ArgGroup, Args, Subcommand};
use fizz_client::context::{
    address::NodeAddress,
    choice::{DaemonChoice, tls_nodes},
    cluster::ContextCluster,
    file::{
        Context, Contexts, DEFAULT_CONTEXT, DEFAULT_SOCKET, check_address, check_destination,
        check_name, check_socket,
    },
    forward::SshEndpoint,
    stdio,
    store::ContextStore,
    tls::read_access_token,
};
use fizz_io::atomic_file::write_atomically;
use fizz_model::AccessToken;
use serde_json::{Value as Json, json};

use super::{
    error::CliError,
    invocation::Invocation,
    output::{ListFormat, Listing},
};
use crate::output::table::columns;

/// `fizz context`.
#[derive(Debug, Subcommand)]
pub(super) enum ContextCommand {
    /// Create a context
    Create(CreateArgs),
    /// Change the nodes, the access token or the cluster of a context
    Update(UpdateArgs),
    /// Set the current context; `default` is the local daemon
    Use(UseArgs),
    /// List contexts
    #[command(visible_alias = "list")]
    Ls(LsArgs),
    /// Print the name of the context in use
    Show,
    /// Display detailed information on contexts
    Inspect(InspectArgs),
    /// Remove contexts and their access tokens, and close their SSH connections
    #[command(visible_alias = "remove")]
    Rm(RmArgs),
}

/// `fizz context create`.
#[derive(Args, Debug)]
#[command(group(ArgGroup::new("daemon").args(["ssh", "at", "socket"]).required(true).multiple(true)))]
pub(super) struct CreateArgs {
    /// Name of the new context
    #[arg(value_parser = parser_from(check_name))]
    name: String,
    /// Nodes to connect to over SSH, as you would pass them to `ssh`; the first that responds is used
    #[arg(long, value_name = "USER@HOST,...", value_delimiter = ',', value_parser = parser_from(check_destination))]
    ssh: Vec<String>,
    /// Nodes to connect to over TLS (the default port is 7782); the first that responds is used
    #[arg(long, value_name = "HOST[:PORT],...", value_delimiter = ',', requires = "token_file",
          conflicts_with_all = ["ssh", "socket"], value_parser = parser_from(check_address))]
    at: Vec<String>,
    /// File with the access token for `--at`, from `fizz access create`; the context keeps a copy
    #[arg(long, value_name = "FILE", requires = "at", value_hint = clap::ValueHint::FilePath)]
    token_file: Option<PathBuf>,
    /// Path of the daemon's socket [default: /run/fizz/fizz.sock]
    #[arg(long, value_name = "PATH", value_parser = parser_from(check_socket))]
    socket: Option<String>,
    /// SSH configuration file to use instead of your own
    #[arg(long, value_name = "FILE", requires = "ssh", value_hint = clap::ValueHint::FilePath)]
    ssh_config: Option<PathBuf>,
    /// The cluster's id, or `none` for a machine in no cluster [default: auto, that of the first member that responds]
    #[arg(long, value_name = "CLUSTER")]
    cluster: Option<ContextCluster>,
}

/// `fizz context update`.
#[derive(Args, Debug)]
#[command(group(ArgGroup::new("change").required(true).multiple(true)
    .args(["ssh", "at", "token_file", "socket", "ssh_config", "cluster"])))]
pub(super) struct UpdateArgs {
    /// Context name
    #[arg(value_name = "CONTEXT")]
    name: String,
    /// Replace the nodes with these, which are reached over SSH
    #[arg(long, value_name = "USER@HOST,...", value_delimiter = ',', value_parser = parser_from(check_destination))]
    ssh: Vec<String>,
    /// Replace the nodes with these, which are reached over TLS
    #[arg(long, value_name = "HOST[:PORT],...", value_delimiter = ',', conflicts_with = "ssh",
          value_parser = parser_from(check_address))]
    at: Vec<String>,
    /// File with a new access token; the context keeps a copy
    #[arg(long, value_name = "FILE", value_hint = clap::ValueHint::FilePath)]
    token_file: Option<PathBuf>,
    /// Path of the daemon's socket
    #[arg(long, value_name = "PATH", value_parser = parser_from(check_socket))]
    socket: Option<String>,
    /// SSH configuration file to use instead of your own
    #[arg(long, value_name = "FILE", value_hint = clap::ValueHint::FilePath)]
    ssh_config: Option<PathBuf>,
    /// The cluster's id, `none` for a machine in no cluster, or `auto` for that of the next member that responds
    #[arg(long, value_name = "CLUSTER")]
    cluster: Option<ContextCluster>,
}

/// `fizz context use`.
#[derive(Args, Debug)]
pub(super) struct UseArgs {
    /// Context name
    #[arg(value_name = "CONTEXT")]
    name: String,
}

/// `fizz context ls`.
#[derive(Args, Debug)]
pub(super) struct LsArgs {
    /// Only display names
    #[arg(short, long)]
    quiet: bool,
    #[command(flatten)]
    listing: Listing,
}

/// `fizz context inspect`.
#[derive(Args, Debug)]
pub(super) struct InspectArgs {
    /// Contexts to inspect [default: the one in use]
    #[arg(value_name = "CONTEXT")]
    names: Vec<String>,
}

/// `fizz context rm`.
#[derive(Args, Debug)]
pub(super) struct RmArgs {
    /// Allow removing the current context
    #[arg(short, long)]
    force: bool,
    /// Contexts to remove
    #[arg(value_name = "CONTEXT", required = true)]
    names: Vec<String>,
}

/// `fizz dial-stdio`.
#[derive(Args, Debug)]
pub(super) struct DialStdioArgs {
    /// Path of the daemon's socket
    socket: PathBuf,
}

/// `fizz dial-stdio`: the node's end of an SSH connection that cannot forward the socket.
pub(super) async fn dial_stdio(args: DialStdioArgs) -> Result<(), CliError> {
    stdio::serve(&args.socket, tokio::io::join(tokio::io::stdin(), tokio::io::stdout())).await
}

/// Makes a value parser for clap from a check.
pub(crate) fn parser_from(
    check: fn(&str) -> Result<(), String>,
) -> impl Fn(&str) -> Result<String, String> + Clone {
    move |text| check(text).map(|()| text.to_owned())
}

/// `fizz context`. It sends no request to a daemon.
pub(super) async fn context(
    invocation: &Invocation,
    command: ContextCommand,
) -> Result<(), CliError> {
    let store = ContextStore::for_user();
    match command {
        ContextCommand::Create(args) => create(invocation, &store, args),
        ContextCommand::Update(args) => update(invocation, &store, args).await,
        ContextCommand::Use(args) => use_context(invocation, &store, &args.name),
        ContextCommand::Ls(args) => ls(invocation, &store.read()?, &args),
        ContextCommand::Show => {
            let choice = invocation.globals.daemon_choice()?;
            let contexts = store.read()?;
            invocation.output.line(choice.context_name(contexts.current()))
        }
        ContextCommand::Inspect(args) => inspect(invocation, &store, args.names),
        ContextCommand::Rm(args) => rm(invocation, &store, &args).await,
    }
}

/// The options of `create` and `update` that say how to reach a daemon.
struct ConnectionOptions {
    ssh: Vec<String>,
    at: Vec<String>,
    token_file: Option<PathBuf>,
    socket: Option<String>,
    ssh_config: Option<PathBuf>,
}

/// An access token, and the file in which its context keeps it.
type SavedToken = (PathBuf, AccessToken);

impl ConnectionOptions {
    /// The context of this name, and the token that is still to be saved for it.
    fn into_context(
        self,
        store: &ContextStore,
        name: &str,
    ) -> Result<(Context, Option<SavedToken>), CliError> {
        let token = self.token_file.as_deref().map(read_access_token).transpose()?;
        let saved_token = token.and_then(|token| Some((store.token_file(name)?, token)));
        let context = Context {
            ssh_nodes: self.ssh,
            tls_nodes: self.at,
            token_file: saved_token.as_ref().map(|(file, _)| file.display().to_string()),
            socket: self.socket,
            ssh_config: self.ssh_config.map(absolute_path).transpose()?,
        };
        Ok((context, saved_token))
    }
}

fn create(invocation: &Invocation, store: &ContextStore, args: CreateArgs) -> Result<(), CliError> {
    let CreateArgs { name, ssh, at, token_file, socket, ssh_config, cluster } = args;
    let options = ConnectionOptions { ssh, at, token_file, socket, ssh_config };
    let (context, saved_token) = options.into_context(store, &name)?;
    store.update(|contexts| {
        check_options(&context, cluster.as_ref())?;
        contexts.add(&name, &context)?;
        if let Some((file, token)) = &saved_token {
            save_token(file, token)?;
        }
        Ok(())
    })?;
    store.set_cluster(&name, &cluster.unwrap_or_default())?;
    invocation.output.line(&name)?;
    if let Some((file, _)) = saved_token {
        let file = file.display();
        invocation.output.note(&format!("Saved the token to {file}, readable only by you"));
    }
    invocation.output.note(&format!("Run `fizz context use {name}` to switch to this context"));
    Ok(())
}

async fn update(
    invocation: &Invocation,
    store: &ContextStore,
    args: UpdateArgs,
) -> Result<(), CliError> {
    let UpdateArgs { name, ssh, at, token_file, socket, ssh_config, cluster } = args;
    let options = ConnectionOptions { ssh, at, token_file, socket, ssh_config };
    let (given, saved_token) = options.into_context(store, &name)?;
    let (old, new) = store.update(|contexts| {
        let old = contexts.find(&name)?;
        let new = merge(old.clone(), given);
        check_options(&new, cluster.as_ref())?;
        if old.tls_nodes.is_empty() && !new.tls_nodes.is_empty() && new.token_file.is_none() {
            return Err("`--at` needs an access token; add `--token-file FILE`".to_owned());
        }
        contexts.replace(&name, &new)?;
        if let Some((file, token)) = &saved_token {
            save_token(file, token)?;
        }
        Ok((old, new))
    })?;
    if let Some(cluster) = cluster {
        store.set_cluster(&name, &cluster)?;
    } else if old.nodes() != new.nodes() && store.cluster(&name)? == ContextCluster::Standalone {
        // The new nodes may not be that one machine.
        store.set_cluster(&name, &ContextCluster::Unknown)?;
    }
    if new.token_file.is_none()
        && old.token_file.is_some()
        && let Some(file) = store.token_file(&name)
    {
        // The token may be in a file of the user's own instead.
        drop(fs::remove_file(file));
    }
    let contexts = store.read()?;
    let is_in_use = contexts.names().any(|name| contexts.find(name).as_ref() == Ok(&old));
    if !old.ssh_nodes.is_empty() && !is_in_use {
        SshEndpoint::new(&name, old, None)?.close(&invocation.output.notifier()).await?;
    }
    invocation.output.line(&name)
}

/// A context with the settings that are given. Nodes of one kind replace those of the other, and their settings.
fn merge(mut context: Context, given: Context) -> Context {
    if !given.ssh_nodes.is_empty() {
        context =
            Context { ssh_nodes: given.ssh_nodes, tls_nodes: vec![], token_file: None, ..context };
    } else if !given.tls_nodes.is_empty() {
        context = Context {
            tls_nodes: given.tls_nodes,
            token_file: context.token_file,
            ..Context::default()
        };
    }
    Context {
        token_file: given.token_file.or(context.token_file),
        socket: given.socket.or(context.socket),
        ssh_config: given.ssh_config.or(context.ssh_config),
        ..context
    }
}

/// Refuses settings that would have no effect.
fn check_options(context: &Context, cluster: Option<&ContextCluster>) -> Result<(), String> {
    let is_ssh = !context.ssh_nodes.is_empty();
    let is_tls = !context.tls_nodes.is_empty();
    for (is_unused, option, needed) in [
        (context.token_file.is_some() && !is_tls, "--token-file", "`--at`"),
        (context.ssh_config.is_some() && !is_ssh, "--ssh-config", "`--ssh`"),
        (context.socket.is_some() && is_tls, "--socket", "`--ssh`, or without nodes"),
        (cluster.is_some() && !is_ssh && !is_tls, "--cluster", "`--ssh` or `--at`"),
    ] {
        if is_unused {
            return Err(format!("`{option}` applies only to a context with {needed}"));
        }
    }
    Ok(())
}

fn save_token(file: &Path, token: &AccessToken) -> Result<(), String> {
    write_atomically(file, token.text().as_bytes())
        .map_err(|error| format!("can't write {}: {error}", file.display()))
}

/// After `fizz leave` through a context: says what has become of it, and of the others that list its node.
pub(crate) fn note_contexts_of_departed_node(invocation: &Invocation) {
    let Ok(choice) = invocation.globals.daemon_choice() else { return };
    let Ok(contexts) = ContextStore::for_user().read() else { return };
    let used = choice.context_name(contexts.current());
    let Ok(context) = contexts.find(used) else { return };
    let (_, [node]) = context.nodes() else { return };
    invocation.output.note(&format!("Context `{used}` is now for this node, not for the cluster."));
    for name in contexts.names() {
        let Ok(context) = contexts.find(name) else { continue };
        let (option, nodes) = context.nodes();
        let others: Vec<&str> = nodes.iter().filter(|it| *it != node).map(String::as_str).collect();
        if nodes.contains(node) && !others.is_empty() {
            invocation.output.note(&format!(
                "Context `{name}` still lists {node}, and skips it. To remove it, run `fizz context update {name} \
                 {option} {}`.",
                others.join(",")
            ));
        }
    }
}

/// The absolute path of a file that exists.
pub(crate) fn absolute_path(path: PathBuf) -> Result<String, CliError> {
    // On Windows, a canonical path begins with `\\?\`, which `ssh` does not accept.
    let absolute = if cfg!(windows) {
        fs::metadata(&path).and_then(|_| std::path::absolute(&path))
    } else {
        path.canonicalize()
    };
    let absolute = absolute.map_err(CliError::io(format!("can't find {}", path.display())))?;
    Ok(absolute.display().to_string())
}

fn use_context(invocation: &Invocation, store: &ContextStore, name: &str) -> Result<(), CliError> {
    store.update(|contexts| contexts.set_current(name))?;
    invocation.output.line(name)?;
    if !matches!(invocation.globals.daemon_choice(), Ok(DaemonChoice::Current)) {
        invocation.output.warn(
            "FIZZ_HOST or FIZZ_CONTEXT is set, and overrides the current context until you unset it",
        );
    }
    Ok(())
}

fn ls(invocation: &Invocation, contexts: &Contexts, args: &LsArgs) -> Result<(), CliError> {
    let choice = invocation.globals.daemon_choice()?;
    let output = &invocation.output;
    let current = choice.context_name(contexts.current());
    let names = [DEFAULT_CONTEXT].into_iter().chain(contexts.names());
    if args.quiet {
        for name in names {
            output.line(name)?;
        }
        return Ok(());
    }
    match args.listing.format {
        ListFormat::Json => {
            let descriptions = names.map(|name| {
                let mut description = describe(contexts, &choice, name);
                description["current"] = json!(name == current);
                description
            });
            output.json(&descriptions.collect::<Vec<_>>())
        }
        ListFormat::Table => {
            let rows = names.map(|name| {
                let marker = if name == current { " *" } else { "" };
                [format!("{name}{marker}"), endpoint(&describe(contexts, &choice, name))]
            });
            output.line(&columns(["NAME", "ENDPOINT"], rows))
        }
    }
}

fn inspect(
    invocation: &Invocation,
    store: &ContextStore,
    mut names: Vec<String>,
) -> Result<(), CliError> {
    let contexts = &store.read()?;
    let choice = invocation.globals.daemon_choice()?;
    if names.is_empty() {
        names.push(choice.context_name(contexts.current()).to_owned());
    }
    let mut descriptions = vec![];
    for name in names {
        let mut description = describe(contexts, &choice, &name);
        if name != DEFAULT_CONTEXT {
            let context = contexts.find(&name).map_err(CliError::Usage)?;
            if !context.nodes().1.is_empty() {
                description["cluster"] = json!(store.cluster(&name)?.to_string());
            }
        }
        descriptions.push(description);
    }
    invocation.output.json(&descriptions)
}

async fn rm(invocation: &Invocation, store: &ContextStore, args: &RmArgs) -> Result<(), CliError> {
    let removed = store.update(|contexts| {
        let mut removed = vec![];
        for name in &args.names {
            if contexts.current() == name && !args.force {
                return Err(format!(
                    "`{name}` is the current context; switch to another with `fizz context use`, or pass --force"
                ));
            }
            removed.push((name, contexts.find(name)?));
            contexts.remove(name)?;
        }
        let remaining: Vec<Context> =
            contexts.names().filter_map(|name| contexts.find(name).ok()).collect();
        removed.retain(|(_, context)| !context.ssh_nodes.is_empty() && !remaining.contains(context));
        Ok(removed)
    })?;
    for file in args.names.iter().filter_map(|name| store.token_file(name)) {
        // Only a context with a token has this file.
        drop(fs::remove_file(file));
    }
    for name in &args.names {
        store.set_cluster(name, &ContextCluster::Unknown)?;
    }
    for (name, context) in removed {
        SshEndpoint::new(name, context, None)?.close(&invocation.output.notifier()).await?;
    }
    for name in &args.names {
        invocation.output.line(name)?;
    }
    Ok(())
}

/// The description of a context as JSON. `--host` may have replaced the default context's socket.
fn describe(contexts: &Contexts, choice: &DaemonChoice, name: &str) -> Json {
    if name != DEFAULT_CONTEXT {
        return contexts.describe(name);
    }
    let socket = match choice {
        DaemonChoice::Host(host) => match tls_nodes(host) {
            Some(nodes) => return json!({"name": DEFAULT_CONTEXT, "at": nodes}),
            None => host.strip_prefix("unix://").unwrap_or(host),
        },
        DaemonChoice::Context(_) | DaemonChoice::Current => DEFAULT_SOCKET,
    };
    json!({"name": DEFAULT_CONTEXT, "socket": socket})
}

/// The addresses of a context's daemon: `ssh://ops@node1`, followed by the socket's path unless it is the default one,
/// or `https://node1:7782`.
fn endpoint(description: &Json) -> String {
    let socket = description["socket"].as_str();
    let list = |key: &str| -> Vec<&str> {
        let nodes = &description[key];
        let nodes = nodes.as_array().map_or(std::slice::from_ref(nodes), Vec::as_slice);
        nodes.iter().filter_map(Json::as_str).collect()
    };
    let path = socket.filter(|socket| *socket != DEFAULT_SOCKET).unwrap_or_default();
    let addresses = list("ssh")
        .into_iter()
        .map(|node| format!("ssh://{}{path}", node.trim_start_matches("ssh://")))
        .chain(list("at").into_iter().map(tls_url));
    let addresses: Vec<String> = addresses.collect();
    if addresses.is_empty() {
        socket.map(|socket| format!("unix://{socket}")).unwrap_or_default()
    } else {
        addresses.join(", ")
    }
}

fn tls_url(node: &str) -> String {
    match node.parse::<NodeAddress>() {
        Ok(address) => format!("https://{address}"),
        Err(_) => node.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_is_shown_as_addresses() {
        for (description, expected) in [
            (json!({"socket": "/run/x"}), "unix:///run/x"),
            (json!({"ssh": ["a@b", "ssh://c:5"]}), "ssh://a@b, ssh://c:5"),
            (json!({"ssh": "b", "socket": "/run/x"}), "ssh://b/run/x"),
            (json!({"ssh": "b", "socket": DEFAULT_SOCKET}), "ssh://b"),
            (json!({"at": ["b", "[fd00::5]:1"]}), "https://b:7782, https://[fd00::5]:1"),
            (json!({"by": ["b"]}), ""),
        ] {
            assert_eq!(endpoint(&description), expected);
        }
    }
}

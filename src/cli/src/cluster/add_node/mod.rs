//! `fizz node add`: turns a machine into a member of the cluster, over SSH. Each step first checks whether it is needed,
//! so the command can be repeated after a failure.

mod machine;
mod software;

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use clap::Args;
use fizz_client::context::{
    choice::DaemonChoice,
    cluster::ContextCluster,
    file::{Context, DEFAULT_CONTEXT, DEFAULT_SOCKET, check_destination, check_name},
    shell::RemoteShell,
    store::ContextStore,
};
use fizz_wire::{CheckName, CheckState, Cluster, CreateToken, Examination, Node, NodeState};
use tokio::time::{Instant, sleep};

use super::doctor::problems_text;
use crate::{
    context::{absolute_path, parser_from},
    error::CliError,
    invocation::Invocation,
};
use machine::{Facts, InstallFile, Machine};

/// The lifetime of the join token.
const TOKEN_TTL_MS: u64 = 10 * 60_000;

/// How long the new member may take to reach the others through the mesh.
const MESH_TIMEOUT: Duration = Duration::from_secs(60);

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Where a daemon on this machine keeps its data by default.
const DATA_DIR: &str = "/var/lib/fizz";

/// `fizz node add`.
#[derive(Args, Debug)]
pub(crate) struct AddArgs {
    /// The machine, as you would pass it to `ssh`; the user must be root or may use `sudo`
    #[arg(value_name = "USER@HOST", value_parser = parser_from(check_destination))]
    destination: String,
    /// A .deb or .rpm package, or a Linux binary, to install [default: the cluster's binary]
    #[arg(long, value_name = "FILE", value_hint = clap::ValueHint::FilePath)]
    package: Option<PathBuf>,
    /// Create a new cluster and a context for it, even if another cluster is selected
    #[arg(long)]
    init: bool,
    /// The member to join through, as HOST or HOST:PORT [default: the connected node's address]
    #[arg(long, value_name = "ADDRESS", conflicts_with = "init")]
    join: Option<String>,
    /// SSH configuration file to use instead of your own [default: that of the context]
    #[arg(long, value_name = "FILE", value_hint = clap::ValueHint::FilePath)]
    ssh_config: Option<PathBuf>,
}

/// A step of the command.
#[derive(Clone, Copy, Debug)]
enum Step {
    Connect,
    Install,
    Check,
    Init,
    Join,
    CheckMesh,
}

impl Step {
    /// What the step does, and what is left if it fails.
    fn texts(self) -> (&'static str, &'static str) {
        match self {
            Self::Connect => ("Inspecting the machine", "Nothing was changed."),
            Self::Install => (
                "Installing Fizz and a container runtime",
                "Some packages may have been installed. The machine has not joined the cluster.",
            ),
            Self::Check => {
                ("Running `fizz doctor`", "Fizz runs on the machine, which is in no cluster.")
            }
            Self::Init => {
                ("Creating a cluster", "Fizz runs on the machine, but no context was created.")
            }
            Self::Join => (
                "Joining the cluster",
                "Fizz runs on the machine, and `fizz nodes` shows whether it has joined. The token is no longer valid.",
            ),
            Self::CheckMesh => (
                "Checking the mesh",
                "The machine is a member, and may get containers. To prevent that, run `fizz cordon`.",
            ),
        }
    }
}

/// `fizz node add`.
pub(crate) async fn add(invocation: &Invocation, args: AddArgs) -> Result<(), CliError> {
    let package = args.package.as_deref().map(software::from_file).transpose()?;
    let (cluster, context) = selected_cluster(invocation, args.init).await?;
    let ssh_config = args.ssh_config.clone().map(absolute_path).transpose()?;
    let ssh_config = ssh_config.or(context.and_then(|context| context.ssh_config));
    let adder = Adder { invocation, args: &args, cluster, ssh_config };
    let shell = RemoteShell::open(&args.destination, adder.ssh_config.clone());
    let machine = Machine(adder.step(Step::Connect, shell).await?);
    let result = tokio::select! {
        result = adder.run(&machine, package) => result,
        _ = tokio::signal::ctrl_c() => Err(CliError::Interrupted),
    };
    machine.0.close().await;
    result
}

/// The cluster to join, and its context. There is no cluster only if the user has never selected or run a daemon: one
/// that does not answer is an error.
async fn selected_cluster(
    invocation: &Invocation,
    is_new: bool,
) -> Result<(Option<Cluster>, Option<Context>), CliError> {
    let choice = invocation.globals.daemon_choice()?;
    let contexts = ContextStore::for_user().read()?;
    let name = choice.context_name(contexts.current());
    let has_local_daemon =
        [DEFAULT_SOCKET, DATA_DIR].into_iter().any(|path| Path::new(path).exists());
    let is_default = name == DEFAULT_CONTEXT && !matches!(choice, DaemonChoice::Host(_));
    if is_new || (is_default && !has_local_daemon) {
        return Ok((None, None));
    }
    let hint = "to create a new cluster on the machine, add `--init`";
    let cluster = invocation.client.cluster().await;
    let cluster = cluster.map_err(|error| CliError::Failed(format!("{error}\n  hint: {hint}")))?;
    if cluster.id.is_none() {
        return Err(CliError::Failed(format!(
            "the selected node, `{}`, is in no cluster\n  hint: to make it the first member, run `fizz init`; {hint}",
            cluster.node
        )));
    }
    Ok((Some(cluster), contexts.find(name).ok()))
}

struct Adder<'a> {
    invocation: &'a Invocation,
    args: &'a AddArgs,
    /// The cluster to join. Without one, the machine creates it.
    cluster: Option<Cluster>,
    ssh_config: Option<String>,
}

impl Adder<'_> {
    async fn run(
        &self,
        machine: &Machine,
        package: Option<Vec<InstallFile>>,
    ) -> Result<(), CliError> {
        let prepared = self.prepare(machine, package).await;
        let (facts, files) = prepared.map_err(|error| self.failure(Step::Connect, &error))?;
        if !facts.is_complete() {
            self.step(Step::Install, machine.install(&facts, files)).await?;
            if !facts.is_root() && !facts.has_daemon() {
                self.invocation.output.note("Added your user on the machine to the group `fizz`");
            }
        }
        let own =
            self.own_cluster(machine).await.map_err(|error| self.failure(Step::Install, &error))?;
        if own.id.is_none() {
            self.step(Step::Check, self.check(machine)).await?;
        }
        let outcome = match &self.cluster {
            None => self.step(Step::Init, self.init(machine, &own)).await?,
            Some(cluster) => {
                if own.id.is_none() {
                    self.step(Step::Join, self.join(machine, cluster)).await?;
                }
                format!("Node `{}` is a member of cluster `{}`.", own.node, cluster.name)
            }
        };
        self.step(Step::CheckMesh, self.check_mesh(machine)).await?;
        self.invocation.output.note(&outcome);
        if self.cluster.is_some() {
            self.add_to_context(&own.node)?;
        }
        Ok(())
    }

    /// Adds the machine to the context in use, so that commands work while its other nodes are down.
    fn add_to_context(&self, node: &str) -> Result<(), CliError> {
        let store = ContextStore::for_user();
        let contexts = store.read()?;
        let choice = self.invocation.globals.daemon_choice()?;
        let name = choice.context_name(contexts.current());
        let Ok(context) = contexts.find(name) else { return Ok(()) };
        let destination = &self.args.destination;
        let (option, nodes) = context.nodes();
        if nodes.is_empty() || nodes.contains(destination) {
            return Ok(());
        }
        let is_reached_alike = context.tls_nodes.is_empty()
            && context.ssh_config == self.ssh_config
            && context.socket() == DEFAULT_SOCKET;
        if !is_reached_alike {
            self.invocation.output.note(&format!(
                "Context `{name}` connects to its nodes in another way, so `{node}` was not added to it. To add it, run \
                 `fizz context update {name} {option} {},HOST`.",
                nodes.join(",")
            ));
            return Ok(());
        }
        store.update(|contexts| {
            let mut context = contexts.find(name)?;
            context.ssh_nodes.push(destination.clone());
            contexts.replace(name, &context)
        })?;
        self.invocation.output.note(&format!("Added {destination} to context `{name}`."));
        Ok(())
    }

    async fn step<T>(
        &self,
        step: Step,
        work: impl Future<Output = Result<T, CliError>>,
    ) -> Result<T, CliError> {
        self.invocation.output.note(&format!("{}: {}", self.args.destination, step.texts().0));
        work.await.map_err(|error| self.failure(step, &error))
    }

    fn failure(&self, step: Step, error: &CliError) -> CliError {
        if matches!(error, CliError::Interrupted) {
            return CliError::Interrupted;
        }
        let (action, left) = step.texts();
        CliError::Failed(format!(
            "the step \"{action}\" failed on {}: {error}\n{left} After you fix the cause, run the same command again.",
            self.args.destination
        ))
    }

    /// Inspects the machine, and gets the files that it needs. This changes nothing.
    async fn prepare(
        &self,
        machine: &Machine,
        package: Option<Vec<InstallFile>>,
    ) -> Result<(Facts, Vec<InstallFile>), CliError> {
        let facts = machine.inspect().await?;
        if facts.has_daemon() {
            self.own_cluster(machine).await?;
        }
        if let Some(obstacle) = facts.obstacle()
            && !facts.is_complete()
        {
            return Err(CliError::Failed(obstacle.to_owned()));
        }
        let invocation = self.invocation;
        let architecture = facts.architecture();
        let files = match (facts.version(), package, &self.cluster) {
            (Some(version), ..) => {
                invocation
                    .output
                    .note(&format!("Fizz {version} is already installed, and is not replaced"));
                vec![]
            }
            (None, Some(package), _) => package,
            (None, None, Some(_)) => {
                software::from_cluster(&invocation.client, architecture).await?
            }
            (None, None, None) => software::from_this_binary(invocation.edition, architecture)?,
        };
        Ok((facts, files))
    }

    /// The cluster as the machine sees it. It is an error if that is another cluster than the selected one.
    async fn own_cluster(&self, machine: &Machine) -> Result<Cluster, CliError> {
        let own = machine.cluster().await?;
        match &self.cluster {
            Some(cluster) if own.id.is_some() && own.id != cluster.id => Err(CliError::Failed(
                "it is a member of another cluster; to move it, run `fizz leave` on it first"
                    .to_owned(),
            )),
            Some(_) | None => Ok(own),
        }
    }

    async fn check(&self, machine: &Machine) -> Result<(), CliError> {
        let examinations: Vec<Examination> = machine.fizz_json("doctor").await?;
        let mut checks = examinations.iter().flat_map(|examination| &examination.checks);
        let has_failed = checks.any(|check| check.state == CheckState::Failed);
        let problems: Vec<String> = examinations.iter().filter_map(problems_text).collect();
        if has_failed {
            return Err(CliError::Failed(format!(
                "the machine has a problem\n{}",
                problems.join("\n")
            )));
        }
        for text in &problems {
            self.invocation.output.note(text);
        }
        Ok(())
    }

    /// Creates a cluster, unless the machine is in one, and selects a context for it. Returns the message for the user.
    async fn init(&self, machine: &Machine, own: &Cluster) -> Result<String, CliError> {
        if own.id.is_none() {
            machine.fizz("init", b"").await?;
        }
        let ssh_nodes = vec![self.args.destination.clone()];
        let context =
            Context { ssh_nodes, ssh_config: self.ssh_config.clone(), ..Context::default() };
        let base = if check_name(&own.node).is_ok() { &own.node } else { "fizz" };
        let cluster = ContextCluster::of_node(machine.cluster().await?.id.as_deref());
        let store = ContextStore::for_user();
        let name = store.update(|contexts| {
            // The context of an earlier run may have more nodes by now.
            let existing = contexts.names().find(|name| {
                let Ok(other) = contexts.find(name) else { return false };
                match store.cluster(name) {
                    Ok(ContextCluster::Unknown | ContextCluster::Standalone) => other == context,
                    Ok(known) => {
                        known == cluster && other.ssh_nodes.contains(&self.args.destination)
                    }
                    Err(_) => false,
                }
            });
            let name = match existing.map(str::to_owned) {
                Some(name) => name,
                None => {
                    let numbered = (2..).map(|number| format!("{base}-{number}"));
                    let mut names = [base.to_owned()].into_iter().chain(numbered);
                    let name = names.find(|name| contexts.find(name).is_err()).unwrap_or_default();
                    contexts.add(&name, &context)?;
                    name
                }
            };
            contexts.set_current(&name).map(|()| name)
        })?;
        store.set_cluster(&name, &cluster)?;
        Ok(format!(
            "Node `{}` is a member of cluster `{}`, and `{name}` is now your current context.\nDeploy with `fizz up`, \
             or add another machine with `fizz node add USER@HOST`.",
            own.node, own.name
        ))
    }

    async fn join(&self, machine: &Machine, cluster: &Cluster) -> Result<(), CliError> {
        let client = &self.invocation.client;
        let member = client.node(&cluster.node).await?;
        let address = self
            .args
            .join
            .as_ref()
            .or(member.address.as_ref())
            .filter(|text| is_plain_address(text));
        let address = address.ok_or_else(|| {
            CliError::Failed("specify the address of a member with `--join HOST[:PORT]`".to_owned())
        })?;
        let request = CreateToken { ttl_ms: TOKEN_TTL_MS, uses: 1 };
        let created = client.create_join_token(&request).await?;
        // On a command line, the machine's other users could read the token.
        let joined =
            machine.fizz(&format!("join -- '{address}' -"), created.token.as_bytes()).await;
        if joined.is_err() {
            // If this fails too, the token expires.
            drop(client.revoke_join_token(&created.id).await);
        }
        joined.map(drop)
    }

    /// Waits until the machine reaches all live members, also through the mesh.
    async fn check_mesh(&self, machine: &Machine) -> Result<(), CliError> {
        let deadline = Instant::now() + MESH_TIMEOUT;
        loop {
            match mesh_problem(machine).await? {
                None => return Ok(()),
                Some(problem) if Instant::now() >= deadline => {
                    return Err(CliError::Failed(problem));
                }
                Some(_) => sleep(POLL_INTERVAL).await,
            }
        }
    }
}

fn is_plain_address(text: &str) -> bool {
    text.chars().all(|character| character.is_ascii_alphanumeric() || ".:[]_-".contains(character))
}

/// What does not work yet between the machine and the other members.
async fn mesh_problem(machine: &Machine) -> Result<Option<String>, CliError> {
    let nodes: Vec<Node> = machine.fizz_json("nodes").await?;
    if let Some(node) = nodes.iter().find(|node| node.state == NodeState::Joining) {
        return Ok(Some(format!("node `{}` is still joining", node.name)));
    }
    let examinations: Vec<Examination> = machine.fizz_json("doctor").await?;
    let mesh_checks =
        [CheckName::Udp, CheckName::Mtu, CheckName::Range, CheckName::Forwarding, CheckName::Dns];
    let problems = examinations
        .iter()
        .find(|examination| {
            let mut checks =
                examination.checks.iter().filter(|check| mesh_checks.contains(&check.check));
            checks.any(|check| check.state == CheckState::Failed)
        })
        .and_then(problems_text);
    Ok(problems.map(|text| format!("its network does not work\n{text}")))
}

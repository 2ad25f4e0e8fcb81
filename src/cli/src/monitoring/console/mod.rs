//! `fizz console`: serves the web console on loopback, publishes it, and approves the logins of browsers.

mod mappings;
mod provider;
mod role;

use std::{
    io::{self, IsTerminal},
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
};

use clap::{Args, Subcommand};
use fizz_client::Client;
use fizz_console::{Api, ApiRequest, ApiResponse, Links, Site};
use fizz_model::{LoginCode, Millis};
use fizz_wire::{ApproveLogin, Console, Grant, PublishConsole};
use futures_util::future::BoxFuture;
use http_body_util::BodyExt;
use tokio::{net::TcpListener, sync::mpsc};

use crate::{
    cluster::tokens::parse_lifetime,
    error::CliError,
    invocation::Invocation,
    output::format::{now, relative_time},
    security::rights::RightsOption,
    signals::ShutdownSignals,
};
use role::Role;

/// `fizz console`.
#[derive(Args, Debug)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct ConsoleArgs {
    /// Local port to listen on [default: a free one]
    #[arg(long)]
    port: Option<u16>,
    #[command(subcommand)]
    command: Option<ConsoleCommand>,
}

#[derive(Debug, Subcommand)]
enum ConsoleCommand {
    /// Serve the console from all nodes, with HTTPS
    Publish {
        /// Host name that resolves to the nodes, such as console.example.com
        #[arg(value_name = "HOST")]
        name: String,
        /// Most powerful role that the console accepts
        #[arg(long, value_name = "ROLE", default_value = "read")]
        max_role: Role,
    },
    /// Stop serving the published console, and end all logins
    Unpublish,
    /// Approve a browser's login to the published console
    Login(LoginArgs),
    /// Manage the OpenID Connect provider with which people sign in
    #[command(subcommand)]
    Provider(provider::ProviderCommand),
    /// Manage the addresses and groups that may sign in with the provider
    #[command(subcommand)]
    Mapping(mappings::MappingCommand),
}

#[derive(Args, Debug)]
struct LoginArgs {
    /// Code that your own browser shows; a code from someone else gives that person access
    code: LoginCode,
    /// Role of the login
    #[arg(long, value_name = "ROLE", default_value = "read")]
    role: Role,
    /// Limit the login to this project, or to a prefix like `shop-*` (repeatable)
    #[arg(long = "project", value_name = "PROJECT")]
    projects: Vec<String>,
    #[command(flatten)]
    rights: RightsOption,
    /// How long the login is valid; at most 30d
    #[arg(long, value_name = "SPAN", default_value = "12h", value_parser = parse_lifetime)]
    ttl: Millis,
}

/// `fizz console`.
pub(crate) async fn console(invocation: &Invocation, args: ConsoleArgs) -> Result<(), CliError> {
    match args.command {
        None => serve(invocation, args.port.unwrap_or(0)).await,
        Some(ConsoleCommand::Publish { name, max_role }) => {
            publish(invocation, &PublishConsole { host: name, max_role: max_role.into() }).await
        }
        Some(ConsoleCommand::Unpublish) => {
            invocation.client.unpublish_console().await?;
            invocation.output.line("The console is no longer published, and all logins have ended.")
        }
        Some(ConsoleCommand::Login(args)) => approve(invocation, args).await,
        Some(ConsoleCommand::Provider(command)) => provider::run(invocation, command).await,
        Some(ConsoleCommand::Mapping(command)) => mappings::run(invocation, command).await,
    }
}

/// The daemon of the command, with its credentials and its other nodes.
struct ContextApi<'a>(&'a Client);

impl Api for ContextApi<'_> {
    fn send(&self, request: ApiRequest, _: IpAddr) -> BoxFuture<'_, Result<ApiResponse, String>> {
        let request = request.map(|body| body.map_err(|never| match never {}).boxed_unsync());
        Box::pin(async { self.0.relay(request).await.map_err(|error| error.to_string()) })
    }
}

/// Runs until a signal ends it.
async fn serve(invocation: &Invocation, port: u16) -> Result<(), CliError> {
    if !fizz_console::is_built() {
        return Err(CliError::Failed(
            "this binary of Fizz was built without the console\n  hint: install a package of Fizz, or install npm and build \
             again with FIZZ_REQUIRE_CONSOLE=1"
                .to_owned(),
        ));
    }
    let access = invocation.client.access().await?;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await.map_err(|error| {
        CliError::Failed(format!(
            "can't listen on port {port}: {error}\n  hint: omit --port to use a free one"
        ))
    })?;
    let address = listener.local_addr().map_err(CliError::io("can't listen"))?;
    let links = Arc::new(Links::new().map_err(CliError::io("can't create a link"))?);
    let mut signals = ShutdownSignals::new()?;
    let mut requests = link_requests();
    let print_links = async {
        loop {
            let code = links.new_code().map_err(CliError::io("can't create a link"))?;
            invocation.output.line(&format!("http://{address}/#{code}"))?;
            let enter =
                if io::stdin().is_terminal() { "Press Enter for a new link, or" } else { "Press" };
            invocation.output.note(&format!(
                "Open this link within a minute. It works once, and gives the browser your role `{}`.\n{enter} Ctrl-C to stop.",
                access.role
            ));
            if requests.recv().await.is_none() {
                return std::future::pending().await;
            }
        }
    };
    let site = Site::Loopback(links.clone());
    let api = ContextApi(&invocation.client);
    tokio::select! {
        never = fizz_console::serve(&listener, &site, &api) => match never {},
        failure = print_links => failure,
        status = signals.next() => Err(CliError::Exit(status)),
    }
}

/// One item for each line of standard input. A thread reads it, as a read by tokio would delay the exit.
fn link_requests() -> mpsc::Receiver<()> {
    let (sender, receiver) = mpsc::channel(1);
    std::thread::spawn(move || {
        // In a background job, a read from the terminal then fails instead of stopping the process.
        #[cfg(unix)]
        nix::sys::signal::SigSet::from(nix::sys::signal::SIGTTIN).thread_block().ok()?;
        for _line in io::stdin().lines().map_while(Result::ok) {
            sender.blocking_send(()).ok()?;
        }
        Some(())
    });
    receiver
}

async fn publish(invocation: &Invocation, request: &PublishConsole) -> Result<(), CliError> {
    let client = &invocation.client;
    let output = &invocation.output;
    let Console { host, max_role } = client.publish_console(request).await?;
    output
        .line(&format!("Published the console at https://{host} for roles up to `{max_role}`."))?;
    let certificates = client.certificates().await?;
    if let Some(advice) =
        certificates.iter().find(|it| it.name == host).and_then(|it| it.advice.as_ref())
    {
        output.warn(&format!("{host} has no valid certificate: {advice}"));
    }
    Ok(())
}

async fn approve(invocation: &Invocation, args: LoginArgs) -> Result<(), CliError> {
    let LoginArgs { code, role, projects, rights, ttl } = args;
    let request = ApproveLogin {
        code: code.to_string(),
        role: role.into(),
        projects,
        ttl_ms: ttl.0,
        allow: rights.list(),
    };
    let Grant { name, role, projects, expires_ms, .. } =
        invocation.client.approve_login(&request).await?;
    let projects = if projects == ["*"] { "all projects".to_owned() } else { projects.join(", ") };
    let expires = relative_time(now(), expires_ms);
    invocation.output.line(&format!(
        "Approved {name} with the role `{role}` for {projects}. It expires {expires}."
    ))?;
    invocation.output.note(&format!(
        "If someone else gave you this code, that person now has access. To end it, an administrator runs `fizz access revoke {name}`."
    ));
    Ok(())
}

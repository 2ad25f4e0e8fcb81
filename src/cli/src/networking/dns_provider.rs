//! `fizz dns provider`: the services at which Fizz keeps the DNS records of routes.

use std::{net::IpAddr, path::PathBuf, time::Duration};

use clap::{Args, Subcommand, builder::PossibleValuesParser};
use fizz_model::DnsProviderKind;
use fizz_wire::{
    AdoptDnsRecords, DnsProvider, DnsSettings, DnsTargets, DnsZoneState, SetDnsProvider,
};
use tokio::time::{Instant, sleep};

use crate::{
    error::CliError,
    invocation::Invocation,
    output::{Listing, table::columns},
    security::secrets::read_value,
};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// How long a command waits for a zone to be updated. A provider may take many seconds for each change.
const UPDATE_TIMEOUT: Duration = Duration::from_secs(5 * 60);

/// `fizz dns provider`.
#[derive(Debug, Subcommand)]
pub(crate) enum ProviderCommand {
    /// Let Fizz manage the records of routes in a zone, or replace its settings
    Add(AddArgs),
    /// List zones and their records
    #[command(visible_alias = "list")]
    Ls(Listing),
    /// Take over existing records that Fizz did not create
    Adopt {
        /// Name of the zone
        zone: String,
        /// Hosts whose records to take over [default: all with a conflict]
        #[arg(value_name = "HOST")]
        hosts: Vec<String>,
    },
    /// Stop managing zones; their records stay as they are
    #[command(visible_alias = "remove")]
    Rm {
        /// Names of the zones
        #[arg(required = true, value_name = "ZONE")]
        zones: Vec<String>,
    },
}

/// `fizz dns provider add`.
#[derive(Args, Debug)]
pub(crate) struct AddArgs {
    /// Name of the zone, such as example.com
    zone: String,
    /// File with the token or key [default: standard input]
    file: Option<PathBuf>,
    /// Service that hosts the zone
    #[arg(long = "type", value_name = "TYPE", value_parser = PossibleValuesParser::new(DnsProviderKind::ALL.map(DnsProviderKind::as_str)))]
    kind: String,
    /// Primary name server for rfc2136, as `HOST[:PORT]`; for other types, a URL that replaces their API's
    #[arg(long, value_name = "SERVER", required_if_eq("kind", "rfc2136"))]
    server: Option<String>,
    /// Publish these addresses instead of the nodes' public ones, separated by commas
    #[arg(long = "address", value_name = "ADDRESS", value_delimiter = ',', group = "targets")]
    addresses: Vec<IpAddr>,
    /// Publish the addresses at which the nodes reach each other, even if they are private
    #[arg(long, group = "targets")]
    private: bool,
    /// Create no records, and use the provider only for certificates
    #[arg(long, group = "targets")]
    no_records: bool,
    /// Leave the records of these hosts alone, separated by commas
    #[arg(long, value_name = "HOST", value_delimiter = ',')]
    exclude: Vec<String>,
}

/// `fizz dns provider`.
pub(crate) async fn run(invocation: &Invocation, command: ProviderCommand) -> Result<(), CliError> {
    let Invocation { client, output, .. } = invocation;
    match command {
        ProviderCommand::Add(args) => add(invocation, args).await,
        ProviderCommand::Ls(listing) => {
            let zones = client.dns_providers().await?;
            output.listing(listing.format, &zones, || table(&zones))
        }
        ProviderCommand::Adopt { zone, hosts } => {
            let provider = client.adopt_dns_records(&zone, &AdoptDnsRecords { hosts }).await?;
            report_update(invocation, provider).await
        }
        ProviderCommand::Rm { zones } => {
            for zone in zones {
                client.remove_dns_provider(&zone).await?;
                output.line(&zone)?;
            }
            output.note("The records stay as they are, and no longer follow the nodes.");
            Ok(())
        }
    }
}

async fn add(invocation: &Invocation, args: AddArgs) -> Result<(), CliError> {
    // The name of a file that does not exist may be the token itself, and must not be repeated.
    if args.file.as_ref().is_some_and(|file| file.as_os_str() != "-" && !file.exists()) {
        let message = "the file with the credentials does not exist; they are a secret, so give them in a file or on \
                       standard input, and not as an argument";
        return Err(CliError::Usage(message.to_owned()));
    }
    let credentials = read_value(invocation, "Token or key: ", args.file.as_deref()).await?;
    let targets = if !args.addresses.is_empty() {
        DnsTargets::Fixed
    } else if args.no_records {
        DnsTargets::None
    } else if args.private {
        DnsTargets::Private
    } else {
        DnsTargets::Public
    };
    let addresses = args.addresses.iter().map(ToString::to_string).collect();
    let settings = DnsSettings {
        kind: args.kind,
        server: args.server,
        targets,
        addresses,
        exclude: args.exclude,
    };
    let request = SetDnsProvider { settings, credentials };
    let provider = invocation.client.set_dns_provider(&args.zone, &request).await?;
    report_update(invocation, provider).await
}

/// Waits until a zone is no longer being updated, and fails unless its records are as they should be.
async fn wait_until_updated(
    invocation: &Invocation,
    mut zone: DnsProvider,
) -> Result<DnsProvider, CliError> {
    let deadline = Instant::now() + UPDATE_TIMEOUT;
    while zone.state == DnsZoneState::Updating && Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
        let zones = invocation.client.dns_providers().await?;
        let now = zones.into_iter().find(|it| it.zone == zone.zone);
        zone = now.ok_or_else(|| {
            CliError::Failed(format!("the provider of {} was removed", zone.zone))
        })?;
    }
    if [DnsZoneState::Current, DnsZoneState::NoRecords].contains(&zone.state) {
        return Ok(zone);
    }
    Err(CliError::Failed(format!(
        "the DNS records of {} are not up to date: {}\n  hint: Fizz keeps trying; follow it with `fizz dns provider ls`",
        zone.zone, zone.summary
    )))
}

async fn report_update(invocation: &Invocation, zone: DnsProvider) -> Result<(), CliError> {
    let DnsProvider { zone, state, hosts, addresses, .. } =
        wait_until_updated(invocation, zone).await?;
    let output = &invocation.output;
    output.note(&if state == DnsZoneState::NoRecords {
        format!("Certificates for hosts in {zone} are ordered through its provider.")
    } else {
        format!("The hosts of routes in {zone} resolve to {}.", addresses.join(", "))
    });
    for (name, conflict) in
        hosts.iter().filter_map(|host| Some((&host.name, host.conflict.as_ref()?)))
    {
        output.warn(&format!(
            "{name} is left alone, because {conflict}; `fizz status` shows what to do"
        ));
    }
    Ok(())
}

/// Waits until the records of all zones have followed the drain of a node.
pub(crate) async fn wait_for_records(invocation: &Invocation, node: &str) -> Result<(), CliError> {
    let zones = match invocation.client.dns_providers().await {
        // An older node has no providers.
        Err(error) if error.is_not_found() => vec![],
        zones => zones?,
    };
    let names_node = |zone: &DnsProvider| zone.nodes.iter().any(|it| it == node);
    for zone in zones.into_iter().filter(|it| !it.hosts.is_empty() && !it.nodes.is_empty()) {
        let zone =
            if names_node(&zone) { wait_until_updated(invocation, zone).await? } else { zone };
        if names_node(&zone) {
            invocation.output.warn(&format!("the DNS records of {} name no other node", zone.zone))
        } else {
            invocation.output.note(&format!(
                "The DNS records of {} do not name `{node}`. Resolvers may keep old ones for {} seconds.",
                zone.zone, zone.ttl_seconds
            ))
        }
    }
    Ok(())
}

fn table(zones: &[DnsProvider]) -> String {
    let rows = zones.iter().flat_map(|zone| {
        let hosts = zone.hosts.iter().map(|host| match &host.conflict {
            Some(conflict) => {
                row(zone, &host.name, "-".to_owned(), &format!("left alone: {conflict}"))
            }
            None => row(zone, &host.name, zone.addresses.join(","), &zone.summary),
        });
        let empty = zone.hosts.is_empty().then(|| row(zone, "-", "-".to_owned(), &zone.summary));
        hosts.chain(empty).collect::<Vec<_>>()
    });
    columns(["ZONE", "TYPE", "HOST", "ADDRESSES", "STATUS"], rows)
}

fn row(zone: &DnsProvider, host: &str, addresses: String, status: &str) -> [String; 5] {
    [zone.zone.clone(), zone.settings.kind.clone(), host.to_owned(), addresses, status.to_owned()]
}

//! `fizz dns query`: resolves a name as a container or a node does. That DNS client is the `asker`.

use clap::{Args, Subcommand};
use fizz_wire::{NameAnswer, NameOutcome};

use super::dns_provider::{self, ProviderCommand};
use crate::{
    containers,
    error::CliError,
    invocation::Invocation,
    output::{ListFormat, Listing},
};

/// `fizz dns`.
#[derive(Debug, Subcommand)]
pub(crate) enum DnsCommand {
    /// Show what a name resolves to for a container or a node
    Query(QueryArgs),
    /// Manage the public DNS records of routes
    #[command(subcommand)]
    Provider(ProviderCommand),
}

/// `fizz dns query`.
#[derive(Args, Debug)]
pub(crate) struct QueryArgs {
    /// Name to resolve, or an address for a reverse lookup
    pub(crate) name: String,
    /// Record type: A, AAAA, SRV, PTR or ANY [default: A]
    #[arg(value_name = "TYPE")]
    pub(crate) kind: Option<String>,
    /// Query as a container of this service; by default the node queries, and resolves only full names
    #[arg(long, value_name = "SERVICE")]
    pub(crate) from: Option<String>,
    /// Index of the container to query as, if the service has multiple replicas
    #[arg(long, requires = "from")]
    pub(crate) index: Option<u32>,
    #[command(flatten)]
    pub(crate) listing: Listing,
}

/// `fizz dns`.
pub(crate) async fn dns(invocation: &Invocation, command: DnsCommand) -> Result<(), CliError> {
    match command {
        DnsCommand::Query(args) => query(invocation, &args).await,
        DnsCommand::Provider(command) => dns_provider::run(invocation, command).await,
    }
}

async fn query(invocation: &Invocation, args: &QueryArgs) -> Result<(), CliError> {
    let mut asker = None;
    if let Some(service) = &args.from {
        let project = invocation.project_name()?;
        let container =
            containers::running_container(&invocation.client, &project, service, args.index)
                .await?;
        asker = Some(container.id);
    }
    let answer =
        invocation.client.resolve_name(&args.name, args.kind.as_deref(), asker.as_deref()).await?;
    match args.listing.format {
        ListFormat::Json => invocation.output.json(&answer)?,
        ListFormat::Table => {
            for name in &answer.records {
                invocation.output.line(&format!(
                    "{}. {} IN {} {}",
                    name.name, name.ttl_seconds, name.kind, name.data
                ))?;
            }
        }
    }
    match explain_outcome(&answer) {
        None => Ok(()),
        Some(NoRecords::Expected(reason)) => {
            invocation.output.note(&reason);
            Ok(())
        }
        Some(NoRecords::Failure(reason)) => Err(CliError::Failed(reason)),
    }
}

/// Why an answer has no records.
#[derive(Debug, PartialEq, Eq)]
enum NoRecords {
    /// The cluster does not answer for this name.
    Expected(String),
    /// The query has failed.
    Failure(String),
}

/// The reason why an answer has no records. `None` if it has records.
fn explain_outcome(answer: &NameAnswer) -> Option<NoRecords> {
    let NameAnswer { name, kind, asker, .. } = answer;
    let text = match answer.outcome {
        NameOutcome::Found => return None,
        NameOutcome::NoData => {
            format!(
                "{name} exists but has no {kind} record: no replica is ready, or it has only other record types"
            )
        }
        NameOutcome::NoName => format!(
            "{name} does not exist for {asker}\n  hint: short names resolve only within the client's project and \
             networks; `fizz dns query SERVICE.PROJECT.fizz.internal` queries as the node, which sees all services"
        ),
        NameOutcome::Forwarded => {
            let resolvers = match answer.resolvers.as_slice() {
                [] => "the host's resolvers".to_owned(),
                addresses => addresses.join(", "),
            };
            return Some(NoRecords::Expected(format!(
                "{name} is not a cluster name: forwarded to {resolvers} for {asker}"
            )));
        }
        // `UnknownClient`: the client has no address yet in the mesh.
        NameOutcome::UnknownClient | NameOutcome::Other(_) => {
            format!("{asker} has no mesh address yet, so its queries must be retried")
        }
    };
    Some(NoRecords::Failure(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(outcome: &str, resolvers: &[&str]) -> NameAnswer {
        NameAnswer {
            name: "db".into(),
            kind: "A".into(),
            asker: "shop-web-1".into(),
            outcome: outcome.into(),
            records: vec![],
            resolvers: resolvers.iter().map(|&resolver| resolver.to_owned()).collect(),
        }
    }

    #[test]
    fn an_answer_without_records_is_explained() {
        assert_eq!(explain_outcome(&answer("found", &[])), None);
        let failure = |outcome| match explain_outcome(&answer(outcome, &[])) {
            Some(NoRecords::Failure(reason)) => reason,
            other => panic!("{outcome}: {other:?}"),
        };
        let reason = failure("no-name");
        assert!(reason.starts_with("db does not exist for shop-web-1"), "{reason}");
        let forwarded = explain_outcome(&answer("forwarded", &["10.0.0.1", "10.0.0.2"]));
        let Some(NoRecords::Expected(reason)) = forwarded else { panic!("{forwarded:?}") };
        assert!(reason.contains("forwarded to 10.0.0.1, 10.0.0.2 for shop-web-1"), "{reason}");
        assert!(failure("no-data").contains("has no A record"));
        assert!(failure("stranger").contains("no mesh address"));
    }
}

//! `fizz explain`: explains the placement of a service's replicas, and why its earlier containers ended.
//!
//! Each node has a *verdict*, whose `objections` are the reasons why it cannot run one more replica.

use clap::Args;
use fizz_compose::init;
use fizz_model::{Millis, TimeZone, WallTime};
use fizz_wire::{Cron, Explanation, ReplicaPlace, SubjectState};
use serde_json::json;

use super::deployments;
use crate::{
    error::CliError,
    invocation::Invocation,
    monitoring::{
        exits::exits_text,
        period::{lacks_history, parse_period, warn_once},
    },
    networking::ingress,
    output::{ListFormat, Listing, format, table::columns},
};

/// `fizz explain`.
#[derive(Args, Debug)]
pub(crate) struct ExplainArgs {
    /// Service name
    pub(crate) service: String,
    /// Number of ended containers to show; at most 100
    #[arg(long, value_name = "COUNT", default_value = "3", value_parser = clap::value_parser!(u8).range(..=100))]
    pub(crate) last: u8,
    /// Show containers that ended since a timestamp (2026-01-02T13:23:37Z) or a relative time (12h)
    #[arg(long, value_name = "TIME")]
    pub(crate) since: Option<String>,
    /// Show containers that ended before a timestamp or a relative time
    #[arg(long, value_name = "TIME")]
    pub(crate) until: Option<String>,
    #[command(flatten)]
    pub(crate) listing: Listing,
}

/// `fizz explain`.
pub(crate) async fn explain(invocation: &Invocation, args: ExplainArgs) -> Result<(), CliError> {
    let project = invocation.project_name()?;
    let output = &invocation.output;
    let count = usize::from(args.last);
    let period = parse_period(args.since.as_deref(), args.until.as_deref())?;
    let explanation = invocation.client.explain_service(&project, &args.service).await;
    if explanation.as_ref().is_err_and(|error| !error.is_not_found()) {
        return explanation.map(drop);
    }
    let response = invocation.client.container_exits(&project, &args.service, period).await;
    let (exits, warnings) = match response {
        Err(error) if lacks_history(&error) => (vec![], vec![]),
        response => response?,
    };
    warn_once(&invocation.output, warnings, &mut vec![]);
    let explanation = match explanation {
        Err(error) if exits.is_empty() => {
            deployments::get_with_services(&invocation.client, &project, &[args.service]).await?;
            return Err(error);
        }
        result => result.ok(),
    };
    if args.listing.format == ListFormat::Json {
        let mut document = explanation
            .map_or_else(|| json!({"project": project, "service": args.service}), |it| json!(it));
        document["exits"] = json!(exits[..exits.len().min(count)]);
        return output.json(&document);
    }
    let now = format::now();
    let service = format!("{project}/{}", args.service);
    output.line(&explanation.map_or_else(
        || format!("{service} is no longer deployed."),
        |it| explanation_text(&it, now),
    ))?;
    // A daemon before 0.3 has no status, and the rest is useful without it.
    let status = invocation.client.status().await.unwrap_or_default();
    for alert in status.problems.iter().filter(|alert| alert.subject == service) {
        output.line(&format!(
            "\n{}: {}",
            alert.title,
            alert.cause.replace(char::is_control, " ")
        ))?;
    }
    for change in status.subjects_in(SubjectState::Changing).filter(|it| it.name == service) {
        output.line(&format!("\n{service}: {}", change.summary.replace(char::is_control, " ")))?;
    }
    if !exits.is_empty() && count > 0 {
        output.line(&format!("\n{}", exits_text(&exits, count, now)))?;
    }
    let conflicts = ingress::service_port_conflicts(invocation, &service).await;
    for warning in &conflicts {
        output.warn(warning);
    }
    Ok(())
}

fn explanation_text(explanation: &Explanation, now: WallTime) -> String {
    let replicas = explanation.replicas.iter().map(|placement| {
        let name = format!("{}-{}", explanation.service, placement.slot);
        [name, placement.node_name.clone().unwrap_or_else(|| "-".into()), replica_reason(placement)]
    });
    let nodes = explanation.nodes.iter().map(|verdict| {
        let is_eligible = if verdict.objections.is_empty() { "yes" } else { "no" };
        [verdict.name.clone(), is_eligible.to_owned(), verdict.objections.join("; ")]
    });
    let mut sections = Vec::new();
    sections.extend(explanation.cron.as_ref().map(|cron| schedule_table(cron, now)));
    if !explanation.replicas.is_empty() {
        sections.push(columns(["REPLICA", "NODE", "WHY"], replicas));
    }
    sections.push(columns(["NODE", "ONE MORE", "WHY NOT"], nodes));
    sections.extend(
        explanation
            .waits_for_data
            .as_ref()
            .map(|reason| format!("The service is waiting for its data: {reason}.")),
    );
    let colocated: Vec<&str> = explanation
        .with
        .iter()
        .filter(|name| init::service_of(name) != Some(explanation.service.as_str()))
        .map(String::as_str)
        .collect();
    if !colocated.is_empty() {
        sections.push(format!("It always runs on the same node as {}.", colocated.join(", ")));
    }
    if !explanation.nature.is_empty() {
        sections.push(explanation.nature.join("\n"));
    }
    sections.join("\n\n")
}

/// The schedule of a service, with its last and its next run.
fn schedule_table(cron: &Cron, now: WallTime) -> String {
    let last = cron.last_ms.map_or_else(|| "-".to_owned(), |last_ms| format::ago(now, last_ms));
    let zone = cron.zone.parse().unwrap_or_else(|_| TimeZone::utc());
    let next = cron.next_ms.map_or_else(
        || "suspended".to_owned(),
        |next_ms| {
            let duration = format::human_duration(Millis(next_ms.saturating_sub(now.0)));
            format!("{} {zone}, in {duration}", zone.local_time(WallTime(next_ms)))
        },
    );
    columns(["SCHEDULE", "LAST RUN", "NEXT RUN"], [[cron.schedule.clone(), last, next]])
}

/// Why a replica is assigned to its node, and where it runs until it has moved there.
fn replica_reason(replica: &ReplicaPlace) -> String {
    // The table of nodes has the objections to each node.
    let reason = if replica.node.is_some() { &replica.why } else { "no eligible node" };
    let other_nodes =
        replica.runs_on.iter().filter(|name| Some(*name) != replica.node_name.as_ref());
    let other_nodes: Vec<&str> = other_nodes.map(String::as_str).collect();
    if other_nodes.is_empty() {
        reason.to_owned()
    } else {
        format!("{reason}; currently running on {}", other_nodes.join(", "))
    }
}

/// The reason why a replica cannot move from a node that is being drained. `None` if it can.
#[must_use]
pub(crate) fn unmovable_reason(explanation: &Explanation, node: &str, slot: u32) -> Option<String> {
    // A replica that no node can run also stays where it runs.
    let placement = explanation
        .replicas
        .iter()
        .filter(|placement| placement.slot == slot)
        .find(|placement| placement.node.as_deref().is_none_or(|id| id == node))?;
    if placement.node.is_none() {
        return Some(format!("no other node is eligible ({})", placement.why));
    }
    let objections = explanation
        .nodes
        .iter()
        .filter(|verdict| verdict.node != node && !verdict.objections.is_empty());
    let objections: Vec<String> =
        objections.map(|node| format!("{}: {}", node.name, node.objections.join(", "))).collect();
    Some(if objections.is_empty() {
        placement.why.clone()
    } else {
        format!("{} ({})", placement.why, objections.join("; "))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn explanation(replicas: Value, nodes: Value, with: Value) -> Explanation {
        serde_json::from_value(json!({"project": "shop", "service": "web", "replicas": replicas,
            "nodes": nodes, "with": with}))
        .unwrap()
    }

    #[test]
    fn a_scheduled_service_has_its_last_and_its_next_run() {
        let mut explanation = explanation(json!([]), json!([]), json!([]));
        let hours = |number: u64| WallTime(number * 3_600_000);
        let last_ms = Some(hours(2).0);
        let next_ms = Some(hours(6).0);
        let schedule = "0 * * * *".into();
        let zone = "Europe/Berlin".into();
        explanation.cron = Some(Cron { schedule, zone, next_ms, last_ms });
        let expected = "\
SCHEDULE    LAST RUN      NEXT RUN
0 * * * *   2 hours ago   1970-01-01 07:00 Europe/Berlin, in 2 hours";
        assert!(
            explanation_text(&explanation, hours(4)).starts_with(expected),
            "{}",
            explanation_text(&explanation, hours(4))
        );
    }

    #[test]
    fn every_replica_and_every_node_has_a_reason() {
        let explanation = explanation(
            json!([
                {"slot": 1, "node": "a", "node_name": "one", "why": "it is there already",
                    "runs_on": ["one"]},
                {"slot": 2, "node": "b", "node_name": "two", "why": "it was moved there",
                    "runs_on": ["one"]},
                {"slot": 3, "node": null, "node_name": null, "why": "one: full", "runs_on": []},
            ]),
            json!([
                {"node": "a", "name": "one", "objections": ["cordoned", "it has no label disk"]},
                {"node": "b", "name": "two", "objections": []},
            ]),
            json!(["app", "db"]),
        );
        let expected = "\
REPLICA   NODE   WHY
web-1     one    it is there already
web-2     two    it was moved there; currently running on one
web-3     -      no eligible node

NODE   ONE MORE   WHY NOT
one    no         cordoned; it has no label disk
two    yes

It always runs on the same node as app, db.";
        assert_eq!(explanation_text(&explanation, WallTime(0)), expected);
    }

    #[test]
    fn an_unmovable_replica_has_a_reason() {
        let explanation = explanation(
            json!([{"slot": 1, "node": "a", "node_name": "one", "why": "it should leave",
                "runs_on": ["one"]}]),
            json!([
                {"node": "a", "name": "one", "objections": ["draining"]},
                {"node": "b", "name": "two", "objections": ["its volume data is on one"]},
            ]),
            json!([]),
        );
        let reason = unmovable_reason(&explanation, "a", 1).unwrap();
        assert_eq!(reason, "it should leave (two: its volume data is on one)");
        assert_eq!(unmovable_reason(&explanation, "b", 1), None);
        assert_eq!(unmovable_reason(&explanation, "a", 2), None);
        let without_node = json!([{"slot": 1, "node": null, "node_name": null, "why": "a: x", "runs_on": ["one"]}]);
        let explanation = self::explanation(without_node, json!([]), json!([]));
        assert_eq!(
            unmovable_reason(&explanation, "a", 1).unwrap(),
            "no other node is eligible (a: x)"
        );
    }
}

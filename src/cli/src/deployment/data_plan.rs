//! The section `Data:` of a plan: what a command does to data, and the confirmation that this needs.

use std::{
    collections::BTreeSet,
    io::{self, IsTerminal},
    sync::atomic::Ordering::Relaxed,
};

use fizz_client::data::{change, list_data, users};
use fizz_wire::{Data, DataChange, DataEffect, DataKind};

use crate::{
    error::CliError,
    invocation::Invocation,
    output::{
        BOLD, GREEN, RED, YELLOW,
        format::{ago, now},
        styled,
    },
    projects::{deployments, force::is_in_group},
};

/// The used data that a node has. The node is given by its name or id.
async fn on_node<'a>(
    invocation: &Invocation,
    all: &'a [Data],
    node: &str,
) -> Result<Vec<&'a Data>, CliError> {
    if all.is_empty() {
        return Ok(vec![]);
    }
    let node = invocation.client.node(node).await?;
    Ok(all.iter().filter(|data| data.node == node.id && data.is_intact()).collect())
}

/// Shows which data the replicas of a node leave behind if it is drained, and asks whether to continue.
pub(crate) async fn confirm_drain(
    invocation: &Invocation,
    node: &str,
    yes: bool,
) -> Result<(), CliError> {
    let all = list_data(&invocation.client, None).await?;
    let own = on_node(invocation, &all, node).await?;
    let left = own.into_iter().filter(|data| data.is_left_by_drain(&data.node, &all));
    let changes = left.map(|data| {
        let message = format!(
            "stays on {}; replicas of {} that move will use the data on another node",
            data.node_name,
            users(data)
        );
        change(data, DataEffect::LeftBehind, message)
    });
    show_and_confirm(invocation, &changes.collect::<Vec<_>>(), yes)
}

/// Shows which data the cluster loses with a node that leaves it or is removed, and asks whether to continue.
pub(crate) async fn confirm_departure(
    invocation: &Invocation,
    node: &str,
    yes: bool,
) -> Result<(), CliError> {
    let all = list_data(&invocation.client, None).await?;
    let lost = on_node(invocation, &all, node).await?;
    let members = group_members(invocation, &lost).await;
    let changes = lost.into_iter().map(|data| {
        let consequence = departure_consequence(data, &all, &members);
        change(data, DataEffect::LeftBehind, format!("stays on {}; {consequence}", data.node_name))
    });
    show_and_confirm(invocation, &changes.collect::<Vec<_>>(), yes)
}

/// What happens to the users of data that stays on a departing node.
fn departure_consequence(
    data: &Data,
    all: &[Data],
    members: &BTreeSet<(String, String)>,
) -> String {
    let is_of_group = !data.services.is_empty()
        && data
            .services
            .iter()
            .all(|service| members.contains(&(data.project.clone(), service.clone())));
    if is_of_group {
        return format!(
            "its member of {} starts empty once the others are healthy and a node is free for it",
            users(data)
        );
    }
    let has_others = all.iter().any(|other| other.name == data.name && other.node != data.node);
    let waits = "waits until you restore, adopt or reset it";
    if !has_others && data.kind != DataKind::AnonymousVolume {
        format!("{} {waits}", users(data))
    } else if data.replicas.is_empty() {
        format!("{} continues without it", users(data))
    } else {
        format!("{} {waits}", data.replicas.join(", "))
    }
}

/// The services of the data's projects that are in a group, each with its project.
async fn group_members(invocation: &Invocation, data: &[&Data]) -> BTreeSet<(String, String)> {
    let mut members = BTreeSet::new();
    for project in data.iter().map(|it| &it.project).collect::<BTreeSet<_>>() {
        // A project that was taken down has no members.
        let Ok(deployment) = deployments::get(&invocation.client, project).await else { continue };
        let own = deployment.services.into_iter().filter(is_in_group);
        members.extend(own.map(|service| (project.clone(), service.name)));
    }
    members
}

/// The lines of the section. None if nothing happens to data.
#[must_use]
pub(crate) fn lines(changes: &[DataChange], colour: bool) -> Vec<String> {
    let width = changes.iter().map(|change| change.subject.chars().count()).max().unwrap_or(0);
    let lines = changes.iter().map(|change| {
        let (style, mark) = match change.effect {
            DataEffect::StartsEmpty => (GREEN, "+"),
            DataEffect::Deleted => (RED, "-"),
            DataEffect::ProtectionChanged | DataEffect::Sharing | DataEffect::Snapshot => {
                (YELLOW, "~")
            }
            DataEffect::LeftBehind
            | DataEffect::Namesake
            | DataEffect::Reverted
            | DataEffect::ProtectionReduced
            | DataEffect::SecondWriter
            | DataEffect::Lost
            | DataEffect::OptionsDiffer
            | DataEffect::Anonymous
            | DataEffect::Other(_) => (YELLOW, "!"),
        };
        let backup = change
            .last_backup_ms
            .map(|time| format!(" (last backup {})", ago(now(), time).to_lowercase()));
        let DataChange { subject, message, .. } = change;
        format!(
            "  {} {subject:width$}   {message}{}",
            styled(colour, style, mark),
            backup.unwrap_or_default()
        )
    });
    let heading = (!changes.is_empty()).then(|| styled(colour, BOLD, "Data:"));
    heading.into_iter().chain(lines).collect()
}

/// Prints the section, and asks whether to continue as [`confirm`] does. A dry run adds the changes to its plan.
pub(crate) fn show_and_confirm(
    invocation: &Invocation,
    changes: &[DataChange],
    yes: bool,
) -> Result<(), CliError> {
    if let Some(rehearsal) = &invocation.rehearsal {
        rehearsal.add_data_to_confirm(changes);
        return Ok(());
    }
    let output = &invocation.output;
    for line in &lines(changes, output.colour_err) {
        output.note(line);
    }
    confirm(invocation, changes, yes)
}

/// Asks whether to continue as [`ask`] does, unless the changes only inform.
pub(crate) fn confirm(
    invocation: &Invocation,
    changes: &[DataChange],
    yes: bool,
) -> Result<(), CliError> {
    if yes || changes.iter().any(DataChange::needs_confirmation) {
        ask(invocation, "Continue with these changes to data?", yes)?;
    }
    Ok(())
}

/// Fails unless the user says yes to a question about data, with `--yes` or in a terminal. The command's later requests tell the
/// daemon of that answer. A dry run asks nothing.
pub(crate) fn ask(invocation: &Invocation, question: &str, yes: bool) -> Result<(), CliError> {
    if !yes && !invocation.is_dry_run() {
        if is_unattended() {
            return Err(CliError::Failed(format!(
                "nothing was changed, as there is no terminal to ask: {question}\n  hint: to say yes, add --yes"
            )));
        }
        if !invocation.output.confirm(question)? {
            return Err(CliError::Failed("nothing was changed".into()));
        }
    }

    invocation.has_consent.store(true, Relaxed);
    Ok(())
}

/// Whether nobody can answer a question.
pub(crate) fn is_unattended() -> bool {
    !io::stdin().is_terminal()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(effect: DataEffect, subject: &str, message: &str) -> DataChange {
        DataChange {
            effect,
            subject: subject.to_owned(),
            message: message.to_owned(),
            last_backup_ms: None,
        }
    }

    #[test]
    fn the_section_has_one_aligned_line_for_each_change() {
        let changes = [
            change(DataEffect::StartsEmpty, "volume shop_db2", "new and empty, for db"),
            change(
                DataEffect::LeftBehind,
                "volume shop_data",
                "no longer used by db; it stays on cellar",
            ),
        ];
        let expected = [
            "Data:",
            "  + volume shop_db2    new and empty, for db",
            "  ! volume shop_data   no longer used by db; it stays on cellar",
        ];
        assert_eq!(lines(&changes, false), expected);
        assert!(lines(&[], false).is_empty());
    }
}

//! Prints the plan of a dry run, with the same content as the console's dialogs.

use fizz_wire::{ActionPlan, ContainerAction, PlannedContainer};

use crate::{
    deployment::data_plan,
    error::CliError,
    output::{ListFormat, Output, progress_row::Row},
};

pub(crate) fn print(output: Output, plan: &ActionPlan, format: ListFormat) -> Result<(), CliError> {
    output.listing(format, plan, || text(plan, output.colour))?;
    for warning in &plan.warnings {
        output.warn(warning);
    }
    Ok(())
}

fn text(plan: &ActionPlan, colour: bool) -> String {
    let mut lines: Vec<String> = plan.steps.iter().map(|step| sentence(step)).collect();
    lines.extend(plan.containers.iter().map(container_line));
    lines.extend(data_plan::lines(&plan.data, colour));
    if lines.is_empty() {
        return "No container or data changes.".to_owned();
    }
    lines.join("\n")
}

fn sentence(step: &str) -> String {
    let mut characters = step.chars();
    let first = characters.next().map(|first| first.to_ascii_uppercase());
    first.into_iter().chain(characters).chain(['.']).collect()
}

#[expect(clippy::wildcard_enum_match_arm, reason = "a newer daemon may have more actions")]
fn container_line(container: &PlannedContainer) -> String {
    let done = match &container.action {
        ContainerAction::Start => "started",
        ContainerAction::Stop => "stopped",
        ContainerAction::Restart => "restarted",
        ContainerAction::Pause => "briefly paused",
        ContainerAction::Replace => "replaced",
        ContainerAction::Remove => "removed",
        ContainerAction::Kill => "killed",
        ContainerAction::Suspend => "paused",
        ContainerAction::Unpause => "unpaused",
        _ => "changed",
    };
    Row::planned("Container", &container.name, &format!("{done} on {}", container.node_name)).text()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::rehearsal::Rehearsal;

    #[test]
    fn the_plans_of_several_requests_are_one_text_with_one_line_for_each_volume() {
        let change = |subject: &str, effect: &str, message: &str| json!({"effect": effect, "subject": subject, "message": message});
        let planned = json!({
            "steps": ["the number of replicas of db changes from 2 to 1"],
            "containers": [{"name": "shop-db-2", "node_name": "b", "action": "remove"}],
            "data": [change("volume x", "left_behind", "stays"), change("volume y", "left_behind", "stays")],
            "warnings": [],
        });
        let rehearsal = Rehearsal::default();
        let own = serde_json::from_value(change("volume x", "deleted", "will be deleted")).unwrap();
        rehearsal.add_data_to_confirm(&[own]);
        rehearsal.record(Ok(serde_json::from_value(planned).unwrap())).unwrap();
        rehearsal.record(Ok(ActionPlan::default())).unwrap();
        assert_eq!(
            text(&rehearsal.take_plan(false).unwrap(), false),
            "The number of replicas of db changes from 2 to 1.\n Container shop-db-2  Would be removed on b\nData:\n  \
             - volume x   will be deleted\n  ! volume y   stays"
        );
        assert_eq!(text(&ActionPlan::default(), false), "No container or data changes.");
    }
}

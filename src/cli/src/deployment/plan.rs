//! The plan of a deployment as text. Like `terraform plan`, it shows users what would change before it is applied.

use fizz_compose::hide::{HIDDEN, Hide};
use fizz_model::counted;
use fizz_wire::{FieldChange, HttpRoute, ImportPlan, Plan, PlannedAction, ServicePlan};
use serde_json::Value;

use super::{data_plan, placement_notes, plan_reasons};
use crate::{
    networking::http::url,
    output::{BOLD, FAINT, GREEN, Output, ProgressMode, RED, Style, YELLOW, styled},
};

/// Whether a plan changes anything.
#[must_use]
pub(crate) fn has_changes(plan: &Plan) -> bool {
    let changes_services = plan.services.iter().any(|plan| plan.action != PlannedAction::Keep);
    changes_services
        || !plan.networks.is_empty()
        || !plan.volumes.is_empty()
        || !plan.imports.is_empty()
}

/// The names of the services that a plan removes.
#[must_use]
pub(crate) fn removed_services(plan: &Plan) -> Vec<&str> {
    let removed = plan.services.iter().filter(|plan| plan.action == PlannedAction::Remove);
    removed.map(|plan| plan.service.as_str()).collect()
}

/// The plan as text.
#[must_use]
pub(crate) fn text(plan: &Plan, colour: bool) -> String {
    text_with_builds(plan, &[], colour)
}

/// The same if the images of some services are built first, which may replace their containers.
#[must_use]
pub(crate) fn text_with_builds(plan: &Plan, to_build: &[String], colour: bool) -> String {
    let rebuilt: Vec<&ServicePlan> = plan
        .services
        .iter()
        .filter(|service| {
            to_build.contains(&service.service)
                && !matches!(service.action, PlannedAction::Create | PlannedAction::Replace)
        })
        .collect();
    let mut lines = vec![styled(colour, BOLD, &heading(plan, to_build))];
    for (kind, names) in [("network", &plan.networks), ("volume", &plan.volumes)] {
        lines.extend(
            names.iter().map(|name| marked_line(colour, GREEN, '+', &format!("{kind} {name}"))),
        );
    }
    for service in plan.services.iter().filter(|plan| plan.action != PlannedAction::Keep) {
        lines.extend(service_lines(service, colour));
    }
    lines.extend(rebuilt.iter().map(|it| {
        marked_line(
            colour,
            YELLOW,
            '~',
            &format!("service {}: built, and replaced if its image changes", it.service),
        )
    }));
    lines.extend(plan.imports.iter().map(|import| import_line(import, colour)));
    lines.extend(
        plan.routes.iter().map(|route| marked_line(colour, GREEN, '+', &route_text(route))),
    );
    lines.extend(plan.dns_records.iter().map(|record| {
        let text = format!("DNS record {} -> {}", record.host, record.addresses.join(", "));
        marked_line(colour, GREEN, '+', &text)
    }));
    if !plan.orphans.is_empty() {
        lines.push(format!(
            "  orphaned services are kept: {} (remove them with --remove-orphans)",
            plan.orphans.join(", ")
        ));
    }
    if has_changes(plan) {
        lines.extend(placement_notes::lines(plan));
    }
    lines.extend(data_plan::lines(&plan.data, colour));
    lines.join("\n")
}

/// Prints a plan that is about to be applied. What happens to data is printed even with `--progress quiet`.
pub(crate) fn note(output: &Output, plan: &Plan, to_build: &[String]) {
    if output.progress == ProgressMode::Quiet {
        for line in &data_plan::lines(&plan.data, output.colour_err) {
            output.note(line);
        }
    } else {
        output.note(&text_with_builds(plan, to_build, output.colour_err))
    }
}

fn heading(plan: &Plan, to_build: &[String]) -> String {
    let kept = plan.services.iter().filter(|plan| plan.action == PlannedAction::Keep);
    let unchanged = kept.filter(|plan| !to_build.contains(&plan.service)).count();
    let project = &plan.project;
    let version = plan.version;
    match (has_changes(plan) || !to_build.is_empty(), version) {
        (false, _) if !plan.data.is_empty() => format!("Plan for {project}: no service changes"),
        (false, _) => format!("Plan for {project}: no changes"),
        (true, 0) => format!("Plan for {project} (new project):"),
        (true, _) if unchanged == 0 => format!("Plan for {project}, now at version {version}:"),
        (true, _) => {
            let services = counted(unchanged, "service");
            format!("Plan for {project}, now at version {version} ({services} unchanged):")
        }
    }
}

fn service_lines(service: &ServicePlan, colour: bool) -> Vec<String> {
    let name = &service.service;
    let (style, mark, word) = match &service.action {
        PlannedAction::Create => (GREEN, '+', "created"),
        PlannedAction::Start => (GREEN, '+', "started"),
        PlannedAction::Remove => (RED, '-', "removed"),
        PlannedAction::Replace => (YELLOW, '~', "replaced"),
        PlannedAction::Update => (YELLOW, '~', "updated in place"),
        PlannedAction::Scale => (YELLOW, '~', "scaled"),
        other @ (PlannedAction::Keep | PlannedAction::Other(_)) => (YELLOW, '~', other.as_str()),
    };
    let heading = format!("service {name}: {word}{}", replicas_text(service));
    let mut lines = vec![marked_line(colour, style, mark, &heading)];
    let changes = service.changes.iter().map(|change| (change.path.clone(), change_text(change)));
    let rows: Vec<(String, String)> = changes.chain(plan_reasons::rows(service)).collect();
    let width = rows.iter().map(|(subject, _)| subject.chars().count()).max().unwrap_or(0);
    lines.extend(rows.iter().map(|(subject, text)| {
        format!("      {}  {text}", styled(colour, FAINT, &format!("{subject:width$}")))
    }));
    let warning = plan_reasons::rollback_warning(service);
    lines.extend(warning.map(|text| format!("    {}", marked_line(colour, RED, '!', &text))));
    lines
}

fn import_line(ImportPlan { name, action, service, from }: &ImportPlan, colour: bool) -> String {
    if *action == PlannedAction::Remove {
        return marked_line(colour, RED, '-', &format!("import {name}: removed"));
    }
    let (style, mark) = if *action == PlannedAction::Create { (GREEN, '+') } else { (YELLOW, '~') };
    marked_line(colour, style, mark, &format!("import {name}: {service} from {}", from.join(", ")))
}

/// A route that becomes reachable, and who can use it.
fn route_text(route: &HttpRoute) -> String {
    let access = match (route.login, route.allow.join(", ").as_str()) {
        (false, "") => "open to everyone".to_owned(),
        (true, "") => "needs a login".to_owned(),
        (false, ranges) => format!("open to {ranges}"),
        (true, ranges) => format!("needs a login, from {ranges}"),
    };
    let service = route.service.rsplit('/').next().unwrap_or_default();
    format!("route {} to {service}: {access}", url(route))
}

/// A service's replicas before and after, if they are worth a note.
fn replicas_text(service: &ServicePlan) -> String {
    match (service.replicas_before, service.replicas_after) {
        (before, 0) if service.action == PlannedAction::Remove && before != 0 => {
            format!(" ({before} running)")
        }
        (before, after) if before == after || service.action == PlannedAction::Create => {
            match after {
                0 | 1 => String::new(),
                _ => format!(" ({after} replicas)"),
            }
        }
        (before, after) => format!(" (replicas {before} -> {after})"),
    }
}

fn change_text(change: &FieldChange) -> String {
    let text = |value: &Value| value_text(&change.path, value);
    match (&change.before, &change.after) {
        (Some(before), Some(after)) => format!("{} -> {}", text(before), text(after)),
        (None, Some(after)) => format!("+ {}", text(after)),
        (Some(before), None) => format!("- {}", text(before)),
        (None, None) => "changes".into(),
    }
}

fn marked_line(colour: bool, style: Style, mark: char, text: &str) -> String {
    format!("  {} {text}", styled(colour, style, &mark.to_string()))
}

/// A value as JSON on one line, without values that look like secrets.
fn value_text(path: &str, value: &Value) -> String {
    let mut value = value.clone();
    // Daemons before 0.4 send them.
    Hide::Credentials.apply(path, &mut value);
    if value == HIDDEN {
        return HIDDEN.to_owned();
    }
    crate::output::format::truncate(&value.to_string(), 120)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn change(path: &str, before: Value, after: Value) -> FieldChange {
        let some = |value: Value| Some(value).filter(|value| !value.is_null());
        FieldChange { path: path.into(), before: some(before), after: some(after) }
    }

    fn service(
        name: &str,
        action: &str,
        before: u32,
        after: u32,
        changes: Vec<FieldChange>,
    ) -> ServicePlan {
        ServicePlan {
            service: name.into(),
            action: action.into(),
            replicas_before: before,
            replicas_after: after,
            changes,
            ..ServicePlan::default()
        }
    }

    #[test]
    fn a_plan_lists_each_service_and_its_changed_fields() {
        let plan = Plan {
            project: "shop".into(),
            version: 3,
            services: vec![
                service("db", "keep", 1, 1, vec![]),
                service("mail", "create", 0, 2, vec![]),
                service("old", "remove", 1, 0, vec![]),
                service(
                    "web",
                    "replace",
                    2,
                    3,
                    vec![
                        change("image", json!("web:1"), json!("web:2")),
                        change("environment.DB_PASSWORD", json!("a"), json!("b")),
                        change("init", Value::Null, json!(true)),
                    ],
                ),
            ],
            networks: vec!["shop_default".into()],
            volumes: vec![],
            orphans: vec!["cron".into()],
            ..Plan::default()
        };
        let expected = "\
Plan for shop, now at version 3 (1 service unchanged):
  + network shop_default
  + service mail: created (2 replicas)
  - service old: removed (1 running)
  ~ service web: replaced (replicas 2 -> 3)
      image                    \"web:1\" -> \"web:2\"
      environment.DB_PASSWORD  (hidden) -> (hidden)
      init                     + true
  orphaned services are kept: cron (remove them with --remove-orphans)";
        assert_eq!(text(&plan, false), expected);
        assert_eq!(removed_services(&plan), ["old"]);
    }

    #[test]
    fn a_plan_without_changes_is_one_line() {
        let plan = Plan { project: "shop".into(), version: 1, ..Plan::default() };
        assert_eq!(text(&plan, false), "Plan for shop: no changes");
    }

    #[test]
    fn secrets_are_hidden_in_all_values() {
        for (path, value, expected) in [
            (
                "environment",
                json!({"API_TOKEN": "x", "A": "1"}),
                r#"{"API_TOKEN":"(hidden)","A":"1"}"#,
            ),
            ("environment.MYSQL_ROOT_PASSWORD", json!("x"), "(hidden)"),
            ("environment.KEYBOARD", json!("us"), "\"us\""),
            ("build.args.NPM_TOKEN", json!("x"), "(hidden)"),
            ("environment.URL", json!("postgres://u:p@db/x"), "\"postgres://u:(hidden)@db/x\""),
            ("secrets", json!(["db_password"]), "[\"db_password\"]"),
            ("environment.URL", json!("http://a:1/@x"), "\"http://a:1/@x\""),
        ] {
            assert_eq!(value_text(path, &value), expected, "{path}");
        }
    }
}

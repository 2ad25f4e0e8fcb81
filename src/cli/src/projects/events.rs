//! `fizz events`: prints the events of projects and of the cluster.
//!
//! A *gap* is an event that stands for earlier events which the daemon no longer has.

use std::time::Duration;

use clap::Args;
use fizz_client::Period;
use fizz_compose::init;
use fizz_model::WallTime;
use fizz_wire::{ContainerState, Event, EventKind, HealthOutcome};
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::{
    error::{CliError, end_by_signal},
    invocation::Invocation,
    monitoring::period::{lacks_history, parse_period, warn_once},
    output::format::{now, one_line, rfc3339_ms},
    signals::ShutdownSignals,
};

/// How long to wait for further past events after `--until`. The stream does not mark the last past event.
const PAST_EVENT_TIMEOUT: Duration = Duration::from_millis(300);

/// `fizz events`.
#[derive(Args, Debug)]
pub(crate) struct EventsArgs {
    /// Services to show events for [default: all]
    pub(crate) services: Vec<String>,
    /// Output events as a stream of JSON objects
    #[arg(long)]
    pub(crate) json: bool,
    /// Show events since a timestamp (2026-01-02T13:23:37Z) or a relative time (12h)
    #[arg(long, value_name = "TIME")]
    pub(crate) since: Option<String>,
    /// Stream events until this time
    #[arg(long, value_name = "TIME")]
    pub(crate) until: Option<String>,
    /// Show events from all projects
    #[arg(short, long)]
    pub(crate) all: bool,
    /// Also show health checks that passed
    #[arg(long)]
    pub(crate) health_checks: bool,
}

impl EventsArgs {
    /// Whether an event matches the options, except for those about time.
    fn matches(&self, event: &Event) -> bool {
        // The missing events may concern any service.
        if event.kind == EventKind::Gap {
            return true;
        }
        let is_passed_check = event.health() == Some(HealthOutcome::Passed);
        let is_named = |service: &str| self.services.iter().any(|name| name == service);
        let matches_service = self.services.is_empty()
            || event.service.as_deref().is_some_and(|service| {
                is_named(service) || init::service_of(service).is_some_and(is_named)
            });
        matches_service && (self.health_checks || !is_passed_check)
    }

    fn line(&self, event: &Event) -> String {
        if self.json { event_json(event).to_string() } else { event_text(event) }
    }
}

/// `fizz events`.
pub(crate) async fn events(invocation: &Invocation, args: EventsArgs) -> Result<(), CliError> {
    let project = if args.all { None } else { Some(invocation.project_name()?) };
    let Period { since, until } = parse_period(args.since.as_deref(), args.until.as_deref())?;
    // `--until` in the past asks for past events, too.
    let is_over = until.is_some_and(|until| until <= now());
    let mut last_id = None;
    if since.is_some() || is_over {
        last_id = match print_past(invocation, &args, project.as_deref(), Period { since, until })
            .await
        {
            Ok(_) if is_over => return Ok(()),
            Ok(last_id) => Some(last_id),
            // Event ids start at 1, so that 0 requests all events that the daemon still has.
            Err(error) if lacks_history(&error) => Some(0),
            Err(error) => return Err(error),
        };
    }
    let mut events = invocation.client.events(project.as_deref(), last_id);
    events.connect().await?;
    let mut shutdown = ShutdownSignals::new()?;
    let remaining_ms = until.map_or(u64::MAX, |until| until.0.saturating_sub(now().0));
    let remaining =
        Duration::from_millis(remaining_ms.min(u64::from(u32::MAX) * 1000)).max(PAST_EVENT_TIMEOUT);
    let timer = tokio::time::sleep(remaining);
    tokio::pin!(timer);
    loop {
        let event = tokio::select! {
            biased;
            status = shutdown.next() => return end_by_signal(status),
            event = events.next() => event?,
            () = &mut timer, if until.is_some() => return Ok(()),
        };
        // A gap has the time of its end, so the missing events may be older than `until`.
        if event.kind != EventKind::Gap && until.is_some_and(|until| event.at_ms > until.0) {
            return Ok(());
        }
        if is_new_enough(&event, since) {
            print(invocation, &args, &event)?;
        }
        // The output may have blocked for long, and more past events may have arrived since.
        let min_deadline = Instant::now() + PAST_EVENT_TIMEOUT;
        if timer.deadline() < min_deadline {
            timer.as_mut().reset(min_deadline);
        }
    }
}

/// Prints the events that the nodes have recorded. Returns the id after which the stream of new events continues.
async fn print_past(
    invocation: &Invocation,
    args: &EventsArgs,
    project: Option<&str>,
    mut period: Period,
) -> Result<u64, CliError> {
    let mut warned = Vec::new();
    loop {
        let (page, warnings) = invocation.client.past_events(project, period).await?;
        warn_once(&invocation.output, warnings, &mut warned);
        // The history has no gaps. One write for each page is much faster than one for each event.
        let events = page.events.iter().filter(|event| args.matches(event));
        let lines = Vec::from_iter(events.map(|event| args.line(event)));
        if !lines.is_empty() {
            invocation.output.line(&lines.join("\n"))?;
        }
        match page.next_ms {
            Some(next_ms) => period.since = Some(WallTime(next_ms)),
            None => return Ok(page.last_id),
        }
    }
}

fn print(invocation: &Invocation, args: &EventsArgs, event: &Event) -> Result<(), CliError> {
    if event.kind == EventKind::Gap && !args.json {
        invocation.output.warn(&gap_text(event));
    } else if args.matches(event) {
        invocation.output.line(&args.line(event))?;
    }
    Ok(())
}

/// Whether an event is not older than a time. A gap from a daemon of an earlier version has no time, and counts as new.
fn is_new_enough(event: &Event, since: Option<WallTime>) -> bool {
    let is_undated = event.kind == EventKind::Gap && event.at_ms == 0;
    is_undated || since.is_none_or(|since| event.at_ms >= since.0)
}

/// The message for a gap: that events are missing.
fn gap_text(event: &Event) -> String {
    let until = match event.at_ms {
        0 => String::new(),
        at_ms => format!(" until {}", rfc3339_ms(at_ms)),
    };
    format!(
        "events{until} are missing from this stream; run `fizz events --since` to read them from the history"
    )
}

/// An event as JSON. If Docker has the same event, the fields of `docker compose events --json` are added. Only `id`
/// differs: it is that of the event, and `runtime_id` is the container runtime's id of the container.
fn event_json(event: &Event) -> Value {
    let mut document = serde_json::to_value(event).unwrap_or_default();
    if let (Some(document), Some(action)) = (document.as_object_mut(), docker_action(event)) {
        let mut attributes = json!({"name": event.name});
        if let Some(code) = event.exit_code {
            attributes["exitCode"] = code.to_string().into();
        }
        document.insert("time".into(), rfc3339_ms(event.at_ms).into());
        document.insert("type".into(), "container".into());
        document.insert("action".into(), action.into());
        document.insert("attributes".into(), attributes);
    }
    document
}

/// The name of a container's event in Docker. `None` if Docker has no such event.
fn docker_action(event: &Event) -> Option<&'static str> {
    if event.kind == EventKind::ContainerRemoved {
        return Some("destroy");
    }
    if event.kind == EventKind::ContainerOom {
        return Some("oom");
    }
    match event.container_state()? {
        ContainerState::Pending => Some("create"),
        ContainerState::Running => Some("start"),
        ContainerState::Healthy => Some("health_status: healthy"),
        ContainerState::Unhealthy => Some("health_status: unhealthy"),
        ContainerState::Stopped | ContainerState::Failed => Some("die"),
        ContainerState::Other(_) => None,
    }
}

/// An event as a line: its time, its kind, its subject, the new state, and details.
fn event_text(event: &Event) -> String {
    let mut text = format!("{} {}", rfc3339_ms(event.at_ms), event.kind);
    for field in [&event.name, &event.state].into_iter().flatten() {
        text.push_str(&format!(" {field}"));
    }
    let mut details = Vec::new();
    for (name, value) in [
        ("project", &event.project),
        ("service", &event.service),
        ("container", &event.container),
        ("reason", &event.reason),
    ] {
        let value = value.as_ref().filter(|value| !value.is_empty());
        details.extend(value.map(|value| format!("{name}={}", one_line(value))));
    }
    details.extend(event.exit_code.map(|code| format!("exit_code={code}")));
    if !details.is_empty() {
        text.push_str(&format!(" ({})", details.join(", ")));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;
    use serde_json::json;

    #[derive(Parser)]
    struct TestCli {
        #[command(flatten)]
        args: EventsArgs,
    }

    fn shows(line: &str, kind: &str, state: &str) -> bool {
        let event = Event {
            kind: kind.into(),
            state: Some(state.into()),
            service: Some("web".into()),
            ..Event::default()
        };
        TestCli::parse_from(line.split_whitespace()).args.matches(&event)
    }

    #[test]
    fn passed_health_checks_are_shown_only_with_their_option() {
        assert!(!shows("events", "container.health", "passed"));
        assert!(shows("events", "container.health", "failed"));
        assert!(shows("events", "container.state", "healthy"));
        assert!(shows("events --health-checks web", "container.health", "passed"));
        assert!(!shows("events --health-checks db", "container.health", "passed"));
    }

    #[test]
    fn a_gap_is_shown_unless_it_is_older_than_since() {
        let gap = |at_ms| Event { kind: EventKind::Gap, at_ms, ..Event::default() };
        let args = TestCli::parse_from(["events", "web"]).args;
        assert!(args.matches(&gap(5)));
        for (at_ms, since, expected) in
            [(5, None, true), (5, Some(5), true), (5, Some(6), false), (0, Some(6), true)]
        {
            assert_eq!(
                is_new_enough(&gap(at_ms), since.map(WallTime)),
                expected,
                "{at_ms} {since:?}"
            );
        }
        assert!(!is_new_enough(
            &Event { kind: "node.state".into(), ..Event::default() },
            Some(WallTime(1))
        ));
        assert!(
            gap_text(&gap(1000)).starts_with("events until 1970-01-01T00:00:01.000Z are missing")
        );
        assert!(gap_text(&gap(0)).starts_with("events are missing"));
        assert_eq!(event_json(&gap(5))["kind"], "gap");
    }

    #[test]
    fn events_of_an_init_container_belong_to_its_service() {
        let args = TestCli::parse_from(["events", "web"]).args;
        let event_of = |service: &str| Event { service: Some(service.into()), ..Event::default() };
        assert!(args.matches(&event_of("web-pre_start-0")));
        assert!(!args.matches(&event_of("api-pre_start-0")));
    }

    fn json_of_event(overrides: Value) -> Value {
        let mut event = json!({"id": 7, "at_ms": 1000, "kind": "container.state", "service": "web",
                "container": "c", "runtime_id": "e", "name": "shop-web-1"});
        event.as_object_mut().unwrap().extend(overrides.as_object().unwrap().clone());
        event_json(&serde_json::from_value(event).unwrap())
    }

    #[test]
    fn the_json_of_a_containers_event_also_has_the_fields_of_docker_compose() {
        assert_eq!(
            json_of_event(json!({"state": "failed", "exit_code": 1})),
            json!({"id": 7, "at_ms": 1000, "kind": "container.state", "service": "web", "container": "c",
                "runtime_id": "e", "name": "shop-web-1", "state": "failed", "exit_code": 1,
                "time": "1970-01-01T00:00:01.000Z", "type": "container", "action": "die",
                "attributes": {"name": "shop-web-1", "exitCode": "1"}})
        );
        assert_eq!(json_of_event(json!({"state": "healthy"}))["action"], "health_status: healthy");
        assert_eq!(json_of_event(json!({"kind": "container.removed"}))["action"], "destroy");
        let doing = json_of_event(json!({"kind": "container.doing", "state": "stopping"}));
        assert_eq!(doing.get("action"), None);
    }

    #[test]
    fn an_event_is_a_line_with_details() {
        let event: Event = serde_json::from_value(json!({
            "id": 7, "at_ms": 1000, "kind": "container.state", "project": "shop", "service": "web",
            "container": "c", "name": "shop-web-1", "state": "failed", "exit_code": 1,
        }))
        .unwrap();
        assert_eq!(
            event_text(&event),
            "1970-01-01T00:00:01.000Z container.state shop-web-1 failed (project=shop, service=web, \
             container=c, exit_code=1)"
        );
    }

    #[test]
    fn the_output_of_a_health_check_stays_on_the_line_of_its_event() {
        let event = Event { reason: Some("first\nsecond\r\n".into()), ..Event::default() };
        assert!(event_text(&event).ends_with(" (reason=first second)"), "{}", event_text(&event));
    }
}

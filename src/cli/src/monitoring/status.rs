//! `fizz status`: whether everything is all right. Its exit statuses are those of Nagios plugins.

use clap::Args;
use fizz_model::{WallTime, counted};
use fizz_wire::{Alert, AlertSeverity, Status, Subject, SubjectState};

use crate::{
    error::CliError,
    invocation::Invocation,
    output::{
        FAINT, GREEN, ListFormat, Listing, RED, YELLOW,
        format::{ago, now, relative_time},
        styled,
    },
};

const EXIT_WARNING: u8 = 1;
const EXIT_CRITICAL: u8 = 2;
const EXIT_UNKNOWN: u8 = 3;

/// `fizz status`.
#[derive(Args, Debug)]
#[command(
    after_help = "Exit status: 0 for no problems, 1 for warnings, 2 for critical problems, 3 if the status is \
                        unknown. Silenced problems, changes and stopped services do not count."
)]
pub(crate) struct StatusArgs {
    /// Print nothing, and only set the exit status
    #[arg(short, long)]
    quiet: bool,
    #[command(flatten)]
    listing: Listing,
}

/// `fizz status`.
pub(crate) async fn status(invocation: &Invocation, args: StatusArgs) -> Result<(), CliError> {
    let output = &invocation.output;
    let status = invocation.client.status().await.map_err(|error| {
        output.error(&error);
        CliError::Exit(EXIT_UNKNOWN)
    })?;
    match args.listing.format {
        _ if args.quiet => {}
        ListFormat::Json => output.json(&status)?,
        ListFormat::Table => {
            output.line(&status_text(&status, output.colour, now()))?;
            for warning in &status.warnings {
                output.warn(warning);
            }
        }
    }
    exit_status(&status).map_or(Ok(()), |status| Err(CliError::Exit(status)))
}

fn exit_status(status: &Status) -> Option<u8> {
    let problems = status.problems.iter().filter(|alert| alert.silenced_until_ms.is_none());
    let worst =
        problems
            .map(|alert| {
                if alert.severity == AlertSeverity::Critical { EXIT_CRITICAL } else { EXIT_WARNING }
            })
            .max();
    worst.or((!status.warnings.is_empty()).then_some(EXIT_UNKNOWN))
}

fn status_text(status: &Status, colour: bool, now: WallTime) -> String {
    let is_all_right = status.problems.is_empty()
        && status.warnings.is_empty()
        && status.subjects_in(SubjectState::Changing).next().is_none();
    let verdict = format!("{}.", status.verdict());
    let verdict = if is_all_right { styled(colour, GREEN, &verdict) } else { verdict };
    let stopped = match status.subjects_in(SubjectState::Stopped).count() {
        0 => String::new(),
        count => format!(", {count} stopped"),
    };
    let Status { nodes, nodes_up, services, services_ready, .. } = *status;
    let summary = format!(
        "{verdict} {nodes_up} of {} up, {services_ready} of {} ready{stopped}.",
        counted(nodes, "node"),
        counted(services, "service")
    );
    let problems = status.problems.iter().map(|alert| problem_text(alert, colour, now));
    let others =
        status.subjects_in(SubjectState::Changing).chain(status.subjects_in(SubjectState::Stopped));
    let others: Vec<String> = others.map(|subject| subject_text(subject, colour)).collect();
    let others = (!others.is_empty()).then(|| others.join("\n"));
    [summary].into_iter().chain(problems).chain(others).collect::<Vec<_>>().join("\n\n")
}

fn subject_text(subject: &Subject, colour: bool) -> String {
    let state = styled(colour, FAINT, &format!("{:8}", subject.state));
    let summary = subject.summary.replace(char::is_control, " ");
    format!("{state}  {}: {summary}", subject.name.replacen(':', " ", 1))
}

fn problem_text(alert: &Alert, colour: bool, now: WallTime) -> String {
    let style = if alert.severity == AlertSeverity::Critical { RED } else { YELLOW };
    let mut notes = format!("began {}", ago(now, alert.since_ms).to_lowercase());
    if let Some(end) = alert.silenced_until_ms {
        notes.push_str(&format!("; its silence ends {}", relative_time(now, end)));
    }
    let [title, cause, hint] =
        [&alert.title, &alert.cause, &alert.hint].map(|text| text.replace(char::is_control, " "));
    let severity = styled(colour, style, &format!("{:8}", alert.severity));
    let notes = styled(colour, FAINT, &format!("({notes})"));
    format!("{severity}  {title} {notes}\n  cause:  {cause}\n  next:   {hint}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subject(name: &str, state: SubjectState, summary: &str) -> Subject {
        Subject { name: name.into(), state, summary: summary.into(), ..Subject::default() }
    }

    #[test]
    fn only_a_cluster_without_changes_and_problems_is_all_right() {
        let subjects = vec![subject("shop/db", SubjectState::Stopped, "it was stopped")];
        let mut status = Status {
            nodes: 1,
            nodes_up: 1,
            services: 2,
            services_ready: 1,
            subjects,
            ..Status::default()
        };
        assert_eq!(
            status_text(&status, false, WallTime(0)),
            "Everything is all right. 1 of 1 node up, 1 of 2 services ready, 1 stopped.\n\n\
             stopped   shop/db: it was stopped"
        );
        for (name, headline) in [
            ("node:a", "node a is changing."),
            ("b/b", "node a and b/b are changing."),
            ("c/c", "node a, b/b and c/c are changing."),
            ("d/d", "node a, b/b and 2 more are changing."),
        ] {
            status.subjects.push(subject(name, SubjectState::Changing, "starting"));
            let text = status_text(&status, false, WallTime(0));
            assert!(
                text.starts_with(headline) && text.contains("\nchanging  node a: starting\n"),
                "{text}"
            );
            assert_eq!(exit_status(&status), None);
        }
    }

    #[test]
    fn the_exit_status_is_that_of_the_worst_problem_that_is_not_silenced() {
        let alert =
            |severity, silenced_until_ms| Alert { severity, silenced_until_ms, ..Alert::default() };
        let exit =
            |problems, warnings| exit_status(&Status { problems, warnings, ..Status::default() });
        assert_eq!(exit(vec![], vec![]), None);
        assert_eq!(exit(vec![alert(AlertSeverity::Critical, Some(1))], vec![]), None);
        assert_eq!(exit(vec![alert(AlertSeverity::Warning, None)], vec![]), Some(1));
        let both = vec![alert(AlertSeverity::Warning, None), alert(AlertSeverity::Critical, None)];
        assert_eq!(exit(both, vec!["b did not respond".into()]), Some(2));
        assert_eq!(exit(vec![], vec!["b did not respond".into()]), Some(3));
    }
}

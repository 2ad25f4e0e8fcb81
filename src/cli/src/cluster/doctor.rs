//! `fizz doctor`: finds problems of nodes and machines, and says how to solve them.
//!
//! An *examination* is the result of all checks on one machine. Each check has findings. A finding says what is wrong
//! (`fault`), the evidence (`seen`), the impact (`why`) and the steps that fix it (`cure`).

use std::fmt::Write;

use clap::Args;
use fizz_wire::{Check, CheckState, Examination, Examiner, Finding};
use futures_util::future::{BoxFuture, LocalBoxFuture, join_all};

use crate::{
    error::CliError,
    invocation::Invocation,
    output::{BOLD, FAINT, GREEN, ListFormat, Listing, RED, Style, YELLOW, styled, terminal},
};

/// Examines this machine without a daemon. The argument has the settings that the daemon would use.
pub type Examine<D> = fn(D) -> BoxFuture<'static, Result<Examination, String>>;

/// The examination of this machine, which begins when it is awaited.
pub(crate) type LocalExamination<'a> = LocalBoxFuture<'a, Result<Examination, String>>;

/// The width of the column with the state.
const STATE_CHARS: usize = 13;

/// The width of the column with the name of the check.
const CHECK_CHARS: usize = 12;

/// The indentation of the details of a finding.
const INDENT: &str = "             ";

/// `fizz doctor`.
#[derive(Args, Debug)]
pub(crate) struct DoctorArgs {
    /// The options of the daemon's settings that the command line has.
    #[arg(skip)]
    pub(crate) daemon_settings: Vec<String>,
    /// Check another node, given by name, ID or ID prefix
    #[arg(long, value_name = "NODE", conflicts_with_all = ["all", "local"])]
    node: Option<String>,
    /// Check all nodes
    #[arg(short, long, conflicts_with = "local")]
    all: bool,
    /// Run the checks locally, without contacting a daemon
    #[arg(long)]
    local: bool,
    /// Treat warnings as failures
    #[arg(long)]
    strict: bool,
    #[command(flatten)]
    listing: Listing,
}

/// `fizz doctor`: exits with 1 when something failed.
pub(crate) async fn doctor(
    invocation: &Invocation,
    options: DoctorArgs,
    local_examination: LocalExamination<'_>,
) -> Result<(), CliError> {
    let output = &invocation.output;
    let (examinations, warnings) = match (&options.node, options.all) {
        (Some(node), _) => (vec![invocation.client.examine_node(node).await?], vec![]),
        (None, true) => examine_all(invocation).await?,
        (None, false) => {
            (vec![examine_local(invocation, options.local, local_examination).await?], vec![])
        }
    };
    if !options.daemon_settings.is_empty()
        && examinations.iter().any(|examination| examination.by == Examiner::Daemon)
    {
        let settings = options.daemon_settings.join(", ");
        output.warn(&format!(
            "the running daemon was checked with its own settings, so {settings} had no effect; use --local to run the \
             checks without the daemon, with the settings you pass"
        ));
    }
    match options.listing.format {
        ListFormat::Json => output.json(&examinations)?,
        ListFormat::Table => {
            let columns =
                if output.colour { terminal::size().map(|pair| pair.0.into()) } else { None };
            let texts = examinations
                .iter()
                .map(|examination| examination_text(examination, output.colour, columns));
            output.line(&texts.collect::<Vec<_>>().join("\n\n"))?;
        }
    }
    for warning in &warnings {
        output.warn(warning);
    }
    let has_bad_check = !warnings.is_empty()
        || examinations.iter().flat_map(|examination| &examination.checks).any(|check| {
            check.state == CheckState::Failed
                || options.strict && check.state == CheckState::Warning
        });
    if has_bad_check { Err(CliError::Exit(1)) } else { Ok(()) }
}

/// Examines this machine. The daemon does so if it runs, as it can check more than this command.
async fn examine_local(
    invocation: &Invocation,
    local: bool,
    local_examination: LocalExamination<'_>,
) -> Result<Examination, CliError> {
    if !local {
        match invocation.client.examine().await {
            Ok(examination) => return Ok(examination),
            // The selected daemon is on another machine, so the result for this machine would be wrong.
            Err(error) if !invocation.client.is_local() => return Err(error),
            Err(error) => {
                let message = error.to_string();
                let reason = message.lines().next().unwrap_or_default();
                invocation.output.note(&format!("{reason}; running the checks locally"));
            }
        }
    }
    local_examination.await.map_err(CliError::Failed)
}

/// Examines all nodes. Also returns a warning for each node that did not answer.
async fn examine_all(invocation: &Invocation) -> Result<(Vec<Examination>, Vec<String>), CliError> {
    let nodes = invocation.client.nodes().await?;
    let requests = nodes.iter().map(|node| invocation.client.examine_node(&node.id));
    let mut examinations = vec![];
    let mut warnings = vec![];
    for (node, result) in nodes.iter().zip(join_all(requests).await) {
        match result {
            Ok(examination) => examinations.push(examination),
            Err(error) => warnings.push(format!("node {} was not checked: {error}", node.name)),
        }
    }
    Ok((examinations, warnings))
}

/// The checks that have failed or warn, as text. `None` if there are none.
pub(super) fn problems_text(examination: &Examination) -> Option<String> {
    let mut examination = examination.clone();
    examination
        .checks
        .retain(|check| matches!(check.state, CheckState::Failed | CheckState::Warning));
    (!examination.checks.is_empty()).then(|| examination_text(&examination, false, None))
}

/// An examination as text. Long lines are wrapped to `columns`, if given.
fn examination_text(examination: &Examination, colour: bool, columns: Option<usize>) -> String {
    let title = match &examination.node {
        Some(node) => format!("Node {node} (Fizz {})", examination.version),
        None => format!("This machine (Fizz {})", examination.version),
    };
    let mut text = styled(colour, BOLD, &title);
    for check in &examination.checks {
        let summary_finding = [Finding {
            state: check.state.clone(),
            fault: check.summary.clone(),
            seen: String::new(),
            why: String::new(),
            cure: vec![],
        }];
        let findings =
            if check.findings.is_empty() { &summary_finding[..] } else { &check.findings };
        for finding in findings {
            let state = format!("{:STATE_CHARS$}", state_label(&finding.state).0);
            let state = styled(colour, state_label(&finding.state).1, &state);
            let _ = write!(text, "\n{state}{:CHECK_CHARS$}{}", check.check, finding.fault);
            write_details(&mut text, finding, colour, columns);
        }
    }
    let _ = write!(text, "\n{}", summary(&examination.checks));
    text
}

fn state_label(state: &CheckState) -> (&str, Style) {
    match state {
        CheckState::Ok => ("ok", GREEN),
        CheckState::Unchecked => ("not checked", FAINT),
        CheckState::Warning => ("warning", YELLOW),
        CheckState::Failed | CheckState::Other(_) => (state.as_str(), RED),
    }
}

/// The width of the labels before the details of a finding.
const LABEL_WIDTH: usize = 7;

fn write_details(text: &mut String, finding: &Finding, colour: bool, columns: Option<usize>) {
    let cure = finding.cure.iter().enumerate();
    let cure = cure.map(|(index, step)| (if index == 0 { "fix" } else { "" }, step));
    let lines = [("found", &finding.seen), ("impact", &finding.why)].into_iter().chain(cure);
    for (label, line) in lines.filter(|line| !line.1.is_empty()) {
        let label = styled(colour, FAINT, &format!("{label:LABEL_WIDTH$}"));
        let width = columns.map(|column| column.saturating_sub(INDENT.len() + LABEL_WIDTH).max(20));
        let line = wrap(line, width).join(&format!("\n{INDENT}{:LABEL_WIDTH$}", ""));
        let _ = write!(text, "\n{INDENT}{label}{line}");
    }
}

/// Wraps a line at spaces. A word that is longer than `width` gets its own line.
fn wrap(line: &str, width: Option<usize>) -> Vec<String> {
    let Some(width) = width else { return vec![line.to_owned()] };
    let mut lines = vec![String::new()];
    for word in line.split(' ') {
        match lines.last_mut() {
            Some(last) if last.is_empty() => last.push_str(word),
            Some(last) if last.chars().count() + 1 + word.chars().count() <= width => {
                last.push(' ');
                last.push_str(word);
            }
            Some(_) | None => lines.push(word.to_owned()),
        }
    }
    lines
}

fn summary(checks: &[Check]) -> String {
    let worst_first =
        [CheckState::Failed, CheckState::Warning, CheckState::Unchecked, CheckState::Ok];
    let count = |state: &CheckState| checks.iter().filter(|check| check.state == *state).count();
    let counts = worst_first.iter().map(|state| (count(state), state_label(state).0));
    let counts = counts.filter(|count| count.0 != 0).map(|(count, name)| format!("{count} {name}"));
    format!("{} checks: {}", checks.len(), counts.collect::<Vec<_>>().join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn examination(findings: &Value) -> Examination {
        serde_json::from_value(json!({
            "node": "a", "id": "00ff", "by": "daemon", "version": "0.1.0", "checks": [
                {"check": "udp", "state": "ok", "summary": "all 2 other members answer", "findings": []},
                {"check": "mtu", "state": "failed", "summary": "too large", "findings": findings},
                {"check": "bpf", "state": "unchecked", "summary": "only root", "findings": []},
            ]
        }))
        .unwrap()
    }

    #[test]
    fn each_check_has_a_line_followed_by_the_details_of_its_findings() {
        let findings = json!([
            {"state": "failed", "fault": "too large", "seen": "none came", "why": "it hangs",
             "cure": ["set it", "or let it"]},
            {"state": "warning", "fault": "and slow", "seen": "", "why": "", "cure": []},
        ]);
        let expected = "\
Node a (Fizz 0.1.0)
ok           udp         all 2 other members answer
failed       mtu         too large
             found  none came
             impact it hangs
             fix    set it
                    or let it
warning      mtu         and slow
not checked  bpf         only root
3 checks: 1 failed, 1 not checked, 1 ok";
        assert_eq!(examination_text(&examination(&findings), false, None), expected);
        let coloured = examination_text(&examination(&findings), true, None);
        assert!(coloured.contains("\x1b[31mfailed       \x1b[0mmtu         too large"));
    }

    #[test]
    fn long_lines_are_wrapped_to_the_width_of_the_terminal() {
        let line = "one two three four";
        assert_eq!(wrap(line, None), [line]);
        assert_eq!(wrap(line, Some(9)), ["one two", "three", "four"]);
        assert_eq!(wrap("a-word-too-long b", Some(5)), ["a-word-too-long", "b"]);
    }
}

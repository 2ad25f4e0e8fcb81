//! Prints the output of a version: that of its build, of its migrations, and of its replicas that have failed.

use fizz_wire::{OutputKind, OutputSection, Revision, VersionOutput};

use crate::{error::CliError, invocation::Invocation, output::ListFormat};

/// The number of a failed container's lines that precede the error of a command.
const FAILURE_LINES: usize = 20;

/// `fizz history --logs`.
pub(crate) async fn show(
    invocation: &Invocation,
    project: &str,
    version: &str,
    format: ListFormat,
) -> Result<(), CliError> {
    let version_output = invocation.client.version_output(project, version).await?;
    match format {
        ListFormat::Json => invocation.output.json(&version_output),
        ListFormat::Table => print(invocation, version, &version_output),
    }
}

pub(crate) fn print(
    invocation: &Invocation,
    version: &str,
    VersionOutput { sections }: &VersionOutput,
) -> Result<(), CliError> {
    if sections.is_empty() {
        invocation.output.note(&format!(
            "Version {version} has no recorded output of a build, a migration or a failed replica."
        ));
        return Ok(());
    }
    let texts: Vec<String> = sections.iter().map(|it| section_text(it, usize::MAX)).collect();
    invocation.output.line(&texts.join("\n\n"))
}

/// Prints the last lines of a version's failed containers as messages. A node with release 0.6 has none.
pub(crate) async fn print_failures(invocation: &Invocation, project: &str, version: &Revision) {
    let Ok(output) = invocation.client.version_output(project, &version.name).await else {
        return;
    };
    for section in output.sections.iter().filter(|it| it.failure.is_some()) {
        invocation.output.note(&section_text(section, FAILURE_LINES));
    }
}

/// A heading, the last lines and the note of a section.
fn section_text(section: &OutputSection, lines_max: usize) -> String {
    let OutputSection { kind, container, failure, lines, note, .. } = section;
    let mut heading = match kind {
        OutputKind::Build => "==> Build".to_owned(),
        OutputKind::Migration => "==> Migration".to_owned(),
        OutputKind::Replica | OutputKind::Other(_) | _ => "==> Container".to_owned(),
    };
    heading.extend(container.iter().map(|name| format!(" {name}")));
    heading.extend(failure.iter().map(|reason| format!(": {reason}")));
    let note = note.as_ref().map(|note| format!("({note})"));
    let last = &lines[lines.len().saturating_sub(lines_max)..];
    let printable = |line: &String| line.replace(|c: char| c.is_control() && c != '\t', "");
    [&heading].into_iter().chain(last).chain(&note).map(printable).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_section_names_its_failure_and_cannot_control_the_terminal() {
        let section = OutputSection {
            kind: OutputKind::Migration,
            service: Some("migrate".into()),
            container: Some("shop-migrate-1".into()),
            failure: Some("exited with status 1".into()),
            lines: vec!["connected".into(), "\u{7}duplicate\tkey".into()],
            note: Some("It is short.".into()),
        };
        let expected =
            "==> Migration shop-migrate-1: exited with status 1\nduplicate\tkey\n(It is short.)";
        assert_eq!(section_text(&section, 1), expected);
    }
}

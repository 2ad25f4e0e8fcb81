//! The output of a version: that of its build, of its migrations, and of its replicas that have failed.

use std::collections::BTreeMap;

use axum::{Json, extract::State, http::HeaderMap};
use fizz_cluster::state::{RevisionKey, RevisionRecord};
use fizz_history::Selection;
use fizz_node::{NodeView, sources::Provenance};
use fizz_wire::{OutputKind, OutputSection, RunOutput, VersionOutput};

use super::{history::runs, source_logs::log_of_version};
use crate::{app::App, extract::PathParams, lookup, members::fan_out::Scope, problem::ApiResult};

pub(super) async fn get(
    State(app): State<App>,
    scope: Scope,
    PathParams((project, version)): PathParams<(String, String)>,
) -> ApiResult<(HeaderMap, Json<VersionOutput>)> {
    let view = app.backend.view();
    let project = lookup::deployed_project(&view, &project)?;
    let (key, revision) = lookup::version(&view, &project, &version)?;
    let selection = Selection {
        project: Some(project.clone()),
        ..Selection::between(revision.created, revision.created)
    };
    let (build, runs) = tokio::join!(
        build_section(&app, scope, &view, key, revision),
        runs::select(&app, scope, selection)
    );
    let (mut runs, warnings) = runs?;
    runs.retain(|run| run.version == key.version);
    let sections = build.into_iter().chain(run_sections(&runs)).collect();
    Ok((warnings, Json(VersionOutput { sections })))
}

async fn build_section(
    app: &App,
    scope: Scope,
    view: &NodeView,
    key: &RevisionKey,
    revision: &RevisionRecord,
) -> Option<OutputSection> {
    let time_ms = Provenance::of(&revision.model)?.time_ms;
    let mut earlier = view.state.revisions_of(&key.project).take_while(|(other, _)| *other != key);
    let built_for = earlier
        .find(|(_, it)| Provenance::of(&it.model).is_some_and(|source| source.time_ms == time_ms));
    let log = log_of_version(app, scope, &key.project, &view.version_name(key), 0).await;
    let (lines, note) = match log {
        Ok(log) => {
            let note = built_for.map(|(earlier, _)| {
                format!("This is the build of version {}.", view.version_name(earlier))
            });
            (log.lines, note)
        }
        Err(_) => (vec![], Some("No reachable node has the output of this build.".to_owned())),
    };
    Some(OutputSection {
        kind: OutputKind::Build,
        service: None,
        container: None,
        failure: None,
        lines,
        note,
    })
}

/// The sections for runs that are sorted by their ends. Of each service, only its first run, its last failure and its last
/// run are shown. A retry often fails only because of what the first run has left behind.
fn run_sections(runs: &[RunOutput]) -> Vec<OutputSection> {
    let mut by_service: BTreeMap<Option<&String>, Vec<usize>> = BTreeMap::new();
    for (index, run) in runs.iter().enumerate() {
        by_service.entry(run.output.service.as_ref()).or_default().push(index);
    }
    let mut shown: BTreeMap<(bool, usize), OutputSection> = BTreeMap::new();
    for indexes in by_service.values() {
        let last_failure = indexes.iter().rfind(|index| runs[**index].output.failure.is_some());
        let mut chosen: Vec<usize> = [indexes.first(), last_failure, indexes.last()]
            .into_iter()
            .flatten()
            .copied()
            .collect();
        chosen.dedup_by(|later, earlier| {
            let [later, earlier] = [*later, *earlier].map(|index| &runs[index].output);
            (&later.failure, &later.lines) == (&earlier.failure, &earlier.lines)
        });
        for index in &chosen {
            let RunOutput { ended_ms, output, .. } = &runs[*index];
            let is_last = chosen.last() == Some(index);
            let notes = [
                output.note.as_deref(),
                ended_ms.is_none().then_some("It is still running."),
                (is_last && chosen.len() < indexes.len())
                    .then_some("Other runs of this service are left out."),
            ];
            let note = notes.into_iter().flatten().collect::<Vec<_>>().join(" ");
            let section =
                OutputSection { note: (!note.is_empty()).then_some(note), ..output.clone() };
            shown.insert((output.kind != OutputKind::Migration, *index), section);
        }
    }
    shown.into_values().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(service: &str, line: &str, has_failed: bool) -> RunOutput {
        RunOutput {
            project: "shop".to_owned(),
            version: 1,
            version_ms: 1,
            container_id: service.to_owned(),
            ended_ms: Some(1),
            output: OutputSection {
                kind: if service == "web" { OutputKind::Replica } else { OutputKind::Migration },
                service: Some(service.to_owned()),
                container: None,
                failure: has_failed.then(|| "exited with status 1".to_owned()),
                lines: vec![line.to_owned()],
                note: None,
            },
        }
    }

    #[test]
    fn a_service_shows_its_first_run_its_last_failure_and_its_last_run() {
        let sections = run_sections(&[
            run("web", "panic", true),
            run("migrate", "duplicate key", true),
            run("migrate", "column exists", true),
            run("migrate", "locked", true),
            run("web", "panic", true),
            run("migrate", "done", false),
        ]);
        let shown: Vec<_> = sections.iter().map(|it| (&*it.lines[0], it.note.is_some())).collect();
        let expected =
            [("duplicate key", false), ("locked", false), ("done", true), ("panic", true)];
        assert_eq!(shown, expected);
    }
}

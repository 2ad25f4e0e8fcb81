//! Detects dependency cycles between services.
//!
//! A depth-first search without recursion, so that a long chain of services cannot overflow the stack. It visits every
//! service and every dependency once. Of cycles that share services, it reports the first.

use std::collections::BTreeMap;

use super::project::ProjectNames;
use crate::{
    problem::Problems,
    tree::{Entry, Path},
};

#[derive(Clone, Copy, PartialEq, Eq)]
enum VisitState {
    /// The service is on the current path of the search.
    Active,
    /// The service and all its dependencies were visited.
    Done,
}

/// Reports the dependency cycles between active services, those that the profiles enable.
pub(super) fn check(project: &ProjectNames<'_>, problems: &mut Problems) {
    let mut states: BTreeMap<&str, VisitState> = BTreeMap::new();
    for start in project.services.keys() {
        if project.active_services.contains(*start) && !states.contains_key(start) {
            search(start, project, &mut states, problems);
        }
    }
}

/// Searches the dependencies of a service, and reports the first cycle.
fn search<'a>(
    start: &'a str,
    project: &ProjectNames<'a>,
    states: &mut BTreeMap<&'a str, VisitState>,
    problems: &mut Problems,
) {
    let dependencies_of = |name: &str| {
        let depends_on =
            project.services.get(name).and_then(|node| node.get("depends_on")?.as_map());
        depends_on.into_iter().flatten()
    };
    let mut path = vec![(start, dependencies_of(start))];
    states.insert(start, VisitState::Active);
    let mut is_reported = false;
    while let Some((name, dependencies)) = path.last_mut() {
        let name = *name;
        let Some((dependency, entry)) = dependencies.next() else {
            states.insert(name, VisitState::Done);
            path.pop();
            continue;
        };
        match states.get(dependency.as_str()) {
            Some(VisitState::Done) => {}
            Some(VisitState::Active) if is_reported => {}
            Some(VisitState::Active) => {
                is_reported = true;
                let names: Vec<&str> = path.iter().map(|(name, _)| *name).collect();
                report_cycle(&names, dependency, entry, problems);
            }
            None if project.active_services.contains(dependency) => {
                states.insert(dependency, VisitState::Active);
                path.push((dependency, dependencies_of(dependency)));
            }
            None => {}
        }
    }
}

fn report_cycle(names: &[&str], dependency: &str, entry: &Entry, problems: &mut Problems) {
    let start = names.iter().position(|name| *name == dependency).unwrap_or(0);
    let mut cycle = names[start..].to_vec();
    cycle.push(dependency);
    let last = names.last().copied().unwrap_or_default();
    let path = Path::default().key("services").key(last).key("depends_on").key(dependency);
    let message = format!("dependency cycle: {}; remove a dependency", cycle.join(" -> "));
    problems.error(entry.key_position, &path, message);
}

//! Refuses requests to start a service while the same service has its data under another name.

use fizz_model::{ProjectName, ServiceKey, ServiceName};

use super::writers::{
    accesses_of_service, or_all_of, second_writer_reason, should_run, written_by_both,
};
use crate::{Refusal, store::Store};

/// Refuses to start an old service again once the new one has its data. The old one would have precedence, and take the
/// data back at the new one's next restart.
pub(crate) fn refuse_old_writers(
    store: &Store,
    project: &ProjectName,
    started: &[ServiceKey],
) -> Result<(), Refusal> {
    let key = |name: &ServiceName| ServiceKey { project: project.clone(), service: name.clone() };
    for rename in store.projects.get(project).into_iter().flat_map(|parsed| &*parsed.renames) {
        let new = key(&rename.new);
        let old = key(&rename.old);
        let has_run = store.containers.of_service(&new).any(|it| it.state.has_ended());
        let is_taken_over = should_run(store, &new) || (started.contains(&new) && has_run);
        if is_taken_over && started.contains(&old) && !should_run(store, &old) {
            refuse_common_data(store, &old, &new)?;
        }
    }
    Ok(())
}

/// Refuses a container of `fizz run` that would wait for the same service under another name.
pub(crate) fn refuse_one_off_writer(store: &Store, key: &ServiceKey) -> Result<(), Refusal> {
    let renames = store.projects.get(&key.project).into_iter().flat_map(|parsed| &*parsed.renames);
    for rename in renames {
        let Some(service) = rename.other_than(&key.service).cloned() else { continue };
        let other = ServiceKey { project: key.project.clone(), service };
        let has_precedence = rename.old == key.service && should_run(store, key);
        if should_run(store, &other) && !has_precedence {
            refuse_common_data(store, key, &other)?;
        }
    }
    Ok(())
}

fn refuse_common_data(store: &Store, key: &ServiceKey, other: &ServiceKey) -> Result<(), Refusal> {
    // The agent holds back a service whose mounts are not known.
    let own = accesses_of_service(store, key).unwrap_or_default();
    let others = or_all_of(accesses_of_service(store, other), &own);
    let Some(data) = written_by_both(&own, &others).next() else { return Ok(()) };
    Err(Refusal::Conflict(second_writer_reason(key.service.as_str(), other.service.as_str(), data)))
}

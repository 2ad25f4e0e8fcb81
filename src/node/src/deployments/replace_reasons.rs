//! Why a deployment replaces the containers of a service, where the service's definition does not show it.

use std::collections::BTreeSet;

use fizz_cluster::state::{ServiceRecord, Template};
use fizz_model::{
    ImageId, ServiceKey, ServiceName,
    spec::{ExtendedProject, FileMount, ProjectSpec, ServiceSpec},
};

use super::{
    decision::ServiceDecision, failed_versions::rolled_back, live_settings::has_other_health_check,
    lookup::dependents_by_job, pre_deploy::is_new_image,
};
use crate::{PlannedAction, ReplaceReason, projects::definition, store::Store};

/// Adds the reasons to the plans of the services that are replaced. `project` is what is deployed, and `uses_mesh` whether
/// its networks will span the nodes.
pub(super) fn explain_replacements(
    store: &Store,
    project: &ExtendedProject,
    uses_mesh: bool,
    decisions: &mut [ServiceDecision],
) {
    let changed = decisions.iter().filter(|decision| {
        matches!(decision.plan.action, PlannedAction::Create | PlannedAction::Replace)
    });
    let changed: BTreeSet<ServiceName> =
        changed.map(|decision| decision.plan.service.clone()).collect();
    let with_new_image = decisions.iter().filter(|ServiceDecision { plan, record }| {
        let key = ServiceKey { project: project.name.clone(), service: plan.service.clone() };
        record.template.image.as_ref().is_some_and(|image| is_new_image(store, &key, image))
    });
    let with_new_image: BTreeSet<ServiceName> =
        with_new_image.map(|decision| decision.plan.service.clone()).collect();
    let dependents_by_job = dependents_by_job(project);
    let deployment = store.state.deployments().get(&project.name);
    let moves_to_mesh = uses_mesh && deployment.is_some_and(|deployment| !deployment.overlay);
    let replaced =
        decisions.iter_mut().filter(|decision| decision.plan.action == PlannedAction::Replace);
    for ServiceDecision { plan, record } in replaced {
        let key = ServiceKey { project: project.name.clone(), service: plan.service.clone() };
        let Some(current) = store.state.services().get(&key) else { continue };
        let Some(spec) = project.services.get(&key.service) else { continue };
        let before = &current.template;
        let after = &record.template;
        let images = replaced_image(store, &key, current, record).zip(after.image.clone());
        let mut reasons =
            Vec::from_iter(images.map(|(before, after)| ReplaceReason::Image { before, after }));
        if before.hash != after.hash {
            // A job keeps its hash when its project's networks change, and gets the new one with the next deployment.
            let extension = project.extension.of(&key.service);
            let mesh_hash = definition::mesh_template_hash(before.hash, spec, extension);
            let changes_networks =
                mesh_hash == after.hash || (moves_to_mesh && mesh_hash != before.hash);
            reasons.extend(changes_networks.then_some(ReplaceReason::Network));
            let dependents = || dependents_by_job.get(&key.service).into_iter().flatten();
            if before.base_hash != after.base_hash {
                reasons.extend(changed_files(store, &key, before, project, spec));
                let dependents = dependents().filter(|service| changed.contains(&service.name));
                reasons.extend(
                    dependents.map(|service| ReplaceReason::Dependent(service.name.clone())),
                );
            } else if let Some(service) = dependents().find(|it| with_new_image.contains(&it.name))
            {
                reasons.push(ReplaceReason::Dependent(service.name.clone()));
            } else if !changes_networks
                && !has_other_health_check(&before.definition, &after.definition)
            {
                reasons.push(ReplaceReason::Forced);
            }
        }
        plan.other_reasons = reasons;
        plan.rolled_back = rolled_back(&store.state, &key, current, after);
    }
}

/// The image that a service's new record replaces, if it has another one than the service or one of its replicas.
pub(super) fn replaced_image(
    store: &Store,
    key: &ServiceKey,
    current: &ServiceRecord,
    record: &ServiceRecord,
) -> Option<ImageId> {
    let wanted = record.template.image.as_ref()?;
    // No deployment replaces the runs of a cron schedule, the containers of `fizz run`, or those of dead nodes.
    let outdated = store.containers.of_service(key).find(|container| {
        record.cron_start_time.is_none()
            && container.one_off.is_none()
            && (container.node == store.me || store.cluster.is_alive(container.node))
            && !container.is_for_image(wanted)
    });
    let of_replica = outdated
        .and_then(|container| container.desired_image.as_ref().or(container.image.as_ref()));
    current.template.image.as_ref().filter(|image| *image != wanted).or(of_replica).cloned()
}

/// The configs and secrets that a service mounts both with the template `before` and in `project`, with other contents.
fn changed_files(
    store: &Store,
    key: &ServiceKey,
    before: &Template,
    project: &ProjectSpec,
    spec: &ServiceSpec,
) -> Vec<ReplaceReason> {
    let parsed = store.projects.get(&key.project);
    let Some((old_project, old_spec)) =
        parsed.and_then(|parsed| parsed.specs_of_template(&key.service, before.hash))
    else {
        return vec![];
    };
    let was_mounted = |mount: &FileMount, old_mounts: &[FileMount]| {
        old_mounts.iter().any(|old_mount| old_mount.source == mount.source)
    };
    let configs = spec.container.configs.iter().filter(|mount| {
        let configs =
            old_project.configs.get(&mount.source).zip(project.configs.get(&mount.source));
        was_mounted(mount, &old_spec.container.configs)
            && configs.is_some_and(|(old, new)| old.content != new.content)
    });
    let secrets = spec.container.secrets.iter().filter(|mount| {
        let version = |project: &ProjectSpec| project.secrets.get(&mount.source)?.version;
        was_mounted(mount, &old_spec.container.secrets)
            && version(old_project).zip(version(project)).is_some_and(|(old, new)| old != new)
    });
    let configs = configs.cloned().map(ReplaceReason::Config);
    configs.chain(secrets.cloned().map(ReplaceReason::Secret)).collect()
}

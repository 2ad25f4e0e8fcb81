//! Converts a deployment's plan to the API's type. The names of nodes come from a [`NodeView`].

use fizz_compose::{diff::Change, hide::Hide};
use fizz_model::{
    NodeId,
    spec::{FileMount, ImportSpec},
};
use fizz_node::{
    DeploymentPlan, FieldError, NodeBoundService, NodeView, PlannedAction, PlannedService,
    ReplaceReason,
};
use fizz_wire as wire;

/// The changes that a deployment makes.
pub(crate) fn plan(view: &NodeView, project: String, planned: DeploymentPlan) -> wire::Plan {
    wire::Plan {
        project,
        version: planned.version_before,
        services: planned.services.into_iter().map(service_plan).collect(),
        networks: planned.networks,
        volumes: planned.volumes,
        orphans: planned.orphans.iter().map(ToString::to_string).collect(),
        overlay: planned.overlay,
        tied: planned
            .node_bound_services
            .into_iter()
            .flat_map(|node| tied_services(view, node))
            .collect(),
        runs_once: planned.runs_once.iter().map(ToString::to_string).collect(),
        errors: planned.errors.into_iter().map(plan_error).collect(),
        unplaced: planned.unplaced.into_iter().map(plan_error).collect(),
        warnings: planned.warnings.into_iter().map(plan_error).collect(),
        missing_paths: vec![],
        routes: vec![],
        dns_records: vec![],
        imports: planned.imports.into_iter().map(import_plan).collect(),
        data: planned.data.into_iter().map(super::data::data_change).collect(),
    }
}

fn service_plan(plan: PlannedService) -> wire::ServicePlan {
    wire::ServicePlan {
        service: plan.service.to_string(),
        action: action(plan.action),
        replicas_before: plan.replicas_before,
        replicas_after: plan.replicas_after,
        changes: plan.changes().into_iter().map(field_change).collect(),
        reasons: plan.reasons().into_iter().map(replace_reason).collect(),
        rolled_back: plan.rolled_back.map(|rolled_back| wire::RolledBack {
            version: rolled_back.version,
            failure: rolled_back.failure.map(|failure| failure.to_string()),
        }),
    }
}

/// Plans end up on shared screens and in the logs of pipelines, so no client gets credentials in them.
fn field_change(Change { path, mut old, mut new }: Change) -> wire::FieldChange {
    for value in old.iter_mut().chain(&mut new) {
        Hide::Credentials.apply(&path, value);
    }
    wire::FieldChange { path, before: old, after: new }
}

fn import_plan((planned, import): (PlannedAction, ImportSpec)) -> wire::ImportPlan {
    wire::ImportPlan {
        name: import.stand_in.name.to_string(),
        action: action(planned),
        service: import.service.to_string(),
        from: import.from.iter().map(ToString::to_string).collect(),
    }
}

/// An error or a warning about a part of a Compose model.
pub(crate) fn plan_error(error: FieldError) -> wire::PlanError {
    wire::PlanError { path: error.path, message: error.message }
}

/// The nodes that a service is tied to: it can run only where its data is, or where its image was built.
fn tied_services(
    view: &NodeView,
    required: NodeBoundService,
) -> impl Iterator<Item = wire::TiedService> {
    let NodeBoundService { service, data, image, .. } = required;
    let tied_service = |node: NodeId, paths, new| wire::TiedService {
        service: service.to_string(),
        node: view.name_of(node),
        here: node == view.me,
        paths,
        new,
    };
    let data = data.map(|data| tied_service(data.node, data.paths, data.is_new));
    let image = image.map(|image| tied_service(image, vec![], false));
    data.into_iter().chain(image)
}

fn replace_reason(reason: ReplaceReason) -> wire::ReplaceReason {
    use wire::ReplaceCause as Cause;
    let plain = |cause| wire::ReplaceReason { cause, ..wire::ReplaceReason::default() };
    let file = |cause, mount: FileMount| wire::ReplaceReason {
        name: Some(mount.source),
        target: Some(mount.target),
        ..plain(cause)
    };
    match reason {
        ReplaceReason::Definition => plain(Cause::Definition),
        ReplaceReason::Image { before, after } => wire::ReplaceReason {
            before: Some(before.to_string()),
            after: Some(after.to_string()),
            ..plain(Cause::Image)
        },
        ReplaceReason::Config(mount) => file(Cause::Config, mount),
        ReplaceReason::Secret(mount) => file(Cause::Secret, mount),
        ReplaceReason::Network => plain(Cause::Network),
        ReplaceReason::Dependent(service) => {
            wire::ReplaceReason { name: Some(service.to_string()), ..plain(Cause::Dependent) }
        }
        ReplaceReason::Forced => plain(Cause::Forced),
        ReplaceReason::Outdated => plain(Cause::Outdated),
    }
}

fn action(action: PlannedAction) -> wire::PlannedAction {
    match action {
        PlannedAction::Create => wire::PlannedAction::Create,
        PlannedAction::Replace => wire::PlannedAction::Replace,
        PlannedAction::Update => wire::PlannedAction::Update,
        PlannedAction::Scale => wire::PlannedAction::Scale,
        PlannedAction::Start => wire::PlannedAction::Start,
        PlannedAction::Keep => wire::PlannedAction::Keep,
        PlannedAction::Remove => wire::PlannedAction::Remove,
    }
}

//! Migrates deployments from the runtime's local networks to the mesh.
//!
//! When the hash of a service's template changes, its containers are replaced.

use std::sync::Arc;

use fizz_cluster::state::{ServiceRecord, Template};
use fizz_model::{ServiceKey, spec::ExtendedService};

use super::{
    decision::{NewDeployment, ServiceDecision, apply},
    lookup::refuse_during_removal,
    mesh::mesh_unavailable_reason,
    ports::conflicts,
    replace_reasons::explain_replacements,
    rollout::{decide_rollback, deployment_at_version},
};
use crate::{
    DeploymentPlan, MigrateToMeshRequest, Now, Refusal, Response, preflight, projects::definition,
    projects::transition::Transition, store::Store,
};

/// Moves a deployment's networks to the mesh. The containers of each service are replaced by a normal
/// rollout. Stopped services stay stopped, and jobs use the new networks from their next run on.
pub(crate) fn migrate(
    store: &mut Store,
    request: &MigrateToMeshRequest,
    now: Now,
) -> Result<Response, Refusal> {
    let name = &request.project;
    refuse_during_removal(store, name)?;
    let deployment = deployment_at_version(store, name, request.if_version)?;
    let version = deployment.version;
    if deployment.overlay {
        let reason = format!("the networks of `{name}` already span all nodes");
        return Err(Refusal::Conflict(reason));
    }
    if let Some(reason) = mesh_unavailable_reason(store) {
        return Err(Refusal::Conflict(reason));
    }
    let transition = Transition::of(&store.state, name);
    let services = store.state.services_of(name);
    let services = services.filter(|(key, service)| !transition.drops(&key.service, service));
    let services: Vec<(ServiceKey, Arc<ServiceRecord>)> =
        services.map(|(key, service)| (key.clone(), Arc::clone(service))).collect();
    let spec = store.projects.get(name).map(|parsed| parsed.spec.clone());
    if let Some(spec) = &spec {
        let service_names = spec.services.keys().cloned().collect();
        let scale = services.iter().map(|(key, service)| (key.service.clone(), service.replicas));
        preflight::refuse_errors(&conflicts(store, spec, &service_names, &scale.collect(), true))?;
    }
    let decisions = services.iter().filter_map(|(key, record)| {
        let service = spec.as_ref()?.service(&key.service)?;
        Some(decide_migration(store, key, record, &service, now))
    });
    let mut decisions: Vec<ServiceDecision> = decisions.collect();
    if let Some(spec) = &spec {
        explain_replacements(store, spec, true, &mut decisions);
    }
    let planned = DeploymentPlan {
        version_before: version,
        version: version + 1,
        services: decisions.iter().map(|decision| decision.plan.clone()).collect(),
        overlay: true,
        ..DeploymentPlan::default()
    };
    let new_deployment = NewDeployment {
        model: &deployment.model.parse().unwrap_or_default(),
        spec: spec.as_ref(),
        parsed: None,
        working_dir: &deployment.working_dir,
        files: &deployment.files,
        version: version + 1,
        rollback_to: None,
        restores_data: false,
        uses_mesh: true,
        grace: None,
        only_secrets: false,
        secrets: vec![],
        takeovers: vec![],
    };
    apply(store, name, new_deployment, decisions, &[], now);
    Ok(Response::Planned(Box::new(planned)))
}

/// Decides the change of one service.
fn decide_migration(
    store: &Store,
    key: &ServiceKey,
    current: &ServiceRecord,
    service: &ExtendedService,
    now: Now,
) -> ServiceDecision {
    let ExtendedService { base: spec, extension } = service;
    let is_job = spec.deploy.mode.is_job();
    let template = &current.template;
    let hash = if is_job {
        template.hash
    } else {
        definition::mesh_template_hash(template.hash, spec, extension)
    };
    let template = Template { hash, ..template.clone() };
    let mut decision = decide_rollback(store, key, &template, spec, now);
    decision.record.desired_state = current.desired_state;
    decision.record.start_requests = current.start_requests;
    decision
}

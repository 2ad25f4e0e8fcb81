//! Requests that store, remove and rotate secrets. Values arrive already sealed by the daemon.
//!
//! A *named* secret is one of `fizz secret create`. While `fizz secret lock` is in effect, wrapping a value also needs
//! the lock's key.

use std::sync::Arc;

use fizz_cluster::state::{Change, SealedSecret, SecretPath};
use fizz_model::{ProjectName, SecretName, SecretScope, ServiceName, spec::BackupCredential};

use super::{
    mounts::{drop_unused_secrets, external_secret, external_secrets, with_earlier_value},
    wrapping::{is_wrapped_by_keys, require_secrets_lock_key, wrap_secret},
};
use crate::{
    BackupSource, DeployRequest, DeploymentPlan, EXTERNAL_SECRETS, Now, Refusal, Response,
    RotateSecretRequest, data::volumes::backups::backup_using_secret, deployments::deploy::deploy,
    preflight, services_using_secret, store::Store,
};

/// The most external secrets that a project can have before it gets no more generated ones.
const GENERATED_MAX: usize = 256;

/// Stores a generated secret. It never replaces a value, not even one that a user has set in another partition.
pub(crate) fn generate_secret(
    store: &mut Store,
    project: ProjectName,
    name: SecretName,
    sealed: SealedSecret,
    now: Now,
) -> Result<Response, Refusal> {
    if external_secret(&store.state, &project, name.as_str()).is_some() {
        return Ok(Response::Done);
    }
    require_secrets_lock_key(store)?;
    let own = external_secrets(&store.state).filter(|(scope, _)| scope.project() == Some(&project));
    if own.count() >= GENERATED_MAX {
        return Err(Refusal::Conflict(format!(
            "`{project}` has {GENERATED_MAX} secrets in the cluster: remove unused ones with `fizz secret rm`"
        )));
    }
    let path = SecretPath::External(SecretScope::Project(project), name);
    let wrapped = Arc::new(wrap_secret(store, &path, sealed));
    store.write_low_priority(Change::Secret(path, Some(wrapped)), now);
    Ok(Response::Done)
}

/// Stores a sealed secret, or removes it with its earlier values.
pub(crate) fn put_secret(
    store: &mut Store,
    path: SecretPath,
    sealed: Option<SealedSecret>,
    now: Now,
) -> Result<Response, Refusal> {
    if sealed.is_some() && is_wrapped_by_keys(&path) {
        require_secrets_lock_key(store)?;
    }
    // The node may have been removed while the daemon encrypted the key for it.
    if let SecretPath::ClusterKey(_, node) = path
        && !store.state.is_admitted(node)
    {
        return Err(Refusal::NotFound { what: "node", name: node.to_string() });
    }
    if let SecretPath::External(scope, name) = &path {
        store
            .state
            .supports(EXTERNAL_SECRETS)
            .map_err(|error| Refusal::Conflict(error.to_string()))?;
        let services_by_project = services_using_secret(&store.state, scope, name);
        if sealed.is_none()
            && let Some((project, services)) = services_by_project.first_key_value()
        {
            let services: Vec<&str> = services.iter().map(ServiceName::as_str).collect();
            return Err(Refusal::Conflict(format!(
                "the secret `{name}` is used by {} of `{project}`: remove it from those services, and wait for the \
                 rollout to finish",
                services.join(", ")
            )));
        }
        if sealed.is_none()
            && let Some(source) = backup_using(store, scope, name, |_| true)
        {
            return Err(Refusal::Conflict(format!(
                "the secret `{name}` is used by the backup of `{source}`: remove it from the backup settings first"
            )));
        }
    }
    let mut changes = vec![];
    if sealed.is_none() {
        let secret = path.mounted_secret();
        let past_versions = store.state.secrets().iter().map(|(path, _)| path);
        let past_versions = past_versions.filter(|path| {
            path.past_version().is_some_and(|(mounted, _)| Some(mounted) == secret.as_ref())
        });
        changes.extend(past_versions.map(|path| Change::Secret(path.clone(), None)));
    }
    let sealed = sealed.map(|sealed| Arc::new(wrap_secret(store, &path, sealed)));
    changes.push(Change::Secret(path, sealed));
    store.write_batch(changes, now);
    Ok(Response::Done)
}

/// Gives a secret a new value, and rolls out the services that mount it. If any of them cannot be deployed, nothing
/// changes.
pub(crate) fn rotate_secret(
    store: &mut Store,
    request: &RotateSecretRequest,
    now: Now,
) -> Result<Response, Refusal> {
    if store.state.secrets().get(&request.secret).is_none() {
        let reason = "the secret no longer exists: create it with `fizz secret create`";
        return Err(Refusal::Conflict(reason.to_owned()));
    }
    if let SecretPath::External(scope, name) = &request.secret
        && let Some(source) =
            backup_using(store, scope, name, |credential| credential == BackupCredential::Password)
    {
        return Err(Refusal::Conflict(format!(
            "the secret `{name}` is the password for the backups of `{source}`, and a new value could not decrypt them: \
             add a password with `restic key add`, store it as a new secret, and use that secret in `x-fizz.backup`"
        )));
    }
    require_secrets_lock_key(store)?;
    for deployment in &request.deployments {
        let check = DeployRequest { dry_run: true, ..deployment.clone() };
        let (_, plan) = deploy_project(store, &check, now)?;
        preflight::refuse_errors(&plan.errors)?;
    }
    let changes = with_earlier_value(store, &request.secret, &request.sealed);
    store.write_batch(changes, now);
    let mut plans = vec![];
    for deployment in &request.deployments {
        plans.push(deploy_project(store, deployment, now)?);
    }
    drop_unused_secrets(store, now);
    Ok(Response::SecretRotated(plans))
}

/// The data whose backup needs an external secret for a selected credential, if there is any.
fn backup_using(
    store: &Store,
    scope: &SecretScope,
    name: &SecretName,
    is_selected: fn(BackupCredential) -> bool,
) -> Option<BackupSource> {
    let mut projects = store.projects.iter().filter(|(project, _)| {
        external_secret(&store.state, project, name.as_str()) == Some((scope, name))
    });
    projects.find_map(|(_, parsed)| backup_using_secret(&parsed.spec, name.as_str(), is_selected))
}

/// Handles the deployment of one project, and returns its plan.
fn deploy_project(
    store: &mut Store,
    request: &DeployRequest,
    now: Now,
) -> Result<(ProjectName, DeploymentPlan), Refusal> {
    let project = request.parsed_compose.as_ref().map(|parsed| parsed.project.name.clone());
    match (project, deploy(store, request, now)?) {
        (Some(project), Response::Planned(plan)) => Ok((project, *plan)),
        (_, other) => Err(Refusal::Conflict(format!("expected a plan, got {other:?}"))),
    }
}

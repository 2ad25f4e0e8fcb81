//! Creates the state of a new cluster from a backup.
//!
//! The restoring node is the only node of the new cluster. Secrets are sealed with the key in a [`Vault`].

use std::{collections::BTreeMap, sync::Arc};

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use fizz_certificates::Bundle;
use fizz_cluster::{
    secrets::Vault,
    state::{
        Availability, CertificateId, CertificateRecord, Change, ChannelRecord, ClusterState,
        DeploymentRecord, DesiredState, GrantRecord, MountedSecret, NodeRecord, NodeSettings,
        RevisionKey, RevisionRecord, Rollout, SecretPath, ServiceRecord, Stage, StateUpdate,
        Template,
    },
};
use fizz_model::{
    ChannelName, ImageId, NodeId, NodeState, ProjectName, ProjectPattern, ProjectSelector,
    ScheduledTime, ServiceKey, ServiceName, Slot, WallTime, registry,
};
use fizz_wire::{
    Backup, NodeAvailability, ProjectRight, RegistryCredentials, SavedCertificate, SavedChannel,
    SavedGrant, SavedNode, SavedProject, SavedRevision, SavedService, SavedTemplate, SecretValue,
    ServiceIntent,
};
use zeroize::Zeroizing;

use super::input::{RestoringNode, parse};

/// Returns the updates that create the state of a new cluster, in which no containers exist. Fails at the first invalid
/// value.
pub(crate) fn restore(
    backup: &Backup,
    vault: &Vault,
    restorer: &RestoringNode,
) -> Result<Vec<StateUpdate>, String> {
    let (mut cluster_changes, earlier_id) = node_changes(backup, restorer)?;
    cluster_changes.extend(super::data::restore(backup, restorer)?);
    for login in &backup.registries {
        cluster_changes.push(login_change(login, vault)?);
    }
    for saved in &backup.secrets {
        let scope = parse("secrets", &saved.scope)?;
        let secret = MountedSecret::External(scope, parse("secrets", &saved.name)?);
        cluster_changes.push(secret_change(secret.current_path(), &saved.value.0, vault)?);
        cluster_changes.extend(earlier_value_changes(&secret, &saved.earlier, vault)?);
    }
    for (name, saved) in &backup.grants {
        let rights = backup.sources.token_rights.get(name).map(Vec::as_slice).unwrap_or_default();
        cluster_changes.push(grant_change(name, saved, rights)?);
    }
    for saved in &backup.certificates {
        cluster_changes.extend(certificate_changes(saved, vault)?);
    }
    if let Some(account) = &backup.acme_account {
        cluster_changes.push(secret_change(SecretPath::AcmeAccount, &account.0, vault)?);
    }
    for (name, saved) in &backup.channels {
        cluster_changes.extend(channel_changes(name, saved, vault)?);
    }
    for (address, saved) in &backup.addresses {
        cluster_changes.push(super::addresses::restore(address, saved)?);
    }
    for (zone, saved) in &backup.dns_providers {
        cluster_changes.extend(super::dns_providers::restore(zone, saved, vault, restorer)?);
    }
    cluster_changes.extend(super::sources::restore(&backup.sources, vault)?);
    cluster_changes.extend(super::single_sign_on::restore(
        &backup.sources.single_sign_on,
        vault,
        restorer,
    )?);
    let mut batches = vec![cluster_changes];
    for (name, saved) in &backup.projects {
        let name: ProjectName = parse("projects", name)?;
        // The record of the current version is the last write of a deployment (`docs/protocol/state.md`).
        let (current, earlier): (Vec<_>, Vec<_>) =
            saved.history.iter().partition(|revision| revision.version == saved.version);
        let current_id = |id| if Some(id) == earlier_id { restorer.id } else { id };
        let revision_batches = |revisions: Vec<&SavedRevision>| -> Result<Vec<_>, String> {
            revisions
                .into_iter()
                .map(|saved| Ok(vec![revision_change(&name, saved, current_id)?]))
                .collect()
        };
        batches.extend(revision_batches(earlier)?);
        batches.push(deployment_changes(&name, saved, vault, restorer.now)?);
        batches.extend(revision_batches(current)?);
    }
    let mut state = ClusterState::new(restorer.writer);
    Ok(batches.into_iter().map(|changes| state.write_changes(changes, restorer.now)).collect())
}

/// The records of the restoring node and of the backup's other nodes. The others are recorded as having left, which
/// keeps their settings until they join. So is every node that had data, unless it has the restoring node's id. Also
/// returns the restoring node's id in the backup, if the backup has that node.
fn node_changes(
    backup: &Backup,
    restorer: &RestoringNode,
) -> Result<(Vec<Change>, Option<NodeId>), String> {
    let saved_restorer = backup
        .nodes
        .iter()
        .find(|(_, saved)| saved.name == restorer.name.as_str())
        .or_else(|| backup.nodes.iter().find(|(id, _)| **id == restorer.id.to_string()));
    let restorer_record = NodeRecord {
        settings: saved_restorer
            .map(|(_, saved)| node_settings(saved))
            .transpose()?
            .unwrap_or_default(),
        writer: restorer.writer,
        ..NodeRecord::without_machine_facts(restorer.name.clone(), NodeState::Alive, restorer.now)
    };
    let mut changes = vec![Change::Node(restorer.id, Some(Arc::new(restorer_record)))];
    let earlier_id = saved_restorer.map(|(id, _)| parse("nodes", id)).transpose()?;
    let others =
        backup.nodes.iter().filter(|(id, _)| saved_restorer.is_none_or(|own| own.0 != *id));
    let mut names: BTreeMap<_, _> = others.map(|(id, saved)| (id, &saved.name)).collect();
    names.extend(backup.data.iter().flatten().map(|data| (&data.node, &data.node_name)));
    for (id, name) in names {
        let id = parse("nodes", id)?;
        if id == restorer.id {
            continue;
        }
        let saved = backup.nodes.values().find(|saved| saved.name == *name);
        let record = NodeRecord {
            settings: saved.map(node_settings).transpose()?.unwrap_or_default(),
            ..NodeRecord::without_machine_facts(
                parse("nodes", name)?,
                NodeState::Left,
                restorer.now,
            )
        };
        changes.push(Change::Node(id, Some(Arc::new(record))));
    }
    Ok((changes, earlier_id))
}

fn node_settings(saved: &SavedNode) -> Result<NodeSettings, String> {
    let availability = match &saved.availability {
        NodeAvailability::Open => Availability::Schedulable,
        NodeAvailability::Cordoned => Availability::Cordoned,
        NodeAvailability::Draining => Availability::Draining,
        NodeAvailability::Other(other) => return Err(unknown_value("availability", other)),
    };
    Ok(NodeSettings { labels: saved.labels.clone(), availability })
}

fn unknown_value(key: &str, value: &str) -> String {
    format!("{key}: unknown value `{value}`")
}

fn certificate_changes(saved: &SavedCertificate, vault: &Vault) -> Result<[Change; 2], String> {
    let kind = (&saved.kind).try_into().map_err(|other| unknown_value("certificates", other))?;
    let key = CertificateId { name: parse("certificates", &saved.name)?, kind };
    let bundle = Bundle::from_bytes(&saved.pem.0)
        .map_err(|why| format!("certificates: `{}`: {why}", saved.name))?;
    let record = CertificateRecord { issued: Some(bundle.info), ..CertificateRecord::default() };
    let secret = secret_change(SecretPath::Certificate(key.clone()), &saved.pem.0, vault)?;
    Ok([secret, Change::Certificate(key, Some(Arc::new(record)))])
}

fn channel_changes(name: &str, saved: &SavedChannel, vault: &Vault) -> Result<[Change; 2], String> {
    let name: ChannelName = parse("channels", name)?;
    let record = ChannelRecord {
        kind: saved.kind.to_string(),
        host: saved.host.clone(),
        created: WallTime(saved.created_ms),
        last_delivery: None,
        failure: None,
    };
    let secret = secret_change(SecretPath::Channel(name.clone()), &saved.secret.0, vault)?;
    Ok([secret, Change::Channel(name, Some(Arc::new(record)))])
}

fn login_change(login: &RegistryCredentials, vault: &Vault) -> Result<Change, String> {
    let json = Zeroizing::new(serde_json::to_vec(login).map_err(|error| error.to_string())?);
    let path = SecretPath::Registry(registry::canonical_domain(&login.registry).to_owned());
    secret_change(path, &json, vault)
}

fn grant_change(name: &str, saved: &SavedGrant, rights: &[ProjectRight]) -> Result<Change, String> {
    let verifier = BASE64.decode(&saved.verifier).ok();
    let verifier = verifier.and_then(|bytes| bytes.try_into().ok());
    let patterns = saved.projects.iter().map(|text| parse::<ProjectPattern>("grants", text));
    let projects = patterns.collect::<Result<ProjectSelector, String>>()?;
    let record = GrantRecord {
        token: parse("grants", &saved.token)?,
        verifier: verifier.ok_or_else(|| format!("grants: `{name}` has an invalid `verifier`"))?,
        role: parse("grants", saved.role.as_str())?,
        projects: projects.with_rights(ProjectRight::parse_list(rights)?),
        trusted: saved.trusted,
        created: WallTime(saved.created_ms),
        created_by: parse("grants", &saved.by)?,
        expires: WallTime(saved.expires_ms),
    };
    Ok(Change::Grant(parse("grants", name)?, Some(Arc::new(record))))
}

fn secret_change(path: SecretPath, value: &[u8], vault: &Vault) -> Result<Change, String> {
    let sealed = vault.seal(&path, value).map_err(|error| error.to_string())?;
    Ok(Change::Secret(path, Some(Arc::new(sealed))))
}

/// The changes for a secret's earlier values. Each value is stored under its version, which is derived from the value.
fn earlier_value_changes(
    secret: &MountedSecret,
    values: &[SecretValue],
    vault: &Vault,
) -> Result<Vec<Change>, String> {
    let mut changes = Vec::new();
    for value in values {
        let sealed =
            vault.seal(&secret.current_path(), &value.0).map_err(|error| error.to_string())?;
        let path = SecretPath::PastVersion(secret.clone(), sealed.version());
        changes.push(Change::Secret(path, Some(Arc::new(sealed))));
    }
    Ok(changes)
}

/// The same changes as `fizz up` writes for a deployment: its record, its secrets and its services.
fn deployment_changes(
    name: &ProjectName,
    saved: &SavedProject,
    vault: &Vault,
    now: WallTime,
) -> Result<Vec<Change>, String> {
    let record = DeploymentRecord {
        version: saved.version,
        model: saved.model.0.clone(),
        working_dir: saved.working_dir.clone(),
        files: saved.files.clone(),
        updated: WallTime(saved.updated_ms),
        overlay: saved.overlay,
        removal: None,
    };
    let mut changes = vec![Change::Deployment(name.clone(), Some(Arc::new(record)))];
    for (key, value) in &saved.secrets {
        changes.push(secret_change(
            SecretPath::Project(name.clone(), key.clone()),
            &value.0,
            vault,
        )?);
    }
    for (key, values) in &saved.earlier_secrets {
        let secret = MountedSecret::Project(name.clone(), key.clone());
        changes.extend(earlier_value_changes(&secret, values, vault)?);
    }
    for (service, saved) in &saved.services {
        let key = ServiceKey { project: name.clone(), service: parse("services", service)? };
        changes.push(Change::Service(key, Some(Arc::new(service_record(saved, now)?))));
    }
    Ok(changes)
}

/// The record of a restored service. It has no containers yet, so all replicas that have not completed start from the
/// saved template (the container definition), as after the first `fizz up`.
fn service_record(saved: &SavedService, now: WallTime) -> Result<ServiceRecord, String> {
    let desired_state = match &saved.intent {
        // The data is not back yet, and the original cluster may still run the schedule.
        ServiceIntent::Run if saved.cron => DesiredState::Stop,
        ServiceIntent::Run => DesiredState::Run,
        ServiceIntent::Stop => DesiredState::Stop,
        ServiceIntent::Remove => DesiredState::RemoveContainers { volumes: false },
        ServiceIntent::Other(other) => return Err(unknown_value("intent", other)),
    };
    // A cron job has no rollout.
    let stage = if saved.cron { Stage::Done } else { Stage::Progressing };
    Ok(ServiceRecord {
        template: template(&saved.template)?,
        previous: None,
        rollout: Rollout { stage, last_failure: None },
        target_nodes: BTreeMap::new(),
        cron_start_time: saved.cron.then(|| ScheduledTime::from_time(now)),
        completed_job_slots: saved.completed.iter().copied().map(Slot).collect(),
        replicas: saved.replicas,
        desired_state,
        restart_requests: 0,
        start_requests: 1,
        grace: None,
        renew_volumes: false,
    })
}

/// The change for a revision. `current_id` maps the ids of the backup's nodes to those in the new cluster.
fn revision_change(
    project: &ProjectName,
    saved: &SavedRevision,
    current_id: impl Fn(NodeId) -> NodeId,
) -> Result<Change, String> {
    let services = saved
        .services
        .iter()
        .map(|(name, saved)| Ok((parse::<ServiceName>("history", name)?, template(saved)?)));
    let record = RevisionRecord {
        created: WallTime(saved.at_ms),
        created_by: current_id(parse("history", &saved.by)?),
        returns_to: saved.returns_to,
        model: saved.model.0.clone(),
        services: services.collect::<Result<_, String>>()?,
    };
    let version = saved.version;
    let content = parse("history", &saved.content)?;
    let key = RevisionKey { project: project.clone(), version, content };
    Ok(Change::Revision(key, Some(Arc::new(record))))
}

fn template(saved: &SavedTemplate) -> Result<Template, String> {
    Ok(Template {
        definition: saved.definition.0.clone(),
        base_hash: parse("base_revision", &saved.base_revision)?,
        hash: parse("revision", &saved.revision)?,
        image: saved.image.as_deref().map(|image| ImageId(image.into())),
        old_resource_definitions: saved.resources.as_ref().map(|resources| resources.0.clone()),
    })
}

//! Collects everything that users made in a cluster from its replicated state.

use std::collections::BTreeMap;

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use fizz_cluster::{
    secrets::{Vault, WrappingKeys, unwrap_secret},
    state::{
        Availability, ChannelRecord, ClusterState, DeploymentRecord, DesiredState, GrantRecord,
        MountedSecret, NodeRecord, RevisionKey, RevisionRecord, SecretPath, ServiceRecord,
        Template,
    },
};
use fizz_model::{ProjectName, ServiceKey, WallTime};
use fizz_node::sources::{owner_of, parent_of};
use fizz_node::{Outcome, deployed_services};
use fizz_wire::{
    BACKUP_VERSION, Backup, JsonText, NodeAvailability, RegistryCredentials, SavedCertificate,
    SavedChannel, SavedGrant, SavedNode, SavedProject, SavedRevision, SavedSecret, SavedService,
    SavedTemplate, SecretValue, ServiceIntent,
};
use zeroize::Zeroizing;

/// Where and when a backup is made.
pub(crate) struct Origin {
    /// The cluster's name.
    pub(crate) cluster: String,
    /// The time of the backup.
    pub(crate) now: WallTime,
}

/// The results of the services whose replicas have ended.
type Outcomes = BTreeMap<ServiceKey, Outcome>;

/// Collects everything that users made in a cluster, with its secrets in plain text. Fails if a secret cannot be
/// decrypted, as a backup without it would be incomplete. A stored secret has two layers of encryption: `keys` remove
/// the outer one, and `vault` the inner one.
pub(crate) fn collect(
    state: &ClusterState,
    outcomes: &Outcomes,
    keys: WrappingKeys<'_>,
    vault: &Vault,
    origin: Origin,
) -> Result<Backup, String> {
    let mut registries = vec![];
    let mut certificates = vec![];
    let mut acme_account = None;
    let mut secrets = SecretValues::new();
    let mut channels = BTreeMap::new();
    let mut dns_providers = BTreeMap::new();
    let mut sources = super::sources::collect(state);
    for (path, sealed) in state.secrets().iter() {
        if owner_of(path).is_some_and(|project| parent_of(state, project).is_some()) {
            continue;
        }
        let open_secret = |description: String| {
            let opened = unwrap_secret(keys, sealed).and_then(|sealed| vault.open(path, &sealed));
            opened.map_err(|error| format!("can't back up {description}: {error}"))
        };
        match path {
            SecretPath::Project(..) | SecretPath::External(..) | SecretPath::PastVersion(..) => {
                let Some(secret) = path.mounted_secret() else { continue };
                let value = SecretValue(open_secret(describe(&secret))?);
                let current_path = secret.current_path();
                let (current, earlier) = secrets.entry(secret).or_default();
                if path == &current_path {
                    *current = Some(value);
                } else {
                    earlier.push(value);
                }
            }
            SecretPath::Registry(host) => {
                let description = format!("the login for `{host}`");
                let login = parse_login(&open_secret(description.clone())?);
                registries.push(login.map_err(|error| format!("{description}: {error}"))?);
            }
            SecretPath::Certificate(key) => {
                let pem = SecretValue(open_secret(format!("the certificate `{}`", key.name))?);
                certificates.push(SavedCertificate {
                    name: key.name.to_string(),
                    kind: key.kind.into(),
                    pem,
                });
            }
            SecretPath::AcmeAccount => {
                acme_account = Some(SecretValue(open_secret("the ACME account".to_owned())?))
            }
            SecretPath::Channel(name) => {
                let Some(record) = state.channels().get(name) else { continue };
                let secret = SecretValue(open_secret(format!("the channel `{name}`"))?);
                channels.insert(name.to_string(), saved_channel(record, secret));
            }
            SecretPath::DnsProvider(zone) => {
                let credentials = SecretValue(open_secret(format!("the DNS provider of {zone}"))?);
                dns_providers.extend(super::dns_providers::collect(state, zone, credentials));
            }
            SecretPath::Source(secret) => {
                let value = SecretValue(open_secret(
                    "a source, a variable or the identity provider".to_owned(),
                )?);
                super::sources::add_secret(&mut sources, state, secret, value);
            }
            // A new cluster creates its own keys and join tokens, and starts without `fizz secret lock`.
            SecretPath::JoinToken(_) | SecretPath::ClusterKey(..) | SecretPath::Lock(_) => {}
        }
    }
    let (external_secrets, project_secrets) = by_owner(secrets);
    let grants = state.grants().iter();
    let nodes = state.nodes().iter().filter(|(id, _)| !state.has_left(**id));
    Ok(Backup {
        fizz_backup: BACKUP_VERSION,
        fizz: env!("CARGO_PKG_VERSION").to_owned(),
        created_ms: origin.now.0,
        cluster: origin.cluster,
        secrets_key: SecretValue(Zeroizing::new(vault.identity().as_bytes().to_vec())),
        nodes: nodes.map(|(id, record)| (id.to_string(), saved_node(state, *id, record))).collect(),
        registries,
        secrets: external_secrets,
        projects: saved_projects(state, outcomes, project_secrets),
        grants: grants.map(|(name, record)| (name.to_string(), saved_grant(record))).collect(),
        certificates,
        acme_account,
        channels,
        addresses: super::addresses::collect(state),
        dns_providers,
        sources,
        data: super::data::collect(state),
    })
}

/// The projects that are not being removed, and are no previews.
fn saved_projects(
    state: &ClusterState,
    outcomes: &Outcomes,
    mut secrets: BTreeMap<ProjectName, ProjectSecrets>,
) -> BTreeMap<String, SavedProject> {
    let deployments = state
        .deployments()
        .iter()
        .filter(|(name, it)| it.removal.is_none() && parent_of(state, name).is_none());
    let projects = deployments.map(|(name, deployment)| {
        let secrets = secrets.remove(name).unwrap_or_default();
        (name.to_string(), saved_project(state, outcomes, name, deployment, secrets))
    });
    projects.collect()
}

/// The current and the earlier values of each secret.
type SecretValues = BTreeMap<MountedSecret, (Option<SecretValue>, Vec<SecretValue>)>;

/// Separates the external secrets (`fizz secret`) from those that projects define in their Compose files.
fn by_owner(secrets: SecretValues) -> (Vec<SavedSecret>, BTreeMap<ProjectName, ProjectSecrets>) {
    let mut external_secrets = vec![];
    let mut project_secrets: BTreeMap<ProjectName, ProjectSecrets> = BTreeMap::new();
    for (secret, (value, earlier)) in secrets {
        match secret {
            MountedSecret::External(scope, name) => {
                let Some(value) = value else { continue };
                let name = name.to_string();
                let scope = scope.to_string();
                external_secrets.push(SavedSecret { name, scope, value, earlier });
            }
            MountedSecret::Project(project, key) => {
                let saved = project_secrets.entry(project).or_default();
                if !earlier.is_empty() {
                    saved.earlier.insert(key.clone(), earlier);
                }
                saved.current.extend(value.map(|value| (key, value)));
            }
        }
    }
    (external_secrets, project_secrets)
}

/// The values of a project's secrets, by their keys in the Compose file.
#[derive(Default)]
struct ProjectSecrets {
    current: BTreeMap<String, SecretValue>,
    earlier: BTreeMap<String, Vec<SecretValue>>,
}

/// The secret's description for errors.
fn describe(secret: &MountedSecret) -> String {
    match secret {
        MountedSecret::Project(project, key) => format!("the secret `{key}` of `{project}`"),
        MountedSecret::External(_, name) => format!("the secret `{name}`"),
    }
}

fn saved_grant(record: &GrantRecord) -> SavedGrant {
    SavedGrant {
        token: record.token.to_string(),
        verifier: BASE64.encode(record.verifier),
        role: record.role.into(),
        projects: record.projects.patterns().map(ToString::to_string).collect(),
        trusted: record.trusted,
        created_ms: record.created.0,
        by: record.created_by.to_string(),
        expires_ms: record.expires.0,
    }
}

fn saved_channel(record: &ChannelRecord, secret: SecretValue) -> SavedChannel {
    let kind = record.kind.as_str().into();
    let host = record.host.clone();
    SavedChannel { kind, host, created_ms: record.created.0, secret }
}

fn parse_login(json: &[u8]) -> Result<RegistryCredentials, String> {
    serde_json::from_slice(json).map_err(|error| error.to_string())
}

fn saved_node(state: &ClusterState, id: fizz_model::NodeId, record: &NodeRecord) -> SavedNode {
    // Nothing would end the drain of a reboot in the restored cluster.
    let reboot = state.node_reboots().get(&id).filter(|it| it.stage.drains());
    SavedNode {
        name: record.name.to_string(),
        labels: record.settings.labels.clone(),
        availability: match reboot.map_or(record.settings.availability, |it| it.availability) {
            Availability::Schedulable => NodeAvailability::Open,
            Availability::Cordoned => NodeAvailability::Cordoned,
            Availability::Draining => NodeAvailability::Draining,
        },
    }
}

fn saved_project(
    state: &ClusterState,
    outcomes: &Outcomes,
    name: &ProjectName,
    deployment: &DeploymentRecord,
    secrets: ProjectSecrets,
) -> SavedProject {
    let services = deployed_services(state, name).filter_map(|(service, record)| {
        let key = ServiceKey { project: name.clone(), service: service.clone() };
        let outcome = outcomes.get(&key).cloned().unwrap_or_default();
        let desired_state = match record.desired_state {
            DesiredState::Run if outcome.has_failed => ServiceIntent::Stop,
            DesiredState::Run => ServiceIntent::Run,
            DesiredState::Stop => ServiceIntent::Stop,
            DesiredState::RemoveContainers { .. } => ServiceIntent::Remove,
            DesiredState::DeleteService { .. } => return None,
        };
        Some((service.to_string(), saved_service(record, desired_state, &outcome)))
    });
    SavedProject {
        version: deployment.version,
        updated_ms: deployment.updated.0,
        working_dir: deployment.working_dir.clone(),
        files: deployment.files.clone(),
        overlay: deployment.overlay,
        model: JsonText(deployment.model.clone()),
        services: services.collect(),
        secrets: secrets.current,
        earlier_secrets: secrets.earlier,
        history: state
            .revisions_of(name)
            .map(|(key, record)| saved_revision(key, record))
            .collect(),
    }
}

fn saved_service(
    record: &ServiceRecord,
    desired_state: ServiceIntent,
    outcome: &Outcome,
) -> SavedService {
    SavedService {
        intent: desired_state,
        replicas: record.replicas,
        cron: record.cron_start_time.is_some(),
        completed: outcome.completed.iter().map(|slot| slot.0).collect(),
        template: saved_template(&record.template),
    }
}

fn saved_revision(key: &RevisionKey, record: &RevisionRecord) -> SavedRevision {
    let services = record.services.iter();
    SavedRevision {
        version: key.version,
        content: key.content.to_string(),
        at_ms: record.created.0,
        by: record.created_by.to_string(),
        returns_to: record.returns_to,
        model: JsonText(record.model.clone()),
        services: services
            .map(|(name, template)| (name.to_string(), saved_template(template)))
            .collect(),
    }
}

fn saved_template(template: &Template) -> SavedTemplate {
    SavedTemplate {
        definition: JsonText(template.definition.clone()),
        image: template.image.as_ref().map(ToString::to_string),
        base_revision: template.base_hash.to_string(),
        revision: template.hash.to_string(),
        resources: template.old_resource_definitions.clone().map(JsonText),
    }
}

//! A backup: everything that users created in a cluster, as JSON. `docs/protocol/backup.md` has an example.
//!
//! On disk it is encrypted in an age file, as it contains all secrets in the clear.

use std::{collections::BTreeMap, str, sync::Arc};

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use utoipa::ToSchema;

use super::{
    AccessRole, CertificateKind, ChannelKind, NodeAvailability, RegistryCredentials, SavedAddress,
    SecretValue, ServiceIntent,
};

/// The version of this format. It is incremented with every change of what a backup can contain.
pub const BACKUP_VERSION: u32 = 11;

/// A request for a backup.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct MakeBackup {
    /// The age keys that the backup is encrypted to: `age1...`. Each of them can decrypt all of it.
    pub recipients: Vec<String>,
}

/// Everything that users created in a cluster. Observed state, such as containers and addresses, is not included.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Backup {
    /// The version of this format.
    pub fizz_backup: u32,
    /// The version of Fizz that created the backup.
    pub fizz: String,
    /// When it was created.
    pub created_ms: u64,
    /// The cluster's name.
    pub cluster: String,
    /// The key that the cluster's secrets are encrypted to. With another key, `fizz up` would treat every secret as
    /// changed.
    #[schema(value_type = String)]
    pub secrets_key: SecretValue,
    /// The nodes by their ids.
    pub nodes: BTreeMap<String, SavedNode>,
    /// The credentials of registries.
    pub registries: Vec<RegistryCredentials>,
    /// Secrets that users created in the cluster. Since version 2.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub secrets: Vec<SavedSecret>,
    /// The projects by their names.
    pub projects: BTreeMap<String, SavedProject>,
    /// The access tokens by their names. They stay valid in the restored cluster.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub grants: BTreeMap<String, SavedGrant>,
    /// The certificates of the HTTP proxy, and the CAs that users added. Since version 3.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub certificates: Vec<SavedCertificate>,
    /// The ACME account with its key, as JSON. Since version 3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub acme_account: Option<SecretValue>,
    /// The volumes and paths in which services store data, without their files. Since version 4. Absent if the cluster
    /// could not record them because a member ran an earlier release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data: Option<Vec<SavedData>>,
    /// The notification channels by their names. Since version 5.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub channels: BTreeMap<String, SavedChannel>,
    /// The floating addresses. Since version 6.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub addresses: BTreeMap<String, SavedAddress>,
    /// The providers of DNS zones. Since version 7.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub dns_providers: BTreeMap<String, super::SetDnsProvider>,
    /// The sources of projects, their repositories and their variables. Since version 8.
    #[serde(default, skip_serializing_if = "super::SavedSources::is_empty")]
    pub sources: super::SavedSources,
}

/// A notification channel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SavedChannel {
    /// Its type.
    pub kind: ChannelKind,
    /// The host of its URL.
    pub host: String,
    /// When it was added.
    pub created_ms: u64,
    /// Its URL. For a `webhook`, a second line has its signing secret.
    #[schema(value_type = String)]
    pub secret: SecretValue,
}

/// A volume or path with data, on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SavedData {
    /// The volume's name, or the path.
    pub name: String,
    /// Its kind.
    pub kind: SavedDataKind,
    /// The id of its node.
    pub node: String,
    /// The name of its node.
    pub node_name: String,
    /// The project that uses it.
    pub project: String,
    /// The services of that project that mount it.
    pub services: Vec<String>,
    /// The repository with its backups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repository: Option<SavedRepository>,
    /// When it was last backed up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_backup_ms: Option<u64>,
}

/// The kind of a data location.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum SavedDataKind {
    /// A named volume of the project.
    Volume,
    /// A volume that the project declares as `external`.
    ExternalVolume,
    /// The path of a bind mount.
    Path,
}

/// A restic repository.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SavedRepository {
    /// Its location.
    pub location: String,
    /// The id that restic gave it.
    pub id: String,
}

/// A certificate with its key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SavedCertificate {
    /// Its name.
    pub name: String,
    /// Where it comes from.
    pub kind: CertificateKind,
    /// Its chain and its private key, in PEM.
    #[schema(value_type = String)]
    pub pem: SecretValue,
}

/// An access token and its permissions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SavedGrant {
    /// The token's id.
    pub token: String,
    /// The hash that verifies the token, in base64.
    pub verifier: String,
    /// Its role.
    pub role: AccessRole,
    /// The projects that it covers.
    pub projects: Vec<String>,
    /// Whether it may also reach beyond its projects.
    pub trusted: bool,
    /// When it was created.
    pub created_ms: u64,
    /// The id of the node that created it.
    pub by: String,
    /// When it expires.
    pub expires_ms: u64,
}

/// A secret that a user created in the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SavedSecret {
    /// Its name.
    pub name: String,
    /// Which services may mount it: `*`, `shop` or `shop/db`.
    pub scope: String,
    /// Its value.
    #[schema(value_type = String)]
    pub value: SecretValue,
    /// Earlier values, to which stored versions of projects refer.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<String>)]
    pub earlier: Vec<SecretValue>,
}

/// The settings of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SavedNode {
    /// Its name.
    pub name: String,
    /// Its labels, without those from its configuration file.
    pub labels: BTreeMap<String, String>,
    /// Which containers it accepts.
    pub availability: NodeAvailability,
}

/// A deployed project.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SavedProject {
    /// Its version, which increases with every change.
    pub version: u64,
    /// When it was last changed.
    pub updated_ms: u64,
    /// The directory of its Compose file.
    pub working_dir: String,
    /// Its Compose files.
    pub files: Vec<String>,
    /// Whether its networks span the nodes.
    pub overlay: bool,
    /// The canonical model without its services.
    #[schema(value_type = Object)]
    pub model: JsonText,
    /// The services by their names.
    pub services: BTreeMap<String, SavedService>,
    /// The values of its secrets, by their keys in the file.
    #[schema(value_type = BTreeMap<String, String>)]
    pub secrets: BTreeMap<String, SecretValue>,
    /// Earlier values of its secrets, to which stored versions refer. Since version 2.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(value_type = BTreeMap<String, Vec<String>>)]
    pub earlier_secrets: BTreeMap<String, Vec<SecretValue>>,
    /// The stored versions, the oldest first. The last one is the current version.
    pub history: Vec<SavedRevision>,
}

/// The desired state of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SavedService {
    /// Its desired state. A service that has failed and is not restarted is saved as stopped.
    pub intent: ServiceIntent,
    /// How many replicas it has.
    pub replicas: u32,
    /// Whether it runs on a schedule.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cron: bool,
    /// The numbers of its replicas that have completed, and do not run again. Since version 11.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub completed: Vec<u32>,
    /// The template of its containers.
    pub template: SavedTemplate,
}

/// The template from which a service's containers are created.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SavedTemplate {
    /// The service in the canonical model.
    #[schema(value_type = Object)]
    pub definition: JsonText,
    /// The image's id, if it is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// A hash of the definition, its configs and its secrets.
    pub base_revision: String,
    /// The base revision, or another hash if new containers were forced.
    pub revision: String,
    /// The networks, volumes, configs and secrets that the definition refers to, if they have changed in the model
    /// since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub resources: Option<JsonText>,
}

/// A version of a project.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SavedRevision {
    /// Its number.
    pub version: u64,
    /// A hash of its content.
    pub content: String,
    /// When it was applied.
    pub at_ms: u64,
    /// The id of the node that applied it.
    pub by: String,
    /// The version that it rolled back to, if it was a rollback.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub returns_to: Option<u64>,
    /// The canonical model without its services.
    #[schema(value_type = Object)]
    pub model: JsonText,
    /// The templates of its services.
    pub services: BTreeMap<String, SavedTemplate>,
}

/// Why a document can't be read as a backup.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BackupError {
    /// The document is no backup.
    #[error("it is not a backup of a Fizz cluster")]
    Foreign,
    /// Its format is newer than this version of Fizz.
    #[error(
        "it was created by fizz {fizz} in format {version}, but this is fizz {}, which reads formats up to \
         {BACKUP_VERSION}: restore it with fizz {fizz} or later",
        env!("CARGO_PKG_VERSION")
    )]
    Newer {
        /// The version of its format.
        version: u32,
        /// The version of Fizz that created the backup.
        fizz: String,
    },
    /// The document starts like a backup, and the rest is invalid.
    #[error("it is damaged: {0}")]
    Damaged(String),
}

impl Backup {
    /// Reads a backup.
    pub fn read(json: &[u8]) -> Result<Self, BackupError> {
        /// The fields that every version of the format has.
        #[derive(Deserialize)]
        struct Head {
            fizz_backup: u32,
            fizz: String,
        }
        let head: Head = serde_json::from_slice(json).map_err(|error| {
            let is_json = json.trim_ascii_start().starts_with(b"{");
            let is_broken = is_json && !error.is_data();
            if is_broken { BackupError::Damaged(error.to_string()) } else { BackupError::Foreign }
        })?;
        if head.fizz_backup > BACKUP_VERSION {
            return Err(BackupError::Newer { version: head.fizz_backup, fizz: head.fizz });
        }
        serde_json::from_slice(json).map_err(|error| BackupError::Damaged(error.to_string()))
    }
}

/// JSON text that is preserved byte for byte. A backup embeds it as JSON if that reproduces the same text, and
/// otherwise as a string.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JsonText(pub Arc<str>);

impl Serialize for JsonText {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let preserved = self.0.parse::<Value>().ok().filter(|value| {
            let written = value.to_string();
            written == *self.0 && !value.is_string()
        });
        match preserved {
            Some(value) => value.serialize(serializer),
            // This version would format the JSON differently.
            None => serializer.serialize_str(&self.0),
        }
    }
}

impl<'de> Deserialize<'de> for JsonText {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let value = Value::deserialize(deserializer)?;
        Ok(Self(value.as_str().map_or_else(|| value.to_string().into(), Into::into)))
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use serde_json::json;

    fn document() -> Value {
        let template = json!({"definition": {"image": "nginx", "cpus": 0.1}, "base_revision": "a", "revision": "b"});
        let revision = json!({"version": 1, "content": "c", "at_ms": 1, "by": "n", "model": {"name": "shop"},
            "services": {"web": template}});
        let project = json!({"version": 1, "updated_ms": 2, "working_dir": "/", "files": ["a.yaml"], "overlay": true,
            "model": {"name": "shop"}, "services": {"web": {"intent": "stop", "replicas": 2, "template": template}},
            "secrets": {"text": "grün", "key": {"base64": "/w=="}}, "earlier_secrets": {"text": ["grau"]},
            "history": [revision]});
        let grant = json!({"token": "00", "verifier": "/w==", "role": "read", "projects": ["*"], "trusted": false,
            "created_ms": 1, "by": "n", "expires_ms": 2});
        let secret = json!({"name": "db", "scope": "*", "value": "blau", "earlier": ["rot"]});
        json!({"fizz_backup": 2, "fizz": "0.1.0", "created_ms": 3, "cluster": "home", "secrets_key": "k",
            "nodes": {"n": {"name": "a", "labels": {"disk": "ssd"}, "availability": "cordoned"}},
            "registries": [], "secrets": [secret], "projects": {"shop": project}, "grants": {"ci": grant}})
    }

    #[test]
    fn a_backup_of_the_first_version_is_read() {
        let mut first = document();
        first["fizz_backup"] = 1.into();
        for key in ["secrets", "grants"] {
            first.as_object_mut().unwrap().shift_remove(key);
        }
        first["projects"]["shop"].as_object_mut().unwrap().shift_remove("earlier_secrets");
        let backup = Backup::read(first.to_string().as_bytes()).unwrap();
        assert!(backup.secrets.is_empty() && backup.projects["shop"].earlier_secrets.is_empty());
    }

    #[test]
    fn a_backup_is_written_as_it_was_read_and_debug_shows_no_secret() {
        let backup = Backup::read(document().to_string().as_bytes()).unwrap();
        assert_eq!(serde_json::to_value(&backup).unwrap(), document());
        let secrets = &backup.projects["shop"].secrets;
        assert_eq!((&**secrets["text"].0, &**secrets["key"].0), ("grün".as_bytes(), &[255][..]));
        let shown = format!("{backup:?}");
        let hidden = ["grün", "grau", "blau", "rot"].iter().all(|value| !shown.contains(value));
        assert!(hidden && shown.contains("SecretValue(5 bytes)"), "{shown}");
    }

    #[test]
    fn a_backup_of_the_first_format_has_no_grants() {
        let mut first = document();
        first["fizz_backup"] = 1.into();
        first.as_object_mut().unwrap().remove("grants");
        assert!(Backup::read(first.to_string().as_bytes()).unwrap().grants.is_empty());
    }

    #[test]
    fn truncated_foreign_and_newer_documents_are_refused() {
        let whole = document().to_string();
        for end in 1..whole.len() {
            let truncated = Backup::read(&whole.as_bytes()[..end]);
            assert_matches!(truncated, Err(BackupError::Damaged(_)), "byte {end}: {truncated:?}");
        }
        for other in ["", "hello", "[1]", "{}", r#"{"name": "shop"}"#] {
            assert_eq!(
                Backup::read(other.as_bytes()).unwrap_err(),
                BackupError::Foreign,
                "{other}"
            );
        }
        let newer = json!({"fizz_backup": 99, "fizz": "0.9.0", "moons": []}).to_string();
        let error = Backup::read(newer.as_bytes()).unwrap_err().to_string();
        assert!(error.starts_with("it was created by fizz 0.9.0 in format 99"), "{error}");
        assert!(error.ends_with("restore it with fizz 0.9.0 or later"), "{error}");
        let unknown = whole.replace("\"overlay\"", "\"underlay\"");
        assert_matches!(Backup::read(unknown.as_bytes()), Err(BackupError::Damaged(_)));
    }

    #[test]
    fn json_text_is_preserved_byte_for_byte() {
        for text in [r#"{"b":1,"a":0.1}"#, r#"{ "b": 1 }"#, r#"{"a":1e5}"#, "no json", "\"text\""] {
            let written = serde_json::to_string_pretty(&JsonText(text.into())).unwrap();
            assert_eq!(&*serde_json::from_str::<JsonText>(&written).unwrap().0, text, "{written}");
        }
    }
}

//! The records of single sign-on: the identity provider, the mappings that give its people rights, and their logins.

use std::collections::BTreeMap;

use fizz_model::{AccessRole, EmailAddress, Millis, Principal, ProjectSelector};
use serde::{Deserialize, Serialize};

use super::{
    SecretPath, SourceSecret,
    grant::{GrantEncoding, GrantRecord, decode_role, encode_role},
    trust::TrustEncoding,
};
use crate::state::{
    codec_error::CodecError,
    encoding_version::{EncodingVersion, Feature},
    lists::List,
};

/// All records of this file, and the client secret.
pub const SINGLE_SIGN_ON: Feature =
    Feature { name: "single sign-on", encoding_version: EncodingVersion(16), first_release: "0.7" };

/// Tells a provider or a mapping from all that it has replaced. It is random, so a login that has ended with one of them
/// does not return when the same settings do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Edition(pub u64);

/// The OpenID Connect provider of the published console. It is the only record of its collection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IdentityProviderRecord {
    /// Changes whenever the provider is set.
    pub edition: Edition,
    /// Its name on the console's button.
    pub name: String,
    /// Its URL, exactly as its ID tokens have it.
    pub issuer: String,
    /// The console's id at the provider.
    pub client_id: String,
    /// The scopes that a login asks for besides `openid`.
    pub scopes: Vec<String>,
    /// The claim that lists a person's groups.
    pub groups_claim: String,
    /// The certificates that verify its servers in place of the node's own, in PEM.
    pub roots: Option<String>,
    /// How long a login lasts.
    pub login_lifetime: Millis,
}

impl IdentityProviderRecord {
    /// Where the client secret is stored.
    pub const SECRET_PATH: SecretPath = SecretPath::Source(SourceSecret::IdentityProvider);
}

/// What a person or the members of a group may do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MappingRecord {
    /// Changes with the other fields.
    pub edition: Edition,
    /// Their role.
    pub role: AccessRole,
    /// Their projects, with their rights in them.
    pub projects: ProjectSelector,
}

/// The login of a browser through the identity provider.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProviderLoginRecord {
    /// Its permissions.
    pub grant: GrantRecord,
    /// Whose login it is.
    pub person: EmailAddress,
    /// The provider with which it ends.
    pub provider: Edition,
    /// The mappings that its permissions come from. It ends with any of them.
    pub mappings: BTreeMap<Principal, Edition>,
}

/// The encoding on disk and between nodes. The order and the types of its fields and variants never change.
#[derive(Serialize, Deserialize)]
pub(in crate::state) struct IdentityProviderEncoding {
    edition: u64,
    name: String,
    issuer: String,
    client_id: String,
    scopes: List<String>,
    groups_claim: String,
    roots: Option<String>,
    login_lifetime: u64,
}

impl From<&IdentityProviderRecord> for IdentityProviderEncoding {
    fn from(provider: &IdentityProviderRecord) -> Self {
        Self {
            edition: provider.edition.0,
            name: provider.name.clone(),
            issuer: provider.issuer.clone(),
            client_id: provider.client_id.clone(),
            scopes: List(provider.scopes.clone()),
            groups_claim: provider.groups_claim.clone(),
            roots: provider.roots.clone(),
            login_lifetime: provider.login_lifetime.0,
        }
    }
}

impl IdentityProviderEncoding {
    #[expect(clippy::unnecessary_wraps, reason = "all encodings have the same interface")]
    pub(in crate::state) fn into_record(self) -> Result<IdentityProviderRecord, CodecError> {
        Ok(IdentityProviderRecord {
            edition: Edition(self.edition),
            name: self.name,
            issuer: self.issuer,
            client_id: self.client_id,
            scopes: self.scopes.0,
            groups_claim: self.groups_claim,
            roots: self.roots,
            login_lifetime: Millis(self.login_lifetime),
        })
    }
}

/// The encoding on disk and between nodes. The order and the types of its fields and variants never change.
#[derive(Serialize, Deserialize)]
pub(in crate::state) struct MappingEncoding {
    edition: u64,
    role: u8,
    projects: List<String>,
    trust: TrustEncoding,
}

impl From<&MappingRecord> for MappingEncoding {
    fn from(mapping: &MappingRecord) -> Self {
        Self {
            edition: mapping.edition.0,
            role: encode_role(mapping.role),
            projects: List(mapping.projects.patterns().map(ToString::to_string).collect()),
            trust: TrustEncoding::new(false, mapping.projects.rights()),
        }
    }
}

impl MappingEncoding {
    pub(in crate::state) fn into_record(self) -> Result<MappingRecord, CodecError> {
        let patterns = self.projects.0.iter().map(|pattern| pattern.parse());
        let projects = patterns.collect::<Result<ProjectSelector, _>>()?;
        Ok(MappingRecord {
            edition: Edition(self.edition),
            role: decode_role(self.role)?,
            projects: projects.with_rights(self.trust.rights()?),
        })
    }
}

/// The encoding on disk and between nodes. The order and the types of its fields and variants never change.
#[derive(Serialize, Deserialize)]
pub(in crate::state) struct ProviderLoginEncoding {
    grant: GrantEncoding,
    person: String,
    provider: u64,
    mappings: List<(String, u64)>,
}

impl From<&ProviderLoginRecord> for ProviderLoginEncoding {
    fn from(login: &ProviderLoginRecord) -> Self {
        let mappings = login.mappings.iter().map(|(whom, edition)| (whom.to_string(), edition.0));
        Self {
            grant: (&login.grant).into(),
            person: login.person.to_string(),
            provider: login.provider.0,
            mappings: List(mappings.collect()),
        }
    }
}

impl ProviderLoginEncoding {
    pub(in crate::state) fn into_record(self) -> Result<ProviderLoginRecord, CodecError> {
        let mappings = self.mappings.0.into_iter();
        let mappings = mappings.map(|(whom, edition)| Ok((whom.parse()?, Edition(edition))));
        Ok(ProviderLoginRecord {
            grant: self.grant.into_record()?,
            person: self.person.parse()?,
            provider: Edition(self.provider),
            mappings: mappings.collect::<Result<_, CodecError>>()?,
        })
    }
}

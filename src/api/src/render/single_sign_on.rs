//! Converts the identity provider and the mappings between their records and their JSON, for routes and for backups.

use fizz_cluster::state::{ConsoleRecord, Edition, IdentityProviderRecord, MappingRecord};
use fizz_model::{AccessRole, Millis, Principal, ProjectPattern, ProjectSelector};
use fizz_wire::{self as wire, ProjectRight};

use crate::lifetime::{self, LOGIN_DAYS_MAX};

/// The console's page to which the provider sends browsers back.
const CALLBACK_PATH: &str = "/sign-in/callback";

const TEXT_BYTES_MAX: usize = 512;
const SCOPES_MAX: usize = 32;
const ROOTS_BYTES_MAX: usize = 64 << 10;
const PATTERNS_MAX: usize = 256;

/// Checks the settings of a provider, without asking it. Without `scopes`, the record has none.
pub fn parse_provider(
    settings: &wire::SetIdentityProvider,
    edition: Edition,
) -> Result<IdentityProviderRecord, String> {
    let issuer = checked_line("issuer", &settings.issuer)?;
    let host = fizz_oidc::issuer_host(&issuer).map_err(|why| why.to_string())?;
    if let Some(problem) = lifetime::problem(settings.ttl_ms, LOGIN_DAYS_MAX) {
        return Err(problem);
    }
    let groups_claim = settings.groups_claim.as_deref().unwrap_or("groups");
    Ok(IdentityProviderRecord {
        edition,
        name: checked_line("name", settings.name.as_deref().unwrap_or(&host))?,
        issuer,
        client_id: checked_line("client_id", &settings.client_id)?,
        scopes: parse_scopes(settings.scopes.as_deref().unwrap_or_default())?,
        groups_claim: checked_line("groups_claim", groups_claim)?,
        roots: settings.roots.as_deref().map(checked_roots).transpose()?,
        login_lifetime: Millis(settings.ttl_ms),
    })
}

fn checked_line(field: &str, text: &str) -> Result<String, String> {
    let text = text.trim();
    if (1..=TEXT_BYTES_MAX).contains(&text.len()) && !text.contains(char::is_control) {
        return Ok(text.to_owned());
    }
    Err(format!("{field}: use one line of 1 to {TEXT_BYTES_MAX} bytes"))
}

fn parse_scopes(texts: &[String]) -> Result<Vec<String>, String> {
    let scopes = texts.iter().flat_map(|text| text.split_whitespace());
    let scopes: Vec<_> = scopes.filter(|scope| *scope != "openid").collect();
    if scopes.len() > SCOPES_MAX {
        return Err(format!("scopes: use at most {SCOPES_MAX}"));
    }
    scopes.into_iter().map(|scope| checked_line("scopes", scope)).collect()
}

/// The record is not encrypted, so it must not get a key that was in the same file.
fn checked_roots(pem: &str) -> Result<String, String> {
    if pem.len() > ROOTS_BYTES_MAX || pem.contains("PRIVATE KEY") {
        let kib = ROOTS_BYTES_MAX >> 10;
        return Err(format!("roots: use up to {kib} KiB of certificates, without a private key"));
    }
    Ok(pem.to_owned())
}

/// The request that sets this provider again.
#[must_use]
pub fn provider_settings(
    provider: &IdentityProviderRecord,
    client_secret: wire::SecretValue,
) -> wire::SetIdentityProvider {
    wire::SetIdentityProvider {
        issuer: provider.issuer.clone(),
        client_id: provider.client_id.clone(),
        client_secret,
        name: Some(provider.name.clone()),
        scopes: Some(provider.scopes.clone()),
        groups_claim: Some(provider.groups_claim.clone()),
        roots: provider.roots.clone(),
        ttl_ms: provider.login_lifetime.0,
    }
}

pub(crate) fn provider(
    provider: &IdentityProviderRecord,
    console: Option<&ConsoleRecord>,
) -> wire::IdentityProvider {
    wire::IdentityProvider {
        name: provider.name.clone(),
        issuer: provider.issuer.clone(),
        client_id: provider.client_id.clone(),
        scopes: provider.scopes.clone(),
        groups_claim: provider.groups_claim.clone(),
        has_roots: provider.roots.is_some(),
        ttl_ms: provider.login_lifetime.0,
        redirect_uri: console.map(|console| redirect_uri(console, None)),
    }
}

/// The host is always the console's own. Only the port comes from the browser, as ports may be forwarded.
pub(crate) fn redirect_uri(console: &ConsoleRecord, port: Option<u16>) -> String {
    let port = port.filter(|port| *port != 443).map(|port| format!(":{port}")).unwrap_or_default();
    format!("https://{}{port}{CALLBACK_PATH}", console.host)
}

/// Checks a mapping.
pub fn parse_mapping(
    settings: &wire::SetMapping,
    edition: Edition,
) -> Result<MappingRecord, String> {
    let role = settings.role.as_str().parse().ok().filter(|role| *role != AccessRole::Admin);
    let role = role.ok_or(
        "role: use `read` or `deploy`; administrators run `fizz console` on their own machine",
    )?;
    let rights = ProjectRight::parse_list(&settings.allow)?;
    if !rights.is_empty() && role != AccessRole::Deploy {
        return Err("allow: has an effect only with the role `deploy`; omit it".to_owned());
    }
    if settings.projects.len() > PATTERNS_MAX {
        return Err(format!("projects: use at most {PATTERNS_MAX}, or a prefix such as `shop-*`"));
    }
    let patterns = settings.projects.iter().map(|text| text.parse::<ProjectPattern>());
    let projects = match patterns.collect::<Result<ProjectSelector, _>>() {
        Ok(_) if settings.projects.is_empty() => ProjectSelector::all(),
        Ok(projects) => projects,
        Err(why) => return Err(format!("projects: {why}")),
    };
    Ok(MappingRecord { edition, role, projects: projects.with_rights(rights) })
}

/// The request that sets this mapping again.
#[must_use]
pub fn mapping_settings(mapping: &MappingRecord) -> wire::SetMapping {
    wire::SetMapping {
        role: mapping.role.into(),
        projects: mapping.projects.patterns().map(ToString::to_string).collect(),
        allow: ProjectRight::list(mapping.projects.rights()),
    }
}

pub(crate) fn mapping(whom: &Principal, mapping: &MappingRecord) -> wire::Mapping {
    let wire::SetMapping { role, projects, allow } = mapping_settings(mapping);
    wire::Mapping { name: whom.to_string(), role, projects, allow }
}

//! The console's identity provider and its mappings in backups.

use std::sync::Arc;

use fizz_api::single_sign_on::{mapping_settings, parse_mapping, parse_provider};
use fizz_cluster::{
    secrets::Vault,
    state::{Change, ClusterState, Edition, IdentityProviderRecord},
};
use fizz_wire::SavedSingleSignOn;

use super::input::{RestoringNode, parse};

const SECTION: &str = "single_sign_on";

/// The mappings. The provider is added with its client secret.
pub(super) fn collect(state: &ClusterState) -> SavedSingleSignOn {
    let mappings = state.mappings().iter();
    let mappings = mappings.map(|(whom, mapping)| (whom.to_string(), mapping_settings(mapping)));
    SavedSingleSignOn { provider: None, mappings: mappings.collect() }
}

/// A backup has no logins, so any edition is a new one.
pub(super) fn restore(
    saved: &SavedSingleSignOn,
    vault: &Vault,
    restorer: &RestoringNode,
) -> Result<Vec<Change>, String> {
    let in_section = |why| format!("{SECTION}: {why}");
    let edition = Edition(restorer.now.0);
    let mut changes = vec![];
    if let Some(settings) = &saved.provider {
        let provider = parse_provider(settings, edition).map_err(in_section)?;
        let path = IdentityProviderRecord::SECRET_PATH;
        let sealed = vault.seal(&path, &settings.client_secret.0).map_err(|why| why.to_string())?;
        changes.push(Change::Secret(path, Some(Arc::new(sealed))));
        changes.push(Change::IdentityProvider(Some(Arc::new(provider))));
    }
    for (whom, settings) in &saved.mappings {
        let mapping = parse_mapping(settings, edition).map_err(in_section)?;
        changes.push(Change::Mapping(parse(SECTION, whom)?, Some(Arc::new(mapping))));
    }
    Ok(changes)
}

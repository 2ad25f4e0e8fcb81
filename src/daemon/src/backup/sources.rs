//! Sources, their repositories and variables in backups.

use std::sync::Arc;

use fizz_api::{
    single_sign_on::provider_settings,
    source_settings::{parse_source, settings_of},
};
use fizz_cluster::{
    secrets::Vault,
    state::{Change, ClusterState, RepositoryRecord, SecretPath, SourceSecret},
};
use fizz_model::{
    ProjectName,
    git::{GitUrl, default_folder},
};
use fizz_node::sources::VariableScope;
use fizz_wire::{ProjectRight, SavedRepositoryKeys, SavedSources, SecretValue};

/// The sources, without their secrets and without those of previews.
pub(super) fn collect(state: &ClusterState) -> SavedSources {
    let lasting = state.sources().iter().filter(|(_, source)| source.preview().is_none());
    let projects = lasting.map(|(project, source)| (project.to_string(), settings_of(source)));
    let skipping = state.sources().iter().filter(|(_, source)| source.skips_prereleases());
    let without_prereleases = skipping.map(|(project, _)| project.to_string()).collect();
    let token_rights = state
        .grants()
        .iter()
        .map(|(name, grant)| (name.to_string(), ProjectRight::list(grant.projects.rights())))
        .filter(|(_, rights)| !rights.is_empty())
        .collect();
    SavedSources {
        projects: projects.collect(),
        without_prereleases,
        token_rights,
        single_sign_on: super::single_sign_on::collect(state),
        ..SavedSources::default()
    }
}

pub(super) fn add_secret(
    saved: &mut SavedSources,
    state: &ClusterState,
    secret: &SourceSecret,
    value: SecretValue,
) {
    match secret {
        SourceSecret::Repository(url) => {
            let Some(record) = state.repositories().get(url) else { return };
            let RepositoryRecord { deploy_key, host_keys, age_recipient } =
                RepositoryRecord::clone(record);
            saved.repositories.insert(
                url.to_string(),
                SavedRepositoryKeys { deploy_key, host_keys, age_recipient, credentials: value },
            );
        }
        SourceSecret::IdentityProvider => {
            let provider = state.identity_provider();
            saved.single_sign_on.provider = provider.map(|it| provider_settings(it, value));
        }
        SourceSecret::File(project) => drop(saved.files.insert(project.to_string(), value)),
        SourceSecret::Variable(project, name) => {
            saved.variables.entry(project.to_string()).or_default().insert(name.clone(), value);
        }
        SourceSecret::PreviewVariable(project, name) => {
            saved
                .preview_variables
                .entry(project.to_string())
                .or_default()
                .insert(name.clone(), value);
        }
    }
}

/// The restored sources are paused. A newer commit must not be deployed before the data is back.
pub(super) fn restore(saved: &SavedSources, vault: &Vault) -> Result<Vec<Change>, String> {
    let in_section = |why: &dyn std::fmt::Display| format!("sources: {why}");
    let project = |name: &str| name.parse::<ProjectName>().map_err(|why| in_section(&why));
    let sealed = |secret, value: &SecretValue| {
        let path = SecretPath::Source(secret);
        let sealed = vault.seal(&path, &value.0).map_err(|why| in_section(&why));
        sealed.map(|sealed| Change::Secret(path, Some(Arc::new(sealed))))
    };
    let mut changes = vec![];
    for (url, keys) in &saved.repositories {
        let url: GitUrl = url.parse().map_err(|why| in_section(&why))?;
        let SavedRepositoryKeys { deploy_key, host_keys, age_recipient, credentials } =
            keys.clone();
        changes.push(sealed(SourceSecret::Repository(url.clone()), &credentials)?);
        changes.push(Change::Repository(
            url,
            Some(Arc::new(RepositoryRecord { deploy_key, host_keys, age_recipient })),
        ));
    }
    for (name, text) in &saved.files {
        changes.push(sealed(SourceSecret::File(project(name)?), text)?);
    }
    let scopes = [
        (VariableScope::Project, &saved.variables),
        (VariableScope::Previews, &saved.preview_variables),
    ];
    for (scope, by_project) in scopes {
        for (name, variables) in by_project {
            for (variable, value) in variables {
                changes.push(sealed(scope.secret(&project(name)?, variable), value)?);
            }
        }
    }
    for (name, settings) in &saved.projects {
        let mut source =
            parse_source(settings, default_folder(name)).map_err(|why| in_section(&why))?;
        source.is_paused = true;
        if saved.without_prereleases.contains(name) {
            source = source.without_prereleases();
        }
        changes.push(Change::Source(project(name)?, Some(Arc::new(source))));
    }
    Ok(changes)
}

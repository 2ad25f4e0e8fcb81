//! Decrypts the secrets of a container, and fills them into its variables.

use std::collections::BTreeMap;

use fizz_model::spec::SecretReference;
use fizz_node::{Failure, Launch, NodeView, secret_of_container};
use zeroize::Zeroizing;

use super::failure::{permanent_failure, secret_failure};
use crate::shared_vault::SharedVault;

/// Linux starts no program with a longer variable (`MAX_ARG_STRLEN` in execve(2)).
const VARIABLE_BYTES_MAX: usize = 128 << 10;

/// The value of a secret in the version that the container's service has.
pub(super) fn open(
    launch: &Launch,
    key: &str,
    view: &NodeView,
    vault: &SharedVault,
) -> Result<Zeroizing<Vec<u8>>, Failure> {
    let spec = launch.project.secrets.get(key).cloned().unwrap_or_default();
    let (path, sealed) =
        secret_of_container(&view.state, &launch.service, key, &spec).map_err(permanent_failure)?;
    // A secret is encrypted twice: first with the vault's key (an `age` identity), then with the cluster's key.
    let opened = view.unwrap_secret(sealed).and_then(|sealed| vault.open(&path, &sealed));
    opened.map_err(|error| secret_failure(&format!("secret `{key}`"), &error))
}

/// Replaces the references to secrets in a container's variables. Errors never quote a value.
pub(super) fn fill_in(
    environment: &mut BTreeMap<String, Option<String>>,
    launch: &Launch,
    view: &NodeView,
    vault: &SharedVault,
) -> Result<(), Failure> {
    let service = launch.project.services.get(&launch.service.service);
    if service.is_some_and(|it| !it.x_fizz.placeholders) {
        return Ok(());
    }
    for (name, value) in environment {
        let Some(text) = value.as_deref().filter(|it| !SecretReference::all_in(it).is_empty())
        else {
            continue;
        };
        let expanded = SecretReference::expand(text, |key| {
            let unusable = |why| {
                permanent_failure(format!(
                    "the variable {name} can't have the secret `{key}`: {why}"
                ))
            };
            if launch.spec.secrets.iter().all(|mount| mount.source != key) {
                return Err(unusable("the service does not have it"));
            }
            let bytes = open(launch, key, view, vault)?;
            let content = str::from_utf8(&bytes).ok().filter(|it| !it.contains('\0'));
            content
                .map(str::to_owned)
                .ok_or_else(|| unusable("it is not text; read it from its file"))
        })?;
        if name.len() + 1 + expanded.len() >= VARIABLE_BYTES_MAX {
            return Err(permanent_failure(format!(
                "the variable {name} is too long with its secret; read that from its file"
            )));
        }
        *value = Some(expanded);
    }
    Ok(())
}

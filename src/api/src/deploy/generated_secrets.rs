//! Creates the secrets with `x-fizz.generate` that a project does not have yet.
//!
//! In a cluster, the value is derived from the cluster's key, so that both sides of a partition create the same one. It
//! also depends on the vault's key, which a stolen disk does not have while secrets are locked.

use fizz_cluster::state::{SealedSecret, SecretPath};
use fizz_compose::secret_variables::{GeneratedSecret, generated_in};
use fizz_model::{ProjectName, SecretScope};
use fizz_node::{DeployRequest, FieldError, NodeView, Request, SECRET_VARIABLES, external_secret};
use serde_json::json;
use zeroize::Zeroizing;

use crate::{
    app::{App, fill_random},
    problem::{ApiError, ApiResult},
};

/// Stores the missing secrets of a request. A dry run gets secrets of the project in their place. Returns warnings.
pub(super) async fn create_missing(
    app: &App,
    project: &ProjectName,
    request: &mut DeployRequest,
) -> ApiResult<Vec<FieldError>> {
    let view = app.backend.view();
    let mut warnings = vec![];
    for secret in generated_in(&request.model) {
        if let Err(error) = view.state.supports(SECRET_VARIABLES) {
            return Err(ApiError::hinted(error.to_string(), "run `fizz cluster upgrade`"));
        }
        if external_secret(&view.state, project, secret.name.as_str()).is_some() {
            continue;
        }
        warnings.extend(existing_data_warning(&view, project, &secret));
        let sealed = new_value(app, &view, project, &secret)?;
        if request.dry_run {
            request.model["secrets"][&secret.key] =
                json!({"name": secret.name.as_str(), "environment": "GENERATED"});
            request.secrets.insert(secret.key, sealed);
        } else {
            app.send_change(Request::GenerateSecret(project.clone(), secret.name, sealed)).await?;
        }
    }
    Ok(warnings)
}

/// A database keeps the password of its first start.
fn existing_data_warning(
    view: &NodeView,
    project: &ProjectName,
    secret: &GeneratedSecret,
) -> Option<FieldError> {
    view.state.all_data().find(|(_, data)| data.project == *project && data.is_used)?;
    let message = format!(
        "gets a new value, although the project already has data; if that needs an earlier password, store it first \
         with `fizz secret create {} --project {project}`",
        secret.name
    );
    Some(FieldError::new(&["secrets", &secret.key], message))
}

fn new_value(
    app: &App,
    view: &NodeView,
    project: &ProjectName,
    secret: &GeneratedSecret,
) -> ApiResult<SealedSecret> {
    let path = SecretPath::External(SecretScope::Project(project.clone()), secret.name.clone());
    let seal = |bytes: &[u8]| {
        (app.backend.seal)(&path, bytes)
            .map_err(|why| ApiError::Encryption { name: secret.key.clone(), why })
    };
    // The last byte counts the blocks.
    let mut seed = Zeroizing::new([0; 33]);
    match view.cluster.as_ref().and_then(|cluster| cluster.keys.generation_key()) {
        Some(key) => seed[..32].copy_from_slice(&*key),
        None => fill_random(&mut seed[..32])?,
    }
    let mut value = Zeroizing::new(String::with_capacity(secret.length + 32));
    while value.len() < secret.length {
        // A fingerprint is an HMAC of the path and the bytes. This one is never stored.
        value.push_str(&Zeroizing::new(format!("{:032x}", seal(&*seed)?.version().0)));
        seed[32] += 1;
    }
    seal(&value.as_bytes()[..secret.length])
}

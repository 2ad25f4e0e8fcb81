//! Turns the API's document of a deployment into a request for the node.

use std::collections::{BTreeMap, BTreeSet};

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use fizz_cluster::state::{SealedSecret, SecretPath};
use fizz_model::{ImageId, Millis, ProjectName, ServiceName, registry};
use fizz_node::DeployRequest;
use fizz_wire as wire;
use serde_json::Value;
use zeroize::Zeroizing;

use crate::{
    app::random_bytes,
    backend::Sealer,
    problem::{ApiError, ApiResult},
};

/// Checks a request and encrypts its secrets. The error lists all problems.
pub(super) fn deploy_request(
    deploy: wire::Deploy,
    seal: &Sealer,
) -> ApiResult<(ProjectName, DeployRequest)> {
    let mut problems = Vec::new();
    let project = deploy.model["name"].as_str().unwrap_or_default().parse::<ProjectName>();
    if let Err(why) = &project {
        problems.push(format!("model.name: {why}"));
    }
    let services = parse_services("services", &deploy.services, &mut problems);
    let inactive = parse_services("inactive", &deploy.inactive, &mut problems);
    let scale = parse_service_map("scale", deploy.scale, &mut problems);
    let images = parse_service_map("images", deploy.images, &mut problems);
    let mut secrets = BTreeMap::new();
    for (key, text) in deploy.secrets {
        let text = Zeroizing::new(text);
        match BASE64.decode(text.as_bytes()).map(Zeroizing::new) {
            Ok(bytes) => drop(secrets.insert(key, bytes)),
            Err(why) => problems.push(format!("secrets.{key}: {why}; send its bytes in base64")),
        }
    }
    let project = match project {
        Ok(project) if problems.is_empty() => project,
        Ok(_) | Err(_) => return Err(ApiError::Invalid(problems)),
    };
    let mut sealed_secrets = BTreeMap::new();
    for (key, bytes) in secrets {
        let path = SecretPath::Project(project.clone(), key.clone());
        let secret = seal_bytes(seal, &path, &bytes, &key)?;
        sealed_secrets.insert(key, secret);
    }
    let credentials =
        deploy.credentials.iter().map(|credentials| seal_credentials(seal, credentials));
    let request = DeployRequest {
        model: if deploy.escaped { unescape(deploy.model) } else { deploy.model },
        parsed_compose: None,
        secrets: sealed_secrets,
        credentials: credentials.collect::<ApiResult<_>>()?,
        working_dir: deploy.working_dir,
        files: deploy.files,
        services,
        no_deps: deploy.no_deps,
        force_recreate: deploy.force_recreate.then(random_number).transpose()?,
        always_recreate_deps: deploy.always_recreate_deps.then(random_number).transpose()?,
        no_recreate: deploy.no_recreate,
        remove_orphans: deploy.remove_orphans,
        disabled_by_profile: inactive,
        no_start: deploy.no_start,
        scale,
        images: images.into_iter().map(|(key, id)| (key, ImageId(id.into()))).collect(),
        grace: deploy.timeout_ms.map(Millis),
        renew_volumes: deploy.renew_anon_volumes,
        if_version: deploy.if_version,
        only_secrets: false,
        dry_run: deploy.dry_run,
        taken_ports_and_names: None,
        external_volumes: BTreeSet::new(),
        adopted_replicas: BTreeSet::new(),
        existing_volumes: BTreeMap::new(),
        sees_other_projects: false,
    };
    Ok((project, request))
}

/// Replaces each `$$` by `$`, as `fizz config` escapes it. So its output can be deployed.
fn unescape(value: Value) -> Value {
    match value {
        Value::String(text) => Value::String(text.replace("$$", "$")),
        Value::Array(items) => items.into_iter().map(unescape).collect(),
        Value::Object(map) => map.into_iter().map(|(key, value)| (key, unescape(value))).collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) => value,
    }
}

/// Encrypts credentials, as the JSON of [`wire::RegistryCredentials`].
pub(crate) fn seal_credentials(
    seal: &Sealer,
    credentials: &wire::RegistryCredentials,
) -> ApiResult<(String, SealedSecret)> {
    let host = registry::canonical_domain(&credentials.registry).to_owned();
    let json =
        serde_json::to_vec(credentials).map_err(|why| ApiError::Internal(why.to_string()))?;
    let secret =
        seal_bytes(seal, &SecretPath::Registry(host.clone()), &Zeroizing::new(json), &host)?;
    Ok((host, secret))
}

fn seal_bytes(
    seal: &Sealer,
    path: &SecretPath,
    bytes: &[u8],
    name: &str,
) -> ApiResult<SealedSecret> {
    seal(path, bytes).map_err(|why| ApiError::Encryption { name: name.to_owned(), why })
}

/// A random number, which with 64 bits is practically unique.
fn random_number() -> ApiResult<u64> {
    Ok(u64::from_be_bytes(random_bytes()?))
}

/// Parses the names of services. Each invalid name becomes a problem. `field` is the field of the request.
pub(crate) fn parse_services(
    field: &str,
    list: &[String],
    problems: &mut Vec<String>,
) -> Vec<ServiceName> {
    let mut parsed = Vec::new();
    for text in list {
        match text.parse() {
            Ok(name) => parsed.push(name),
            Err(why) => problems.push(format!("{field}: {why}")),
        }
    }
    parsed
}

/// Parses the keys of a map as names of services. Each invalid name becomes a problem.
pub(crate) fn parse_service_map<T>(
    field: &str,
    map: BTreeMap<String, T>,
    problems: &mut Vec<String>,
) -> BTreeMap<ServiceName, T> {
    let mut parsed = BTreeMap::new();
    for (text, value) in map {
        match text.parse() {
            Ok(name) => drop(parsed.insert(name, value)),
            Err(why) => problems.push(format!("{field}: {why}")),
        }
    }
    parsed
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    fn sealer() -> Sealer {
        Arc::new(|_, bytes| {
            Ok(SealedSecret { ciphertext: vec![bytes.len() as u8], fingerprint: [7; 16] })
        })
    }

    #[test]
    fn an_error_lists_every_problem_of_a_request() {
        let deploy = wire::Deploy {
            model: serde_json::json!({"name": "No"}),
            services: vec!["a b".into()],
            scale: [("!".to_owned(), 1)].into(),
            secrets: [("key".to_owned(), "%%".to_owned())].into(),
            ..wire::Deploy::default()
        };
        let Err(ApiError::Invalid(problems)) = deploy_request(deploy, &sealer()) else {
            panic!("not refused")
        };
        assert_eq!(problems.len(), 4, "{problems:?}");
    }

    /// The script in the command of a deployed service that has dollar signs.
    fn command(escaped: bool) -> String {
        let words = ["sh", "-c", "echo $$HOME $$$$"];
        let model = serde_json::json!({"name": "shop", "services": {"web": {"command": words}}});
        let deploy = wire::Deploy { model, escaped, ..wire::Deploy::default() };
        let request = deploy_request(deploy, &sealer()).unwrap().1;
        request.model["services"]["web"]["command"][2].as_str().unwrap().to_owned()
    }

    #[test]
    fn the_output_of_fizz_config_is_deployed_with_single_dollar_signs() {
        assert_eq!(command(true), "echo $HOME $$");
        assert_eq!(command(false), "echo $$HOME $$$$");
    }

    #[test]
    fn secrets_and_credentials_are_sealed_to_their_path_on_arrival() {
        let credentials = wire::RegistryCredentials {
            registry: "docker.io".into(),
            username: "ann".into(),
            password: "hunter2".into(),
            identity_token: String::new(),
        };
        let deploy = wire::Deploy {
            model: serde_json::json!({"name": "shop"}),
            secrets: [("key".to_owned(), BASE64.encode("12345"))].into(),
            credentials: vec![credentials],
            force_recreate: true,
            ..wire::Deploy::default()
        };
        let (project, request) = deploy_request(deploy, &sealer()).unwrap();
        assert_eq!(project.as_str(), "shop");
        assert_eq!(request.secrets["key"].ciphertext, [5]);
        assert!(request.credentials.contains_key("docker.io"));
        assert!(request.force_recreate.is_some());
        assert!(!format!("{request:?}").contains("hunter2"));
    }
}

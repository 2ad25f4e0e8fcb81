//! Init containers: each step of a service's `pre_start` becomes a service itself, a job that completes before the
//! service starts.
//!
//! The jobs are added to the canonical model when it is deployed, so that they are stored and replicated like all
//! services, and nodes with an earlier version of Fizz run them, too. A job inherits those settings of its service that
//! Docker Compose documents for `pre_start`.

use fizz_model::spec::INIT_SERVICE_LABEL;
use serde_json::{Map, Value, json};

/// The keys of a service that its init containers inherit.
const INHERITED_KEYS: [&str; 13] = [
    "attach",
    "configs",
    "dns",
    "dns_opt",
    "dns_search",
    "external_links",
    "extra_hosts",
    "links",
    "network_mode",
    "platform",
    "secrets",
    "volumes_from",
    "working_dir",
];

/// The keys that they also inherit if they run the service's image.
const IMAGE_KEYS: [&str; 5] = ["build", "image", "pull_policy", "pull_refresh_after", "user"];

/// The keys that they also inherit from a service that the kernel is to end first, as those of previews are.
const EXPENDABLE_KEYS: [&str; 2] = ["oom_score_adj", "pids_limit"];

/// The keys of a step that override those of its service.
const STEP_KEYS: [&str; 5] = ["command", "image", "privileged", "user", "working_dir"];

/// The keys of a service's network attachment that its init containers inherit. They do not inherit aliases and
/// addresses, which belong to the replicas.
const NETWORK_KEYS: [&str; 3] = ["driver_opts", "gw_priority", "priority"];

/// The name of the job for a step of a service. Steps are counted from 0, like list items in error messages.
#[must_use]
pub fn job_name(service: &str, step: usize) -> String {
    format!("{service}-pre_start-{step}")
}

/// The service of an init container, derived from the name of its job. `None` for other services.
#[must_use]
pub fn service_of(job: &str) -> Option<&str> {
    let (service, step) = job.rsplit_once("-pre_start-")?;
    step.parse::<usize>().is_ok().then_some(service)
}

/// Adds a job for each `pre_start` step to a canonical model. `None` if there are no steps. A model that already has
/// the jobs stays the same.
#[must_use]
pub fn with_jobs(model: &Value) -> Option<Value> {
    let services = model.get("services")?.as_object()?;
    let has_steps = |value: &Value| {
        value.get("pre_start").and_then(Value::as_array).is_some_and(|steps| !steps.is_empty())
    };
    if !services.values().any(has_steps) {
        return None;
    }
    let mut services_with_jobs = services.clone();
    for (service, definition) in services {
        let steps = definition.get("pre_start").and_then(Value::as_array);
        let steps = steps.map_or(&[][..], Vec::as_slice);
        let names: Vec<String> = (0..steps.len()).map(|index| job_name(service, index)).collect();
        let mut job_dependencies = dependencies(definition, &names);
        for (name, step) in names.iter().zip(steps) {
            // Another service with this name is an error, which decoding reports.
            let is_job = |value: &Value| value["labels"][INIT_SERVICE_LABEL] == **service;
            if services.get(name).is_none_or(is_job) {
                services_with_jobs
                    .insert(name.clone(), job(service, definition, step, &job_dependencies));
            }
            job_dependencies.insert(name.clone(), completed());
        }
        if !names.is_empty()
            && let Some(Value::Object(service)) = services_with_jobs.get_mut(service)
        {
            let depends_on = service.entry("depends_on").or_insert(Value::Null);
            if depends_on.is_null() {
                *depends_on = json!({});
            }
            // Any other type is an error, which decoding reports.
            if let Value::Object(depends_on) = depends_on {
                depends_on.extend(names.into_iter().map(|name| (name, completed())));
            }
        }
    }
    let mut model = model.clone();
    model["services"] = Value::Object(services_with_jobs);
    Some(model)
}

/// The dependencies of a service without its init containers, with `restart: false`: a restart of a dependency does not
/// repeat the init containers.
fn dependencies(service: &Value, job_names: &[String]) -> Map<String, Value> {
    let dependencies = service.get("depends_on").and_then(Value::as_object).into_iter().flatten();
    let others =
        dependencies.filter(|(name, _)| !job_names.contains(name)).map(|(name, dependency)| {
            let mut dependency = dependency.clone();
            if let Value::Object(fields) = &mut dependency {
                fields.insert("restart".to_owned(), json!(false));
            }
            (name.clone(), dependency)
        });
    let pre_deploy_job = service.pointer("/x-fizz/pre_deploy/service").and_then(Value::as_str);
    others.chain(pre_deploy_job.map(|name| (name.to_owned(), completed()))).collect()
}

/// A dependency on the successful completion of a job.
fn completed() -> Value {
    json!({"condition": "service_completed_successfully", "required": true, "restart": false})
}

/// The definition of the job for a step.
fn job(name: &str, service: &Value, step: &Value, dependencies: &Map<String, Value>) -> Value {
    let uses_service_image = step
        .get("image")
        .is_none_or(|image| image.is_null() || Some(image) == service.get("image"));
    let image_keys: &[&str] = if uses_service_image { &IMAGE_KEYS } else { &[] };
    let mut job = Map::new();
    let is_expendable = service["oom_score_adj"] == crate::preview::OOM_SCORE;
    let limit_keys: &[&str] = if is_expendable { &EXPENDABLE_KEYS } else { &[] };
    let inherited =
        INHERITED_KEYS.iter().chain(image_keys).chain(limit_keys).map(|key| (key, service));
    for (key, source) in inherited.chain(STEP_KEYS.iter().map(|key| (key, step))) {
        if let Some(value) = source.get(key).filter(|value| !value.is_null()) {
            job.insert((*key).to_owned(), value.clone());
        }
    }
    let deploy_mode = service.pointer("/deploy/mode").and_then(Value::as_str);
    let is_global = deploy_mode.is_some_and(|mode| mode.starts_with("global"));
    let mode = if is_global { "global-job" } else { "replicated-job" };
    let service_value = |pointer: &str| service.pointer(pointer).cloned().unwrap_or_default();
    for (key, value) in [
        ("depends_on", Value::Object(dependencies.clone())),
        ("deploy", json!({"mode": mode, "placement": service_value("/deploy/placement")})),
        ("environment", environment(service, step)),
        ("labels", json!({INIT_SERVICE_LABEL: name})),
        ("networks", networks(service)),
        ("restart", json!("no")),
        ("volumes", volumes(service)),
        (
            "x-fizz",
            json!({
                "partition": service_value("/x-fizz/partition"),
                "placement": {
                    "labels": service_value("/x-fizz/placement/labels"),
                    "nodes": service_value("/x-fizz/placement/nodes"),
                },
            }),
        ),
    ] {
        if !value.is_null() {
            job.insert(key.to_owned(), value);
        }
    }
    for key in ["disposable", "engine_networks", "placeholders"] {
        if let Some(value) = service["x-fizz"].get(key) {
            job["x-fizz"][key] = value.clone();
        }
    }
    if let Some(variables) = service.get(crate::decode::PROXY_VARIABLES) {
        job.insert(crate::decode::PROXY_VARIABLES.to_owned(), variables.clone());
    }
    Value::Object(job)
}

/// The variables of the service, overridden by those of the step.
fn environment(service: &Value, step: &Value) -> Value {
    let variables =
        [service, step].into_iter().filter_map(|value| value.get("environment")?.as_object());
    variables.flatten().map(|(name, value)| (name.clone(), value.clone())).collect()
}

/// The networks of the service, without its aliases and addresses.
fn networks(service: &Value) -> Value {
    let Some(networks) = service.get("networks").and_then(Value::as_object) else {
        return Value::Null;
    };
    networks.iter().map(|(name, network)| (name.clone(), inherited_settings(network))).collect()
}

fn inherited_settings(network: &Value) -> Value {
    let Some(settings) = network.as_object() else { return Value::Null };
    let inherited = settings.iter().filter(|(key, _)| NETWORK_KEYS.contains(&key.as_str()));
    inherited.map(|(key, value)| (key.clone(), value.clone())).collect()
}

/// The mounts that all replicas of the service share: no `tmpfs` and no anonymous volumes, which each replica has for
/// itself.
fn volumes(service: &Value) -> Value {
    let mounts = service.get("volumes").and_then(Value::as_array).into_iter().flatten();
    mounts
        .filter(|mount| mount.get("source").is_some_and(|source| !source.is_null()))
        .cloned()
        .collect()
}

#[cfg(test)]
mod tests {
    use fizz_model::spec::{DeployMode, ProjectSpec};

    use super::*;
    use crate::{decode, json::to_tree, problem::Problems};

    fn model_with_web(web: Value) -> Value {
        json!({
            "name": "shop", "services": {"db": {"image": "db"}, "web": web},
            "networks": {"default": {}}, "volumes": {"data": {}},
        })
    }

    fn decode_model(model: &Value) -> ProjectSpec {
        let mut problems = Problems::default();
        let project = decode::project(&to_tree(model), &mut problems);
        project.unwrap_or_else(|| panic!("{problems}"))
    }

    #[test]
    fn the_name_of_a_job_contains_its_service() {
        assert_eq!(service_of(&job_name("web", 10)), Some("web"));
        for other in ["web", "web-pre_start-", "web-pre_start-a", "pre_start-0"] {
            assert_eq!(service_of(other), None, "{other}");
        }
    }

    #[test]
    fn without_steps_there_are_no_jobs() {
        assert_eq!(with_jobs(&model_with_web(json!({"image": "web", "pre_start": []}))), None);
        assert_eq!(with_jobs(&json!({"name": "shop"})), None);
    }

    #[test]
    fn each_job_depends_on_the_previous_one_and_the_service_on_all() {
        let model = model_with_web(json!({
            "image": "web:1", "user": "1000", "working_dir": "/app", "entrypoint": ["serve"],
            "environment": {"A": "1", "B": "2"}, "ports": [{"target": 80, "published": "80"}],
            "networks": {"default": {"aliases": ["www"], "ipv4_address": "10.0.0.2", "priority": 1}},
            "volumes": [
                {"type": "volume", "source": "data", "target": "/data"},
                {"type": "volume", "target": "/cache"},
                {"type": "tmpfs", "target": "/tmp"},
                {"type": "bind", "source": "/srv", "target": "/srv"},
            ],
            "depends_on": {"db": {"condition": "service_started", "restart": true, "required": true}},
            "deploy": {"replicas": 3, "placement": {"constraints": ["node.labels.disk == ssd"]}},
            "pre_start": [
                {"image": "busybox", "user": "root", "command": ["chown", "-R", "1000", "/data"]},
                {"image": "web:1", "command": ["migrate"], "environment": {"B": "3"}},
            ],
        }));
        let with_jobs = with_jobs(&model).unwrap();
        let started = json!({"condition": "service_started", "restart": false, "required": true});
        let first = json!({
            "image": "busybox", "user": "root", "command": ["chown", "-R", "1000", "/data"],
            "working_dir": "/app", "environment": {"A": "1", "B": "2"}, "restart": "no",
            "depends_on": {"db": started}, "labels": {"fizz.init-of": "web"},
            "deploy": {
                "mode": "replicated-job",
                "placement": {"constraints": ["node.labels.disk == ssd"]},
            },
            "networks": {"default": {"priority": 1}},
            "volumes": [
                {"type": "volume", "source": "data", "target": "/data"},
                {"type": "bind", "source": "/srv", "target": "/srv"},
            ],
            "x-fizz": {"partition": null, "placement": {"labels": null, "nodes": null}},
        });
        assert_eq!(with_jobs["services"]["web-pre_start-0"], first);
        let second = &with_jobs["services"]["web-pre_start-1"];
        assert_eq!((&second["user"], &second["image"]), (&json!("1000"), &json!("web:1")));
        assert_eq!(second["environment"], json!({"A": "1", "B": "3"}));
        assert_eq!(second["depends_on"], json!({"db": started, "web-pre_start-0": completed()}));
        let depends_on = with_jobs["services"]["web"]["depends_on"].as_object().unwrap();
        assert_eq!(
            depends_on.keys().collect::<Vec<_>>(),
            ["db", "web-pre_start-0", "web-pre_start-1"]
        );
        assert_eq!(
            super::with_jobs(&with_jobs).as_ref(),
            Some(&with_jobs),
            "adding the jobs twice changes nothing"
        );
        let project = decode_model(&with_jobs);
        let service = |name: &str| &project.services[&name.parse().unwrap()];
        assert_eq!(service("web").pre_rollout_jobs().count(), 2);
        let job = service("web-pre_start-1");
        assert_eq!(
            (job.init_container_of(), job.deploy.mode),
            (Some("web"), DeployMode::ReplicatedJob(1))
        );
    }

    #[test]
    fn a_step_of_a_built_service_uses_the_built_image() {
        let model = model_with_web(
            json!({"build": {"context": "/src"}, "pre_start": [{"command": ["a"]}]}),
        );
        let project = decode_model(&with_jobs(&model).unwrap());
        let job = &project.services[&"web-pre_start-0".parse().unwrap()];
        assert_eq!((job.container.image.as_str(), job.has_build), ("shop-web", true));
    }

    #[test]
    fn a_global_service_has_global_jobs() {
        let model = model_with_web(json!({
            "image": "web", "deploy": {"mode": "global"}, "pre_start": [{"command": ["a"]}],
        }));
        let project = decode_model(&with_jobs(&model).unwrap());
        let job = &project.services[&"web-pre_start-0".parse().unwrap()];
        assert_eq!(job.deploy.mode, DeployMode::GlobalJob);
    }

    #[test]
    fn a_service_with_the_name_of_an_init_container_is_an_error() {
        let mut model = model_with_web(json!({"image": "web", "pre_start": [{"command": ["a"]}]}));
        model["services"]["web-pre_start-0"] = json!({"image": "other"});
        for model in [with_jobs(&model), Some(model)].into_iter().flatten() {
            let mut problems = Problems::default();
            assert_eq!(decode::project(&to_tree(&model), &mut problems), None);
            let expected =
                "services.web-pre_start-0: an init container of `web` already has this name";
            assert!(problems.to_string().starts_with(expected), "{problems}");
            assert_eq!(model["services"]["web-pre_start-0"], json!({"image": "other"}));
        }
    }
}

//! Decodes a canonical tree into typed specs. Every value is checked and converted here, once.
//!
//! The same functions run on the command line, where the tree has positions, and in the daemon, where it comes from
//! JSON. The meaning of values follows the Compose specification and, where that is silent, `docker compose`.

mod container;
mod contents;
pub(super) mod cursor;
pub(super) mod deploy;
mod health;
mod image;
pub(super) mod declared_names;
mod limits;
mod mount;
mod network;
mod resource;
mod service;
pub(super) mod text;

use std::{cell::RefCell, collections::BTreeMap, mem, sync::Arc};

pub(super) use contents::CONTENT_BASE64;
pub use contents::{
    CONTENT_BYTES_MAX, PROXY_VARIABLES, SECRET_VERSION, inline_config_contents,
    inline_seccomp_profiles, secret_values,
};
pub use declared_names::DecodeMode;

use fizz_model::{
    ProjectName, ServiceName,
    spec::{ExtendedProject, ProjectExtension, ProjectSpec, ServiceSpec},
};

use super::{problem::Problems, tree::Node, x_fizz};
use cursor::Cursor;
use declared_names::{DeclaredNames, parse_service};

/// Decodes a canonical tree into its spec alone, and reports every problem; `None` if any of them is an error.
pub fn project(root: &Node, problems: &mut Problems) -> Option<ProjectSpec> {
    extended_project(root, problems, DecodeMode::Complete).map(|it| Arc::unwrap_or_clone(it.base))
}

/// Reports the invalid values of a project that already has errors.
pub(super) fn check_partial(root: &Node, problems: &mut Problems) {
    extended_project(root, problems, DecodeMode::Partial);
}

/// Decodes a stored deployment. References to removed services are allowed, and so are image names that earlier
/// releases accepted.
pub fn stored_project(root: &Node, problems: &mut Problems) -> Option<ProjectSpec> {
    extended_project(root, problems, DecodeMode::Stored).map(|it| Arc::unwrap_or_clone(it.base))
}

/// Decodes a canonical tree into its spec and its extension, and reports every problem; `None` if any of them is an error.
pub fn extended_project(
    root: &Node,
    problems: &mut Problems,
    mode: DecodeMode,
) -> Option<ExtendedProject> {
    let had_errors = problems.has_errors();
    let shared_problems = RefCell::new(mem::take(problems));
    let spec = decode(&Cursor::root(root, &shared_problems), mode);
    *problems = shared_problems.into_inner();
    if problems.has_errors() && !had_errors { None } else { spec }
}

fn decode(root: &Cursor<'_>, mode: DecodeMode) -> Option<ExtendedProject> {
    let name = root.key("name");
    if !name.is_set() {
        name.error("the project has no name");
    }
    let name: ProjectName = name.name()?;
    let names = DeclaredNames::of(root, &name, mode);
    let mut services = BTreeMap::new();
    let mut extensions = BTreeMap::new();
    for (key, cursor) in root.key("services").entries() {
        if let Some(name) = parse_service(key, &cursor) {
            let service = service::decode(&cursor, &names, name.clone());
            services.insert(name.clone(), service.base);
            extensions.insert(name, service.extension);
        }
    }
    if mode == DecodeMode::Complete {
        check_pre_deploy(root, &services);
        check_init_containers(root, &services);
    }
    let project = ProjectSpec {
        networks: resource::decode_each(root, "networks", |cursor, key| {
            resource::network(cursor, &name, key)
        }),
        volumes: resource::decode_each(root, "volumes", |cursor, key| {
            resource::volume(cursor, &names, key)
        }),
        configs: resource::decode_each(root, "configs", |cursor, key| {
            resource::config(cursor, &name, key)
        }),
        secrets: resource::decode_each(root, "secrets", |cursor, key| {
            resource::secret(cursor, &name, key)
        }),
        x_fizz: x_fizz::project(&root.key("x-fizz"), &names),
        services,
        name,
    };
    let extension = ProjectExtension { services: extensions };
    if mode == DecodeMode::Complete {
        x_fizz::http::check_project(root, &project);
        x_fizz::error_page::check_project(root, &project, &extension);
        x_fizz::group::check_project(root, &project);
    }
    Some(ExtendedProject { base: Arc::new(project), extension: Arc::new(extension) })
}

/// Checks the jobs of `x-fizz.pre_deploy`, which run before each version of a service is rolled out: they must
/// complete, and must not depend on the service that waits for them.
fn check_pre_deploy(root: &Cursor<'_>, services: &BTreeMap<ServiceName, Arc<ServiceSpec>>) {
    for (name, spec) in services {
        let Some((job_name, job)) =
            spec.x_fizz.pre_deploy.as_ref().and_then(|service| services.get_key_value(service))
        else {
            continue;
        };
        let message = if !job.deploy.mode.is_job() || job.x_fizz.cron.is_some() {
            format!("`{job_name}` is not a one-time job; set `x-fizz.job` on it")
        } else if let Some(cycle) = dependency_path(services, job_name, name) {
            format!("`{job_name}` itself waits for this service ({cycle}); remove a dependency")
        } else {
            continue;
        };
        let cursor = root.key("services");
        cursor.key(name.as_str()).key("x-fizz").key("pre_deploy").error(message);
    }
}

/// Checks that no other service has the name of an init container, the job for a `pre_start` step.
fn check_init_containers(root: &Cursor<'_>, services: &BTreeMap<ServiceName, Arc<ServiceSpec>>) {
    for service in services.values() {
        let others = service.init_containers.iter().filter_map(|service| services.get(service));
        for other in others.filter(|other| other.init_container_of() != Some(service.name.as_str()))
        {
            root.key("services").key(other.name.as_str()).error(format!(
                "an init container of `{}` already has this name; choose another name",
                service.name
            ));
        }
    }
}

/// The dependency path from one service to another, such as `a -> b -> c`. `None` if there is none.
fn dependency_path(
    services: &BTreeMap<ServiceName, Arc<ServiceSpec>>,
    from: &ServiceName,
    to: &ServiceName,
) -> Option<String> {
    let mut predecessors: BTreeMap<&ServiceName, &ServiceName> = BTreeMap::new();
    let mut pending = vec![from];
    while let Some(name) = pending.pop() {
        for next in services.get(name).into_iter().flat_map(|service| service.depends_on.keys()) {
            if next != from && !predecessors.contains_key(next) {
                predecessors.insert(next, name);
                pending.push(next);
            }
        }
    }
    let mut path = vec![to];
    while let Some(predecessor) = path.last().and_then(|name| predecessors.get(name)) {
        path.push(predecessor);
    }
    let names: Vec<&str> = path.iter().rev().map(|name| name.as_str()).collect();
    (names.len() > 1).then(|| names.join(" -> "))
}

#[cfg(test)]
mod tests;

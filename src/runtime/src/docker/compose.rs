//! Finds the containers of Docker Compose by their labels, sets them aside, and restores them.
//!
//! What is needed to restore a container is stored in its name, as labels cannot be changed:
//! `shop-db-1.before-fizz.running.always`. So it survives an interruption of the command, the daemon and the machine.

use std::{collections::BTreeMap, time::Duration};

use bollard::{
    models::{
        ContainerInspectResponse, ContainerUpdateBody, HealthStatusEnum, MountPoint, RestartPolicy,
        RestartPolicyNameEnum,
    },
    query_parameters::RenameContainerOptions,
};
use fizz_model::ProjectName;
use tokio::time::{Instant, sleep};

use super::{
    connect::{CHANGE_TIMEOUT, Engine},
    containers::{self, inspect_existing},
    errors::error_context,
    flavour::Flavour,
    listing::list_containers,
    observed,
};
use crate::{
    ComposeChange, ComposeContainer, ComposeMount, ComposeMountKind, RuntimeError, RuntimeId,
    labels,
};

/// The label with the project's name, on containers and networks. Images that Compose has built have it, too, and pass
/// it on to all their containers.
pub(super) const PROJECT_LABEL: &str = crate::labels::COMPOSE_PROJECT;
const NUMBER_LABEL: &str = "com.docker.compose.container-number";
const ONE_OFF_LABEL: &str = "com.docker.compose.oneoff";

/// Separates the name of a container that is set aside from its earlier state.
const SET_ASIDE_MARK: &str = ".before-fizz.";

/// The length of an anonymous volume's name, in hexadecimal digits.
const ANONYMOUS_NAME_CHARS: usize = 64;

/// How long a restored container may take to pass or fail its health check, and how often it is inspected.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(120);
const HEALTH_INTERVAL: Duration = Duration::from_millis(250);

/// A container as it was before it was set aside.
#[derive(Debug, PartialEq)]
struct Before {
    name: String,
    was_running: bool,
    restart: RestartPolicyNameEnum,
    retries: i64,
}

impl Before {
    /// The name of the container while it is set aside.
    fn to_name(&self) -> String {
        let state = if self.was_running { "running" } else { "stopped" };
        let retries = if self.retries == 0 { String::new() } else { format!(".{}", self.retries) };
        format!("{}{SET_ASIDE_MARK}{state}.{}{retries}", self.name, self.restart)
    }

    fn from_name(name: &str) -> Option<Self> {
        let (name, rest) = name.rsplit_once(SET_ASIDE_MARK)?;
        let mut parts = rest.split('.');
        Some(Self {
            name: name.to_owned(),
            was_running: parts.next()? == "running",
            restart: parts.next()?.parse().ok()?,
            retries: parts.next().map_or(Some(0), |text| text.parse().ok())?,
        })
    }

    fn from_inspection(container: &ContainerInspectResponse) -> Self {
        let policy = container.host_config.as_ref().and_then(|host| host.restart_policy.clone());
        let policy = policy.unwrap_or_default();
        let restart = policy.name.filter(|name| *name != RestartPolicyNameEnum::EMPTY);
        Self {
            name: name_of(container).to_owned(),
            was_running: is_running(container),
            restart: restart.unwrap_or(RestartPolicyNameEnum::NO),
            retries: policy.maximum_retry_count.unwrap_or(0).max(0),
        }
    }
}

fn name_of(container: &ContainerInspectResponse) -> &str {
    container.name.as_deref().unwrap_or_default().trim_start_matches('/')
}

fn is_running(container: &ContainerInspectResponse) -> bool {
    container
        .state
        .as_ref()
        .is_some_and(|state| [state.running, state.paused, state.restarting].contains(&Some(true)))
}

/// The containers of a project, by service and number.
pub(super) async fn list(
    engine: &Engine,
    project: &ProjectName,
) -> Result<Vec<ComposeContainer>, RuntimeError> {
    let to_runtime_error = |error| {
        engine.error(error, error_context("list", "containers of project", project.as_str()))
    };
    let label = format!("{PROJECT_LABEL}={project}");
    let listed = list_containers(engine, Some(("label", &label))).await;
    let mut found = vec![];
    for summary in listed.map_err(to_runtime_error)? {
        let is_of_compose = summary.labels.as_ref().is_some_and(|all| {
            !all.contains_key(labels::NODE)
                && (all.contains_key(NUMBER_LABEL) || all.contains_key(ONE_OFF_LABEL))
        });
        if !is_of_compose {
            continue;
        }
        let Some(id) = summary.id else { continue };
        match containers::inspect(engine, &id).await {
            Ok(container) => found.push(describe(id, container)),
            Err(error) if error.is_missing() => {}
            Err(error) => return Err(to_runtime_error(error)),
        }
    }
    found.sort_by(|a, b| (&a.service, a.replica).cmp(&(&b.service, b.replica)));
    // Compose's numbers have gaps after containers were removed.
    let mut counts: BTreeMap<String, u32> = BTreeMap::new();
    for container in found.iter_mut().filter(|container| container.replica.is_some()) {
        let count = counts.entry(container.service.clone()).or_default();
        *count += 1;
        container.replica = Some(*count);
    }
    Ok(found)
}

/// Whether a container of any project is set aside.
pub(super) async fn has_any_set_aside(engine: &Engine) -> Result<bool, RuntimeError> {
    let listed = list_containers(engine, Some(("label", PROJECT_LABEL))).await;
    let listed = listed
        .map_err(|error| engine.error(error, error_context("list", "containers of", "the node")))?;
    let mut names = listed.into_iter().flat_map(|container| container.names.unwrap_or_default());
    Ok(names.any(|name| name.contains(SET_ASIDE_MARK)))
}

fn describe(id: String, container: ContainerInspectResponse) -> ComposeContainer {
    let labels = container.config.as_ref().and_then(|config| config.labels.as_ref());
    let label = |name: &str| labels.and_then(|all| all.get(name)).map_or("", String::as_str);
    let is_one_off = label(ONE_OFF_LABEL).eq_ignore_ascii_case("true");
    let before = Before::from_name(name_of(&container));
    let ports = container.network_settings.as_ref().and_then(|settings| settings.ports.clone());
    let ports = observed::ports(ports.unwrap_or_default());
    ComposeContainer {
        id: RuntimeId(id.into()),
        is_set_aside: before.is_some(),
        name: before.map_or_else(|| name_of(&container).to_owned(), |before| before.name),
        service: label(labels::COMPOSE_SERVICE).to_owned(),
        replica: (!is_one_off).then(|| label(NUMBER_LABEL).parse().unwrap_or(1)),
        is_running: is_running(&container),
        ports: ports.into_iter().map(|port| port.published).collect(),
        mounts: container.mounts.into_iter().flatten().filter_map(mount).collect(),
    }
}

fn mount(point: MountPoint) -> Option<ComposeMount> {
    let (kind, source) = match point.typ?.as_str() {
        "bind" => (ComposeMountKind::Bind, point.source?),
        "volume" => {
            let name = point.name?;
            let is_anonymous = name.len() == ANONYMOUS_NAME_CHARS
                && name.bytes().all(|byte| byte.is_ascii_hexdigit());
            if is_anonymous {
                (ComposeMountKind::AnonymousVolume, name)
            } else {
                (ComposeMountKind::NamedVolume, name)
            }
        }
        _ => return None,
    };
    let is_writable = point.rw.unwrap_or(true);
    Some(ComposeMount { kind, source, target: point.destination?, is_writable })
}

pub(super) async fn change(
    engine: &Engine,
    id: &str,
    change: ComposeChange,
) -> Result<(), RuntimeError> {
    let container = inspect_existing(engine, id).await?;
    match (change, Before::from_name(name_of(&container))) {
        (ComposeChange::SetAside, before) => {
            if before.is_none() {
                rename(engine, id, Before::from_inspection(&container).to_name()).await?;
            }
            // With most policies the engine starts a stopped container again when the machine boots.
            set_restart_policy(engine, id, RestartPolicyNameEnum::NO, 0).await?;
            containers::stop(engine, id, None).await?;
            if is_running(&inspect_existing(engine, id).await?) {
                let operation = format!("stop container {}", name_of(&container));
                return Err(RuntimeError::Failed { operation, why: "still running".to_owned() });
            }
            Ok(())
        }
        (ComposeChange::Restore { wait_for_health }, Some(before)) => {
            set_restart_policy(engine, id, before.restart, before.retries).await?;
            if before.was_running && !is_running(&container) {
                containers::start(engine, id).await?;
            }
            // The name has what a repetition needs, so it changes as late as possible.
            let was_stopped = rename(engine, id, before.name).await?;
            if was_stopped {
                containers::start(engine, id).await?;
            }
            if wait_for_health {
                wait_for_health_check(engine, id).await?;
            }
            Ok(())
        }
        (ComposeChange::Restore { .. }, None) => Ok(()),
    }
}

/// Renames a container, and returns whether it had to be stopped for that: Docker does not rename one that waits to be
/// restarted.
async fn rename(engine: &Engine, id: &str, name: String) -> Result<bool, RuntimeError> {
    let try_rename = || {
        let options = RenameContainerOptions { name: name.clone() };
        engine.with_timeout(CHANGE_TIMEOUT, engine.client.rename_container(id, options))
    };
    let renamed = match try_rename().await {
        Err(error) if error.is_sandbox_missing() => {
            containers::stop(engine, id, None).await?;
            try_rename().await.map(|()| true)
        }
        renamed => renamed.map(|()| false),
    };
    renamed.map_err(|error| engine.error(error, error_context("rename", "container", id)))
}

async fn set_restart_policy(
    engine: &Engine,
    id: &str,
    name: RestartPolicyNameEnum,
    retries: i64,
) -> Result<(), RuntimeError> {
    match engine.flavour {
        Flavour::Docker => {}
        // Podman 4 cannot change the policy. It starts nothing at boot, unless `podman-restart.service` is enabled.
        Flavour::Podman => return Ok(()),
    }
    let policy = RestartPolicy { name: Some(name), maximum_retry_count: Some(retries) };
    let body = ContainerUpdateBody { restart_policy: Some(policy), ..Default::default() };
    let updated = engine.with_timeout(CHANGE_TIMEOUT, engine.client.update_container(id, body));
    updated.await.map_err(|error| engine.error(error, error_context("update", "container", id)))
}

async fn wait_for_health_check(engine: &Engine, id: &str) -> Result<(), RuntimeError> {
    let deadline = Instant::now() + HEALTH_TIMEOUT;
    while Instant::now() < deadline {
        let container = inspect_existing(engine, id).await?;
        let status = container.state.as_ref().and_then(|state| state.health.as_ref()?.status);
        if !is_running(&container) || status != Some(HealthStatusEnum::STARTING) {
            break;
        }
        sleep(HEALTH_INTERVAL).await;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_container_that_is_set_aside_has_its_earlier_state() {
        use RestartPolicyNameEnum::{ALWAYS, NO, ON_FAILURE};
        for (was_running, restart, retries, name) in [
            (true, ALWAYS, 0, "my.db.before-fizz.running.always"),
            (false, NO, 0, "my.db.before-fizz.stopped.no"),
            (true, ON_FAILURE, 5, "my.db.before-fizz.running.on-failure.5"),
        ] {
            let before = Before { name: "my.db".to_owned(), was_running, restart, retries };
            assert_eq!(before.to_name(), name);
            assert_eq!(Before::from_name(name), Some(before));
        }
        for name in ["shop-db-1", "db.before-fizz.", "db.before-fizz.running.sometimes"] {
            assert_eq!(Before::from_name(name), None, "{name}");
        }
    }
}

//! Checks a deployment against the containers that Docker Compose has created for a project of the same name.
//!
//! They have the project's data. So a deployment is refused beside them, unless it *adopts* them: then they are set
//! aside, and the new containers must get every volume and every path that they write to.

use std::{path::Path, time::Duration};

use fizz_model::{
    Slot,
    spec::{DeployMode, MountKind, ProjectSpec, ServiceSpec},
};
use fizz_node::{DeployRequest, FieldError};
use fizz_runtime::{ComposeContainer, ComposeMount, ComposeMountKind};
use fizz_scheduler::TakenPortOrName;
use fizz_wire as wire;
use tokio::time::timeout;

use super::surroundings::Surroundings;
use crate::{
    app::App,
    problem::{ApiError, ApiResult},
    routes::compose_projects::{on_other_nodes, render},
};

/// How long the runtime may take to list the containers. If it does not, none of Fizz's starts on this node before it
/// does, as each start repeats the check.
const RUNTIME_TIMEOUT: Duration = Duration::from_secs(10);

/// The largest number of containers that a message names.
const NAMES_MAX: usize = 5;

/// A project's containers of Docker Compose, and whether Fizz runs the project.
struct Found<'a> {
    project: &'a ProjectSpec,
    is_deployed: bool,
    local: Vec<wire::ComposeContainer>,
    remote: Vec<wire::ComposeContainer>,
}

/// Refuses a deployment that must not run beside a project of Docker Compose. With `adopt`, its surroundings are completed
/// instead. Returns warnings.
pub(super) async fn check(
    app: &App,
    project: &ProjectSpec,
    request: &DeployRequest,
    surroundings: &mut Surroundings,
    adopt: bool,
) -> ApiResult<Vec<FieldError>> {
    let is_deployed = app.backend.view().state.deployments().get(&project.name).is_some();
    let local = async {
        let listed = app.backend.runtime.compose_containers(&project.name);
        if adopt {
            listed.await
        } else {
            Ok(timeout(RUNTIME_TIMEOUT, listed).await.ok().and_then(Result::ok).unwrap_or_default())
        }
    };
    // An update must not depend on every node of the cluster.
    let remote = async {
        if is_deployed && !adopt {
            (vec![], vec![])
        } else {
            on_other_nodes(app, &project.name).await
        }
    };
    let (local, (remote, warnings)) = tokio::join!(local, remote);
    let local = local?;
    let found = Found { project, is_deployed, local: render(app, &local), remote };
    if adopt {
        found.check_adoption(request.dry_run)?;
        adopt_data(project, &local, request, surroundings)?;
    } else {
        let view = app.backend.view();
        found.check_deployment(
            view.source(&project.name).is_some_and(|it| it.record.git.is_some()),
        )?;
    }
    let warnings = warnings.into_iter().map(|text| {
        let message = format!("could not check whether Docker Compose runs this project: {text}");
        FieldError::new(&["name"], message)
    });
    Ok(warnings.collect())
}

fn refuse(detail: String, hint: String) -> ApiResult<()> {
    Err(ApiError::ComposeProject { detail, hint })
}

/// The node of the first container that a predicate selects, and the names of the selected ones there.
fn select<'a>(
    containers: impl IntoIterator<Item = &'a wire::ComposeContainer>,
    predicate: impl Fn(&wire::ComposeContainer) -> bool,
) -> Option<(&'a str, String)> {
    let selected: Vec<_> = containers.into_iter().filter(|found| predicate(found)).collect();
    let node = selected.first().copied()?.node_name.as_str();
    let there = selected.iter().filter(|container| container.node_name == node);
    let mut names: Vec<&str> = there.map(|container| container.name.as_str()).collect();
    if names.len() > NAMES_MAX {
        names.truncate(NAMES_MAX);
        names.push("...");
    }
    Some((node, names.join(", ")))
}

impl Found<'_> {
    /// Whether a deployment of the project would replace a container.
    fn is_replaced(&self, container: &wire::ComposeContainer) -> bool {
        !container.one_off
            && self.project.services.keys().any(|name| name.as_str() == container.service)
    }

    /// Checks a deployment that adopts nothing.
    fn check_deployment(&self, follows_git: bool) -> ApiResult<()> {
        let project = &self.project.name;
        let all = || self.local.iter().chain(&self.remote);
        if let Some((node, names)) = select(all(), |container| container.set_aside) {
            return refuse(
                format!(
                    "the adoption of project `{project}` on node {node} is not finished: Docker Compose's containers \
                     {names} still exist"
                ),
                format!("run `fizz up --adopt` on node {node} to finish it"),
            );
        }
        let running = select(all(), |container| container.running).map(|(node, names)| {
            (node, format!("Docker Compose runs project `{project}` on node {node}: {names}"))
        });
        let waiting = select(all(), |container| !self.is_deployed && self.is_replaced(container));
        let stopped = waiting.map(|(node, names)| {
            (node, format!("Docker Compose has stopped containers of project `{project}` on node {node}: {names}"))
        });
        let Some((node, detail)) = running.or(stopped) else { return Ok(()) };
        let ways_out = if self.is_deployed {
            "Fizz also runs it; remove Compose's containers with `docker compose down`".to_owned()
        } else if follows_git {
            // Only `git add` gives a source the directory of the running project, which has the data.
            format!(
                "to replace them and keep all their data, run `fizz git pause {project}`, then `fizz up --adopt` in the \
                 checkout on node {node}, and then your `fizz git add` again"
            )
        } else {
            format!(
                "on node {node}, run `fizz up --adopt` to replace them and keep all their data, or remove them with \
                 `docker compose down`, which leaves their anonymous volumes behind"
            )
        };
        refuse(
            detail,
            format!("{ways_out}; if that is a different project, choose another name with `-p`"),
        )
    }

    /// Checks that the containers that a deployment adopts are all on this node, and that no other one runs.
    fn check_adoption(&self, dry_run: bool) -> ApiResult<()> {
        let project = &self.project.name;
        let replaced = select(&self.local, |container| self.is_replaced(container));
        let elsewhere = select(&self.remote, |other| other.running || self.is_replaced(other));
        if let Some((node, names)) = elsewhere {
            let detail = format!("Docker Compose has project `{project}` on node {node}: {names}");
            return refuse(detail, match replaced {
                Some(_) => "it is also on this node; run `docker compose down` on the node whose data is not needed".to_owned(),
                None => format!("run `fizz up --adopt` on node {node}"),
            });
        }
        let left = select(&self.local, |other| {
            (other.running || other.set_aside) && !self.is_replaced(other)
        });
        if let Some((_, names)) = left {
            return refuse(
                format!(
                    "no service of project `{project}` would replace these Docker Compose containers: {names}"
                ),
                "use the same files and profiles as with Compose, or stop them with `docker stop`"
                    .to_owned(),
            );
        }
        let is_resumed = self.local.iter().any(|container| container.set_aside);
        match replaced {
            None if !self.is_deployed => refuse(
                format!("Docker Compose has no containers of project `{project}`"),
                "`docker compose ls --all` lists the names for `-p`; to deploy a new project, omit `--adopt`".to_owned(),
            ),
            Some((_, names)) if self.is_deployed && !is_resumed => refuse(
                format!("Fizz already has a project `{project}`, in addition to these Docker Compose containers: {names}"),
                "remove one of the two first, with `fizz down` or `docker compose down`".to_owned(),
            ),
            Some(_) | None if dry_run => Ok(()),
            Some(_) | None => {
                let in_the_way = select(&self.local, |old| {
                    let is_ready = old.set_aside && !old.running;
                    self.is_replaced(old) && !is_ready
                });
                match in_the_way {
                    Some((_, names)) => refuse(
                        format!("these Docker Compose containers have not been set aside: {names}"),
                        "run `fizz up --adopt` again".to_owned(),
                    ),
                    None => Ok(()),
                }
            }
        }
    }
}

/// Adds the replicas that take over data to the surroundings. Fails if any data would be left behind.
fn adopt_data(
    project: &ProjectSpec,
    containers: &[ComposeContainer],
    request: &DeployRequest,
    surroundings: &mut Surroundings,
) -> ApiResult<()> {
    let mut problems = vec![];
    for old in containers {
        let service = project.services.values().find(|spec| spec.name.as_str() == old.service);
        let (Some(service), Some(replica)) = (service, old.replica) else { continue };
        // They are free once the container is set aside.
        if let Some(all) = &mut surroundings.taken_ports_and_names {
            all.retain(|taken| match taken {
                TakenPortOrName::Name(name) => name.as_str() != old.name,
                TakenPortOrName::Port { port, .. } => !old.ports.contains(&port.port),
            });
        }
        let mut data = old
            .mounts
            .iter()
            .filter(|mount| mount.is_writable || mount.kind != ComposeMountKind::Bind)
            .peekable();
        let replicas = match service.deploy.mode {
            DeployMode::Replicated(count) | DeployMode::ReplicatedJob(count) => {
                request.scale.get(&service.name).copied().unwrap_or(count)
            }
            DeployMode::Global | DeployMode::GlobalJob => 0,
        };
        if replica <= replicas && data.peek().is_some() {
            surroundings.adopted_replicas.insert((service.name.clone(), Slot(replica)));
        }
        for mount in data {
            let has_no_heir = replica > replicas && mount.kind == ComposeMountKind::AnonymousVolume;
            let change = has_no_heir.then(|| format!("no replica {replica} of the service"));
            if let Some(change) = change.or_else(|| changed_mount(project, service, mount)) {
                let source = match mount.kind {
                    ComposeMountKind::AnonymousVolume => "an anonymous volume",
                    ComposeMountKind::NamedVolume | ComposeMountKind::Bind => &mount.source,
                };
                problems.push(format!(
                    "\n  {} has {source} at {}, but the new deployment would have {change}",
                    old.name, mount.target
                ));
            }
        }
    }
    if problems.is_empty() {
        return Ok(());
    }
    refuse(
        format!("the new containers would not get all the data of project `{}`:{}", project.name, problems.concat()),
        "use the same directory, files, variables and `--scale` as with Compose, and change them after the adoption".to_owned(),
    )
}

/// What a service would have instead of the mount of an old container. `None` if it has the same data.
fn changed_mount(
    project: &ProjectSpec,
    service: &ServiceSpec,
    old: &ComposeMount,
) -> Option<String> {
    let spec = &service.container;
    let target = Path::new(&old.target);
    let Some(new) = spec.mounts.iter().find(|new| Path::new(&new.target) == target) else {
        // Secrets and configs are bind mounts in Compose, and so are the small files that are sent to all nodes.
        let mut files = spec.configs.iter().chain(&spec.secrets);
        let is_kept = old.kind == ComposeMountKind::AnonymousVolume
            || !spec.volumes_from.is_empty()
            || files.any(|file| Path::new(&file.target).starts_with(target));
        return (!is_kept).then(|| "nothing".to_owned());
    };
    let (is_same, description) = match &new.kind {
        MountKind::Volume { name: None, .. } => {
            (old.kind == ComposeMountKind::AnonymousVolume, "an anonymous volume")
        }
        MountKind::Volume { name: Some(key), .. } => {
            let name = project.volumes.get(key).map_or(key, |volume| &volume.name);
            (*name == old.source, name.as_str())
        }
        MountKind::Bind(bind) => (is_same_path(&bind.source, &old.source), bind.source.as_str()),
        MountKind::Tmpfs { .. } => (false, "a tmpfs"),
        MountKind::Image { image, .. } => (false, image.as_str()),
    };
    (!is_same).then(|| description.to_owned())
}

/// Whether two paths of this machine lead to the same file.
fn is_same_path(one: &str, other: &str) -> bool {
    let resolve = |path: &str| std::fs::canonicalize(path).unwrap_or_else(|_| path.into());
    Path::new(one) == Path::new(other) || resolve(one) == resolve(other)
}

#[cfg(test)]
mod tests {
    use fizz_compose::{decode, json, problem::Problems};
    use fizz_model::RuntimeId;
    use serde_json::{Value, json};

    use super::*;

    fn shop(mounts: Value) -> ProjectSpec {
        let model = json!({"name": "shop", "services": {"db": {"image": "db", "volumes": mounts}},
            "volumes": {"data": {"name": "shop_data"}}});
        let mut problems = Problems::default();
        let project = decode::project(&json::to_tree(&model), &mut problems);
        project.unwrap_or_else(|| panic!("{problems}"))
    }

    /// A container from words: its service, its node, and any of `running`, `aside` and `one-off`.
    fn container(words: &str) -> wire::ComposeContainer {
        let words: Vec<&str> = words.split(' ').collect();
        wire::ComposeContainer {
            name: format!("shop-{}-1", words[0]),
            service: words[0].to_owned(),
            node_name: words[1].to_owned(),
            running: words.contains(&"running"),
            set_aside: words.contains(&"aside"),
            one_off: words.contains(&"one-off"),
            ..wire::ComposeContainer::default()
        }
    }

    fn text(result: ApiResult<()>) -> String {
        let Err(error) = result else { return "ok".to_owned() };
        let problem = error.problem();
        format!("{} | {}", problem.detail, problem.hint)
    }

    #[test]
    fn what_compose_has_decides_whether_a_project_is_deployed_or_adopted() {
        let project = shop(json!([]));
        let cases: [(&[&str], bool, &str, &str); 13] = [
            (&[], false, "ok", "has no containers"),
            (&[], true, "ok", "ok"),
            (
                &["db a running"],
                false,
                "runs project `shop` on node a: shop-db-1 | on node a",
                "ok",
            ),
            (&["db a"], false, "has stopped containers", "ok"),
            (&["db b running"], false, "on node b, run `fizz up --adopt`", "--adopt` on node b"),
            (&["db a", "db b"], false, "stopped containers", "it is also on this node"),
            (&["db a running"], true, "Fizz also runs it", "Fizz already has"),
            (&["db a"], true, "ok", "Fizz already has"),
            (&["db a aside"], true, "is not finished", "ok"),
            (&["db a aside"], false, "is not finished", "ok"),
            (&["db a", "old a running"], false, "shop-old-1", "no service of project"),
            (&["db a", "db a one-off running"], false, "Compose runs", "no service of project"),
            (&["db a one-off", "old a"], false, "ok", "has no containers"),
        ];
        for (containers, is_deployed, plain, adopting) in cases {
            let (local, remote) = containers
                .iter()
                .map(|words| container(words))
                .partition(|found| found.node_name == "a");
            let found = Found { project: &project, is_deployed, local, remote };
            for (result, expected) in
                [(found.check_deployment(false), plain), (found.check_adoption(true), adopting)]
            {
                let text = text(result);
                let matches = if expected == "ok" { text == "ok" } else { text.contains(expected) };
                assert!(
                    matches && !text.contains("rename"),
                    "{containers:?} {is_deployed}: {text}"
                );
            }
        }
    }

    #[test]
    fn an_adoption_is_deployed_only_after_the_old_containers_have_stopped() {
        let project = shop(json!([]));
        for (words, is_allowed) in
            [("db a aside", true), ("db a aside running", false), ("db a", false)]
        {
            let local = vec![container(words)];
            let found = Found { project: &project, is_deployed: false, local, remote: vec![] };
            assert_eq!(found.check_adoption(false).is_ok(), is_allowed, "{words}");
        }
    }

    #[test]
    fn an_adoption_that_would_leave_data_behind_is_refused() {
        use ComposeMountKind::{AnonymousVolume, Bind, NamedVolume};
        let named = json!([{"type": "volume", "source": "data", "target": "/d"}]);
        let bind = json!([{"type": "bind", "source": "/srv/shop", "target": "/d"}]);
        let anonymous = json!([{"type": "volume", "target": "/d"}]);
        for (new, kind, source, replica, expected) in [
            (&named, NamedVolume, "shop_data", 1, None),
            (&bind, Bind, "/srv/shop/", 1, None),
            (&anonymous, AnonymousVolume, "0a", 1, None),
            (&json!([]), AnonymousVolume, "0a", 1, None),
            (
                &named,
                NamedVolume,
                "shop_old",
                1,
                Some("shop_old at /d, but the new deployment would have shop_data"),
            ),
            (
                &bind,
                Bind,
                "/home/shop",
                1,
                Some("/home/shop at /d, but the new deployment would have /srv/shop"),
            ),
            (&named, AnonymousVolume, "0a", 1, Some("an anonymous volume at /d")),
            (&anonymous, NamedVolume, "shop_data", 1, Some("would have an anonymous volume")),
            (&json!([]), Bind, "/srv/shop", 1, Some("would have nothing")),
            (&anonymous, AnonymousVolume, "0a", 2, Some("no replica 2")),
        ] {
            let source = source.to_owned();
            let target = "/d".to_owned();
            let old = ComposeContainer {
                id: RuntimeId("1".into()),
                name: "shop-db-1".to_owned(),
                service: "db".to_owned(),
                replica: Some(replica),
                is_running: true,
                is_set_aside: false,
                mounts: vec![ComposeMount { kind, source, target, is_writable: true }],
                ports: vec![],
            };
            let request = DeployRequest::default();
            let mut surroundings = Surroundings::default();
            let text = text(adopt_data(&shop(new.clone()), &[old], &request, &mut surroundings));
            match expected {
                Some(expected) => assert!(text.contains(expected), "{text}"),
                None => assert_eq!((text.as_str(), surroundings.adopted_replicas.len()), ("ok", 1)),
            }
        }
    }
}

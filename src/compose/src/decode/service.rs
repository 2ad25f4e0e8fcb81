//! Decodes a service: its containers, dependencies, replicas and updates, and Fizz's own settings under `x-fizz`.

use std::{collections::BTreeMap, sync::Arc};

use fizz_model::{
    Millis, ServiceName,
    spec::{
        ContainerSpec, Dependency, DependencyCondition, DeployMode, ExtendedService,
        INIT_SERVICE_LABEL, PullPolicy, RestartCondition, RestartSpec, ServiceExtension,
        ServiceFizzSettings, ServiceSpec,
    },
};

use super::{
    container,
    contents::PROXY_VARIABLES,
    cursor::Cursor,
    declared_names::{DeclaredNames, parse_service},
    deploy, text,
};
use crate::{init, x_fizz};

pub(super) fn decode(
    cursor: &Cursor<'_>,
    names: &DeclaredNames<'_>,
    name: ServiceName,
) -> ExtendedService {
    let has_build = cursor.key("build").is_set();
    let mut container = container::decode(cursor, names);
    container.image = image(cursor, names, &name, container.image);
    let extension = extension(cursor, names, &container);
    extension.mark_for_released_methods(&mut container);
    let fizz_settings = x_fizz::service(cursor, names, &name);
    let mut deploy = deploy::decode(cursor);
    if fizz_settings.job.is_some() || fizz_settings.cron.is_some() {
        deploy.mode = job_mode(deploy.mode);
        deploy.restart =
            job_restart(&cursor.key("x-fizz").key("job"), &fizz_settings, deploy.restart);
    }
    let is_job = deploy.mode.is_job();
    let has_parallelism = cursor.key("deploy").key("update_config").key("parallelism").is_set();
    if is_job && !has_parallelism {
        // By default, all replicas of a job run at once, as in Docker Swarm.
        deploy.update.parallelism = 0;
    }
    if is_job && deploy.restart.condition == RestartCondition::Always {
        cursor.error(
            "is a job, which runs to completion, but its restart policy would always restart it; use `restart: \
             on-failure` or `restart: \"no\"`",
        );
    }
    let container_name = cursor.key("container_name").name();
    if fizz_settings.cron.is_some() {
        let x_fizz_cursor = cursor.key("x-fizz");
        let cron = x_fizz_cursor.key("cron");
        if !matches!(deploy.mode, DeployMode::ReplicatedJob(0 | 1)) {
            cron.error("a scheduled job starts one container for each run; remove `deploy.mode` and `deploy.replicas`");
        }
        if container_name.is_some() {
            cron.error("keeps recent runs, which cannot share a name; remove `container_name`");
        }
    }
    if let (Some(_), DeployMode::Replicated(2..) | DeployMode::ReplicatedJob(2..)) =
        (&container_name, deploy.mode)
    {
        cursor.key("container_name").error(
            "several replicas cannot share one container name; remove `container_name` or run \
             one replica",
        );
    }
    let mut depends_on = dependencies(&cursor.key("depends_on"), names, &name);
    if let Some(job) = &fizz_settings.pre_deploy {
        let completed = Dependency {
            condition: DependencyCondition::Completed,
            restart: false,
            required: true,
        };
        depends_on.insert(job.clone(), completed);
    }
    let spec = ServiceSpec {
        container_name,
        depends_on,
        deploy,
        pull: pull_policy(cursor),
        has_build,
        attach: cursor.key("attach").flag().unwrap_or(true),
        container,
        x_fizz: fizz_settings,
        init_containers: init_containers(cursor, names, &name),
        name,
    };
    ExtendedService { base: Arc::new(spec), extension: Arc::new(extension) }
}

/// Decodes the keys that have no field in the service's spec.
fn extension(
    service: &Cursor<'_>,
    names: &DeclaredNames<'_>,
    container: &ContainerSpec,
) -> ServiceExtension {
    let settings = service.key("x-fizz");
    ServiceExtension {
        engine_networks: x_fizz::engine_networks::decode(
            &settings.key("engine_networks"),
            container,
        ),
        error_page: x_fizz::error_page::decode(&settings, names),
        mask: x_fizz::mask::decode(&settings),
        monitor: x_fizz::monitor::decode(&settings),
        proxy_variables: service.key(PROXY_VARIABLES).pairs(),
        is_name_of_primary: x_fizz::primary::has_service_name(&settings),
    }
}

/// The names of the jobs for the steps of `pre_start`. Their definitions are separate services.
fn init_containers(
    cursor: &Cursor<'_>,
    names: &DeclaredNames<'_>,
    service: &ServiceName,
) -> Vec<ServiceName> {
    let service_image = cursor.key("image").text();
    let mut jobs = Vec::new();
    for (index, step) in cursor.key("pre_start").items().iter().enumerate() {
        let image = step.key("image");
        if let Some(text) = image.text().filter(|text| Some(*text) != service_image) {
            names.check_image(text, "", &image);
        }
        jobs.extend(parse_service(&init::job_name(service.as_str(), index), step));
    }
    jobs
}

/// The name of the image: the value of `image`, else the default name of the built image.
fn image(
    cursor: &Cursor<'_>,
    names: &DeclaredNames<'_>,
    service: &ServiceName,
    name: String,
) -> String {
    let build = cursor.key("build");
    let tags = build.key("tags");
    for tag in tags.items() {
        names.check_image(tag.text().unwrap_or_default(), "", &tag);
    }
    match (name.is_empty(), build.is_set()) {
        (false, _) => names.check_image(&name, "", &cursor.key("image")),
        (true, true) => {
            // An init container uses the image that is built for its service.
            let labels = cursor.key("labels");
            let service = labels.key(INIT_SERVICE_LABEL).text().unwrap_or(service.as_str());
            let default_name = format!("{}-{service}", names.project);
            names.check_image(&default_name, ", the default for a build without `image`,", cursor);
            return default_name;
        }
        (true, false) if names.is_partial() => {}
        (true, false) => cursor.error("has neither `image` nor `build`; add one of them"),
    }
    name
}

fn job_mode(mode: DeployMode) -> DeployMode {
    match mode {
        DeployMode::Replicated(count) | DeployMode::ReplicatedJob(count) => {
            DeployMode::ReplicatedJob(count)
        }
        DeployMode::Global | DeployMode::GlobalJob => DeployMode::GlobalJob,
    }
}

/// The restart policy of a job: its retries are restarts after failures.
fn job_restart(
    cursor: &Cursor<'_>,
    fizz_settings: &ServiceFizzSettings,
    service_policy: RestartSpec,
) -> RestartSpec {
    let retries = fizz_settings.job.map_or(0, |job| job.retries);
    if retries == 0 {
        return service_policy;
    }
    let never_restarts = service_policy.condition == RestartCondition::Never;
    if never_restarts || service_policy.attempts_max.is_some_and(|max| max != retries) {
        cursor
            .key("retries")
            .error("conflicts with the service's restart policy; remove one of the two");
    }
    let condition = match service_policy.condition {
        RestartCondition::Unset => RestartCondition::OnFailure,
        condition @ (RestartCondition::Never
        | RestartCondition::OnFailure
        | RestartCondition::Always) => condition,
    };
    RestartSpec { condition, attempts_max: Some(retries), ..service_policy }
}

fn dependencies(
    cursor: &Cursor<'_>,
    names: &DeclaredNames<'_>,
    service_name: &ServiceName,
) -> BTreeMap<ServiceName, Dependency> {
    let conditions = [
        ("service_started", DependencyCondition::Started),
        ("service_healthy", DependencyCondition::Healthy),
        ("service_completed_successfully", DependencyCondition::Completed),
    ];
    let mut dependencies = BTreeMap::new();
    for (key, cursor) in cursor.entries() {
        let required = cursor.key("required").flag().unwrap_or(true);
        if key == service_name.as_str() {
            cursor.error("a service cannot wait for itself");
        }
        let name = if required { names.service(key, &cursor) } else { parse_service(key, &cursor) };
        let dependency = Dependency {
            condition: cursor
                .key("condition")
                .keyword(&conditions)
                .unwrap_or(DependencyCondition::Started),
            restart: cursor.key("restart").flag().unwrap_or(false),
            required,
        };
        if let Some(name) = name {
            dependencies.insert(name, dependency);
        }
    }
    dependencies
}

const DAY_SECONDS: u64 = 24 * 60 * 60;

fn pull_policy(service: &Cursor<'_>) -> PullPolicy {
    let expected = "a pull policy; use `always`, `missing`, `never`, `build`, `daily`, `weekly` or \
                `every_` and a duration";
    let refresh_after = service.key("pull_refresh_after");
    let refresh: Option<Millis> = refresh_after.parse("a duration", text::duration);
    let cursor = service.key("pull_policy");
    let policy = cursor.parse(expected, |text| match text {
        "always" => Some(PullPolicy::Always),
        "missing" | "if_not_present" => Some(PullPolicy::Missing),
        "never" => Some(PullPolicy::Never),
        "build" => Some(PullPolicy::Build),
        "daily" => Some(PullPolicy::OlderThanSeconds(DAY_SECONDS)),
        "weekly" => Some(PullPolicy::OlderThanSeconds(7 * DAY_SECONDS)),
        "refresh" => Some(refresh.map_or(PullPolicy::Always, older_than)),
        _ => text.strip_prefix("every_").and_then(text::duration).map(older_than),
    });
    if refresh.is_some() && cursor.text() != Some("refresh") {
        refresh_after.error("only applies with `pull_policy: refresh`");
    }
    policy.unwrap_or_default()
}

fn older_than(age: Millis) -> PullPolicy {
    PullPolicy::OlderThanSeconds(age.0.div_ceil(1000))
}

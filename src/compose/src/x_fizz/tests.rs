//! Tests of valid and invalid `x-fizz` settings.

use std::sync::Arc;

use fizz_model::{
    Millis,
    spec::{
        Affinity, ConcurrencyPolicy, CronSpec, DependencyCondition, DeployMode, HealthSpec,
        HealthTest, HttpCheck, IngressSpec, JobSpec, MissedRunPolicy, NetworkPartitionMode,
        ProjectSpec, RestartCondition, ServiceSpec, TcpCheck,
    },
};
use serde_json::{Value, json};

use crate::{decode, json::to_tree, problem::Problems};

/// Decodes a project with the service `web` and a job `db`. Returns `web`.
fn decode_web(service: Value) -> Result<ServiceSpec, String> {
    let mut service = service;
    service["image"] = json!("app");
    let db = json!({"image": "db", "deploy": {"mode": "replicated-job"}});
    let root = json!({"name": "p", "services": {"web": service, "db": db}});
    let mut problems = Problems::default();
    let project = decode::project(&to_tree(&root), &mut problems);
    let mut project = project.ok_or_else(|| problems.to_string())?;
    Ok(Arc::unwrap_or_clone(project.services.remove(&"web".parse().unwrap()).unwrap()))
}

#[test]
fn every_key_is_read() {
    let spec = decode_web(json!({"x-fizz": {
        "placement": {
            "labels": {"zone": "a"},
            "nodes": ["n1", "n2"],
            "affinity": ["db"],
            "anti_affinity": ["web"],
        },
        "partition": "singleton",
        "ingress": {
            "local_first": true, "drain": "20s", "affinity": "source",
            "allow": ["192.0.2.7/24", "2001:db8::1"],
        },
        "update": {"canary": 2, "canary_weight": 10},
        "health": {"failed_after": 9},
        "job": {"retries": 3, "timeout": "10m"},
        "pre_deploy": {"service": "db"},
        "cron": {
            "schedule": "0 4 * * *", "time_zone": "Europe/Berlin",
            "concurrency": "replace", "missed": "run_once",
        },
    }}))
    .unwrap();
    let settings = spec.x_fizz;
    assert_eq!(settings.node_labels, [("zone".to_owned(), "a".to_owned())].into());
    assert_eq!(settings.nodes, ["n1", "n2"]);
    let affinity = |name: &str, is_near| Affinity { service: name.parse().unwrap(), is_near };
    assert_eq!(settings.affinities, [affinity("db", true), affinity("web", false)]);
    assert_eq!(settings.partition, Some(NetworkPartitionMode::Singleton));
    let drain = Some(Millis::from_secs(20));
    let allow = ["192.0.2.0/24", "2001:db8::1/128"].map(|text| text.parse().unwrap()).into();
    let ingress = IngressSpec { local_first: true, affinity: true, allow, drain };
    assert_eq!(settings.ingress, Some(ingress));
    assert_eq!((settings.canary, settings.canary_weight), (Some(2), Some(10)));
    assert_eq!(settings.failed_after, Some(9));
    let timeout = Some(Millis::from_secs(600));
    assert_eq!(settings.job, Some(JobSpec { retries: 3, timeout }));
    let cron = CronSpec {
        schedule: "0 4 * * *".parse().unwrap(),
        time_zone: "Europe/Berlin".parse().unwrap(),
        concurrency: ConcurrencyPolicy::Replace,
        missed: MissedRunPolicy::RunOnce,
    };
    assert_eq!(settings.cron, Some(cron));
    assert_eq!(settings.pre_deploy, Some("db".parse().unwrap()));
    assert_eq!(spec.deploy.mode, DeployMode::ReplicatedJob(1));
}

#[test]
fn an_http_health_check_takes_timings_from_both_keys() {
    let spec = decode_web(json!({
        "healthcheck": {"interval": "3s", "retries": 2},
        "x-fizz": {"health": {
            "http": {"port": 8080, "path": "/ready", "status": 204, "host": "example.com"},
            "timeout": "1s", "start_period": "9s", "start_interval": "500ms",
        }},
    }))
    .unwrap();
    let http = HttpCheck {
        port: 8080,
        path: "/ready".to_owned(),
        status: Some(204),
        host: Some("example.com".to_owned()),
    };
    let expected = HealthSpec {
        test: Some(HealthTest::Http(http)),
        interval: Some(Millis::from_secs(3)),
        timeout: Some(Millis::from_secs(1)),
        retries: Some(2),
        start_period: Some(Millis::from_secs(9)),
        start_interval: Some(Millis(500)),
    };
    assert_eq!(spec.container.health, Some(expected));
}

#[test]
fn a_tcp_health_check_only_needs_a_port() {
    let spec = decode_web(json!({"x-fizz": {"health": {"tcp": {"port": 5432}}}})).unwrap();
    let test = spec.container.health.unwrap().test;
    assert_eq!(test, Some(HealthTest::Tcp(TcpCheck { port: 5432 })));
}

#[test]
fn the_top_level_sets_the_default_partition_mode() {
    let root = json!({"name": "p", "x-fizz": {"partition": "available"}});
    let project = decode::project(&to_tree(&root), &mut Problems::default()).unwrap();
    assert_eq!(project.x_fizz.partition, Some(NetworkPartitionMode::Available));
}

#[test]
fn the_canary_weight_is_a_percentage_and_needs_canaries() {
    let update_error =
        |update: Value| decode_web(json!({"x-fizz": {"update": update}})).unwrap_err();
    let too_large = update_error(json!({"canary": 1, "canary_weight": 101}));
    assert!(
        too_large.contains("update.canary_weight: `101` is not an integer from 0 to 100"),
        "{too_large}"
    );
    let without_canary = update_error(json!({"canary_weight": 5}));
    assert!(
        without_canary.contains("update.canary_weight: there are no canaries; set `canary`"),
        "{without_canary}"
    );
}

#[test]
fn invalid_settings_are_errors() {
    for (settings, message) in [
        (json!({"placment": {}}), "x-fizz.placment: unknown key; did you mean `placement`"),
        (json!([]), "x-fizz: is a list; it must be a mapping"),
        (json!({"placement": "n1"}), "x-fizz.placement: is a string; it must be a mapping"),
        (json!({"placement": {"node": ["a"]}}), "placement.node: unknown key; did you"),
        (json!({"placement": {"nodes": ["a b"]}}), "nodes[0]: `a b` can't be a node name"),
        (json!({"placement": {"affinity": ["dbs"]}}), "affinity[0]: there is no service `dbs`"),
        (json!({"placement": {"affinity": ["web"]}}), "a service can't have affinity to itself"),
        (
            json!({"placement": {"affinity": ["db"], "anti_affinity": ["db"]}}),
            "anti_affinity[0]: `db` is listed twice",
        ),
        (json!({"partition": "both"}), "x-fizz.partition: `both` is not a valid value; use `avail"),
        (json!({"partition": "singelton"}), "did you mean `singleton`?"),
        (json!({"ingress": {"drain": "long"}}), "ingress.drain: `long` is not a duration"),
        (
            json!({"ingress": {"affinity": "cookie"}}),
            "affinity: `cookie` is not a valid value; use `none`",
        ),
        (json!({"ingress": {"allow": ["home"]}}), "allow[0]: `home` is not a range such as"),
        (json!({"ingress": {"local_first": "yes"}}), "local_first: `yes` is not `true` or `false`"),
        (json!({"update": {"canary": 0}}), "update.canary: `0` is not an integer from 1"),
        (json!({"update": {"canary": [1]}}), "update.canary: is a list; it must be a single value"),
        (json!({"health": {"https": {}}}), "health.https: unknown key; did you mean `http`"),
        (json!({"health": {"http": {}}}), "health.http: has no port; set `port`"),
        (json!({"health": {"tcp": {"port": 0}}}), "`0` is not an integer from 1 to 65535"),
        (json!({"health": {"http": {"port": 80, "path": "x"}}}), "http.path: `x` is not a path"),
        (json!({"health": {"http": {"port": 80, "path": "/a\r\nb"}}}), "is not a path"),
        (json!({"health": {"http": {"port": 80, "host": "a b"}}}), "`a b` is not a host name"),
        (json!({"health": {"http": {"port": 80, "status": 99}}}), "`99` is not an integer"),
        (
            json!({"health": {"http": {"port": 80}, "tcp": {"port": 80}}}),
            "health.tcp: a service can have only one health check; keep `http` or `tcp`",
        ),
        (json!({"job": {"retires": 1}}), "job.retires: unknown key; did you mean `retries`?"),
        (json!({"job": {"retries": -1}}), "job.retries: `-1` is not an integer from 0"),
        (json!({"cron": {}}), "cron.schedule: is missing"),
        (json!({"pre_deploy": {}}), "pre_deploy: has no `service`"),
        (json!({"pre_deploy": {"service": "web"}}), "a service cannot run before itself"),
        (json!({"pre_deploy": {"service": "dbs"}}), "there is no service `dbs`"),
        (json!({"cron": {"schedule": "61 * * * *"}}), "cron.schedule: `61` is not a valid minute"),
        (
            json!({"cron": {"schedule": "@daily", "time_zone": "Europe/Bern"}}),
            "time_zone: `Europe/Bern` is not an IANA time zone",
        ),
        (
            json!({"cron": {"schedule": "@daily", "concurrency": "forbit"}}),
            "concurrency: `forbit` is not a valid value; did you mean `forbid`?",
        ),
        (
            json!({"cron": {"schedule": "@daily", "missed": "all"}}),
            "`all` is not a valid value; use",
        ),
    ] {
        let error = decode_web(json!({"x-fizz": settings})).unwrap_err();
        assert!(error.contains(message), "{settings}: {error}");
    }
}

#[test]
fn a_member_of_a_group_is_a_numbered_replica_that_is_replaced_by_itself() {
    let member = |deploy| decode_web(json!({"deploy": deploy, "x-fizz": {"group": "db"}}));
    assert_eq!(member(json!({"replicas": 3})).unwrap().x_fizz.group, "db".parse().ok());
    for (deploy, message) in [
        (json!({"mode": "global"}), "group: a group needs a fixed number of members"),
        (json!({"mode": "replicated-job"}), "group: a job ends by itself"),
        (json!({"update_config": {"parallelism": 0}}), "parallelism: the members of a group"),
        (json!({"rollback_config": {"order": "start-first"}}), "order: a member of a group never"),
    ] {
        let error = member(deploy).unwrap_err();
        assert!(error.contains(message), "{error}");
    }
    let error = decode_web(json!({"x-fizz": {"group": "a b"}})).unwrap_err();
    assert!(error.contains("a group name"), "{error}");
}

#[test]
fn two_health_checks_contradict_each_other() {
    let http = json!({"health": {"http": {"port": 80}}});
    let test = json!({"test": ["CMD", "true"]});
    let error = decode_web(json!({"healthcheck": test, "x-fizz": http})).unwrap_err();
    assert!(error.contains("a service can have only one health check"), "{error}");
    let error = decode_web(json!({"healthcheck": {"disable": true}, "x-fizz": http})).unwrap_err();
    assert!(error.contains("`healthcheck.disable` conflicts with"), "{error}");
    let timing = json!({"health": {"tcp": {"port": 80}, "interval": "1s"}});
    let error =
        decode_web(json!({"healthcheck": {"interval": "2s"}, "x-fizz": timing})).unwrap_err();
    assert!(error.contains("is also set in `healthcheck.interval`"), "{error}");
}

#[test]
fn a_jobs_retries_are_restarts_after_failures() {
    let restart = |service| decode_web(service).map(|service| service.deploy.restart);
    let spec = restart(json!({"x-fizz": {"job": {"retries": 3}}})).unwrap();
    assert_eq!((spec.condition, spec.attempts_max), (RestartCondition::OnFailure, Some(3)));
    let job = json!({"job": {"retries": 3}});
    let spec = restart(json!({"restart": "on-failure:3", "x-fizz": job})).unwrap();
    assert_eq!(spec.attempts_max, Some(3));
    for policy in ["no", "on-failure:5"] {
        let error = restart(json!({"restart": policy, "x-fizz": job})).unwrap_err();
        assert!(error.contains("job.retries: conflicts with the service's restart"), "{error}");
    }
}

#[test]
fn a_job_that_always_restarts_is_refused() {
    let error = decode_web(json!({"restart": "always", "x-fizz": {"job": {}}})).unwrap_err();
    assert!(error.contains("runs to completion"), "{error}");
}

fn decode_with_pre_deploy(pre_deploy_job: Value) -> Result<ProjectSpec, String> {
    let web = json!({"image": "web", "x-fizz": {"pre_deploy": {"service": "first"}}});
    let indirect =
        json!({"image": "more", "depends_on": {"web": {"condition": "service_started"}}});
    let root =
        json!({"name": "p", "services": {"web": web, "first": pre_deploy_job, "more": indirect}});
    let mut problems = Problems::default();
    let project = decode::project(&to_tree(&root), &mut problems);
    match project {
        Some(project) if !problems.has_errors() => Ok(project),
        _ => Err(problems.to_string()),
    }
}

#[test]
fn a_pre_deploy_job_must_complete_and_not_depend_on_its_service() {
    let error = decode_with_pre_deploy(json!({"image": "first"})).unwrap_err();
    assert!(
        error.contains("services.web.x-fizz.pre_deploy: `first` is not a one-time job"),
        "{error}"
    );
    let mut job = json!({"image": "first", "x-fizz": {"job": {}}});
    let web = &decode_with_pre_deploy(job.clone()).unwrap().services[&"web".parse().unwrap()];
    let dependency = web.depends_on[&"first".parse().unwrap()];
    assert_eq!(dependency.condition, DependencyCondition::Completed);
    for (dependency_name, cycle) in [("web", "(first -> web)"), ("more", "(first -> more -> web)")]
    {
        job["depends_on"] = json!({dependency_name: {"condition": "service_started"}});
        let error = decode_with_pre_deploy(job.clone()).unwrap_err();
        let expected = format!("pre_deploy: `first` itself waits for this service {cycle}");
        assert!(error.contains(&expected), "{error}");
    }
}

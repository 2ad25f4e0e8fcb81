//! The states of subjects: the view of a real node, changed as faults change it, and assessed at chosen times.

use std::sync::Arc;

use fizz_alerts::{Deadlines, Evidence, PortState, Report, RequestCounts, TakenPort, assess};
use fizz_cluster::state::{
    Availability, Change, ContainerRecord, NodeRecord, Rollout, ServiceRecord, Stage,
};
use fizz_doctor::TaskState;
use fizz_model::{
    ContainerId, ContainerState, Millis, MonotonicTime, ScheduledTime, ServiceKey, WallTime,
    spec::{HealthTest, PrimaryCheck},
};
use fizz_node::{Activity, NodeView, Spreading};
use fizz_wire::SubjectState;
use serde_json::{Value, json};

use crate::harness::{FINISHING_SERVICE, Harness};

/// The project `shop` on one node, with that node's evidence and clock.
struct Shop {
    view: NodeView,
    evidence: Evidence,
    deadlines: Deadlines,
    now: WallTime,
}

fn key(service: &str) -> ServiceKey {
    ServiceKey { project: "shop".parse().unwrap(), service: service.parse().unwrap() }
}

fn routed() -> Value {
    json!({"image": "web", "x-fizz": {"http": [{"host": "a.test", "port": 80, "tls": false}]}})
}

impl Shop {
    async fn deploy(services: Value) -> Self {
        let harness = Harness::new();
        harness.deploy("shop", services).await;
        let view = NodeView::clone(&harness.backend.views.latest());
        Self { view, evidence: <_>::default(), deadlines: <_>::default(), now: WallTime(1_005_000) }
    }

    fn write(&mut self, change: Change) {
        drop(Arc::make_mut(&mut self.view.state).write_change(change, self.now));
    }

    fn container(&self, service: &str) -> ContainerRecord {
        let mut containers = self.view.state.containers();
        ContainerRecord::clone(containers.find(|it| it.service == key(service)).unwrap())
    }

    fn change(&mut self, service: &str, change: impl FnOnce(&mut ContainerRecord)) {
        let mut container = self.container(service);
        change(&mut container);
        self.write(Change::Container(container.id, Some(Arc::new(container))));
    }

    fn report(&mut self) -> Report {
        self.evidence.advance(&self.view, self.now);
        let mut found = assess(&self.view, &[], &<_>::default(), &self.evidence, self.now);
        self.deadlines.enforce(&mut found, MonotonicTime(self.now.0));
        let alerts = found.take_conditions().into_iter().map(|it| it.alert).collect();
        found.into_report(alerts)
    }

    /// Lets time pass, and checks what is said about a subject: its state and summary, and its problems.
    #[track_caller]
    fn expect(&mut self, seconds: u64, name: &str, state: SubjectState, parts: &[&str]) {
        self.now = self.now + Millis::from_secs(seconds);
        let report = self.report();
        let subject = report.subjects().into_iter().find(|it| it.name == name).unwrap();
        let problems = report.problems.iter().filter(|it| it.subject == name);
        let problems = problems.map(|it| format!("; {} {}: {}", it.severity, it.kind, it.cause));
        let text = subject.summary + &String::from_iter(problems);
        assert!(
            subject.state == state && parts.iter().all(|it| text.contains(it)),
            "{}: {text}",
            subject.state
        );
    }
}

#[tokio::test]
async fn a_container_that_has_exited_is_finished_only_if_nothing_needs_it() {
    let dependent = |condition: &str| json!({"image": "app", "depends_on": {FINISHING_SERVICE: {"condition": condition, "required": true}}});
    let plain = json!({"image": "web"});
    let published =
        json!({"image": "web", "ports": [{"target": 80, "published": "8080", "protocol": "tcp"}]});
    for (finishing, app, problem) in [
        (&plain, &plain, None),
        (&plain, &dependent("service_completed_successfully"), None),
        (
            &plain,
            &dependent("service_started"),
            Some(["warning service_down", "shop/app depends on it"]),
        ),
        (&routed(), &plain, Some(["critical service_down", "it has a route"])),
        (&published, &plain, Some(["critical service_down", "it publishes a port"])),
    ] {
        let mut shop = Shop::deploy(json!({FINISHING_SERVICE: finishing, "app": app})).await;
        match problem {
            Some(parts) => shop.expect(0, "shop/finishing", SubjectState::Problem, &parts),
            None => shop.expect(0, "shop/finishing", SubjectState::Ok, &[]),
        }
    }
}

#[tokio::test]
async fn a_stopped_service_is_named_and_not_ready_and_a_route_misses_its_login() {
    let harness = Harness::new();
    let mut web = routed();
    web["x-fizz"]["http"][0]["forward_auth"] = json!({"service": "login", "port": 80, "path": "/"});
    harness.deploy("shop", json!({"web": web, "login": {"image": "login"}})).await;
    let status = harness.get("/v1/status").await.json();
    assert_eq!(
        json!([status["headline"], status["services_ready"]]),
        json!(["Everything is all right", 2])
    );

    let stop = json!({"action": "stop", "services": ["login"]});
    assert_eq!(harness.post("/v1/deployments/shop/actions", stop).await.status, 202);
    let mut views = harness.backend.views.subscribe();
    views.wait_for(|view| view.state.containers().any(|it| it.state.has_ended())).await.unwrap();
    let status = harness.get("/v1/status").await.json();
    assert_eq!(json!([status["headline"], status["services_ready"]]), json!(["1 problem", 0]));
    assert_eq!(status["problems"][0]["cause"], "its login service shop/login is stopped");
    let metrics = String::from_utf8(harness.get("/metrics").await.body.to_vec()).unwrap();
    for sample in [
        r#"fizz_subject_state{project="shop",subject="shop/login",state="stopped"} 1"#,
        r#"fizz_subject_state{project="shop",subject="shop/web",state="problem"} 1"#,
        r#"fizz_service_ready{project="shop",service="login"} 0"#,
    ] {
        assert!(metrics.contains(sample), "{sample}: {metrics}");
    }
}

#[tokio::test]
async fn whatever_has_not_converged_is_a_problem_once_it_makes_no_progress() {
    let mut shop = Shop::deploy(json!({"web": {"image": "web"}})).await;
    shop.view.ready.remove_mut(&key("web"));
    for _ in 0..3 {
        shop.expect(0, "shop/web", SubjectState::Changing, &[]);
        shop.expect(590, "shop/web", SubjectState::Changing, &[]);
        let now = shop.now;
        shop.change("web", |it| it.state_since = now);
    }
    shop.expect(0, "shop/web", SubjectState::Changing, &[]);
    shop.expect(700, "shop/web", SubjectState::Problem, &["service_stuck", "nothing has changed"]);
}

#[tokio::test]
async fn a_killed_container_is_no_problem_and_hides_none() {
    let mut shop = Shop::deploy(json!({"web": {"image": "web"}})).await;
    shop.change("web", |it| (it.state, it.stopped_on_request) = (ContainerState::Stopped, true));
    shop.view.ready.remove_mut(&key("web"));
    let reason = shop.container("web").describe_end();
    shop.view.stuck.insert(key("web"), reason.into());
    shop.expect(0, "shop/web", SubjectState::Stopped, &["it was killed"]);
    shop.view.stuck.insert(key("web"), "web-2 can't be placed".into());
    shop.expect(0, "shop/web", SubjectState::Problem, &["web-2 can't be placed"]);
}

#[tokio::test]
async fn a_short_pause_is_a_change_and_a_long_one_an_outage() {
    let mut shop = Shop::deploy(json!({"db": {"image": "db"}})).await;
    shop.change("db", |it| it.set_paused(true));
    shop.expect(0, "shop/db", SubjectState::Changing, &["shop-db-1 on here is paused"]);
    shop.expect(15, "shop/db", SubjectState::Problem, &["critical service_down", "is paused"]);
    shop.change("db", |it| it.set_paused(false));
    shop.expect(0, "shop/db", SubjectState::Ok, &[]);
}

#[tokio::test]
async fn a_drain_is_a_problem_only_if_it_cannot_end() {
    let mut shop = Shop::deploy(json!({"api": {"image": "api"}})).await;
    let mut node = NodeRecord::clone(shop.view.state.nodes().get(&shop.view.me).unwrap());
    node.settings.availability = Availability::Draining;
    shop.write(Change::Node(shop.view.me, Some(Arc::new(node))));
    shop.view.ready.remove_mut(&key("api"));
    shop.expect(0, "node:here", SubjectState::Changing, &["draining: 1 container is left"]);
    shop.expect(300, "node:here", SubjectState::Changing, &[]);
    shop.view.stuck.insert(key("api"), "waits for worker to start, but it is stopped".into());
    shop.expect(0, "node:here", SubjectState::Changing, &[]);
    shop.expect(
        5,
        "node:here",
        SubjectState::Problem,
        &["drain_blocked", "shop/api can't leave: waits for worker"],
    );
    shop.change("api", |it| it.state = ContainerState::Stopped);
    shop.expect(0, "node:here", SubjectState::Ok, &[]);
}

/// A schedule whose only run began just now, in its first minute.
async fn scheduled(concurrency: &str) -> Shop {
    let cron = json!({"cron": {"schedule": "* * * * *", "concurrency": concurrency}});
    let mut shop = Shop::deploy(json!({"backup": {"image": "backup", "x-fizz": cron}})).await;
    let tick = ScheduledTime(30_000_000);
    shop.now = tick.time();
    let record = shop.view.state.services().get(&key("backup")).unwrap();
    let hash = record.template.hash;
    let record = ServiceRecord {
        cron_start_time: Some(ScheduledTime(tick.0 - 1)),
        ..ServiceRecord::clone(record)
    };
    shop.write(Change::Service(key("backup"), Some(Arc::new(record))));
    let run = ContainerRecord {
        slot: tick.slot(),
        state: ContainerState::Running,
        handled_start_requests: 1.into(),
        ..ContainerRecord::pending(ContainerId(1), shop.view.me, key("backup"), hash, shop.now)
    };
    shop.write(Change::Container(run.id, Some(Arc::new(run))));
    shop
}

#[tokio::test]
async fn a_schedule_is_ok_only_while_its_runs_start_and_end() {
    let mut shop = scheduled("forbid").await;
    shop.expect(50, "shop/backup", SubjectState::Ok, &[]);
    shop.expect(60, "shop/backup", SubjectState::Changing, &["blocks the next runs"]);
    shop.expect(80, "shop/backup", SubjectState::Problem, &["hangs", "blocks the next runs"]);
    let now = shop.now;
    shop.change("backup", |it| {
        it.state = ContainerState::Stopped;
        it.state_since = now;
        it.exit_code = Some(0);
    });
    shop.expect(130, "shop/backup", SubjectState::Ok, &[]);
    shop.expect(20, "shop/backup", SubjectState::Problem, &["missed its last run"]);

    for (concurrency, cause) in [("allow", "neither have the later"), ("replace", "is replaced")] {
        let mut shop = scheduled(concurrency).await;
        shop.expect(170, "shop/backup", SubjectState::Ok, &[]);
        shop.expect(20, "shop/backup", SubjectState::Problem, &["hangs", cause]);
    }
}

#[tokio::test]
async fn a_port_must_open_in_time_and_stay_open() {
    let published =
        json!({"image": "db", "ports": [{"target": 5432, "published": "5432", "protocol": "tcp"}]});
    let mut shop = Shop::deploy(json!({"web": routed(), "db": published})).await;
    let web = (shop.container("web").id, 0);
    let db = (shop.container("db").id, 0);
    shop.evidence.record_port(web, 80, PortState::Open);
    shop.evidence.record_port(db, 5432, PortState::Loopback([127, 0, 0, 1].into()));
    shop.expect(0, "shop/web", SubjectState::Ok, &[]);
    shop.expect(0, "shop/db", SubjectState::Changing, &["only at 127.0.0.1"]);
    shop.evidence.record_port(web, 80, PortState::Closed);
    shop.expect(
        0,
        "shop/web",
        SubjectState::Problem,
        &["critical port_closed", "no longer listens on port 80"],
    );
    shop.expect(120, "shop/db", SubjectState::Problem, &["warning port_closed"]);

    // Another node gets what only this one sees.
    let (problems, changes) = shop.report().into_firsthand();
    shop.evidence = Evidence::default();
    let mut other = shop.report();
    assert!(other.problems.is_empty());
    other.merge(problems, changes);
    assert_eq!(other.subjects().iter().filter(|it| it.state == SubjectState::Problem).count(), 2);
}

#[tokio::test]
async fn a_route_fails_if_half_of_ten_or_more_requests_in_a_minute_do() {
    let counts = |total, server_errors, client_errors, slow| RequestCounts {
        total,
        server_errors,
        client_errors,
        slow,
        ..RequestCounts::default()
    };
    for (counts, cause) in [
        (counts(9, 9, 0, 0), None),
        (counts(11, 5, 0, 0), None),
        (counts(10, 0, 10, 0), None),
        (counts(10, 0, 0, 10), None),
        (counts(10, 5, 0, 0), Some("5 of 10 requests got a 5xx status")),
        (counts(10, 0, 10, 10), Some("10 of 10 requests got no response")),
    ] {
        let mut shop = Shop::deploy(json!({"web": routed()})).await;
        let record = |shop: &mut Shop, seconds: u64, counts| {
            let route = (key("web"), "a.test".to_owned(), counts);
            shop.evidence.record_requests(&shop.view, [route], MonotonicTime(seconds * 1000));
        };
        record(&mut shop, 0, RequestCounts::default());
        record(&mut shop, 2, counts);
        record(&mut shop, 60, counts);
        match cause {
            Some(cause) => {
                shop.expect(0, "shop/web", SubjectState::Problem, &["route_failing", cause])
            }
            None => shop.expect(0, "shop/web", SubjectState::Ok, &[]),
        }
        record(&mut shop, 62, counts);
        shop.expect(0, "shop/web", SubjectState::Ok, &[]);
    }
}

#[tokio::test]
async fn the_status_has_the_reason_that_the_node_gives_for_a_wait() {
    let mut shop = Shop::deploy(json!({"db": {"image": "db"}})).await;
    let id = shop.container("db").id;
    shop.view.ready.remove_mut(&key("db"));
    shop.change("db", |container| {
        container.state = ContainerState::Stopped;
        container.withdraw();
    });
    shop.view.activities.insert(id, Activity::Waiting("shop_data to be reverted".into()));
    let reason = "shop-db-1 on here waits for shop_data to be reverted";
    shop.expect(0, "shop/db", SubjectState::Changing, &[reason]);

    shop.write(Change::Container(id, None));
    let reason = "db-1 waits for shop_data to be reverted";
    shop.view.missing_replicas.insert(key("db"), reason.into());
    shop.expect(0, "shop/db", SubjectState::Changing, &[reason]);
    shop.expect(10, "shop/db", SubjectState::Problem, &["it has no containers", reason]);
}

#[tokio::test]
async fn a_killed_worker_is_reported_for_ten_minutes() {
    let mut shop = Shop::deploy(json!({"pool": {"image": "pool"}})).await;
    shop.evidence.record_oom_kill(shop.container("pool").id);
    shop.expect(0, "shop/pool", SubjectState::Ok, &[]);
    shop.expect(
        2,
        "shop/pool",
        SubjectState::Problem,
        &["out_of_memory", "killed a process of shop-pool-1"],
    );
    shop.expect(600, "shop/pool", SubjectState::Ok, &[]);
}

#[tokio::test]
async fn replicas_on_one_node_are_a_subject_of_their_own() {
    let mut shop = Shop::deploy(json!({"web": {"image": "web", "deploy": {"replicas": 2}}})).await;
    shop.view.services_on_one_node.insert(key("web"), Spreading::Automatic);
    shop.expect(0, "redundancy:shop/web", SubjectState::Changing, &["all 2 replicas run on here"]);
    shop.view.services_on_one_node.insert(key("web"), Spreading::Manual);
    shop.expect(0, "redundancy:shop/web", SubjectState::Problem, &["warning replicas_on_one_node"]);
    shop.expect(0, "shop/web", SubjectState::Ok, &[]);
}

#[tokio::test]
async fn a_service_with_a_primary_check_is_ok_only_with_exactly_one_primary() {
    let mut shop = Shop::deploy(json!({"db": {"image": "db", "deploy": {"replicas": 2}}})).await;
    // A node without a mesh refuses the check.
    let project = Arc::make_mut(shop.view.projects.values_mut().next().unwrap());
    let test = HealthTest::Shell("true".into());
    Arc::make_mut(project.services.values_mut().next().unwrap()).x_fizz.primary =
        Some(PrimaryCheck { test, interval: Millis(1), timeout: Millis(1), retries: 1 });
    shop.expect(0, "shop/db", SubjectState::Changing, &["waiting for a primary"]);
    shop.expect(30, "shop/db", SubjectState::Problem, &["has no primary", "critical no_primary"]);
    shop.change("db", |container| container.passes_primary_check = true);
    shop.expect(0, "shop/db", SubjectState::Ok, &[]);
    let other = ContainerRecord::clone(shop.view.state.containers().last().unwrap());
    let other = ContainerRecord { passes_primary_check: true, ..other };
    shop.write(Change::Container(other.id, Some(Arc::new(other))));
    shop.expect(
        0,
        "shop/db",
        SubjectState::Problem,
        &["several primaries", "shop-db-1", "shop-db-2"],
    );
}

#[tokio::test]
async fn a_rollout_waits_a_day_for_a_person() {
    for (stage, command) in [(Stage::Canary, "rollout promote"), (Stage::Paused, "rollout resume")]
    {
        let mut shop = Shop::deploy(json!({"web": {"image": "web"}})).await;
        let record = ServiceRecord::clone(shop.view.state.services().get(&key("web")).unwrap());
        let record = ServiceRecord { rollout: Rollout { stage, last_failure: None }, ..record };
        shop.write(Change::Service(key("web"), Some(Arc::new(record))));
        shop.view.ready.remove_mut(&key("web"));
        shop.expect(0, "shop/web", SubjectState::Changing, &[command]);
        shop.expect(23 * 3600, "shop/web", SubjectState::Changing, &[command]);
        shop.expect(3600, "shop/web", SubjectState::Problem, &["warning service_stuck", command]);
    }
}

#[tokio::test]
async fn a_job_without_a_time_limit_hangs_after_a_day() {
    let mut shop = scheduled("forbid").await;
    let record = ServiceRecord::clone(shop.view.state.services().get(&key("backup")).unwrap());
    // No further run is due.
    let record = ServiceRecord { cron_start_time: None, ..record };
    shop.write(Change::Service(key("backup"), Some(Arc::new(record))));
    shop.expect(23 * 3600, "shop/backup", SubjectState::Ok, &[]);
    shop.expect(2 * 3600, "shop/backup", SubjectState::Problem, &["hangs", "has not ended since"]);
}

#[tokio::test]
async fn ports_that_other_programs_hold_are_problems() {
    let mut shop = Shop::deploy(json!({"web": {"image": "web"}})).await;
    let taken = TakenPort { service: key("web"), port: 8080, program: "nginx".to_owned() };
    shop.evidence.record_taken_ports(vec![taken]);
    shop.expect(0, "shop/web", SubjectState::Problem, &["port 8080", "in use by nginx"]);
    shop.evidence.record_listener("api.listen", Some("the port is in use".to_owned()));
    shop.expect(0, "node:here", SubjectState::Problem, &["listener_failed", "api.listen"]);
}

#[tokio::test]
async fn a_background_task_that_has_ended_or_hangs_is_a_problem() {
    let mut shop = Shop::deploy(json!({"web": {"image": "web"}})).await;
    for (state, subject_state, parts) in [
        (TaskState::Ran(Millis::from_secs(3600)), SubjectState::Ok, &[][..]),
        (
            TaskState::Hanging(Millis::from_secs(600)),
            SubjectState::Problem,
            &["task_failed", "busy for 10m"],
        ),
        (TaskState::Ended, SubjectState::Problem, &["task_failed", "running without it"]),
        (TaskState::Waiting, SubjectState::Ok, &[]),
    ] {
        shop.evidence.record_tasks([("certificates", state)].into());
        shop.expect(0, "node:here", subject_state, parts);
    }
}

#[tokio::test]
async fn a_route_whose_requests_all_fail_for_half_a_minute_is_reported_at_once() {
    let mut shop = Shop::deploy(json!({"web": routed()})).await;
    let mut record = |seconds: u64, succeeded: u64, failed: u64| {
        let counts =
            RequestCounts { total: succeeded + failed, server_errors: failed, ..<_>::default() };
        let route = (key("web"), "a.test".to_owned(), counts);
        shop.evidence.record_requests(&shop.view, [route], MonotonicTime(seconds * 1000));
        let found =
            assess(&shop.view, &[], &<_>::default(), &shop.evidence, shop.now).take_conditions();
        Vec::from_iter(found.iter().map(|it| (it.alert.cause.clone(), it.pending_time)))
    };
    assert_eq!(
        [record(0, 0, 0), record(2, 1000, 0), record(4, 1000, 2), record(20, 1000, 6)].concat(),
        []
    );
    let outage = ("for 24s on node here, all 8 requests have failed".to_owned(), Millis(0));
    assert_eq!(record(28, 1000, 8), [outage]);
    assert_eq!(record(30, 1001, 9), []);
}

/// The causes of the problems after requests have failed. Each sample is a time, and the durations of the requests that have
/// ended since the previous one. All are in seconds.
async fn causes_after_failures(samples: &[(u64, &[u64])]) -> Vec<String> {
    let mut shop = Shop::deploy(json!({"web": routed()})).await;
    let mut counts = RequestCounts::default();
    for (seconds, durations) in samples {
        for duration in *durations {
            counts.total += 1;
            counts.server_errors += 1;
            counts.duration = counts.duration + Millis::from_secs(*duration);
        }
        let route = (key("web"), "a.test".to_owned(), counts);
        shop.evidence.record_requests(&shop.view, [route], MonotonicTime(seconds * 1000));
    }
    let found =
        assess(&shop.view, &[], &<_>::default(), &shop.evidence, shop.now).take_conditions();
    found.into_iter().map(|it| it.alert.cause).collect()
}

#[tokio::test]
async fn an_outage_begins_when_its_first_request_was_sent() {
    let hung = causes_after_failures(&[(0, &[]), (10, &[10]), (24, &[0, 0, 0, 0])]).await;
    assert_eq!(hung, ["for 24s on node here, all 5 requests have failed"]);
    let refused = causes_after_failures(&[(0, &[]), (10, &[0]), (24, &[0, 0, 0, 0])]).await;
    assert_eq!(refused, [""; 0]);
    let long_polls = causes_after_failures(&[(0, &[]), (600, &[600; 5])]).await;
    assert_eq!(long_polls, [""; 0]);
}

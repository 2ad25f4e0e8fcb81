//! Init containers, which the `pre_start` steps of a service define.

use fizz_model::ContainerState as S;
use serde_json::{Value, json};

use super::harness::Harness;
use crate::{DeployRequest, ParsedCompose, PlannedAction, Refusal, RolloutVerb, ServiceVerb};

const FIRST: &str = "web-pre_start-0";
const SECOND: &str = "web-pre_start-1";

/// A service with an init container for each command.
fn web(image: &str, commands: &[&str]) -> Value {
    let steps = commands.iter().map(|command| json!({"image": "busybox", "command": [command]}));
    let steps: Vec<Value> = steps.collect();
    json!({"web": {"image": image, "restart": "always", "pre_start": steps}})
}

/// The names of the deployed init services, even of those without a container.
fn init_services(harness: &Harness) -> Vec<String> {
    let view = harness.view();
    let names = view.state.services().iter().map(|(key, _)| key.service.to_string());
    names.filter(|name| name.contains("-pre_start-")).collect()
}

/// Deploys the service `web` without containers, as `fizz run --no-deps` does.
fn create_without_containers(harness: &mut Harness, services: Value) {
    let deployed = harness.deploy(services, |request| {
        request.no_deps = true;
        request.no_recreate = true;
        request.services = vec!["web".parse().unwrap()];
        request.scale = [("web".parse().unwrap(), 0)].into();
    });
    deployed.unwrap();
}

/// A global service with an init container.
fn global_service(image: &str, command: &str) -> Value {
    let mut services = web(image, &[command]);
    services["web"]["deploy"] = json!({"mode": "global"});
    services
}

fn start_log(harness: &Harness) -> Vec<String> {
    harness.log().into_iter().filter(|text| text.starts_with("start ")).collect()
}

#[test]
fn init_containers_complete_in_order_before_the_service_starts() {
    let mut harness = Harness::new();
    harness.up(web("web", &["a", "b"]));
    assert_eq!(harness.running(), ["shop-web-pre_start-0-1"]);
    harness.exit_container("shop-web-pre_start-0-1", 0);
    assert_eq!(harness.running(), ["shop-web-pre_start-1-1"]);
    harness.exit_container("shop-web-pre_start-1-1", 0);
    assert_eq!(harness.running(), ["shop-web-1"]);
    assert!([FIRST, SECOND, "web"].iter().all(|service| harness.is_ready(service)));
}

fn force_recreate_web(request: &mut DeployRequest) {
    request.force_recreate = Some(5);
    request.services = vec!["web".parse().unwrap()];
}

#[test]
fn init_containers_run_again_only_for_a_new_version_or_with_force_recreate() {
    let mut harness = Harness::new();
    harness.exit_immediately(FIRST, 0);
    harness.up(web("web:1", &["a"]));
    harness.advance(10_000);
    harness.clear_log();
    harness.up_again();
    harness
        .deploy(web("web:1", &["a"]), |request| {
            request.scale = [("web".parse().unwrap(), 2)].into()
        })
        .unwrap();
    assert_eq!(start_log(&harness), ["start shop-web-2"]);
    harness.clear_log();
    harness.exit_container("shop-web-1", 1);
    harness.advance(5_000);
    harness.apply_verb(&[], ServiceVerb::Restart { grace: None, no_deps: false });
    harness.apply_verb(&["web"], ServiceVerb::Stop(None));
    harness.apply_verb(&["web"], ServiceVerb::Start);
    assert!(!start_log(&harness).contains(&"start shop-web-pre_start-0-1".to_owned()));
    for services in [web("web:1", &["b"]), web("web:2", &["b"])] {
        harness.clear_log();
        harness.up(services);
        assert_eq!(start_log(&harness)[..2], ["start shop-web-pre_start-0-1", "start shop-web-1"]);
        harness.advance(20_000);
    }
    harness.clear_log();
    harness.deploy(web("web:2", &["b"]), force_recreate_web).unwrap();
    assert_eq!(start_log(&harness)[..2], ["start shop-web-pre_start-0-1", "start shop-web-1"]);
}

#[test]
fn the_old_version_runs_on_when_an_init_container_fails_and_the_next_up_retries_it() {
    let mut harness = Harness::new();
    harness.exit_immediately(FIRST, 0);
    harness.up(web("web:1", &["a"]));
    harness.advance(10_000);
    harness.exit_immediately(FIRST, 3);
    harness.up(web("web:2", &["a"]));
    assert_eq!(
        (harness.running(), harness.images("web")),
        (vec!["shop-web-1".into()], vec!["web:1".into()])
    );
    let stuck = harness.stuck_reason("web");
    assert_eq!(stuck, "waits for web-pre_start-0 to complete, but it exited with status 3");
    harness.exit_container("shop-web-1", 1);
    harness.advance(5_000);
    assert_eq!(
        harness.running(),
        ["shop-web-1"],
        "the old version does not need the new init container"
    );
    harness.exit_immediately(FIRST, 0);
    harness.up_again();
    assert_eq!(harness.images("web"), ["web:2"]);
}

#[test]
fn the_old_version_starts_after_a_reboot_although_an_init_container_of_the_new_one_failed() {
    let mut harness = Harness::new();
    harness.exit_immediately(FIRST, 0);
    harness.up(web("web:1", &["a"]));
    harness.advance(10_000);
    harness.exit_immediately(FIRST, 1);
    harness.up(web("web:2", &["a"]));
    harness.control_rollout(RolloutVerb::Abort);
    harness.advance(10_000);
    harness.reboot();
    harness.advance(10_000);
    assert_eq!(
        (harness.running(), harness.images("web")),
        (vec!["shop-web-1".into()], vec!["web:1".into()])
    );
}

#[test]
fn init_containers_are_removed_with_their_service_or_their_definition() {
    let mut harness = Harness::new();
    let commands: &[&str] = &["a", "b"];
    for service in [FIRST, SECOND] {
        harness.exit_immediately(service, 0);
    }
    harness.up(web("web", commands));
    let plan = harness.up(web("web", &["a"]));
    let actions: Vec<_> =
        plan.services.iter().map(|service| (service.service.as_str(), service.action)).collect();
    assert_eq!(actions, [("web", PlannedAction::Replace), (FIRST, PlannedAction::Replace)]);
    assert!(plan.orphans.is_empty());
    assert!(harness.container_states(SECOND).is_empty());
    assert_eq!(
        harness.container_states(FIRST),
        [("shop-web-pre_start-0-1".to_owned(), S::Stopped)]
    );
    let both = json!({"db": {"image": "db"}, "web": web("web", &["a"])["web"]});
    harness.up(both);
    harness.down_services(&["web"]);
    assert_eq!(harness.running(), ["shop-db-1"]);
    assert!(harness.container_states(FIRST).is_empty());
}

#[test]
fn a_rollback_restores_the_init_containers() {
    let mut harness = Harness::new();
    for service in [FIRST, SECOND] {
        harness.exit_immediately(service, 0);
    }
    harness.up(web("web:1", &["a", "b"]));
    harness.advance(10_000);
    harness.up(web("web:2", &["c"]));
    harness.advance(10_000);
    harness.clear_log();
    harness.roll_back_with_migrations(Some("web"), None).unwrap();
    harness.advance(10_000);
    assert_eq!(
        (harness.running(), harness.images("web")),
        (vec!["shop-web-1".into()], vec!["web:1".into()])
    );
    assert_eq!(start_log(&harness).len(), 3, "{:?}", harness.log());
}

#[test]
fn deploying_one_service_includes_its_init_containers() {
    let mut harness = Harness::new();
    harness.exit_immediately(FIRST, 0);
    let mut services = web("web", &["a"]);
    services["db"] = json!({"image": "db"});
    services["web"]["depends_on"] =
        json!({"db": {"condition": "service_started", "required": false}});
    harness
        .deploy(services, |request| {
            request.no_deps = true;
            request.services = vec!["web".parse().unwrap()];
        })
        .unwrap();
    assert_eq!(harness.running(), ["shop-web-1"]);
}

#[test]
fn a_service_declared_by_a_one_off_run_gets_its_init_containers_when_it_starts() {
    let mut services = web("web", &["a"]);
    services["db"] = json!({"image": "db"});
    services["web"]["depends_on"] =
        json!({"db": {"condition": "service_started", "required": true}});
    let mut harness = Harness::new();
    create_without_containers(&mut harness, services.clone());
    harness.advance(10_000);
    assert!(harness.running().is_empty() && harness.container_states(FIRST).is_empty());
    assert_eq!(
        (harness.stuck_reason("web"), harness.stuck_reason(FIRST)),
        (String::new(), String::new())
    );
    harness.up(services);
    assert_eq!(harness.running(), ["shop-db-1", "shop-web-pre_start-0-1"]);
    harness.exit_container("shop-web-pre_start-0-1", 0);
    assert_eq!(harness.running(), ["shop-db-1", "shop-web-1"]);
}

#[test]
fn a_service_scaled_up_from_zero_waits_for_its_init_containers() {
    let mut harness = Harness::new();
    create_without_containers(&mut harness, web("web", &["a"]));
    harness.advance(10_000);
    let scale_to_one = ServiceVerb::Scale([("web".parse().unwrap(), 1)].into());
    for verb in [scale_to_one, ServiceVerb::Start] {
        harness.apply_verb(&["web"], verb);
        assert_eq!(harness.running(), ["shop-web-pre_start-0-1"]);
        harness.exit_container("shop-web-pre_start-0-1", 0);
        assert_eq!(harness.running(), ["shop-web-1"]);
        harness.advance(10_000);
        harness.apply_verb(&["web"], ServiceVerb::Remove { force: true, volumes: false });
        assert!(
            harness.container_states("web").is_empty()
                && harness.container_states(FIRST).is_empty()
        );
    }
}

/// Updates a service, and reverts the update after its new init container has failed. Checks that no init container
/// runs.
fn check_revert_starts_no_init_containers([old, new]: [Value; 2], revert: fn(&mut Harness)) {
    let mut harness = Harness::new();
    harness.exit_immediately(FIRST, 0);
    harness.up(old);
    harness.advance(10_000);
    harness.exit_immediately(FIRST, 3);
    harness.up(new);
    harness.clear_log();
    revert(&mut harness);
    harness.advance(10_000);
    assert_eq!((start_log(&harness), harness.images("web")), (vec![], vec!["web:1".into()]));
    assert!(harness.is_ready("web") && harness.is_ready(FIRST));
    harness.exit_container("shop-web-1", 1);
    harness.advance(5_000);
    assert_eq!(start_log(&harness), ["start shop-web-1"]);
}

#[test]
fn a_rollback_to_running_containers_starts_no_init_containers() {
    let reverts: [fn(&mut Harness); 2] = [
        |harness| drop(harness.roll_back(Some("web"), None).unwrap()),
        |harness| drop(harness.up(web("web:1", &["a"]))),
    ];
    for revert in reverts {
        check_revert_starts_no_init_containers(
            [web("web:1", &["a"]), web("web:2", &["a"])],
            revert,
        );
    }
}

#[test]
fn a_rollback_of_a_global_service_runs_init_containers_only_where_the_old_version_stopped() {
    let reverts: [fn(&mut Harness); 3] = [
        |harness| drop(harness.roll_back(Some("web"), None).unwrap()),
        |harness| drop(harness.up(global_service("web:1", "a"))),
        |harness| harness.control_rollout(RolloutVerb::Abort),
    ];
    for revert in reverts {
        check_revert_starts_no_init_containers(
            [global_service("web:1", "a"), global_service("web:2", "b")],
            revert,
        );
    }
    let mut harness = Harness::new();
    harness.exit_immediately(FIRST, 0);
    for image in ["web:1", "web:2"] {
        harness.up(global_service(image, "a"));
        harness.advance(10_000);
    }
    harness.clear_log();
    let refusal = harness.roll_back(Some("web"), None).unwrap_err().to_string();
    assert!(refusal.contains("`--run-migrations`"), "{refusal}");
    harness.roll_back_with_migrations(Some("web"), None).unwrap();
    harness.advance(10_000);
    assert_eq!(start_log(&harness), ["start shop-web-pre_start-0-1", "start shop-web-1"]);
}

#[test]
fn a_rollback_removes_init_containers_that_the_old_version_lacks() {
    let reverts: [fn(&mut Harness); 3] = [
        |harness| drop(harness.roll_back(Some("web"), None).unwrap()),
        |harness| drop(harness.roll_back(None, None).unwrap()),
        |harness| harness.control_rollout(RolloutVerb::Abort),
    ];
    for revert in reverts {
        let mut harness = Harness::new();
        harness.exit_immediately(FIRST, 0);
        harness.up(web("web:1", &["a"]));
        harness.advance(10_000);
        harness.up(web("web:2", &["a", "b"]));
        assert_eq!(harness.running(), ["shop-web-1", "shop-web-pre_start-1-1"]);
        revert(&mut harness);
        harness.advance(10_000);
        assert_eq!(harness.running(), ["shop-web-1", "shop-web-pre_start-1-1"]);
        harness.exit_container("shop-web-pre_start-1-1", 0);
        harness.advance(10_000);
        assert_eq!(
            (harness.running(), init_services(&harness)),
            (vec!["shop-web-1".into()], vec![FIRST.into()])
        );
        assert_eq!(harness.images("web"), ["web:1"]);
    }
}

#[test]
fn init_containers_of_an_aborted_rollout_stay_idle_until_it_is_applied_again() {
    let mut harness = Harness::new();
    harness.exit_immediately(FIRST, 0);
    harness.up(web("web:1", &["a"]));
    harness.advance(10_000);
    harness.exit_immediately(FIRST, 1);
    harness.up(web("web:2", &["a"]));
    harness.control_rollout(RolloutVerb::Abort);
    harness.advance(10_000);
    harness.clear_log();
    harness.apply_verb(&["web"], ServiceVerb::Scale([("web".parse().unwrap(), 2)].into()));
    harness.apply_verb(&[], ServiceVerb::Start);
    assert_eq!(
        (start_log(&harness), harness.stuck_reason(FIRST)),
        (vec!["start shop-web-2".into()], String::new())
    );
    harness.up(web("web:2", &["a"]));
    assert!(start_log(&harness).contains(&"start shop-web-pre_start-0-1".to_owned()));
}

#[test]
fn invalid_init_containers_are_refused_in_an_unchecked_model_too() {
    let mut services = web("web", &["a"]);
    services["web"]["pre_start"][0]["per_replica"] = json!(true);
    let model = json!({"name": "shop", "services": services, "networks": {"default": {}}});
    let refused = ParsedCompose::parse(&model).unwrap_err();
    let Refusal::Invalid(problems) = refused else { panic!("{refused:?}") };
    assert_eq!(problems.len(), 1, "{problems:?}");
    assert!(problems[0].starts_with("services.web.pre_start[0].per_replica: is not supported"));
}

#[test]
fn a_service_restored_by_a_rollback_waits_for_its_init_containers() {
    let mut harness = Harness::new();
    harness.up(web("web", &["a"]));
    harness.exit_container("shop-web-pre_start-0-1", 0);
    harness.advance(10_000);
    harness.apply_verb(&["web"], ServiceVerb::Remove { force: true, volumes: false });
    harness.roll_back_with_migrations(None, Some(1)).unwrap();
    assert_eq!(harness.running(), ["shop-web-pre_start-0-1"]);
}

//! A migration ends by itself, and the earlier version stays as it is until the migrations have completed.

use fizz_model::ServiceName;
use serde_json::json;

use super::{KINDS, Kind, Shop, rollbacks::roll_back_without_migrations};
use crate::{RolloutVerb, ServiceVerb, VersionStage};

const MIGRATING: &str = "db migrate:2 web:1 worker:1";

pub(super) fn migrating(kind: Kind) -> Shop {
    let mut shop = Shop::deployed(kind);
    shop.deploy(2);
    assert_eq!((shop.running().as_str(), shop.stage()), (MIGRATING, Some(VersionStage::Migrating)));
    shop
}

#[test]
fn versions_queue_behind_a_migration_and_only_the_newest_is_deployed() {
    for kind in KINDS {
        let mut shop = migrating(kind);
        for version in 3..=15 {
            shop.deploy(version);
        }
        shop.harness.restart_daemon();
        shop.settle();
        assert_eq!(shop.running(), MIGRATING, "{kind:?}");
        let behind = vec![shop.migration().parse().unwrap()];
        assert_eq!(shop.stage(), Some(VersionStage::Queued(behind)), "{kind:?}");
        assert_eq!(shop.serving(), [1], "{kind:?}");
        let command = format!("`fizz -p shop kill {}`", shop.migration());
        assert!(shop.harness.activity("shop-worker-1").contains(&command), "{kind:?}");

        shop.end_migration(0);
        assert_eq!(shop.running(), "db migrate:15 web:1 worker:1", "{kind:?}");
        shop.end_migration(0);
        assert_eq!(shop.running(), "db web:15 worker:15", "{kind:?}");
        assert_eq!((shop.stage(), shop.serving()), (None, vec![15]), "{kind:?}");
    }
}

#[test]
fn a_service_that_is_still_returning_to_a_version_waits_for_the_next_migration() {
    for kind in KINDS {
        let mut shop = migrating(kind);
        shop.harness.hang_stops();
        shop.end_migration(0);
        shop.deploy(1);
        if shop.running().contains("migrate:1") {
            shop.end_migration(0);
        }
        shop.deploy(3);
        shop.harness.finish_stops();
        shop.settle();
        assert_eq!(shop.running(), "db migrate:3 web:1 worker:1", "{kind:?}");
        shop.end_migration(0);
        assert_eq!(shop.running(), "db web:3 worker:3", "{kind:?}");
    }
}

#[test]
fn a_container_that_waits_for_a_migration_does_not_start_when_its_version_is_superseded() {
    for kind in KINDS {
        let mut shop = Shop::deployed(kind);
        // A replica that can't recover gets its new container at once.
        shop.harness.refuse_image("web:1");
        shop.harness.remove_externally("shop-web-1");
        shop.settle();
        shop.deploy(2);
        shop.deploy(3);
        assert_eq!(shop.running(), "db migrate:2 worker:1", "{kind:?}");
        shop.end_migration(1);
        assert_eq!(shop.running(), "db migrate:3 worker:1", "{kind:?}");
        shop.end_migration(0);
        assert_eq!(shop.running(), "db web:3 worker:3", "{kind:?}");
    }
}

#[test]
fn a_queued_migration_never_runs_once_a_later_version_has_dropped_it() {
    let changes: [fn(&mut Shop); 3] = [
        |shop| shop.deploy(3),
        |shop| drop(shop.harness.roll_back_with_migrations(None, Some(1)).unwrap()),
        roll_back_without_migrations,
    ];
    for (kind, successor) in [
        (Kind::PreDeploy, Kind::PreStart),
        (Kind::Dependency, Kind::PreStart),
        (Kind::PreStart, Kind::PreDeploy),
    ] {
        for (index, queue) in changes.iter().enumerate() {
            let mut shop = migrating(kind);
            let first = format!("shop-{}-1", shop.migration());
            queue(&mut shop);
            shop.settle();
            shop.kind = successor;
            shop.deploy(4);
            shop.harness.exit_container(&first, 0);
            shop.settle();
            assert_eq!(shop.running(), "db migrate:4 web:1 worker:1", "{kind:?} {index}");
            shop.end_migration(0);
            assert_eq!((shop.running().as_str(), shop.stage()), ("db web:4 worker:4", None));
        }
    }
}

#[test]
fn an_unfinished_migration_retires_even_if_other_orphans_stay() {
    for kind in [Kind::PreDeploy, Kind::Dependency] {
        for is_finished in [false, true] {
            let mut shop = migrating(kind);
            if is_finished {
                shop.end_migration(0);
            }
            shop.kind = Kind::PreStart;
            let mut services = shop.services(3);
            services.as_object_mut().unwrap().remove("worker");
            let plan = shop.harness.deploy(services, |_| ()).unwrap();
            let orphans = Vec::from_iter(plan.orphans.iter().map(ServiceName::as_str)).join(" ");
            assert_eq!(orphans, if is_finished { "migrate worker" } else { "worker" }, "{kind:?}");
            shop.settle();
            if !is_finished {
                assert_eq!(shop.running(), MIGRATING, "{kind:?}");
                shop.harness.exit_container("shop-migrate-1", 0);
                shop.settle();
            }
            assert!(shop.running().starts_with("db migrate:3 web"), "{kind:?}");
            shop.end_migration(0);
            assert_eq!(shop.running(), "db web:3 worker:2", "{kind:?}");
        }
    }
}

#[test]
fn a_migration_that_has_completed_before_also_waits_for_one_of_another_name() {
    let returns: [fn(&mut Shop); 2] = [
        |shop| shop.deploy(1),
        |shop| drop(shop.harness.roll_back_with_migrations(None, Some(1)).unwrap()),
    ];
    for kind in [Kind::PreDeploy, Kind::Dependency] {
        for (index, go_back) in returns.iter().enumerate() {
            let mut shop = Shop::deployed(kind);
            shop.kind = Kind::PreStart;
            shop.deploy(2);
            let running = format!("shop-{}-1", shop.migration());
            shop.kind = kind;
            go_back(&mut shop);
            shop.settle();
            assert_eq!(shop.running(), MIGRATING, "{kind:?} {index}");
            shop.harness.exit_container(&running, 0);
            shop.settle();
            if shop.running().contains("migrate:1") {
                shop.end_migration(0);
            }
            assert_eq!((shop.running().as_str(), shop.stage()), ("db web:1 worker:1", None));
        }
    }
}

#[test]
fn no_change_interrupts_a_migration_or_its_database() {
    let changes: [fn(&mut Shop); 7] = [
        |shop| drop(shop.harness.roll_back_with_migrations(None, Some(1)).unwrap()),
        |shop| shop.harness.control_rollout(RolloutVerb::Abort),
        |shop| shop.harness.apply_verb(&[], ServiceVerb::Restart { grace: None, no_deps: false }),
        |shop| shop.deploy_services(json!({"web": {"image": "web:3"}})),
        |shop| shop.deploy(2),
        |shop| {
            let mut services = shop.services(2);
            services["db"]["image"] = json!("db:2");
            shop.deploy_services(services);
        },
        |shop| {
            let services = shop.services(2);
            shop.harness.deploy(services, |request| request.force_recreate = Some(7)).unwrap();
        },
    ];
    for kind in KINDS {
        for (index, change) in changes.iter().enumerate() {
            let mut shop = migrating(kind);
            let names = ["shop-db-1".to_owned(), format!("shop-{}-1", shop.migration())];
            let before = names.map(|name| shop.harness.record(&name));
            change(&mut shop);
            shop.settle();
            let view = shop.harness.view();
            for record in before {
                let now = view.state.container(record.id);
                let is_same_run = now.is_some_and(|it| it.state_since == record.state_since);
                assert!(is_same_run, "{kind:?}, change {index}: {now:?}");
            }
            assert_eq!(shop.running().matches("migrate").count(), 1, "{kind:?}, change {index}");
        }
    }
}

#[test]
fn a_command_that_means_now_interrupts_a_migration() {
    let commands: [fn(&mut Shop); 4] = [
        |shop| shop.harness.apply_verb(&[shop.migration()], ServiceVerb::Kill("KILL".into())),
        |shop| shop.harness.apply_verb(&[], ServiceVerb::Stop(None)),
        |shop| shop.harness.down_services(&[shop.migration()]),
        |shop| shop.harness.down(),
    ];
    for kind in KINDS {
        for (index, command) in commands.iter().enumerate() {
            let mut shop = migrating(kind);
            shop.deploy(3);
            command(&mut shop);
            shop.settle();
            assert!(!shop.running().contains("migrate:2"), "{kind:?}, command {index}");
            assert_eq!(
                shop.running().contains("migrate:3"),
                index == 0,
                "{kind:?}, command {index}"
            );
        }
    }
}

#[test]
fn the_timeout_of_a_migration_ends_the_queue() {
    let mut shop = Shop::deployed(Kind::PreDeploy);
    let mut services = shop.services(2);
    services["migrate"]["x-fizz"]["job"]["timeout"] = json!("70s");
    shop.deploy_services(services);
    shop.deploy(3);
    assert_eq!(shop.running(), MIGRATING);
    shop.settle();
    assert_eq!(shop.running(), "db migrate:3 web:1 worker:1");
}

#[test]
fn a_failed_migration_leaves_the_earlier_version_which_still_recovers() {
    for kind in KINDS {
        let mut shop = migrating(kind);
        shop.end_migration(1);
        let stage = shop.harness.view().version_stage(&"shop".parse().unwrap()).unwrap();
        assert!(stage.failure.unwrap().starts_with(shop.migration()), "{kind:?}");
        shop.harness.exit_container("shop-web-1", 1);
        shop.harness.remove_externally("shop-worker-1");
        shop.settle();
        assert_eq!(shop.running(), "db web:1 worker:1", "{kind:?}");
        shop.harness.reboot();
        shop.settle();
        assert_eq!(
            (shop.running().as_str(), shop.serving()),
            ("db web:1 worker:1", vec![1]),
            "{kind:?}"
        );
    }
}

#[test]
fn a_stopped_service_starts_only_after_the_migration_or_on_request() {
    for kind in KINDS {
        let mut shop = Shop::deployed(kind);
        shop.harness.apply_verb(&[], ServiceVerb::Stop(None));
        for version in [2, 3] {
            let mut services = shop.services(version);
            services["worker"] = shop.services(1)["worker"].take();
            shop.deploy_services(services);
            assert_eq!(shop.running(), "db migrate:2", "{kind:?}");
        }
        shop.harness.apply_verb(&["worker"], ServiceVerb::Start);
        assert_eq!(shop.running(), "db migrate:2 worker:1", "{kind:?}");
        shop.end_migration(0);
        assert_eq!(shop.running(), "db migrate:3 worker:1", "{kind:?}");
        shop.end_migration(0);
        assert_eq!(shop.running(), "db web:3 worker:1", "{kind:?}");
    }
}

#[test]
fn what_a_migration_depends_on_is_updated_before_it() {
    for kind in KINDS {
        let mut shop = Shop::deployed(kind);
        let mut services = shop.services(2);
        services["db"]["image"] = json!("db:2");
        shop.deploy_services(services);
        assert_eq!(shop.running(), "db:2 migrate:2 web:1 worker:1", "{kind:?}");
    }
}

#[test]
fn a_dependent_with_restart_serves_while_its_dependency_waits_for_the_migration() {
    let with_proxy = |shop: &Shop, version| {
        let mut services = shop.services(version);
        let worker = json!({"condition": "service_started", "required": true, "restart": true});
        services["proxy"] =
            json!({"image": "proxy", "restart": "always", "depends_on": {"worker": worker}});
        services
    };
    let mut shop = Shop::deployed(Kind::PreDeploy);
    shop.deploy_services(with_proxy(&shop, 1));
    shop.deploy_services(with_proxy(&shop, 2));
    assert_eq!(shop.running(), "db migrate:2 proxy web:1 worker:1");
    shop.end_migration(0);
    assert_eq!(shop.running(), "db proxy web:2 worker:2");
    assert_eq!(shop.harness.start_count("shop-proxy-1"), 2);
}

#[test]
fn a_server_that_becomes_a_migration_is_replaced() {
    let mut shop = Shop::deployed(Kind::Dependency);
    shop.deploy_services(json!({"migrate": {"image": "server"}, "web": {"image": "web:0"}}));
    shop.deploy(2);
    assert_eq!(shop.running(), "db migrate:2 web:0 worker:2");
}

#[test]
fn a_container_of_fizz_run_has_the_version_that_serves_and_repeats_no_migration() {
    for kind in KINDS {
        for service in ["web", "worker"] {
            let mut shop = Shop::deployed(kind);
            shop.deploy(2);
            shop.end_migration(1);
            let id = shop.harness.run_one_off(service, false);
            shop.settle();
            let view = shop.harness.view();
            let container = view.state.container(id).unwrap();
            let template = view.one_off_template(&container.service).unwrap();
            assert!(template.definition.contains(&format!("{service}:1")), "{kind:?}");
            assert!(container.state.is_up() && container.matches_template(template), "{kind:?}");
            assert!(!shop.running().contains("migrate"), "{kind:?}");
        }
    }
}

#[test]
fn scheduled_runs_keep_the_earlier_version_until_the_migration_has_completed() {
    for kind in KINDS {
        for own_keys in [json!({}), json!({"pre_deploy": {"service": "migrate"}})] {
            if !matches!(kind, Kind::PreDeploy) && own_keys != json!({}) {
                continue;
            }
            let mut shop = Shop::deployed(kind);
            let deploy = |shop: &mut Shop, version: u32| {
                let mut services = shop.services(version);
                services["report"] =
                    json!({"image": format!("report:{version}"), "x-fizz": own_keys});
                services["report"]["x-fizz"]["cron"] =
                    json!({"schedule": "* * * * *", "concurrency": "replace"});
                shop.deploy_services(services);
            };
            let next_run = |shop: &mut Shop| {
                shop.harness.advance(61_000);
                let running = shop.harness.running_images().into_iter();
                running.filter(|image| image.starts_with("report")).collect::<Vec<_>>()
            };
            deploy(&mut shop, 2);
            shop.end_migration(0);
            for version in [3, 4] {
                deploy(&mut shop, version);
                assert_eq!(next_run(&mut shop), ["report:2"], "{kind:?} {own_keys}");
                shop.end_migration(1);
                assert_eq!(next_run(&mut shop), ["report:2"], "{kind:?} {own_keys}");
            }
            deploy(&mut shop, 5);
            shop.end_migration(0);
            assert_eq!(next_run(&mut shop), ["report:5"], "{kind:?} {own_keys}");
            assert_eq!(shop.stage(), None, "{kind:?} {own_keys}");
        }
    }
}

#[test]
fn a_migration_whose_image_arrives_after_a_version_has_dropped_it_never_begins() {
    let mut shop = Shop::deployed(Kind::PreDeploy);
    shop.harness.hang_pull("migrate:2");
    shop.deploy(2);
    let mut services = shop.services(3);
    services["schema"] = services.as_object_mut().unwrap().remove("migrate").unwrap();
    services["web"]["x-fizz"]["pre_deploy"]["service"] = json!("schema");
    shop.deploy_services(services);
    shop.harness.clear_log();
    shop.harness.finish_pull("migrate:2");
    shop.settle();
    assert!(!shop.harness.log().contains(&"start shop-migrate-1".to_owned()));
    assert_eq!(shop.running(), "db migrate:3 web:1 worker:1");
    shop.harness.exit_container("shop-schema-1", 0);
    shop.settle();
    assert_eq!((shop.running().as_str(), shop.stage()), ("db web:3 worker:3", None));
}

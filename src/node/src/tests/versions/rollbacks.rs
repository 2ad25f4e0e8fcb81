//! A rollback always brings the containers back.

use super::{KINDS, Kind, Shop};
use crate::VersionStage;

const RESTORED: &str = "db web:1 worker:1";

fn updated(kind: Kind) -> Shop {
    let mut shop = Shop::deployed(kind);
    shop.deploy(2);
    shop.end_migration(0);
    assert_eq!(shop.running(), "db web:2 worker:2", "{kind:?}");
    shop
}

fn warning(shop: &Shop, version: u64) -> Option<String> {
    shop.harness.view().failed_rollback_migration(&"shop".parse().unwrap(), version)
}

pub(super) fn roll_back_without_migrations(shop: &mut Shop) {
    shop.harness.roll_back(None, Some(1)).unwrap();
    shop.settle();
}

#[test]
fn the_failure_of_the_restored_migration_is_a_notice() {
    for kind in KINDS {
        for status in [0, 1] {
            let mut shop = updated(kind);
            shop.harness.roll_back_with_migrations(None, Some(1)).unwrap();
            shop.settle();
            assert_eq!(shop.running(), "db migrate:1 web:2 worker:2", "{kind:?}");
            assert_eq!((shop.stage(), shop.serving()), (Some(VersionStage::Migrating), vec![2]));
            shop.end_migration(status);
            assert_eq!(shop.running(), RESTORED, "{kind:?}");
            assert_eq!((shop.stage(), shop.serving()), (None, vec![3]), "{kind:?}");
            assert_eq!(warning(&shop, 3).is_some(), status != 0, "{kind:?}");
            assert!(shop.harness.view().stuck.is_empty(), "{kind:?}");
            assert!(shop.harness.is_ready(shop.migration()), "{kind:?}");

            shop.harness.remove_externally("shop-web-1");
            shop.harness.reboot();
            shop.settle();
            assert_eq!(shop.running(), RESTORED, "{kind:?}");
        }
    }
}

#[test]
fn the_migration_of_the_next_version_must_succeed_again() {
    for kind in KINDS {
        let mut shop = updated(kind);
        shop.harness.exit_immediately(shop.migration(), 1);
        shop.harness.roll_back_with_migrations(None, Some(1)).unwrap();
        shop.settle();
        shop.deploy(3);
        assert_eq!(shop.running(), RESTORED, "{kind:?}");
        assert!(!shop.harness.stuck_reason(shop.migration()).is_empty(), "{kind:?}");
    }
}

#[test]
fn a_restored_migration_that_cannot_start_or_keeps_failing_holds_nothing_up() {
    let mut shop = updated(Kind::PreDeploy);
    shop.harness.refuse_image("migrate:1");
    shop.harness.roll_back_with_migrations(None, Some(1)).unwrap();
    shop.settle();
    assert_eq!(shop.running(), RESTORED);

    let mut shop = Shop::deployed(Kind::Dependency);
    for version in [2, 3] {
        let mut services = shop.services(version);
        services["migrate"]["restart"] = "on-failure".into();
        shop.deploy_services(services);
        shop.end_migration(0);
    }
    shop.harness.exit_immediately("migrate", 1);
    shop.harness.roll_back_with_migrations(None, Some(2)).unwrap();
    shop.settle();
    assert_eq!(shop.running(), "db web:2 worker:2");
    assert!(warning(&shop, 4).is_some());
}

#[test]
fn a_rollback_runs_no_migration_and_waits_for_none() {
    for kind in KINDS {
        let mut shop = updated(kind);
        roll_back_without_migrations(&mut shop);
        assert_eq!((shop.running().as_str(), shop.stage()), (RESTORED, None), "{kind:?}");

        let mut shop = updated(kind);
        shop.deploy(3);
        roll_back_without_migrations(&mut shop);
        assert_eq!(shop.running(), "db migrate:3 web:1 worker:1", "{kind:?}");
        shop.end_migration(0);
        assert_eq!((shop.running().as_str(), warning(&shop, 4)), (RESTORED, None), "{kind:?}");
    }
}

#[test]
fn a_migration_that_both_versions_have_does_not_run_again_either() {
    let mut shop = Shop::deployed(Kind::Dependency);
    let mut services = shop.services(1);
    services["worker"]["image"] = "worker:2".into();
    shop.harness.exit_immediately("migrate", 0);
    shop.deploy_services(services);
    shop.harness.clear_log();

    roll_back_without_migrations(&mut shop);
    assert_eq!((shop.running().as_str(), shop.stage()), (RESTORED, None));
    assert!(!shop.harness.log().contains(&"start shop-migrate-1".to_owned()));
}

#[test]
fn the_rollback_of_one_service_does_not_release_the_others_from_a_failed_migration() {
    for kind in [Kind::PreDeploy, Kind::Dependency] {
        let mut shop = updated(kind);
        shop.deploy(3);
        shop.end_migration(1);
        shop.harness.roll_back_with_migrations(Some("web"), Some(1)).unwrap();
        shop.settle();
        assert_eq!(shop.running(), "db web:1 worker:2", "{kind:?}");
    }
}

#[test]
fn a_rollback_without_a_number_skips_the_versions_that_never_got_past_their_migrations() {
    for kind in KINDS {
        let mut shop = Shop::deployed(kind);
        shop.deploy(2);
        // Version 3 never leaves the queue.
        shop.deploy(3);
        shop.deploy(4);
        shop.end_migration(1);
        shop.end_migration(1);
        shop.deploy(5);
        shop.end_migration(0);
        assert_eq!(shop.running(), "db web:5 worker:5", "{kind:?}");
        shop.harness.roll_back_with_migrations(None, None).unwrap();
        shop.settle();
        shop.end_migration(1);
        assert_eq!(shop.running(), RESTORED, "{kind:?}");
    }
}

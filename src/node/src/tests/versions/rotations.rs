//! A database gets a rotated secret before the migration that logs in with it.

use serde_json::{Value, json};

use super::{KINDS, Kind, Shop};
use crate::{pin_secret_versions, tests::harness::sealed};

/// Nothing depends on `db`, which is in a group and depends on `store`. All but `store` have the password.
fn services(shop: &Shop, version: u32) -> Value {
    let mut services = shop.services(version);
    if let Kind::PreStart = shop.kind {
        services["web"]["depends_on"] = json!({});
    } else {
        services["migrate"]["depends_on"] = json!({});
    }
    for service in services.as_object_mut().unwrap().values_mut() {
        service["secrets"] = json!([{"source": "password", "target": "/run/secrets/password"}]);
    }
    services["db"]["image"] = json!(format!("db:{version}"));
    services["db"]["x-fizz"] = json!({"group": "db"});
    services["db"]["depends_on"] = json!({"store": {"condition": "service_started"}});
    services["store"] = json!({"image": format!("store:{version}")});
    services
}

fn deploy(shop: &mut Shop, services: Value, password: &str) {
    let state = shop.harness.view().base.state;
    let result = shop.harness.deploy(services, |request| {
        request.model["secrets"] = json!({"password": {"name": "shop_password", "file": "/p"}});
        request.secrets.insert("password".to_owned(), sealed(password));
        pin_secret_versions(&state, &"shop".parse().unwrap(), &mut request.model, &request.secrets);
    });
    result.unwrap();
    shop.settle();
}

fn deploy_version(shop: &mut Shop, version: u32, password: &str) {
    deploy(shop, services(shop, version), password);
}

fn deployed(kind: Kind) -> Shop {
    let mut shop = Shop { harness: super::Harness::new(), kind };
    shop.harness.exit_immediately(shop.migration(), 0);
    deploy_version(&mut shop, 1, "old");
    shop.harness.keep_running(shop.migration());
    assert_eq!(shop.stage(), None, "{kind:?}");
    shop
}

#[test]
fn a_migration_starts_once_its_database_has_the_new_password() {
    for (kind, version) in KINDS.into_iter().flat_map(|kind| [(kind, 1), (kind, 2)]) {
        let mut shop = deployed(kind);
        shop.harness.hang_stops();
        deploy_version(&mut shop, version, "new");
        assert_eq!(shop.running(), "db:1 store:1 web:1 worker:1", "{kind:?} {version}");

        shop.harness.finish_stops();
        shop.settle();
        let migrating = format!("db:{version} migrate:{version} store:{version} web:1 worker:1");
        assert_eq!(shop.running(), migrating, "{kind:?}");
        assert_eq!(shop.harness.secrets("shop-db-1"), ["new"], "{kind:?} {version}");
        assert_eq!(shop.harness.secrets("shop-worker-1"), ["old"], "{kind:?} {version}");

        shop.end_migration(0);
        assert_eq!(shop.stage(), None, "{kind:?} {version}");
        assert_eq!(shop.harness.secrets("shop-web-1"), ["new"], "{kind:?} {version}");
    }
}

#[test]
fn a_database_whose_password_stays_waits_for_the_migration() {
    for kind in KINDS {
        let mut shop = deployed(kind);
        deploy_version(&mut shop, 2, "old");
        assert_eq!(shop.running(), "db:1 migrate:2 store:1 web:1 worker:1", "{kind:?}");
    }
}

#[test]
fn a_migration_does_not_wait_for_a_database_that_depends_on_it() {
    let mut shop = deployed(Kind::Dependency);
    let mut services = services(&shop, 2);
    services["db"]["depends_on"]["migrate"] =
        json!({"condition": "service_completed_successfully"});
    deploy(&mut shop, services, "new");
    assert_eq!(shop.running(), "db:1 migrate:2 store:1 web:1 worker:1");
    shop.end_migration(0);
    assert_eq!((shop.running().as_str(), shop.stage()), ("db:2 store:2 web:2 worker:2", None));
}

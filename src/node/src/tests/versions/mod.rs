//! The stages of a version, with each kind of migration.

mod migrations;
mod pace;
mod retirement;
mod rollbacks;
mod rotations;

use serde_json::{Value, json};

use super::harness::Harness;
use crate::{DeployRequest, VersionStage};

#[derive(Clone, Copy, Debug)]
enum Kind {
    PreDeploy,
    PreStart,
    Dependency,
}

const KINDS: [Kind; 3] = [Kind::PreDeploy, Kind::PreStart, Kind::Dependency];

/// A project with `web`, its migration, a `worker` that does not name the migration, and a `db` that the migration needs.
struct Shop {
    harness: Harness,
    kind: Kind,
}

impl Shop {
    /// Version 1 has rolled out. Later migrations run until a test ends them.
    fn deployed(kind: Kind) -> Self {
        let mut shop = Self { harness: Harness::new(), kind };
        shop.harness.exit_immediately(shop.migration(), 0);
        shop.deploy(1);
        shop.harness.keep_running(shop.migration());
        assert_eq!(shop.stage(), None, "{kind:?}");
        shop
    }

    fn migration(&self) -> &'static str {
        match self.kind {
            Kind::PreDeploy | Kind::Dependency => "migrate",
            Kind::PreStart => "web-pre_start-0",
        }
    }

    fn services(&self, version: u32) -> Value {
        let server = |image: String| json!({"image": image, "restart": "always"});
        let needs =
            |name: &str, condition: &str| json!({name: {"condition": condition, "required": true}});
        let mut services = json!({
            "db": server("db".to_owned()),
            "web": server(format!("web:{version}")),
            "worker": server(format!("worker:{version}")),
        });
        let mut migration = json!({"image": format!("migrate:{version}")});
        if let Kind::PreStart = self.kind {
            services["web"]["pre_start"] = json!([migration]);
            services["web"]["depends_on"] = needs("db", "service_started");
            return services;
        }
        migration["depends_on"] = needs("db", "service_started");
        if let Kind::PreDeploy = self.kind {
            migration["x-fizz"] = json!({"job": {"retries": 0}});
            services["web"]["x-fizz"] = json!({"pre_deploy": {"service": "migrate"}});
        } else {
            services["web"]["depends_on"] = needs("migrate", "service_completed_successfully");
        }
        services["migrate"] = migration;
        services
    }

    fn deploy(&mut self, version: u32) {
        self.deploy_services(self.services(version));
    }

    /// Deploys like a source, which removes the services that its file no longer has.
    fn deploy_services(&mut self, services: Value) {
        deploy(&mut self.harness, services);
        self.settle();
    }

    fn settle(&mut self) {
        self.harness.advance(30_000);
    }

    fn end_migration(&mut self, status: i64) {
        self.harness.exit_container(&format!("shop-{}-1", self.migration()), status);
        self.settle();
    }

    /// The images of the running containers, sorted and separated by spaces.
    fn running(&self) -> String {
        self.harness.running_images().join(" ")
    }

    fn stage(&self) -> Option<VersionStage> {
        stage(&self.harness)
    }

    /// The numbers of the versions that serve.
    fn serving(&self) -> Vec<u64> {
        let view = self.harness.view();
        let project = "shop".parse().unwrap();
        view.serving_versions(&project).keys().map(|key| key.version).collect()
    }
}

fn deploy(harness: &mut Harness, services: Value) {
    let change = |request: &mut DeployRequest| {
        request.remove_orphans = true;
        request.model["volumes"] = json!({"data": {"name": "shop_data"}});
    };
    harness.deploy(services, change).unwrap();
}

fn stage(harness: &Harness) -> Option<VersionStage> {
    harness.view().version_stage(&"shop".parse().unwrap()).map(|current| current.stage)
}

//! A project whose migration is an ordinary service that exits, as in most Compose files. Users deploy new versions,
//! stop, start and restart it, while machines lose power.

use fizz_node::{DeployRequest, Request, ServiceVerb};
use fizz_testing::SECOND;
use serde_json::json;

use crate::{simulation::Simulation, slow_runtime::TASK, users::Purpose};

/// The events that must happen in at least one of the seeds.
pub(crate) const REQUIRED: &[&str] = &["versions deployed after a completed job", "power losses"];

/// The number of requests in a scenario.
const REQUESTS: usize = 10;

/// A version of the project, in which every service differs from the other versions.
fn deployment(version: u32, migrations: usize) -> Request {
    let check = json!({"test": ["CMD", "true"], "interval": "1s", "retries": 5});
    let after = |service: &str, condition: &str| json!({service: {"condition": condition, "required": true}});
    let model = json!({
        "name": "shop",
        "services": {
            "db": {"image": format!("db:{version}"), "restart": "always", "healthcheck": check},
            "migrate": {
                "image": format!("{TASK}:{version}"), "scale": migrations,
                "depends_on": after("db", "service_healthy"),
            },
            "web": {
                "image": format!("web:{version}"), "restart": "always",
                "depends_on": after("migrate", "service_completed_successfully"),
            },
        },
        "networks": {"default": {"name": "shop_default"}},
    });
    Request::Deploy(Box::new(DeployRequest { model, ..DeployRequest::default() }))
}

fn command(verb: ServiceVerb) -> Request {
    Request::Services("shop".parse().unwrap(), vec![], verb)
}

impl Simulation {
    /// Runs a whole scenario. [`Self::check_starts`] has its invariant.
    pub(crate) fn run_migrations(&mut self) {
        self.workload();
        self.bootstrap();
        for newcomer in 1..self.machines.len() {
            self.advance(SECOND / 2);
            self.join(newcomer, 0);
        }
        self.advance(3 * SECOND);
        let (mut version, migrations) = (0, 1 + self.random.below(2));
        self.send_request(0, deployment(version, migrations), Purpose::Other);
        for _ in 0..REQUESTS {
            let pause = self.random_time_within(20 * SECOND) - self.queue.now;
            self.advance(pause);
            let index = self.random.below(self.machines.len());
            let request = match self.random.below(9) {
                0 => command(ServiceVerb::Stop(None)),
                1 => command(ServiceVerb::Start),
                2 => command(ServiceVerb::Restart { grace: None, no_deps: false }),
                3 => deployment(version, migrations),
                4 => {
                    self.cut_machine_power(index);
                    self.advance(SECOND);
                    self.boot(index);
                    continue;
                }
                _ => {
                    if self.workload().guarantees.has_completed_containers() {
                        self.counters.count("versions deployed after a completed job");
                    }
                    version += 1;
                    deployment(version, migrations)
                }
            };
            self.send_request(index, request, Purpose::Other);
        }
        self.advance(20 * SECOND);
    }
}

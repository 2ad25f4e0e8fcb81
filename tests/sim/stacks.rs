//! The deployments of scenarios: one or two services with random settings.

use fizz_model::{ProjectName, Random, ServiceKey};
use fizz_node::{DeployRequest, Request};
use serde_json::{Value, json};

use crate::slow_runtime::{CRASHING, TASK, UNCREATABLE, UNHEALTHY};

/// The kind of a deployment's main service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ServiceKind {
    /// A number of replicas that serve.
    Replicated,
    /// One replica that serves on each node.
    Global,
    /// Replicas that must never run twice.
    Singleton,
    /// A number of replicas that run to completion.
    Job,
    /// One replica on each node that runs to completion.
    GlobalJob,
    /// One run to completion each minute.
    Scheduled,
}

/// The kind of a scenario's first deployment, chosen by the seed.
pub(crate) const FIRST_KINDS: &[ServiceKind] = &[
    ServiceKind::Replicated,
    ServiceKind::Singleton,
    ServiceKind::Job,
    ServiceKind::Scheduled,
    ServiceKind::Global,
    ServiceKind::GlobalJob,
];

/// The kinds of the other deployments, by their frequency.
const RANDOM_KINDS: &[ServiceKind] = &[
    ServiceKind::Replicated,
    ServiceKind::Replicated,
    ServiceKind::Replicated,
    ServiceKind::Replicated,
    ServiceKind::Replicated,
    ServiceKind::Singleton,
    ServiceKind::Singleton,
    ServiceKind::Global,
    ServiceKind::Job,
    ServiceKind::GlobalJob,
    ServiceKind::Scheduled,
];

impl ServiceKind {
    /// Whether it has one replica on each node.
    pub(crate) fn is_global(self) -> bool {
        matches!(self, Self::Global | Self::GlobalJob)
    }

    /// Whether its replicas run to completion.
    pub(crate) fn is_job(self) -> bool {
        matches!(self, Self::Job | Self::GlobalJob | Self::Scheduled)
    }

    /// Whether a user sets its number of replicas.
    pub(crate) fn has_replica_count(self) -> bool {
        matches!(self, Self::Replicated | Self::Singleton | Self::Job)
    }
}

/// A deployment as its user has defined it.
#[derive(Clone, Debug)]
pub(crate) struct Stack {
    pub(crate) name: ProjectName,
    pub(crate) settings: Settings,
    pub(crate) replicas: u32,
    pub(crate) image: String,
    pub(crate) revision: u32,
    /// The image that its web servers must have after all faults have ended, if it follows from the requests.
    pub(crate) expected_image: Option<String>,
    /// Whether its last change must be recorded as failed.
    pub(crate) must_fail: bool,
    /// Whether its last change was complete when the next one began.
    pub(crate) is_converged: bool,
}

/// The settings of a deployment that never change.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) kind: ServiceKind,
    pub(crate) has_health_check: bool,
    pub(crate) start_first: bool,
    pub(crate) parallelism: u32,
    monitor: &'static str,
    delay: &'static str,
    pub(crate) failure_action: &'static str,
    failure_ratio_max: f64,
    pub(crate) port: Option<u16>,
    has_constraint: bool,
    memory: &'static str,
    per_node_max: u32,
    restart: &'static str,
    pub(crate) has_database: bool,
}

/// A random element of a list.
fn pick<T: Copy>(random: &mut Random, choices: &[T]) -> T {
    choices[random.below(choices.len())]
}

impl Stack {
    pub(crate) fn new(index: usize, kind: Option<ServiceKind>, random: &mut Random) -> Self {
        let one_in_five = |random: &mut Random| random.below(5) == 0;
        let random_kind = pick(random, RANDOM_KINDS);
        let kind = kind.unwrap_or(random_kind);
        let settings = Settings {
            kind,
            has_health_check: random.below(3) != 0 && !kind.is_job(),
            start_first: random.below(2) == 0,
            parallelism: pick(random, &[0, 1, 1, 1, 2, 3]),
            monitor: pick(random, &["1s", "2s", "500ms", "5s"]),
            delay: pick(random, &["0s", "0s", "0s", "2s"]),
            failure_action: pick(random, &["rollback", "rollback", "pause", "continue"]),
            failure_ratio_max: pick(random, &[0.0, 0.0, 0.0, 0.4]),
            port: (one_in_five(random) && !kind.is_job())
                .then(|| 8_000 + u16::try_from(index % 3).unwrap_or_default()),
            has_constraint: one_in_five(random) && kind != ServiceKind::Scheduled,
            memory: if kind == ServiceKind::Scheduled {
                ""
            } else {
                pick(random, &["", "", "", "200M", "1G"])
            },
            per_node_max: pick(random, &[0, 0, 0, 1, 2]),
            restart: if kind.is_job() {
                "on-failure"
            } else {
                pick(random, &["any", "any", "on-failure"])
            },
            has_database: random.below(8) == 0 && kind == ServiceKind::Replicated,
        };
        let name = format!("p{index}").parse().unwrap();
        let replicas = 1 + u32::try_from(random.below(8)).unwrap_or_default();
        let replicas = replicas.min(settings.replicas_max());
        let image = format!("{}:0", settings.image());
        Self {
            name,
            settings,
            replicas,
            image: image.clone(),
            revision: 0,
            expected_image: Some(image),
            must_fail: false,
            is_converged: false,
        }
    }

    /// Sets another image, whose containers become healthy or not.
    pub(crate) fn set_new_image(&mut self, is_healthy: bool, random: &mut Random) {
        self.revision += 1;
        let kind = match (is_healthy, self.settings.has_health_check) {
            (true, _) => "good",
            (false, true) => pick(random, &[UNHEALTHY, UNHEALTHY, CRASHING, UNCREATABLE]),
            (false, false) => pick(random, &[CRASHING, UNCREATABLE]),
        };
        self.image = format!("{}:{kind}-{}", self.settings.image(), self.revision);
    }

    /// The key of the main service.
    pub(crate) fn key(&self) -> ServiceKey {
        ServiceKey { project: self.name.clone(), service: "web".parse().unwrap() }
    }

    /// The maximum number of containers on this number of machines.
    pub(crate) fn containers_max(&self, machines: usize) -> u64 {
        let machines = machines as u64;
        match self.settings.kind {
            ServiceKind::Replicated => {
                u64::from(self.replicas) + u64::from(self.settings.has_database)
            }
            ServiceKind::Singleton | ServiceKind::Job => u64::from(self.replicas),
            ServiceKind::Global | ServiceKind::GlobalJob => machines,
            ServiceKind::Scheduled => 1,
        }
    }

    /// The number of web servers that must stay healthy during an update, of this number of replicas.
    pub(crate) fn min_available(&self, replicas: u32) -> u32 {
        let settings = &self.settings;
        if settings.kind != ServiceKind::Replicated || settings.has_database {
            return 0;
        }
        if settings.start_first && settings.port.is_none() {
            return replicas;
        }
        if settings.failure_action == "continue" {
            return 0;
        }
        let parallelism = if settings.parallelism == 0 { replicas } else { settings.parallelism };
        // The update continues with this number of failed replicas.
        let tolerated_failures =
            if 0.0 < settings.failure_ratio_max { replicas * 2 / 5 } else { 0 };
        replicas.saturating_sub(parallelism + tolerated_failures)
    }

    pub(crate) fn request(&self) -> Request {
        let model = json!({
            "name": self.name.to_string(),
            "services": self.services(),
            "networks": {"default": {"name": format!("{}_default", self.name)}},
        });
        Request::Deploy(Box::new(DeployRequest { model, ..DeployRequest::default() }))
    }

    fn services(&self) -> Value {
        let settings = &self.settings;
        let health_check = json!({
            "test": ["CMD", "true"], "interval": "1s", "start_interval": "300ms",
            "start_period": "3s", "retries": 2,
        });
        // Without it, a container that has never been healthy would outlast the run.
        let failure_limit = json!({"failed_after": 4});
        let mut deploy = json!({
            "update_config": {
                "parallelism": settings.parallelism, "monitor": settings.monitor,
                "delay": settings.delay, "failure_action": settings.failure_action,
                "max_failure_ratio": settings.failure_ratio_max, "order": self.order(),
            },
            "rollback_config": {
                "parallelism": settings.parallelism, "monitor": settings.monitor,
                "order": self.order(),
            },
            "restart_policy": {"condition": settings.restart, "delay": "300ms"},
            "placement": {"max_replicas_per_node": settings.per_node_max},
        });
        match settings.kind {
            ServiceKind::Replicated | ServiceKind::Singleton => {
                deploy["replicas"] = json!(self.replicas)
            }
            ServiceKind::Job => {
                deploy["mode"] = json!("replicated-job");
                deploy["replicas"] = json!(self.replicas);
            }
            ServiceKind::Global => deploy["mode"] = json!("global"),
            ServiceKind::GlobalJob => deploy["mode"] = json!("global-job"),
            ServiceKind::Scheduled => {}
        }
        if !settings.kind.has_replica_count() {
            deploy["placement"] = json!({});
        }
        if settings.has_constraint {
            deploy["placement"]["constraints"] = json!(["node.labels.disk == ssd"]);
        }
        if !settings.memory.is_empty() {
            deploy["resources"] = json!({"reservations": {"memory": settings.memory}});
        }
        let mut web = json!({"image": self.image, "deploy": deploy});
        web["networks"] = json!({"default": null});
        match settings.kind {
            ServiceKind::Replicated
            | ServiceKind::Global
            | ServiceKind::Job
            | ServiceKind::GlobalJob => {}
            ServiceKind::Singleton => web["x-fizz"] = json!({"partition": "singleton"}),
            // A run does not delay the next one.
            ServiceKind::Scheduled => {
                web["x-fizz"] = json!({"cron": {"schedule": "* * * * *", "concurrency": "allow"}});
            }
        }
        if settings.has_health_check {
            web["healthcheck"] = health_check.clone();
            web["x-fizz"]["health"] = failure_limit.clone();
        }
        if let Some(port) = settings.port {
            web["ports"] = json!([{"target": 80, "published": port.to_string(), "mode": "host"}]);
        }
        if !settings.has_database {
            return json!({"web": web});
        }
        web["depends_on"] = json!({"db": {"condition": "service_healthy", "required": true}});
        let db = json!({
            "image": "db:1", "healthcheck": health_check, "networks": {"default": null}, "restart": "always",
            "x-fizz": {"health": failure_limit},
        });
        json!({"web": web, "db": db})
    }

    fn order(&self) -> &'static str {
        if self.settings.start_first { "start-first" } else { "stop-first" }
    }
}

impl Settings {
    fn image(&self) -> &'static str {
        if self.kind.is_job() { TASK } else { "web" }
    }

    /// The maximum number of replicas.
    pub(crate) fn replicas_max(&self) -> u32 {
        match self.kind {
            // Singletons start slowly, because each start waits until all nodes have seen its record.
            ServiceKind::Singleton => 3,
            ServiceKind::Replicated if self.has_database => 2,
            ServiceKind::Replicated
            | ServiceKind::Global
            | ServiceKind::Job
            | ServiceKind::GlobalJob
            | ServiceKind::Scheduled => 8,
        }
    }
}

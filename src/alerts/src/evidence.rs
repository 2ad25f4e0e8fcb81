//! What a node has observed of its containers, its proxy and its sockets. None of it is replicated.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::IpAddr,
    sync::Arc,
};

use fizz_cluster::state::{ContainerRecord, DesiredState};
use fizz_doctor::{Failure, TaskState};
use fizz_model::{
    ContainerId, Millis, MonotonicTime, ServiceKey, WallTime,
    federation::ServiceHealth,
    spec::{Protocol, ServiceSpec},
};
use fizz_node::{BaseView, HealthCheckResult};
use fizz_wire::Gateway;

use crate::expiry::Expiry;

/// The period whose requests are judged.
pub(crate) const REQUEST_WINDOW: Millis = Millis::from_secs(60);

/// The maximum part of the first requests' duration that is added to the length of a [`FailureStreak`]. It is too short to
/// cause an alert by itself, because clients may abandon several long polls at once.
const HANG_COUNTED_MAX: Millis = Millis::from_secs(12);

/// How long kills for lack of memory are a problem after the last one.
const KILLS_REPORTED: Millis = Millis::from_secs(10 * 60);

/// This many consecutive published ports are a range, whose ports a program opens on demand.
const RANGE_PORTS_MIN: usize = 5;

/// The name of the HTTP proxy among a node's listeners. All projects with routes depend on it.
pub const PROXY_LISTENER: &str = "the HTTP proxy";

/// What a node has observed.
#[derive(Debug, Default)]
pub struct Evidence {
    pub(crate) ports: BTreeMap<(Run, u16), PortEvidence>,
    pub(crate) taken_ports: Vec<TakenPort>,
    /// The runs that have used multicast or broadcast.
    pub(crate) multicast: BTreeSet<Run>,
    /// The recent counts of each service and route, the newest last.
    pub(crate) requests: BTreeMap<(ServiceKey, String), VecDeque<(MonotonicTime, RequestCounts)>>,
    /// The routes whose requests have all failed since some time.
    pub(crate) failure_streaks: BTreeMap<(ServiceKey, String), FailureStreak>,
    has_counted_requests: bool,
    pub(crate) kills: BTreeMap<ContainerId, Kills>,
    new_kills: BTreeMap<ContainerId, u32>,
    /// Why the node does not listen, by what should.
    pub(crate) listeners: BTreeMap<&'static str, String>,
    pub(crate) gateway: Option<Gateway>,
    pub(crate) tasks: BTreeMap<&'static str, TaskState>,
    pub(crate) failures: Vec<Failure>,
    pub(crate) disk_stall: Option<Millis>,
    pub(crate) expiries: Vec<Expiry>,
    pub(crate) monitors: BTreeMap<ContainerId, MonitorFailures>,
    pub(crate) image_mismatches: BTreeMap<ContainerId, ImageMismatch>,
}

/// The state of a container that runs another image than the pinned one.
#[derive(Debug)]
pub enum ImageMismatch {
    /// Its node can't get the pinned image, for this reason.
    PinnedImageMissing(Arc<str>),
    /// Its node has the pinned image.
    PinnedImagePresent,
}

/// The consecutive failures of a container's monitor.
#[derive(Debug, Default)]
pub(crate) struct MonitorFailures {
    count: u32,
    /// When they became a problem, if they are one.
    pub(crate) problem_since: Option<WallTime>,
    /// The output of the last one.
    pub(crate) output: String,
}

/// One run of a container: its id, and the number of its restarts.
pub type Run = (ContainerId, u32);

/// What a connection to a container's port meets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PortState {
    /// It is accepted.
    Open,
    /// Nothing listens.
    Closed,
    /// The program listens only at this loopback address.
    Loopback(IpAddr),
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct PortEvidence {
    pub(crate) state: PortState,
    pub(crate) was_open: bool,
}

/// A published port on which another program of the node listens.
#[derive(Clone, Debug)]
pub struct TakenPort {
    /// The service that publishes it.
    pub service: ServiceKey,
    /// Its number.
    pub port: u16,
    /// The program.
    pub program: String,
}

/// The requests of a route since its proxy started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RequestCounts {
    /// All of them.
    pub total: u64,
    /// Those with a 5xx status.
    pub server_errors: u64,
    /// Those with a 4xx status, among them those whose client left.
    pub client_errors: u64,
    /// Those that took longer than a second.
    pub slow: u64,
    /// The sum of their durations.
    pub duration: Millis,
}

/// Failed requests of a route without a successful one in between.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FailureStreak {
    pub(crate) count: u64,
    /// The time from when the first request was sent until the last one ended.
    pub(crate) length: Millis,
    last: MonotonicTime,
}

impl FailureStreak {
    /// A streak after the requests between two counts, unless one of them has succeeded or it is long past.
    fn after(
        streak: Option<Self>,
        before: RequestCounts,
        after: RequestCounts,
        now: MonotonicTime,
    ) -> Option<Self> {
        let count = |of: fn(RequestCounts) -> u64| of(after).saturating_sub(of(before));
        let failed =
            count(|it| it.server_errors) + count(|it| it.client_errors).min(count(|it| it.slow));
        let streak = streak.filter(|it| now - it.last < REQUEST_WINDOW);
        match count(|it| it.total) {
            0 => streak,
            total if failed < total => None,
            total => {
                // The proxy counts a request only when it ends.
                let hang = Millis(count(|it| it.duration.0) / total).min(HANG_COUNTED_MAX);
                Some(Self {
                    count: streak.map_or(0, |it| it.count) + total,
                    length: streak.map_or(hang, |it| it.length + (now - it.last)),
                    last: now,
                })
            }
        }
    }
}

/// The kills of a container's processes for lack of memory.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Kills {
    pub(crate) count: u32,
    pub(crate) first: WallTime,
    last: WallTime,
}

/// Why connections arrive at a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PortUse {
    Published,
    Exported,
    Routed,
}

/// The TCP ports of a service to which Fizz sends connections.
pub(crate) fn served_ports(spec: &ServiceSpec) -> BTreeMap<u16, PortUse> {
    let published = spec.container.ports.iter().filter(|port| port.protocol == Protocol::Tcp);
    let published = Vec::from_iter(published.map(|port| port.target).collect::<BTreeSet<_>>());
    let single = published.chunk_by(|a, b| b - a == 1).filter(|run| run.len() < RANGE_PORTS_MIN);
    let mut ports: BTreeMap<_, _> =
        single.flatten().map(|port| (*port, PortUse::Published)).collect();
    let exported = spec.x_fizz.export.iter().flat_map(|export| &export.ports);
    ports.extend(exported.map(|port| (*port, PortUse::Exported)));
    // A route with redirects may answer all its requests itself, and then its port means nothing.
    let routes = spec.x_fizz.forwarding_routes().filter(|route| route.filters.redirects.is_empty());
    ports.extend(routes.map(|route| (route.port, PortUse::Routed)));
    ports
}

/// A replica on this node that should accept connections now.
#[non_exhaustive]
pub struct Server<'a> {
    /// Its record.
    pub container: &'a ContainerRecord,
    /// Its service.
    pub spec: &'a ServiceSpec,
    /// Its ports.
    pub ports: Vec<u16>,
}

/// The replicas on this node that should accept connections now.
pub fn servers(view: &BaseView) -> impl Iterator<Item = Server<'_>> {
    let own = view.state.containers_on(view.me).filter(|it| it.one_off.is_none());
    own.filter(|it| it.is_serving() && !it.is_paused()).filter_map(|container| {
        let key = &container.service;
        let service = view.state.services().get(key)?;
        let spec = view.projects.get(&key.project)?.services.get(&key.service)?;
        // A program that is asked to stop closes its ports first.
        let stays = service.desired_state == DesiredState::Run
            && container.handled_restart_requests >= service.restart_requests
            && !container.stopped_on_request;
        let ports: Vec<u16> = served_ports(spec).into_keys().collect();
        let is_server = !ports.is_empty() && !spec.deploy.mode.is_job();
        (stays && is_server && container.matches_template(&service.template)).then_some(Server {
            container,
            spec,
            ports,
        })
    })
}

impl Evidence {
    /// Records the state of a port.
    pub fn record_port(&mut self, run: Run, port: u16, state: PortState) {
        let was_open = self.ports.get(&(run, port)).is_some_and(|it| it.was_open);
        let was_open = was_open || state == PortState::Open;
        self.ports.insert((run, port), PortEvidence { state, was_open });
    }

    /// Records that a container uses multicast or broadcast.
    pub fn record_multicast(&mut self, run: Run) {
        self.multicast.insert(run);
    }

    /// Records all published ports on which other programs listen.
    pub fn record_taken_ports(&mut self, ports: Vec<TakenPort>) {
        self.taken_ports = ports;
    }

    /// Records the counters of all routes of this node's proxy, each with its service and its name.
    pub fn record_requests(
        &mut self,
        view: &BaseView,
        routes: impl IntoIterator<Item = (ServiceKey, String, RequestCounts)>,
        now: MonotonicTime,
    ) {
        let mut before = std::mem::take(&mut self.requests);
        let mut streaks = std::mem::take(&mut self.failure_streaks);
        let mut serving = None;
        for (service, route, counts) in routes {
            let is_serving =
                serving.get_or_insert_with(|| serving_services(view)).contains(&service);
            let key = (service, route);
            if let Some((_, last)) = before.get(&key).and_then(VecDeque::back)
                && should_answer(view, &key.0)
                && let Some(streak) = FailureStreak::after(streaks.remove(&key), *last, counts, now)
            {
                self.failure_streaks.insert(key.clone(), streak);
            }
            let mut samples = match before.remove(&key) {
                // Without a replica, the service's own state explains the failures.
                _ if !is_serving => VecDeque::new(),
                Some(old) if old.back().is_some_and(|(_, last)| last.total <= counts.total) => old,
                // The proxy or the route is new.
                _ if self.has_counted_requests => VecDeque::from([(now, RequestCounts::default())]),
                _ => VecDeque::new(),
            };
            samples.push_back((now, counts));
            while samples.get(1).is_some_and(|(at, _)| now - *at >= REQUEST_WINDOW) {
                samples.pop_front();
            }
            self.requests.insert(key, samples);
        }
        self.has_counted_requests = true;
    }

    /// Records that the kernel has killed a process of a container for lack of memory.
    pub fn record_oom_kill(&mut self, container: ContainerId) {
        let count = self.new_kills.entry(container).or_default();
        *count = count.saturating_add(1);
    }

    /// Records why a listener of this node has no socket, or that it has one.
    pub fn record_listener(&mut self, name: &'static str, failure: Option<String>) {
        match failure {
            Some(failure) => self.listeners.insert(name, failure),
            None => self.listeners.remove(name),
        };
    }

    /// Records the states of the daemon's background tasks.
    pub fn record_tasks(&mut self, tasks: BTreeMap<&'static str, TaskState>) {
        self.tasks = tasks;
    }

    /// Records the credentials whose end [is a problem](Expiry::is_problem).
    pub fn record_expiries(&mut self, expiries: Vec<Expiry>) {
        self.expiries = expiries;
    }

    /// Records for how long the disk of the data directory has not finished a write, if that is too long.
    pub fn record_disk_stall(&mut self, stall: Option<Millis>) {
        self.disk_stall = stall;
    }

    /// Records all failures of this node's last examination.
    pub fn record_failures(&mut self, failures: Vec<Failure>) {
        self.failures = failures;
    }

    /// Records a result of a container's monitor. It takes `retries` consecutive failures to make a problem.
    pub fn record_monitor(
        &mut self,
        container: ContainerId,
        result: &HealthCheckResult,
        retries: u32,
        now: WallTime,
    ) {
        if result.passed {
            self.monitors.remove(&container);
            return;
        }
        let failures = self.monitors.entry(container).or_default();
        failures.count = failures.count.saturating_add(1);
        failures.output = result.output.trim().replace(char::is_control, " ");
        if failures.count >= retries {
            failures.problem_since.get_or_insert(now);
        }
    }

    /// Forgets the results of the monitors of all containers but these.
    pub fn retain_monitors(&mut self, containers: &BTreeSet<ContainerId>) {
        self.monitors.retain(|id, _| containers.contains(id));
    }

    /// Records whether a container runs another image than the pinned one.
    #[doc(hidden)]
    pub fn record_image_mismatch(&mut self, container: ContainerId, found: Option<ImageMismatch>) {
        match found {
            Some(mismatch) => self.image_mismatches.insert(container, mismatch),
            None => self.image_mismatches.remove(&container),
        };
    }

    /// Forgets the image mismatches of all containers but these.
    #[doc(hidden)]
    pub fn retain_image_mismatches(&mut self, containers: &BTreeSet<ContainerId>) {
        self.image_mismatches.retain(|id, _| containers.contains(id));
    }

    /// Records this node's links to other clusters, if it is a gateway.
    pub fn record_gateway(&mut self, gateway: Option<Gateway>) {
        self.gateway = gateway;
    }

    /// Forgets what is over. Returns the numbers of kills since the last call.
    pub fn advance(&mut self, view: &BaseView, now: WallTime) -> BTreeMap<ContainerId, u32> {
        let is_current = |(id, restarts): &Run| {
            view.state.container(*id).is_some_and(|it| it.restart_count == *restarts)
        };
        self.ports.retain(|(run, _), _| is_current(run));
        self.multicast.retain(is_current);
        self.kills.retain(|_, kills| now < kills.last + KILLS_REPORTED);
        for (id, count) in &self.new_kills {
            let kills = self.kills.entry(*id).or_insert(Kills { count: 0, first: now, last: now });
            kills.count = kills.count.saturating_add(*count);
            kills.last = now;
        }
        std::mem::take(&mut self.new_kills)
    }
}

/// Whether a route's target is an import, or a service that nobody has stopped.
fn should_answer(view: &BaseView, key: &ServiceKey) -> bool {
    let service = view.state.services().get(key);
    service.is_none_or(|it| it.desired_state == DesiredState::Run && it.replicas != 0)
}

/// The services and imports that should answer requests now.
fn serving_services(view: &BaseView) -> BTreeSet<ServiceKey> {
    let replicas = view.state.containers().filter(|it| it.one_off.is_none());
    let serving = replicas.filter(|it| view.is_serving(it) && !it.is_paused());
    let services: BTreeSet<&ServiceKey> = serving.map(|it| &it.service).collect();
    let imports = view
        .import_routes()
        .into_iter()
        .filter_map(|(key, route)| (route.source?.health == ServiceHealth::Healthy).then_some(key));
    services.into_iter().filter(|key| should_run(view, key)).cloned().chain(imports).collect()
}

fn should_run(view: &BaseView, key: &ServiceKey) -> bool {
    view.state.services().get(key).is_some_and(|it| it.desired_state == DesiredState::Run)
}

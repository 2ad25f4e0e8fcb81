//! Measures this node and its part of each service, every ten seconds.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use fizz_api::Http;
use fizz_cluster::state::ContainerRecord;
use fizz_doctor::DiskUse;
use fizz_history::{History, SAMPLE_INTERVAL, Sample};
use fizz_model::{ContainerId, MonotonicTime, WallTime};
use fizz_node::NodeView;
use fizz_runtime::Runtime;
use fizz_wire::Usage;
use futures_util::{StreamExt, stream};
use tokio::time::{sleep, timeout};

use crate::{
    activity::Activity,
    clock::Clock,
    containers::counters::{self, Counters, Source},
    http::HttpController,
    node_handle::NodeHandle,
    services::Services,
};
use crate::{config::Config, containers::main_process::MainProcess, host::disks::Disks, tasks};

/// How long the runtime and the proxy may take to answer.
const QUERY_TIMEOUT: Duration = Duration::from_secs(3);

/// One run of a container: its id, and how often it was restarted.
type Run = (ContainerId, u32);

/// A running container.
struct Watched {
    /// `PROJECT/SERVICE`.
    service: String,
    /// `None` if its counters were not found.
    source: Option<Source>,
    previous: Option<Counters>,
}

/// What the next sample is compared with.
#[derive(Default)]
struct Readings {
    at: MonotonicTime,
    machine: Option<Counters>,
    containers: BTreeMap<Run, Watched>,
    /// The numbers of requests and of errors, by service.
    requests: Option<BTreeMap<String, [u64; 2]>>,
}

/// Adds a sample to the history at each interval.
pub(crate) struct Sampler {
    config: Arc<Config>,
    clock: Clock,
    node: NodeHandle,
    runtime: Arc<dyn Runtime>,
    http: HttpController,
    history: History,
    disks: Disks,
}

impl Sampler {
    pub(crate) fn new(services: &Services, disks: Disks) -> Self {
        Self {
            config: Arc::new(services.config.clone()),
            clock: services.clock,
            node: services.node.clone(),
            runtime: Arc::clone(&services.runtime),
            http: services.http.clone(),
            history: services.recorder.history.clone(),
            disks,
        }
    }

    pub(crate) async fn run(self, activity: Activity) {
        let mut readings = Readings::default();
        loop {
            let run = activity.begin_run();
            readings.watch_containers(&self.node.view(), &*self.runtime).await;
            let requests = timeout(QUERY_TIMEOUT, count_requests(&self.http)).await.ok().flatten();
            let now = self.clock.now();
            let config = Arc::clone(&self.config);
            let measurement = tasks::blocking(move || {
                (readings.measure(&config, requests, now.monotonic), readings)
            });
            let Ok((sample, measured)) = measurement.await else { return };
            readings = measured;
            // All nodes measure at the same times, so that each step of a chart has the same number of samples.
            let interval = SAMPLE_INTERVAL.0;
            if let Some(mut sample) = sample {
                let disks = self
                    .disks
                    .borrow()
                    .clone()
                    .into_iter()
                    .filter(|disk| disk.used_for == DiskUse::Node);
                sample.node.disk_free_bytes = disks.map(|disk| disk.bytes.0).min().unwrap_or(0);
                self.history.record_sample(WallTime(now.wall.0 / interval * interval), &sample);
            }
            drop(run);
            sleep(Duration::from_millis(interval - self.clock.now().wall.0 % interval + 10)).await;
        }
    }
}

async fn count_requests(http: &impl Http) -> Option<BTreeMap<String, [u64; 2]>> {
    let proxy = Some(http.status().await).filter(|proxy| proxy.error.is_none())?;
    let mut counts: BTreeMap<String, [u64; 2]> = BTreeMap::new();
    for route in proxy.routes {
        let [requests, errors] = counts.entry(route.service).or_default();
        *requests += route.responses.iter().sum::<u64>();
        *errors += route.responses.last().copied().unwrap_or(0);
    }
    Some(counts)
}

impl Readings {
    /// Follows the running containers. The runtime is asked once for each run.
    async fn watch_containers(&mut self, view: &NodeView, runtime: &dyn Runtime) {
        let running = view.state.containers_on(view.me).filter(|it| it.state.is_up());
        let mut running: BTreeMap<Run, Arc<ContainerRecord>> =
            running.map(|it| ((it.id, it.restart_count), Arc::clone(it))).collect();
        self.containers.retain(|run, _| running.remove(run).is_some());
        let found = stream::iter(running).filter_map(|(run, record)| async move {
            let id = record.runtime_id.as_ref()?;
            let description = runtime.inspect(id).await.ok()?;
            let process = MainProcess::of(id, &description);
            let source = process.and_then(|process| Source::find(&process, &id.0));
            Some((run, Watched { service: record.service.to_string(), source, previous: None }))
        });
        self.containers.extend(found.take_until(sleep(QUERY_TIMEOUT)).collect::<Vec<_>>().await);
    }

    /// `None` the first time, as rates need two measurements.
    fn measure(
        &mut self,
        config: &Config,
        requests: Option<BTreeMap<String, [u64; 2]>>,
        now: MonotonicTime,
    ) -> Option<Sample> {
        let elapsed_ms = (now - std::mem::replace(&mut self.at, now)).0.max(1);
        let mut sample = Sample { node_name: config.node.name.to_string(), ..Sample::default() };
        let mut networks = BTreeSet::new();
        for container in self.containers.values_mut() {
            let Some(source) = &container.source else { continue };
            let counts_network = match source.network {
                Some(inode) => networks.insert(inode),
                None => false,
            };
            let counters = source.read(counts_network);
            // A container that takes over the counting of a shared network has no earlier count of it.
            let mut previous = container.previous.replace(counters).unwrap_or(counters);
            if (previous.rx_bytes, previous.tx_bytes) == (0, 0) {
                previous.rx_bytes = counters.rx_bytes;
                previous.tx_bytes = counters.tx_bytes;
            }
            add(
                sample.services.entry(container.service.clone()).or_default(),
                counters,
                previous,
                elapsed_ms,
            );
        }
        let before = std::mem::replace(&mut self.requests, requests);
        for (service, counts) in self.requests.iter().flatten() {
            let Some(before) = &before else { break };
            let earlier = before
                .get(service)
                .copied()
                .filter(|earlier| earlier[0] <= counts[0])
                .unwrap_or_default();
            let [requests, errors] = [0, 1].map(|index| {
                counts[index].saturating_sub(earlier[index]).saturating_mul(3_600_000) / elapsed_ms
            });
            if requests > 0 {
                for usage in [sample.services.entry(service.clone()).or_default(), &mut sample.node]
                {
                    usage.requests_per_hour += requests;
                    usage.errors_per_hour += errors;
                }
            }
        }
        let machine = counters::of_machine();
        add(&mut sample.node, machine, self.machine.replace(machine)?, elapsed_ms);
        Some(sample)
    }
}

/// Adds the usage between two readings.
fn add(usage: &mut Usage, now: Counters, before: Counters, elapsed_ms: u64) {
    let per_second =
        |now: u64, before: u64| now.saturating_sub(before).saturating_mul(1000) / elapsed_ms;
    // A hundredth of a percent is 100 µs per second.
    usage.cpu_hundredths_percent += per_second(now.cpu_us, before.cpu_us) / 100;
    usage.memory_bytes += now.memory_bytes;
    usage.read_bytes_per_second += per_second(now.read_bytes, before.read_bytes);
    usage.write_bytes_per_second += per_second(now.write_bytes, before.write_bytes);
    usage.rx_bytes_per_second += per_second(now.rx_bytes, before.rx_bytes);
    usage.tx_bytes_per_second += per_second(now.tx_bytes, before.tx_bytes);
}

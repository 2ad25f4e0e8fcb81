//! Measures this node and its part of each service, every ten seconds.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use fizz_api::DaemonHandle;
use fizz_cluster::state::ContainerRecord;
use fizz_history::{SAMPLE_INTERVAL, Sample};
use fizz_model::{ContainerId, MonotonicTime, WallTime};
use fizz_wire::Usage;
use futures_util::{StreamExt, stream};
use tokio::time::{sleep, timeout};

use crate::containers::counters::{self, Counters, Source};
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
struct Sampler {
    at: MonotonicTime,
    machine: Option<Counters>,
    containers: BTreeMap<Run, Watched>,
    /// The numbers of requests and of errors, by service.
    requests: Option<BTreeMap<String, [u64; 2]>>,
}

pub(super) async fn run(config: Config, backend: DaemonHandle, disks: Disks) {
    let (config, mut sampler) = (Arc::new(config), Sampler::default());
    loop {
        sampler.watch_containers(&backend).await;
        let requests = timeout(QUERY_TIMEOUT, count_requests(&backend)).await.ok().flatten();
        let (now, config) = ((backend.clock)(), Arc::clone(&config));
        let measure = move || (sampler.measure(&config, requests, now.monotonic), sampler);
        let Ok((sample, measured)) = tasks::blocking(measure).await else { return };
        sampler = measured;
        // All nodes measure at the same times, so that each step of a chart has the same number of samples.
        let interval = SAMPLE_INTERVAL.0;
        if let Some(mut sample) = sample {
            let disks =
                disks.borrow().clone().into_iter().filter(|disk| disk.setting != Some("run_dir"));
            sample.node.disk_free_bytes = disks.map(|disk| disk.bytes.0).min().unwrap_or(0);
            backend.history.record_sample(WallTime(now.wall.0 / interval * interval), &sample);
        }
        sleep(Duration::from_millis(interval - (backend.clock)().wall.0 % interval + 10)).await;
    }
}

async fn count_requests(backend: &DaemonHandle) -> Option<BTreeMap<String, [u64; 2]>> {
    let proxy = Some(backend.http.status().await).filter(|proxy| proxy.error.is_none())?;
    let mut counts: BTreeMap<String, [u64; 2]> = BTreeMap::new();
    for route in proxy.routes {
        let [requests, errors] = counts.entry(route.service).or_default();
        *requests += route.responses.iter().sum::<u64>();
        *errors += route.responses.last().copied().unwrap_or(0);
    }
    Some(counts)
}

impl Sampler {
    /// Follows the running containers. The runtime is asked once for each run.
    async fn watch_containers(&mut self, backend: &DaemonHandle) {
        let view = backend.view.borrow().clone();
        let running = view.state.containers().filter(|it| it.node == view.me && it.state.is_up());
        let mut running: BTreeMap<Run, Arc<ContainerRecord>> =
            running.map(|it| ((it.id, it.restart_count), Arc::clone(it))).collect();
        self.containers.retain(|run, _| running.remove(run).is_some());
        let found = stream::iter(running).filter_map(|(run, record)| async move {
            let id = record.runtime_id.as_ref()?;
            let description = backend.runtime.inspect(id).await.ok()?;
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
            let counters = source.read(source.network.is_some_and(|inode| networks.insert(inode)));
            // A container that takes over the counting of a shared network has no earlier count of it.
            let mut previous = container.previous.replace(counters).unwrap_or(counters);
            if (previous.rx_bytes, previous.tx_bytes) == (0, 0) {
                (previous.rx_bytes, previous.tx_bytes) = (counters.rx_bytes, counters.tx_bytes);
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
            if 0 < requests {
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

//! Looks at the volumes and paths that this node has records of, and reports what it finds to the node's state machine.
//! It also is the last check before a container starts on such data, and before a copy of it counts.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use fizz_cluster::state::{DataCondition, DataFinding, DataIdentity, DataKey, DataRecord};
use fizz_model::{ContainerId, NodeId, RuntimeId, WallTime, is_path};
use fizz_node::{
    AnonymousMounts, DataReport, DataSurvey, Event, NodeView, RuntimeStatus, describe_loss,
};
use fizz_runtime::{
    KeyedLocks, Runtime, RuntimeError, VolumeInfo, anonymous_mounts, is_anonymous_volume, labels,
};
use fizz_storage::probe::{possible_mount_points, probe_known_path, probe_volume};
use tokio::{
    sync::{Mutex, OwnedMutexGuard, mpsc, watch},
    time::{Instant, sleep, timeout, timeout_at},
};
use tracing::debug;

use super::{
    data_disks::DataDisks, data_paths, known_directories::KnownDirectories,
    mount_points::MountPoints,
};
use crate::{activity::Activity, tasks};

/// How often all data is looked at.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// How soon a change of the records or containers, and the first write to new data, are noticed.
const CHANGE_INTERVAL: Duration = Duration::from_secs(1);

/// How long a disk, or the runtime, may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// Looks at this node's data.
pub(crate) struct DataWatcher {
    runtime: Arc<dyn Runtime>,
    view: watch::Receiver<Arc<NodeView>>,
    events: mpsc::Sender<Event>,
    /// Locked from the first look until the report is sent, so that an older finding never follows a newer one.
    memory: Mutex<Memory>,
    /// Held for a name either by a report or by a swap. Between the renames of a swap, the data seems to be missing.
    swaps: KeyedLocks<String>,
    /// Measures the disks that the data is on.
    pub(crate) disks: DataDisks,
}

struct Memory {
    /// The volumes in the runtime's last list.
    volumes: BTreeMap<String, VolumeInfo>,
    /// The anonymous volumes of containers. They never change.
    anonymous_mounts: AnonymousMounts,
    /// One lock for each name, so that a disk that hangs blocks one thread, and delays one report.
    probes: BTreeMap<String, Arc<Mutex<()>>>,
    directories: KnownDirectories,
    mount_points: MountPoints,
}

/// What makes a new report due when it changes: the records, and which containers exist and run.
type Situation = (Vec<(String, WallTime)>, Vec<(ContainerId, bool)>);

type Records = Vec<(String, Arc<DataRecord>)>;

/// Data of which no swap begins while this exists.
#[derive(Default)]
struct DataAtRest {
    records: Records,
    guards: Vec<OwnedMutexGuard<()>>,
    /// The names that were left out, because their swap has not ended.
    in_swap: Vec<String>,
}

impl DataWatcher {
    pub(crate) fn new(
        data_dir: &Path,
        runtime: Arc<dyn Runtime>,
        view: watch::Receiver<Arc<NodeView>>,
        events: mpsc::Sender<Event>,
    ) -> Self {
        let memory = Memory {
            volumes: BTreeMap::new(),
            anonymous_mounts: AnonymousMounts::new(),
            probes: BTreeMap::new(),
            directories: KnownDirectories::open(data_dir),
            mount_points: MountPoints::new(Arc::clone(&runtime)),
        };
        Self {
            runtime,
            view,
            events,
            memory: Mutex::new(memory),
            swaps: KeyedLocks::default(),
            disks: DataDisks::default(),
        }
    }

    /// Keeps this data from being looked at, and so from being started on, until the guards are dropped.
    pub(crate) async fn begin_swap(&self, names: &[String]) -> Vec<OwnedMutexGuard<()>> {
        // Reports lock in the same order.
        let names: BTreeSet<&String> = names.iter().collect();
        let mut guards = vec![];
        for name in names {
            guards.push(self.swaps.lock(name.clone()).await);
        }
        guards
    }

    /// Reports until the daemon stops.
    pub(crate) async fn run(self: Arc<Self>, activity: Activity) {
        let mut last_report: Option<(Instant, Situation)> = None;
        let mut views = self.view.clone();
        loop {
            // Only the first write to new data comes without a new view.
            if let Some((time, _)) = &last_report
                && unused_records(&self.view()).is_empty()
            {
                drop(timeout_at(*time + REPORT_INTERVAL - CHANGE_INTERVAL, views.changed()).await);
            }
            sleep(CHANGE_INTERVAL).await;
            let _run = activity.begin_run();
            let view = self.view();
            if view.runtime != RuntimeStatus::Up {
                last_report = None;
                continue;
            }
            let situation = situation(&view);
            let is_current = last_report
                .as_ref()
                .is_some_and(|(time, last)| time.elapsed() < REPORT_INTERVAL && *last == situation);
            if is_current && !self.has_new_content(&view).await {
                continue;
            }
            last_report = Some((Instant::now(), situation));
            if let Err(why) = self.report(&view, own_records(&view, |_, _| true), true).await {
                debug!(why, "can't check this node's data");
            }
        }
    }

    /// Looks at the selected data now, and reports it. Fails unless all of it that was used is what its record names.
    pub(crate) async fn verify(
        &self,
        is_selected: impl Fn(&str, &DataRecord) -> bool + Send,
    ) -> Result<(), String> {
        let view = self.view();
        let records = own_records(&view, |name, record| {
            record.condition != DataCondition::Released && is_selected(name, record)
        });
        if records.is_empty() {
            return Ok(());
        }
        let findings = self.report(&view, records.clone(), false).await?;
        for (name, record) in records.into_iter().filter(|(_, record)| record.is_needed()) {
            let loss = match findings.get(&name) {
                Some(Ok(finding)) => record.loss_in(finding),
                Some(Err(error)) => return Err(format!("cannot read {name}: {error}")),
                None => None,
            };
            if let Some(loss) = loss {
                return Err(describe_loss(
                    &view.state,
                    &DataKey { name, node: view.me },
                    &record,
                    loss,
                ));
            }
        }
        Ok(())
    }

    fn view(&self) -> Arc<NodeView> {
        Arc::clone(&self.view.borrow())
    }

    /// Whether data that was empty so far has content. The runtime is asked only about new mount points.
    async fn has_new_content(&self, view: &NodeView) -> bool {
        let unused = unused_records(view);
        if unused.is_empty() {
            return false;
        }
        let findings = self.memory.lock().await.look_at(view.me, &unused).await;
        findings.values().any(|finding| matches!(finding, Ok(DataFinding::Filled(_))))
    }

    async fn report(
        &self,
        view: &NodeView,
        records: Records,
        with_survey: bool,
    ) -> Result<BTreeMap<String, io::Result<DataFinding>>, String> {
        let mut memory = self.memory.lock().await;
        let at_rest = self.wait_for_swaps(records).await;
        let listed = async {
            let volumes = self.runtime.volumes(None).await?;
            self.disks.record_volumes(&volumes);
            memory.volumes =
                volumes.into_iter().map(|volume| (volume.name.clone(), volume)).collect();
            if with_survey { self.survey(view, &mut memory).await.map(Some) } else { Ok(None) }
        };
        let survey = timeout(ANSWER_TIMEOUT, listed).await;
        let survey = survey.map_err(|_| "timed out listing the runtime's volumes")?;
        let survey = survey.map_err(|error| error.to_string())?;
        let mut findings = memory.look_at(view.me, &at_rest.records).await;
        for name in at_rest.in_swap {
            let why = "an earlier copy is being put in its place";
            findings.insert(name, Err(io::Error::new(io::ErrorKind::ResourceBusy, why)));
        }
        let reported = at_rest.records.into_iter().filter_map(|(name, record)| {
            let finding = findings.get(&name)?.as_ref().ok()?.clone();
            Some((name, (record.since, finding)))
        });
        let report = DataReport { findings: reported.collect(), survey };
        // When the daemon stops, events are no longer received.
        drop(self.events.send(Event::DataReported(Box::new(report))).await);
        Ok(findings)
    }

    /// Waits for the end of each swap of this data, for as long as a disk may take to answer.
    async fn wait_for_swaps(&self, records: Records) -> DataAtRest {
        let deadline = Instant::now() + ANSWER_TIMEOUT;
        let mut at_rest = DataAtRest::default();
        for (name, record) in records {
            match timeout_at(deadline, self.swaps.lock(name.clone())).await {
                Ok(guard) => {
                    at_rest.guards.push(guard);
                    at_rest.records.push((name, record));
                }
                Err(_) => at_rest.in_swap.push(name),
            }
        }
        at_rest
    }

    /// Finds the data that may have no record yet.
    async fn survey(
        &self,
        view: &NodeView,
        memory: &mut Memory,
    ) -> Result<DataSurvey, RuntimeError> {
        let containers = view.state.containers_on(view.me);
        let containers: BTreeMap<ContainerId, RuntimeId> = containers
            .filter_map(|container| Some((container.id, container.runtime_id.clone()?)))
            .collect();
        memory.anonymous_mounts.retain(|id, _| containers.contains_key(id));
        let is_recorded = |name: &str| view.state.data(name, view.me).is_some();
        memory.probes.retain(|name, _| is_recorded(name));
        memory.directories.retain(is_recorded);
        memory.mount_points.retain(is_recorded);
        let has_anonymous = memory.volumes.keys().any(|name| is_anonymous_volume(name));
        for (id, runtime_id) in containers {
            if !has_anonymous || memory.anonymous_mounts.contains_key(&id) {
                continue;
            }
            match self.runtime.inspect(&runtime_id).await {
                Ok(inspection) => {
                    drop(memory.anonymous_mounts.insert(id, anonymous_mounts(&inspection)))
                }
                Err(error) if error.is_unavailable() => return Err(error),
                Err(error) => {
                    debug!(container = %id, %error, "cannot find a container's anonymous volumes")
                }
            }
        }
        let of_projects = memory.volumes.values().filter_map(|volume| {
            // Copies and data that was set aside have no key in a Compose file.
            if !volume.labels.contains_key(labels::RESOURCE) {
                return None;
            }
            if volume.driver != "local" || !volume.options.is_empty() {
                return None;
            }
            Some((volume.name.clone(), volume.labels.get(labels::PROJECT)?.parse().ok()?))
        });
        Ok(DataSurvey {
            project_volumes: of_projects.collect(),
            anonymous_mounts: memory.anonymous_mounts.clone(),
        })
    }
}

impl Memory {
    /// The findings for these records. Data that cannot be judged is left out: a volume with a driver, and a path whose
    /// automount is idle.
    async fn look_at(
        &mut self,
        node: NodeId,
        records: &Records,
    ) -> BTreeMap<String, io::Result<DataFinding>> {
        let names = || records.iter().map(|(name, _)| name.clone());
        let paths: BTreeSet<String> = names().filter(|name| is_path(name)).collect();
        let locations = data_paths::locate(paths, &BTreeSet::new()).await;
        let mut findings = BTreeMap::new();
        for name in names() {
            let finding = match (is_path(&name), &locations, self.volumes.get(&name).cloned()) {
                (false, _, None) => Ok(Some(DataFinding::Missing)),
                (false, _, Some(volume)) => {
                    self.blocking(&name, move || Ok(probe_volume(&volume))).await
                }
                (true, Err(error), _) => Err(io::Error::other(error.to_string())),
                (true, Ok((network_paths, _)), _) if network_paths.contains(&name) => {
                    Ok(Some(DataFinding::Filled(DataIdentity::NetworkFileSystem)))
                }
                (true, Ok((_, local_paths)), _) if local_paths.contains(&name) => {
                    self.look_at_path(&name).await.map(Some)
                }
                (true, Ok(_), _) => Ok(None),
            };
            findings.extend(finding.transpose().map(|finding| (name, finding)));
        }
        for (name, record) in records {
            if let Some(Ok(DataFinding::Filled(identity))) = findings.get(name)
                && *identity != DataIdentity::NetworkFileSystem
                && self.mount_points.is_unused(name, record)
            {
                if self.has_only_mount_points(node, name, record).await {
                    let identity = identity.clone();
                    let empty = DataFinding::Empty { identity, emptied_at: None };
                    findings.insert(name.clone(), Ok(empty));
                } else {
                    self.mount_points.mark_used(name, record);
                }
            }
        }
        drop(timeout(ANSWER_TIMEOUT, self.directories.save()).await);
        findings
    }

    /// Whether all content of a volume or path is known to be mount points.
    async fn has_only_mount_points(
        &mut self,
        node: NodeId,
        name: &str,
        record: &DataRecord,
    ) -> bool {
        let root = PathBuf::from(self.volumes.get(name).map_or(name, |it| &it.mountpoint));
        let found = self.blocking(name, move || Ok(possible_mount_points(&root))).await;
        let Ok(Some(paths)) = found else { return false };
        if !self.mount_points.contains_all(name, &paths) {
            let learned =
                timeout(ANSWER_TIMEOUT, self.mount_points.learn(node, &record.project)).await;
            if !matches!(learned, Ok(Ok(()))) {
                debug!(name, "can't find the mount points in data, so they count as content");
            }
        }
        self.mount_points.contains_all(name, &paths)
    }

    async fn look_at_path(&mut self, name: &str) -> io::Result<DataFinding> {
        let path = PathBuf::from(name);
        let known = self.directories.get(name);
        let (finding, filled) = self.blocking(name, move || probe_known_path(&path, known)).await?;
        if let Some(directory) = filled {
            self.directories.insert(name, directory);
        }
        Ok(finding)
    }

    async fn blocking<T: Send + 'static>(
        &mut self,
        name: &str,
        look: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let hangs = || io::Error::new(io::ErrorKind::TimedOut, "its disk is not responding");
        let probe = Arc::clone(self.probes.entry(name.to_owned()).or_default());
        let guard = probe.try_lock_owned().map_err(|_| hangs())?;
        let probing = tasks::blocking(move || {
            let _guard = guard;
            look()
        });
        let probed = timeout(ANSWER_TIMEOUT, probing).await;
        probed.map_err(|_| hangs())?.map_err(io::Error::other)?
    }
}

fn own_records(view: &NodeView, is_selected: impl Fn(&str, &DataRecord) -> bool) -> Records {
    let own = view
        .state
        .all_data()
        .filter(|(key, record)| key.node == view.me && is_selected(&key.name, record));
    own.map(|(key, record)| (key.name.clone(), Arc::clone(record))).collect()
}

/// The records of this node's data that was empty so far.
fn unused_records(view: &NodeView) -> Records {
    own_records(view, |_, record| !record.is_used && record.condition != DataCondition::Released)
}

fn situation(view: &NodeView) -> Situation {
    let records =
        own_records(view, |_, _| true).into_iter().map(|(name, record)| (name, record.since));
    let containers = view.state.containers_on(view.me);
    let created = containers.filter(|container| container.runtime_id.is_some());
    (records.collect(), created.map(|container| (container.id, container.state.is_up())).collect())
}

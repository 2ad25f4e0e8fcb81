//! Volumes and paths on the machines' disks, and what the daemons and runtimes do with them. Like a real runtime, the
//! simulated one creates a missing volume or path when a container starts. It checks the rule of the records of data: no
//! container starts on empty data where used data existed.

use std::collections::{BTreeMap, BTreeSet};

use fizz_cluster::state::{DataFinding, DataIdentity};
use fizz_model::{ContainerId, RuntimeState, WallTime, spec::ServiceFizzSettings};
use fizz_node::{
    DataReport, DataSurvey, Effect, Event, Failure, Launch, NodeInventory, Request, VolumeAction,
    VolumeRequest, VolumeTask, copied_data_name,
};
use fizz_scheduler::{is_path, mounted_data};
use fizz_testing::{MILLI, Micros, SECOND};

use crate::{
    events::SimEvent, replica_data::ReplicaHistory, runtime, simulation::Simulation, users::Purpose,
};

/// The disk of the path, and the root file system that is there while it is not mounted.
const DISK: &str = "/srv";
const ROOT: &str = "/";

/// How long a container must have run until its first write counts: the daemon looks once a second, and then gossips.
pub(crate) const NOTICE_TIME: Micros = 3 * SECOND;

/// A volume or path that exists.
#[derive(Clone, Debug)]
pub(crate) struct Place {
    identity: DataIdentity,
    pub(crate) has_content: bool,
    changed: WallTime,
}

/// The volumes and paths of one machine.
#[derive(Clone, Default)]
pub(crate) struct Places {
    pub(crate) live: BTreeMap<String, Place>,
    /// The paths on the disk, while that is not mounted.
    pub(crate) unmounted: Option<BTreeMap<String, Place>>,
    /// The complete copies by volume and time, and whether they have content. An installed one is `None`.
    pub(crate) copies: BTreeMap<(String, WallTime), Option<bool>>,
    /// What each container mounts, and since when it has run under this daemon.
    writers: BTreeMap<ContainerId, (Vec<String>, Micros)>,
    /// When each task ends.
    tasks: BTreeMap<VolumeTask, Micros>,
    next_report: Micros,
}

/// The data on all machines.
#[derive(Default)]
pub(crate) struct DataDisks {
    pub(crate) machines: Vec<Places>,
    /// The volumes and paths that must not be empty at a start.
    pub(crate) used: BTreeSet<String>,
    /// In the scenario with several replicas, what these have done.
    pub(crate) replicas: Option<ReplicaHistory>,
}

impl DataDisks {
    /// Notes that a person has deleted data or given it up. Containers that still run do not make it count again.
    pub(crate) fn give_up(&mut self, is_selected: impl Fn(&str) -> bool) {
        self.used.retain(|name| !is_selected(name));
        let writers = self.machines.iter_mut().flat_map(|places| places.writers.values_mut());
        writers.for_each(|(names, _)| names.retain(|name| !is_selected(name)));
    }
}

impl Places {
    /// Creates a volume or path unless it exists.
    pub(crate) fn ensure(&mut self, name: &str, now: WallTime) -> &mut Place {
        let identity = if is_path(name) {
            DataIdentity::MountPoint(if self.unmounted.is_some() { ROOT } else { DISK }.to_owned())
        } else {
            DataIdentity::Volume(now.0.to_string())
        };
        self.live.entry(name.to_owned()).or_insert(Place {
            identity,
            has_content: false,
            changed: now,
        })
    }

    /// Removes the content of a volume or path, and leaves it there.
    pub(crate) fn empty(&mut self, name: &str, now: WallTime) {
        if let Some(place) = self.live.get_mut(name) {
            (place.has_content, place.changed) = (false, now);
        }
    }

    /// Mounts the disk of the paths, or unmounts it.
    pub(crate) fn set_mounted(&mut self, is_mounted: bool) {
        if is_mounted == self.unmounted.is_none() {
            return;
        }
        let paths = self.live.extract_if(.., |name, _| is_path(name)).collect();
        match self.unmounted.take() {
            Some(paths_on_disk) => self.live.extend(paths_on_disk),
            None => self.unmounted = Some(paths),
        }
    }

    fn finding(&self, name: &str) -> DataFinding {
        let has_copies = |volume| self.copies.keys().any(|(name, _)| name == volume);
        match self.live.get(name).cloned() {
            None if copied_data_name(name).is_some_and(has_copies) => {
                DataFinding::Filled(DataIdentity::Volume(String::new()))
            }
            None => DataFinding::Missing,
            Some(Place { identity, has_content: true, .. }) => DataFinding::Filled(identity),
            Some(Place { identity, changed, .. }) => {
                DataFinding::Empty { identity, emptied_at: Some(changed) }
            }
        }
    }
}

impl Simulation {
    pub(crate) fn data_disks(&mut self) -> &mut DataDisks {
        self.data_disks.get_or_insert_default()
    }

    pub(crate) fn places(&mut self, index: usize) -> &mut Places {
        &mut self.data_disks().machines[index]
    }

    /// Carries out an effect on a machine's runtime.
    pub(crate) fn apply_with_data(&mut self, index: usize, run_id: u64, effect: Effect) {
        let wall = self.machines[index].now(self.queue.now).wall;
        let mut refusal = None;
        if let Effect::Launch(launch) | Effect::Start(launch) = &effect {
            refusal = self.mount_data(index, run_id, launch).err().map(|reason| {
                let failure = Failure { reason: reason.into(), is_transient: true };
                Event::OperationFinished(launch.container, Err(failure), None)
            });
        } else if let Effect::TearDown { volumes: true, .. } = effect {
            self.places(index).live.retain(|name, _| is_path(name));
            self.places(index).copies.retain(|(name, _), _| is_path(name));
            self.report_data(index, run_id);
        }
        let event =
            refusal.or_else(|| runtime::apply(&mut self.machines[index].containers, effect, wall));
        let when = self.random_time_within(200 * MILLI);
        event.into_iter().for_each(|event| {
            self.queue.schedule(when, SimEvent::DeliverEvent(index, run_id, event))
        });
    }

    fn mount_data(&mut self, index: usize, run_id: u64, launch: &Launch) -> Result<(), String> {
        let settings = ServiceFizzSettings::default();
        let names: Vec<String> =
            mounted_data(&launch.spec, &settings, &launch.project).map(|data| data.name).collect();
        self.verify_data(index, run_id, &names)?;
        let (now, wall) = (self.queue.now, self.machines[index].now(self.queue.now).wall);
        let replicas = self.data_disks().replicas.as_ref();
        let may_be_empty =
            launch.no_start || replicas.is_some_and(ReplicaHistory::has_volume_on_each_node);
        if !launch.no_start {
            self.check_replica_start(index, launch, &names);
        }
        for name in &names {
            let place = self.places(index).ensure(name, wall);
            let was_empty = !place.has_content;
            place.has_content |= !launch.no_start;
            if was_empty && !may_be_empty && self.data_disks().used.contains(name) {
                let state = self.machines[index].run.as_ref().map(|run| &run.view);
                let records = state.map(|state| Vec::from_iter(state.data_named(name)));
                self.fail(format!("n{index} starts {} on empty {name}: {records:?}", launch.name));
            }
        }
        self.places(index).writers.insert(launch.container, (names, now));
        Ok(())
    }

    /// The daemon's last check before a start, and before a copy counts. It always reports what it finds.
    fn verify_data(&mut self, index: usize, run_id: u64, names: &[String]) -> Result<(), String> {
        let machine = &self.machines[index];
        let (me, view) = (machine.id, machine.run.as_ref().ok_or("no daemon")?.view.clone());
        let places = self.places(index);
        let records = || names.iter().filter_map(|name| Some((name, view.data(name, me)?)));
        let loss = records().find_map(|(name, record)| record.loss_in(&places.finding(name)));
        let findings =
            records().map(|(name, record)| (name.clone(), (record.since, places.finding(name))));
        let report = Box::new(DataReport { findings: findings.collect(), survey: None });
        let event = SimEvent::DeliverEvent(index, run_id, Event::DataReported(report));
        self.queue.schedule(self.queue.now, event);
        let Some(loss) = loss else { return Ok(()) };
        self.counters.count("uses of other data refused");
        Err(format!("{loss:?}"))
    }

    fn report_data(&mut self, index: usize, run_id: u64) {
        let machine = &self.machines[index];
        let Some((me, view)) = machine.run.as_ref().map(|run| (machine.id, run.view.clone()))
        else {
            return;
        };
        let places = self.places(index);
        let own = view.all_data().filter(|(key, _)| key.node == me);
        let findings =
            own.map(|(key, record)| (key.name.clone(), (record.since, places.finding(&key.name))));
        let volumes = places.live.keys().filter(|name| !is_path(name)).cloned();
        let project_volumes = volumes.clone().map(|name| (name, "shop".parse().unwrap())).collect();
        let survey = Some(DataSurvey { project_volumes, ..DataSurvey::default() });
        let report = Box::new(DataReport { findings: findings.collect(), survey });
        let advertised = view.nodes().get(&me).into_iter().flat_map(|node| &node.local_resources);
        let missing = advertised
            .filter(|name| is_path(name) && !places.live.contains_key(*name))
            .cloned()
            .collect();
        let inventory = NodeInventory {
            project_volumes: volumes.collect(),
            missing,
            ..NodeInventory::default()
        };
        for event in [Event::NodeInventory(inventory), Event::DataReported(report)] {
            self.queue.schedule(self.queue.now, SimEvent::DeliverEvent(index, run_id, event));
        }
    }

    /// Does what a machine's daemon does by itself: it looks at its data, and carries out its tasks.
    pub(crate) fn watch_data(&mut self, index: usize) {
        let (now, machine) = (self.queue.now, &self.machines[index]);
        let is_running = |id: &ContainerId| {
            let mut containers = machine.containers.values();
            containers.any(|found| {
                found.container == *id && matches!(found.state, RuntimeState::Running { .. })
            })
        };
        let Some(disks) = self.data_disks.as_mut() else { return };
        let places = &mut disks.machines[index];
        places.writers.retain(|id, _| is_running(id) && machine.is_member());
        let Some(run) = machine.run.as_ref().filter(|run| run.commits.is_idle()) else { return };
        let noticed = places.writers.values().filter(|(_, since)| since + NOTICE_TIME <= now);
        disks.used.extend(noticed.flat_map(|(names, _)| names).cloned());
        let (run_id, listed) = (run.id, run.node.view().base.volume_tasks);
        places.tasks.retain(|task, _| listed.contains(task));
        if places.next_report <= now {
            places.next_report = now + SECOND;
            self.report_data(index, run_id);
        }
        for task in listed {
            let duration = match task.action {
                VolumeAction::Refresh { previous: Some(previous), every, cutoff, .. }
                    if cutoff <= previous =>
                {
                    every.0 * MILLI
                }
                VolumeAction::Refresh { .. }
                | VolumeAction::Precopy { .. }
                | VolumeAction::LastPass { .. }
                | VolumeAction::CheckFailover { .. }
                | VolumeAction::Snapshot { .. }
                | VolumeAction::RemoveSnapshot { .. }
                | VolumeAction::Revert { .. }
                | VolumeAction::Empty { .. }
                | VolumeAction::Install { .. }
                | VolumeAction::SetAside { .. }
                | VolumeAction::DiscardCopies { .. } => 0,
            };
            let end = self.random_time_within(2 * SECOND) + duration;
            if now < *self.places(index).tasks.entry(task.clone()).or_insert(end) {
                continue;
            }
            let result = self.carry_out_with_data(index, run_id, &task);
            self.log_message(|| {
                format!("n{index} ends {:?} of {:?}: {result:?}", task.action, task.group)
            });
            self.places(index).tasks.insert(task.clone(), now + 10 * SECOND);
            let request = Request::Volume(Box::new(VolumeRequest::Finished(task, result)));
            self.send_request(index, request, Purpose::Other);
        }
    }

    fn carry_out_with_data(
        &mut self,
        index: usize,
        run_id: u64,
        task: &VolumeTask,
    ) -> Result<WallTime, String> {
        let time = self.machines[index].now(self.queue.now).wall;
        for name in &task.volumes_with_files {
            let has_content = self.places(index).live.get(name).map(|place| place.has_content);
            match task.action {
                VolumeAction::Precopy { .. } | VolumeAction::CheckFailover { .. } => {}
                VolumeAction::Snapshot { .. }
                | VolumeAction::RemoveSnapshot { .. }
                | VolumeAction::Revert { .. }
                | VolumeAction::Empty { .. } => {
                    unreachable!("this scenario undoes nothing")
                }
                VolumeAction::LastPass { to, .. } | VolumeAction::Refresh { to, .. } => {
                    let receiver = self
                        .machines
                        .iter()
                        .find(|machine| machine.id == to && machine.is_running());
                    let receiver = receiver.ok_or("no stream")?;
                    let volume = receiver.run.as_ref().and_then(|run| run.view.volume(name));
                    let keep = volume
                        .filter(|volume| volume.is_copied_to(to))
                        .ok_or("unexpected")?
                        .standby
                        .get(&to);
                    let (keep, receiver) = (keep.copied().flatten(), receiver.index);
                    let places = self.places(receiver);
                    if places.live.get(name).is_some_and(|place| place.has_content) {
                        return Err("it has data".to_owned());
                    }
                    places.copies.retain(|(volume, time), _| volume != name || Some(*time) == keep);
                    places
                        .copies
                        .insert((name.clone(), time), Some(has_content.ok_or("it is not there")?));
                }
                VolumeAction::Install { copy } => {
                    let places = self.places(index);
                    let copy =
                        places.copies.get_mut(&(name.clone(), copy)).ok_or("there is no copy")?;
                    let Some(has_content) = copy.take() else { continue };
                    places.ensure(name, time).has_content = has_content;
                    self.counters.count("copies installed");
                }
                VolumeAction::SetAside { .. } => drop(self.places(index).live.remove(name)),
                VolumeAction::DiscardCopies { .. } => {
                    self.places(index).copies.retain(|(volume, _), _| volume != name)
                }
            }
        }
        if matches!(task.action, VolumeAction::LastPass { .. } | VolumeAction::Refresh { .. }) {
            self.verify_data(index, run_id, &task.group)?;
        }
        Ok(time)
    }
}

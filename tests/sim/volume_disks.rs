//! The data of one project on the machines' disks, and the daemons' tasks with it. The content of a volume is the list
//! of all writes to it, so that a lost or forked write shows.

use std::collections::{BTreeMap, BTreeSet};

use fizz_cluster::state::{DataFinding, DataIdentity};
use fizz_model::{NodeId, RuntimeState, WallTime};
use fizz_node::{
    DataReport, Event, NodeInventory, Request, VolumeAction, VolumeRequest, VolumeTask,
    leftover_data_name,
};
use fizz_testing::{MILLI, Micros, SECOND};

use crate::{ledger::Ledger, machine::Machine, simulation::Simulation, users::Purpose};

/// The project's data. It must always change its node together.
pub(crate) const PATH: &str = "/srv/logs";
pub(crate) const VOLUME: &str = "shop_data";

pub(crate) type Content = Vec<Micros>;

/// The data on one machine.
#[derive(Default)]
pub(crate) struct DataDisk {
    /// What containers get.
    pub(crate) live: BTreeMap<String, Content>,
    /// The complete copies by volume and time. One that was installed has no content any more.
    pub(crate) copies: BTreeMap<(String, WallTime), Option<Content>>,
    /// The earlier copies, `NAME.before-TIME`, by their names.
    pub(crate) kept: BTreeMap<String, Content>,
    /// All that was ever set aside. A revert may have used it since.
    pub(crate) set_aside: BTreeMap<String, Content>,
    /// The number of all writes after the last one on this machine.
    pub(crate) write_count: usize,
    /// The tasks of the daemon's current run, each with its start and its end. One that has succeeded ends never.
    jobs: BTreeMap<VolumeTask, (Micros, Micros)>,
    /// The run of the daemon, and whether it was told that the machine has the volume.
    reported: Option<(u64, bool)>,
}

impl DataDisk {
    fn set_aside(&mut self, volume: &str, since: WallTime) {
        let Some(content) = self.live.remove(volume).filter(|it| !it.is_empty()) else { return };
        let name = leftover_data_name(volume, since);
        let is_taken = self.kept.get(&name).is_some_and(|it| !it.is_empty());
        let name = if is_taken { format!("{name}-2") } else { name };
        self.set_aside.insert(name.clone(), content.clone());
        self.kept.insert(name, content);
    }
}

/// The data on all machines.
#[derive(Default)]
pub(crate) struct Volumes {
    pub(crate) disks: Vec<DataDisk>,
    /// The content after the last write.
    pub(crate) latest: Content,
    /// Whether tasks fail at random.
    pub(crate) is_flaky: bool,
    /// Whether the volume has standby copies.
    pub(crate) has_standby: bool,
    /// The standby copies that were installed, each with the time of that.
    restored: Vec<(Content, Micros)>,
    /// The source of the last move, with its content. It takes the data back if the move seems to have failed.
    handed_over: Option<(usize, Content)>,
    /// What the operator's steps add to the checks.
    pub(crate) ledger: Ledger,
}

/// Whether a container runs on a machine, and so writes to its data.
pub(crate) fn is_writing(machine: &Machine) -> bool {
    machine
        .containers
        .values()
        .any(|container| matches!(container.state, RuntimeState::Running { .. }))
}

impl Simulation {
    pub(crate) fn volumes(&mut self) -> &mut Volumes {
        self.volumes.get_or_insert_default()
    }

    /// Lets the running containers write, and checks that they are on one machine and have all earlier writes.
    pub(crate) fn write_to_volumes(&mut self) {
        let Some(volumes) = &mut self.volumes else { return };
        let writers = self.machines.iter().filter(|machine| is_writing(machine));
        let index = match writers.map(|machine| machine.index).collect::<Vec<_>>()[..] {
            [] => return,
            [index] => index,
            ref several => return self.fail(format!("the data has several writers: {several:?}")),
        };
        let live = &mut volumes.disks[index].live;
        let [volume, path] = [VOLUME, PATH].map(|name| live.get(name).cloned().unwrap_or_default());
        // A failover loses the writes since its copy, but none that were made after it.
        let last_write = volumes.latest.last().copied().unwrap_or_default();
        let is_restored =
            |(content, at): &(Content, Micros)| *content == volume && last_write <= *at;
        if volume != volumes.latest {
            let source = volumes.handed_over.as_ref().filter(|_| volumes.has_standby);
            let is_taken_back =
                source.is_some_and(|(from, content)| *from == index && *content == volume);
            let accepted = if is_taken_back || volumes.restored.iter().any(is_restored) {
                self.counters.count("failovers");
                volumes.ledger.fail_over(&volumes.latest, &volume)
            } else {
                Ok(volumes.ledger.is_reverted_to(&volume))
            };
            match accepted {
                Ok(true) => volumes.latest.clone_from(&volume),
                Ok(false) => {}
                Err(problem) => return self.fail(format!("n{index}: {problem}")),
            }
        }
        if volume != path || volume != volumes.latest {
            let (found, expected) = ((volume.last(), path.last()), volumes.latest.last());
            let message =
                format!("n{index} writes after {found:?}, but the last write was {expected:?}");
            return self.fail(message);
        }
        let written = volumes.ledger.write(&self.machines[index], &volume, self.queue.now);
        volumes.latest.push(self.queue.now);
        live.extend([VOLUME, PATH].map(|name| (name.to_owned(), volumes.latest.clone())));
        volumes.disks[index].write_count = volumes.latest.len();
        written.unwrap_or_else(|problem| self.fail(format!("n{index}: {problem}")));
    }

    /// Does what a machine's daemon does with its node's view.
    pub(crate) fn run_volume_tasks(&mut self, index: usize) {
        let (now, machine) = (self.queue.now, &self.machines[index]);
        let run =
            machine.run.as_ref().filter(|run| run.commits.is_idle() && machine.paused_until <= now);
        let Some((run_id, listed)) = run.map(|run| (run.id, run.node.view().base.volume_tasks))
        else {
            return;
        };
        let has_containers = !machine.containers.is_empty();
        let disk = &mut self.volumes().disks[index];
        if has_containers {
            // A runtime creates a missing volume.
            disk.live.entry(VOLUME.to_owned()).or_default();
        }
        let has_volume = disk.live.contains_key(VOLUME);
        let reported = disk.reported.replace((run_id, has_volume));
        disk.jobs.retain(|task, _| {
            reported.is_some_and(|(run, _)| run == run_id) && listed.contains(task)
        });
        if reported != disk.reported {
            let project_volumes: BTreeSet<String> =
                has_volume.then(|| VOLUME.to_owned()).into_iter().collect();
            let resources = NodeInventory { project_volumes, ..NodeInventory::default() };
            self.handle_node_event(index, Event::NodeInventory(resources));
            return;
        }
        self.report_volume_data(index);
        for task in listed {
            if let VolumeAction::Refresh { previous: Some(previous), every, cutoff, .. } =
                task.action
                && cutoff <= previous
                && self.machines[index].now(now).wall < previous + every
            {
                continue;
            }
            let duration_max = [200 * MILLI, 4 * SECOND][self.random.below(2)];
            let end = self.random_time_within(duration_max);
            let (start, end) =
                *self.volumes().disks[index].jobs.entry(task.clone()).or_insert((now, end));
            if now < end {
                continue;
            }
            let result = self.carry_out(index, &task, start);
            let is_over =
                result.is_ok() && matches!(task.action, VolumeAction::DiscardCopies { .. });
            let next = if is_over { Micros::MAX } else { now + 10 * SECOND };
            self.volumes().disks[index].jobs.insert(task.clone(), (now, next));
            self.log_message(|| {
                format!("n{index} ends {:?} of {:?}: {result:?}", task.action, task.group)
            });
            let request = Request::Volume(Box::new(VolumeRequest::Finished(task, result)));
            self.send_request(index, request, Purpose::Other);
        }
    }

    /// Tells a node which of its recorded data has content, where it does not know that yet.
    fn report_volume_data(&mut self, index: usize) {
        let (Some(volumes), Some(run)) = (&self.volumes, &self.machines[index].run) else { return };
        let identities = [
            (VOLUME, DataIdentity::Volume(String::new())),
            (PATH, DataIdentity::MountPoint("/".into())),
        ];
        let findings = identities.into_iter().filter_map(|(name, identity)| {
            let record = run.view.data(name, self.machines[index].id)?;
            let is_filled = volumes.disks[index].live.get(name).is_some_and(|it| !it.is_empty());
            (is_filled && record.identity.is_none())
                .then(|| (name.to_owned(), (record.since, DataFinding::Filled(identity))))
        });
        let report = DataReport { findings: findings.collect(), survey: None };
        if !report.findings.is_empty() {
            self.handle_node_event(index, Event::DataReported(Box::new(report)));
        }
    }

    fn carry_out(
        &mut self,
        index: usize,
        task: &VolumeTask,
        start: Micros,
    ) -> Result<WallTime, String> {
        let time = self.machines[index].now(self.queue.now).wall;
        if self.volumes().is_flaky && self.random.below(12) == 0 {
            return Err("a disk has failed".to_owned());
        }
        for volume in &task.volumes_with_files {
            match task.action {
                VolumeAction::Precopy { to, .. } => drop(self.receiver(index, to, volume)?),
                VolumeAction::LastPass { to, .. } => {
                    // Another node may write meanwhile: one that has taken over, which this node does not know yet.
                    let content = self.volumes().disks[index].live.get(volume);
                    if content.and_then(|writes| writes.last()).is_some_and(|write| start < *write)
                    {
                        self.fail(format!(
                            "n{index}: a container has written during the last pass"
                        ));
                    }
                    self.send_copy(index, to, volume, time)?;
                    let volumes = self.volumes();
                    volumes.handed_over =
                        volumes.disks[index].live.get(volume).map(|it| (index, it.clone()));
                }
                VolumeAction::Refresh { to, .. } => self.send_copy(index, to, volume, time)?,
                VolumeAction::Install { copy } => self.install(index, volume, copy)?,
                VolumeAction::CheckFailover { .. } => {}
                VolumeAction::Snapshot { time, .. } => {
                    let Volumes { disks, ledger, .. } = self.volumes();
                    let content =
                        disks[index].live.get(volume).cloned().ok_or("it is not there")?;
                    ledger.snapshot_made();
                    disks[index].kept.insert(leftover_data_name(volume, time), content);
                }
                VolumeAction::RemoveSnapshot { time } => {
                    self.volumes().disks[index].kept.remove(&leftover_data_name(volume, time));
                }
                VolumeAction::Revert { ref suffix, time } => {
                    self.revert(index, volume, suffix, time)?
                }
                VolumeAction::Empty { .. } => unreachable!("this scenario has no group"),
                VolumeAction::SetAside { since } => {
                    if !self.machines[index].containers.is_empty() {
                        return Err("a container uses it".to_owned());
                    }
                    self.counters.count("volumes set aside");
                    self.volumes().disks[index].set_aside(volume, since);
                }
                VolumeAction::DiscardCopies { .. } => {
                    self.volumes().disks[index].copies.retain(|(name, _), _| name != volume);
                }
            }
        }
        Ok(time)
    }

    fn revert(
        &mut self,
        index: usize,
        volume: &str,
        suffix: &str,
        time: WallTime,
    ) -> Result<(), String> {
        if is_writing(&self.machines[index]) {
            self.fail(format!("n{index} reverts {volume} under a running container"));
        }
        let Volumes { disks, ledger, .. } = self.volumes();
        let disk = &mut disks[index];
        let Some(content) = disk.kept.remove(&format!("{volume}{suffix}")) else {
            let has_begun = disk.kept.contains_key(&leftover_data_name(volume, time));
            return has_begun.then_some(()).ok_or_else(|| "the copy is gone".to_owned());
        };
        let replaced = disk.live.insert(volume.to_owned(), content.clone());
        disk.kept.insert(leftover_data_name(volume, time), replaced.unwrap_or_default());
        ledger.reverted = Some(content);
        Ok(())
    }

    /// The machine that takes a copy of a volume now, with the time of its standby copy.
    fn receiver(
        &mut self,
        from: usize,
        to: NodeId,
        volume: &str,
    ) -> Result<(usize, Option<WallTime>), String> {
        let machine = self.machines.iter().find(|machine| machine.id == to).unwrap();
        let record_on = |machine: &Machine| machine.run.as_ref()?.view.volume(volume).cloned();
        let (index, sender) = (machine.index, &self.machines[from]);
        let records = record_on(machine).zip(record_on(sender)).filter(|(record, senders)| {
            record.owner == sender.id
                && record.is_copied_to(to)
                && record.standby.get(&to) == senders.standby.get(&to)
        });
        let (record, _) =
            records.filter(|_| self.network.partitions.connects(from, index)).ok_or("no stream")?;
        if self.volumes().disks[index].live.get(volume).is_some_and(|content| !content.is_empty()) {
            return Err("it has data".to_owned());
        }
        Ok((index, record.standby.get(&to).copied().flatten()))
    }

    fn send_copy(
        &mut self,
        from: usize,
        to: NodeId,
        volume: &str,
        time: WallTime,
    ) -> Result<(), String> {
        let (to, keep) = self.receiver(from, to, volume)?;
        let disks = &mut self.volumes().disks;
        let content = disks[from].live.get(volume).cloned().ok_or("it is not there")?;
        disks[to].copies.retain(|(name, time), _| name != volume || Some(*time) == keep);
        disks[to].copies.insert((volume.to_owned(), time), Some(content));
        Ok(())
    }

    fn install(&mut self, index: usize, volume: &str, copy: WallTime) -> Result<(), String> {
        let disk = &mut self.volumes().disks[index];
        let Some(content) = disk.copies.get_mut(&(volume.to_owned(), copy)) else {
            self.fail(format!("n{index} lacks the copy of {volume} that its record names"));
            return Err("there is no copy".to_owned());
        };
        if content.is_some() && disk.live.get(volume).is_some_and(|live| !live.is_empty()) {
            return Err("it has data".to_owned());
        }
        let Some(content) = content.take() else { return Ok(()) };
        disk.live.insert(volume.to_owned(), content.clone());
        let record = self.machines[index].run.as_ref().and_then(|run| run.view.volume(volume));
        if record.is_some_and(|record| record.failover_copy_time.is_some()) {
            let now = self.queue.now;
            self.volumes().restored.push((content, now));
        }
        self.counters.count("copies installed");
        Ok(())
    }
}

//! Time, faults of the runtime, the daemon and the machine, and late or repeated reports.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fizz_cluster::state::{self, ClusterState, StateUpdate, WriterId};
use fizz_model::{
    ContainerId, ContainerState, ImageId, Millis, ObservedContainer, RuntimeId, RuntimeState,
    WallTime,
};

use super::{Harness, Kill, ME, shop, startup_record};
use crate::{Event, Failure, Node, Observation};

impl Harness {
    /// Advances the time, and lets the node handle everything that becomes due.
    pub(crate) fn advance(&mut self, millis: u64) {
        let end = self.now.monotonic + Millis(millis);
        let mut ticks = 0;
        while let Some(due) = self.node.next_wake().filter(|due| *due <= end) {
            ticks += 1;
            assert!(ticks <= millis + 1_000, "the node is never idle");
            let due = due.max(self.now.monotonic);
            self.now.wall.0 += (due - self.now.monotonic).0;
            self.now.monotonic = due;
            self.events.push_back(Event::Tick);
            self.handle_events();
        }
        self.now.wall.0 += (end - self.now.monotonic).0;
        self.now.monotonic = end;
    }

    /// Gives all new containers a volume, as `VOLUME` in their images does.
    pub(crate) fn declare_volumes_in_images(&mut self) {
        self.images_have_volumes = true;
    }

    /// Sets whether the health checks of a service pass.
    pub(crate) fn set_healthy(&mut self, service: &str, is_healthy: bool) {
        self.healthy.insert(service.to_owned(), is_healthy);
    }

    /// From now on, the service's processes exit at once with this code.
    pub(crate) fn exit_immediately(&mut self, service: &str, code: i64) {
        self.exit_codes.insert(service.to_owned(), code);
    }

    /// From now on, the service's processes exit with this code when they are stopped.
    pub(crate) fn set_stop_exit_code(&mut self, service: &str, code: i64) {
        self.stop_codes.insert(service.to_owned(), code);
    }

    /// From now on, the service's processes keep running.
    pub(crate) fn keep_running(&mut self, service: &str) {
        self.exit_codes.remove(service);
    }

    /// From now on, the launches of an image wait until [`Self::finish_pull`].
    pub(crate) fn hang_pull(&mut self, image: &str) {
        self.pulls.insert(image.to_owned(), vec![]);
    }

    pub(crate) fn finish_pull(&mut self, image: &str) {
        for launch in &self.pulls.remove(image).unwrap() {
            self.launch(launch);
        }
        self.handle_events();
    }

    /// From now on, the runtime cannot create containers from an image.
    pub(crate) fn refuse_image(&mut self, image: &str) {
        let failure = Failure { reason: "no such image".into(), is_transient: false };
        self.refused_images.insert(image.to_owned(), failure);
    }

    /// From now on, the disk has no space for containers from an image.
    pub(crate) fn lack_space_for(&mut self, image: &str) {
        let reason = state::ContainerReason::DiskFull { error: None }.to_string().into();
        self.refused_images.insert(image.to_owned(), Failure { reason, is_transient: false });
    }

    /// From now on, the pulls of an image fail in a way that the node retries.
    pub(crate) fn fail_pulls(&mut self, image: &str) {
        let failure = Failure { reason: "the registry is down".into(), is_transient: true };
        self.refused_images.insert(image.to_owned(), failure);
    }

    /// Sets whether the service's `post_start` hooks fail.
    pub(crate) fn fail_hooks(&mut self, service: &str, fails: bool) {
        if fails {
            self.failing_hooks.insert(service.to_owned());
        } else {
            self.failing_hooks.remove(service);
        }
    }

    /// Removes an image from the runtime.
    pub(crate) fn remove_image(&mut self, image: &ImageId) {
        self.removed_images.insert(image.clone());
    }

    /// From now on, processes do not stop until [`Self::finish_stops`].
    pub(crate) fn hang_stops(&mut self) {
        self.stops_hang = true;
    }

    /// From now on, a removal also removes the containers that share the namespaces of the removed one, as on Podman.
    pub(crate) fn remove_dependents(&mut self) {
        self.removes_dependents = true;
    }

    /// Disconnects a container from its networks. `can_reconnect`: whether the runtime can reconnect it.
    pub(crate) fn disconnect(&mut self, name: &str, can_reconnect: bool) {
        self.can_reconnect = can_reconnect;
        let id = self.record(name).runtime_id.unwrap();
        self.containers.get_mut(&id).unwrap().networks = Some(BTreeSet::new());
        self.report_container(&id);
        self.handle_events();
    }

    /// Sets whether the removal of projects' networks and volumes fails.
    pub(crate) fn fail_teardowns(&mut self, fails: bool) {
        self.teardowns_fail = fails;
    }

    /// Stops the processes that were asked to stop, and all later ones at once.
    pub(crate) fn finish_stops(&mut self) {
        self.stops_hang = false;
        for (container, id) in std::mem::take(&mut self.hanging_stops) {
            self.exit(&id, 143);
            self.finish_operation(container, Ok(()), Some(&id));
        }
        self.handle_events();
    }

    /// Pauses or resumes a container's process.
    pub(crate) fn set_paused(&mut self, name: &str, is_paused: bool) {
        let id = self.record(name).runtime_id.unwrap();
        if let RuntimeState::Running { paused, .. } =
            &mut self.containers.get_mut(&id).unwrap().state
        {
            *paused = is_paused;
        }
        self.report_container(&id);
        self.handle_events();
    }

    /// Sets the wall clock.
    pub(crate) fn set_clock(&mut self, wall: WallTime) {
        self.now.wall = wall;
    }

    /// The names and recorded states of a service's containers.
    pub(crate) fn container_states(&self, service: &str) -> Vec<(String, ContainerState)> {
        let view = self.view();
        let containers = view
            .state
            .containers()
            .filter(|container| container.service.service.as_str() == service);
        let mut states: Vec<_> =
            containers.map(|container| (container.name.to_string(), container.state)).collect();
        states.sort();
        states
    }

    /// Sets the wall clock back.
    pub(crate) fn turn_clock_back(&mut self, millis: u64) {
        self.now.wall.0 -= millis;
    }

    /// An event that reports the current state of a container, to deliver later.
    pub(crate) fn observation_event(&self, name: &str) -> Event {
        let record = self.record(name);
        let container =
            record.runtime_id.and_then(|runtime_id| self.containers.get(&runtime_id)).cloned();
        Event::ContainerObserved(
            record.id,
            Observation { container: container.map(Box::new), image_health: None },
        )
    }

    /// An event that lists all containers in their current state, to deliver later.
    pub(crate) fn listing(&self) -> Event {
        Event::ContainersListed(self.containers.values().cloned().collect(), BTreeMap::new())
    }

    /// Events that report the current state of each container, to deliver later.
    pub(crate) fn observation_events(&self) -> Vec<Event> {
        self.containers.keys().map(|id| self.observation_event_of(id)).collect()
    }

    fn observation_event_of(&self, id: &RuntimeId) -> Event {
        let observed = self.containers[id].clone();
        let observation =
            Observation { container: Some(Box::new(observed.clone())), image_health: None };
        Event::ContainerObserved(observed.container, observation)
    }

    /// Delivers a copy of an earlier event, unless the runtime is lost.
    pub(crate) fn replay(&mut self, event: &Event) {
        if self.runtime_lost {
            return;
        }
        if let Event::ContainerObserved(id, observation) = event {
            self.deliver(Event::ContainerObserved(*id, observation.clone()));
        } else if let Event::ContainersListed(list, health) = event {
            self.deliver(Event::ContainersListed(list.clone(), health.clone()));
        }
    }

    /// Lets the node handle an event.
    pub(crate) fn deliver(&mut self, event: Event) {
        self.events.push_back(event);
        self.handle_events();
    }

    /// Stops the runtime without an event.
    pub(crate) fn lose_runtime_unnoticed(&mut self) {
        self.runtime_lost = true;
    }

    /// Makes the deployment undecodable, as if a later version of Fizz had written it, and restarts the daemon.
    pub(crate) fn make_undecodable(&mut self) {
        let view = self.view();
        let mut state = (*view.state).clone();
        let mut record = (**state.deployments().get(&shop()).unwrap()).clone();
        record.model = "of a later version".into();
        let update = state
            .write_change(state::Change::Deployment(shop(), Some(Arc::new(record))), self.now.wall);
        self.persist(&[update]);
        self.restart_daemon();
    }

    /// Makes the definition of one service unreadable, as if a later version of Fizz had written it, and restarts the daemon.
    pub(crate) fn make_unreadable(&mut self, service: &str) {
        let mut state = (*self.view().state).clone();
        let key = fizz_model::ServiceKey { project: shop(), service: service.parse().unwrap() };
        let mut record = (**state.services().get(&key).unwrap()).clone();
        record.template.definition = r#"{"image": ["of a later version"]}"#.into();
        let update =
            state.write_change(state::Change::Service(key, Some(Arc::new(record))), self.now.wall);
        self.persist(&[update]);
        self.restart_daemon();
    }

    /// Reports that all recorded data has content.
    pub(crate) fn fill_data(&mut self) {
        self.report_data(&state::DataFinding::Filled(state::DataIdentity::Volume("1".into())));
    }

    /// Reports the same finding for all recorded data.
    pub(crate) fn report_data(&mut self, finding: &state::DataFinding) {
        let state = self.view().base.state;
        let findings = state
            .all_data()
            .map(|(key, record)| (key.name.clone(), (record.since, finding.clone())));
        let report = crate::DataReport { findings: findings.collect(), survey: None };
        self.deliver(Event::DataReported(Box::new(report)));
    }

    /// Writes updates to the simulated disk.
    pub(super) fn persist(&mut self, updates: &[StateUpdate]) {
        self.update_sizes.extend(updates.iter().map(|update| update.new_writes().len()));
        for row in updates.iter().flat_map(|update| state::encode_rows(update).unwrap()) {
            match row.value {
                Some(value) => self.disk_rows.insert(row.key, value),
                None => self.disk_rows.remove(&row.key),
            };
        }
    }

    /// Ends [`Self::refuse_image`].
    pub(crate) fn allow_image(&mut self, image: &str) {
        self.refused_images.remove(image);
    }

    /// Ends a container's process.
    pub(crate) fn exit_container(&mut self, name: &str, code: i64) {
        self.now.wall.0 += 1;
        let id = self.record(name).runtime_id.unwrap();
        self.exit(&id, code);
        self.report_container(&id);
        self.handle_events();
    }

    /// Stops a container, as `docker stop` does.
    pub(crate) fn stop_externally(&mut self, name: &str) {
        let ended_at = WallTime(self.now.wall.0 + 1);
        let request = crate::RuntimeRequest::Stop(ended_at);
        self.events.push_back(Event::RuntimeRequested(self.record(name).id, request));
        self.exit_container(name, 143);
    }

    /// Starts a container, as `docker start` does.
    pub(crate) fn start_externally(&mut self, name: &str) {
        self.now.wall.0 += 1;
        let id = self.record(name).runtime_id.unwrap();
        self.containers.get_mut(&id).unwrap().state =
            RuntimeState::Running { started_at: self.now.wall, paused: false };
        self.report_container(&id);
        self.handle_events();
    }

    /// Reports that `docker start` has failed.
    pub(crate) fn fail_external_start(&mut self, name: &str) {
        let record = self.record(name);
        self.events
            .push_back(Event::RuntimeRequested(record.id, crate::RuntimeRequest::FailedStart));
        self.report_container(&record.runtime_id.unwrap());
        self.handle_events();
    }

    /// Ends a container of which the kernel has killed a process for lack of memory.
    pub(crate) fn exit_after_oom_kill(&mut self, name: &str, code: i64) {
        self.now.wall.0 += 1;
        let id = self.record(name).runtime_id.unwrap();
        self.containers.get_mut(&id).unwrap().state =
            RuntimeState::Exited { code, oom_killed: true, finished_at: self.now.wall };
        self.report_container(&id);
        self.handle_events();
    }

    /// Removes a container from the runtime, as a user does.
    pub(crate) fn remove_externally(&mut self, name: &str) {
        let record = self.record(name);
        self.containers.remove(&record.runtime_id.unwrap());
        self.events.push_back(Event::ContainerObserved(record.id, Observation::default()));
        self.handle_events();
    }

    /// Removes all containers that do not run, as `docker system prune` does.
    pub(crate) fn prune(&mut self) {
        for id in self.prune_unseen() {
            self.events.push_back(Event::ContainerObserved(id, Observation::default()));
        }
        self.handle_events();
    }

    /// Like [`Self::prune`], but reports nothing. Returns the removed containers.
    pub(crate) fn prune_unseen(&mut self) -> Vec<ContainerId> {
        let (running, removed): (BTreeMap<_, _>, BTreeMap<_, _>) =
            std::mem::take(&mut self.containers)
                .into_iter()
                .partition(|(_, it)| matches!(it.state, RuntimeState::Running { .. }));
        self.containers = running;
        removed.values().map(|container| container.container).collect()
    }

    /// Ends the process of one of the running containers, if there is any.
    pub(crate) fn exit_any(&mut self, choice: u8, code: i64) {
        let running = |container: &&ObservedContainer| {
            matches!(container.state, RuntimeState::Running { .. })
        };
        let running: Vec<RuntimeId> = self
            .containers
            .values()
            .filter(running)
            .map(|container| container.runtime_id.clone())
            .collect();
        if let Some(id) = running.get(usize::from(choice) % running.len().max(1)) {
            self.now.wall.0 += 1;
            self.exit(id, code);
            if !self.runtime_lost {
                self.report_container(id);
            }
            self.handle_events();
        }
    }

    /// Removes one of the containers from the runtime, as a user does, if there is any.
    pub(crate) fn remove_any_externally(&mut self, choice: u8) {
        let ids: Vec<RuntimeId> = self.containers.keys().cloned().collect();
        if let Some(id) = ids.get(usize::from(choice) % ids.len().max(1))
            && let Some(container) = self.containers.remove(id)
            && !self.runtime_lost
        {
            self.events
                .push_back(Event::ContainerObserved(container.container, Observation::default()));
            self.handle_events();
        }
    }

    /// Stops the runtime.
    pub(crate) fn lose_runtime(&mut self) {
        self.runtime_lost = true;
        self.events.push_back(Event::RuntimeLost("gone".into()));
        self.handle_events();
    }

    /// Starts the runtime again.
    pub(crate) fn restore_runtime(&mut self) {
        self.runtime_lost = false;
        self.events.push_back(Event::RuntimeFound("docker 1".into()));
        self.report_all_containers();
        self.handle_events();
    }

    /// Kills the daemon after this many more effects. `is_carried_out`: whether the next effect is still carried out.
    pub(crate) fn kill_daemon_at(&mut self, effects: usize, is_carried_out: bool) {
        self.kill_at_effect =
            Some(Kill { effect_number: self.effect_count + effects, is_carried_out });
    }

    /// Restarts the machine.
    pub(crate) fn reboot(&mut self) {
        self.end_all_unseen(255);
        self.start_daemon(Node::after_reboot);
    }

    /// Ends all containers with a status, and reports nothing.
    pub(crate) fn end_all_unseen(&mut self, code: i64) {
        self.now.wall.0 += 1;
        let ids: Vec<RuntimeId> = self.containers.keys().cloned().collect();
        for runtime_id in &ids {
            self.exit(runtime_id, code);
        }
        self.events.clear();
    }

    /// Restarts the daemon with the state from the simulated disk.
    pub(crate) fn restart_daemon(&mut self) {
        self.start_daemon(|node| node);
    }

    /// Starts the daemon with the state from the simulated disk, and with a change to its new node.
    pub(crate) fn start_daemon(&mut self, prepare: fn(Node) -> Node) {
        let mut state = ClusterState::new(WriterId(1));
        for (key, value) in &self.disk_rows {
            state::decode_row(&mut state, key, value).unwrap();
        }
        self.events.clear();
        let seed = 1_000 + u64::try_from(self.effect_count).unwrap();
        self.node = prepare(Node::new(ME, startup_record(), state, seed));
        if !self.runtime_lost {
            self.events.push_back(Event::RuntimeFound("docker 1".into()));
            self.report_all_containers();
        }
        self.handle_events();
    }
}

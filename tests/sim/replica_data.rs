//! The scenario of a database with several replicas, whose operator gives random commands while machines fail and are
//! replaced. No replica starts on a directory that another has used, unless the file or an explicit scale says so, and
//! none leaves its own.

use std::collections::{BTreeMap, BTreeSet};

use fizz_cluster::state::{Availability, EncodingVersion};
use fizz_model::{NodeId, RuntimeState, Slot};
use fizz_node::{DeployRequest, DownRequest, Launch, Request, ServiceVerb, VolumeRequest};
use fizz_testing::{Micros, SECOND};
use serde_json::json;

use crate::{
    data::lost_data,
    data_disks::{NOTICE_TIME, Places},
    machine::NEWEST_ENCODING,
    simulation::Simulation,
    users::Purpose,
};

/// What a short run must cover.
pub(crate) const REQUIRED: &[&str] = &[
    "copies installed",
    "empty replicas refused",
    "machines replaced",
    "replicas back on their data",
    "replicas that share after a scale",
    "upgrades with replicas",
];

/// The values of `x-fizz.sharing` that the seeds take in turn.
pub(crate) const SETTINGS: [Option<&str>; 6] =
    [None, Some("per_replica"), None, Some("shared"), None, Some("per_node")];

const VOLUME: &str = "shop_data";
const REPLICAS_MAX: u32 = 5;

/// The number of commands and faults in one run.
const ACTIONS: usize = 12;

/// The encoding version of release 0.3, which does not bind replicas.
const UNBOUND_ENCODING: EncodingVersion = EncodingVersion(10);

/// When the first member gets the release that binds replicas.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Upgrade {
    BeforeDeployment,
    AfterDeployment,
    Never,
}

/// What the replicas have done with their data.
#[derive(Default)]
pub(crate) struct ReplicaHistory {
    sharing: Option<&'static str>,
    /// The replicas that have started on each machine's volume.
    users: BTreeMap<usize, BTreeSet<Slot>>,
    /// The machine on which each replica has first started, and when.
    homes: BTreeMap<Slot, (usize, Micros)>,
    /// The replicas without data that the operator has asked for.
    may_share: BTreeSet<Slot>,
    /// Whether starts are ignored: the rule holds once all members bind replicas.
    awaits_upgrade: bool,
}

impl ReplicaHistory {
    /// Whether a replica may start empty although another node has used a volume of the same name.
    pub(crate) fn has_volume_on_each_node(&self) -> bool {
        matches!(self.sharing, None | Some("per_node"))
    }
}

/// The operator's Compose file.
struct File {
    sharing: Option<&'static str>,
    replicas: u32,
    version: u32,
    /// Whether it has `max_replicas_per_node: 1`.
    is_spread: bool,
}

impl File {
    fn up(&self) -> Request {
        let extension = self.sharing.map_or(json!({}), |sharing| json!({"sharing": sharing}));
        let mut db = json!({
            "image": format!("db:{}", self.version), "restart": "always", "network_mode": "none",
            "volumes": [{"type": "volume", "source": "data", "target": "/data"}],
            "deploy": {"replicas": self.replicas, "update_config": {"order": "start-first"}},
        });
        if self.is_spread {
            db["deploy"]["placement"] = json!({"max_replicas_per_node": 1});
        }
        let volumes = json!({"data": {"name": VOLUME, "x-fizz": extension}});
        let model = json!({"name": "shop", "services": {"db": db}, "volumes": volumes});
        Request::Deploy(Box::new(DeployRequest { model, ..DeployRequest::default() }))
    }
}

impl Simulation {
    /// Runs a whole scenario.
    pub(crate) fn run_replica_data(&mut self, sharing: Option<&'static str>, upgrade: Upgrade) {
        let count = self.machines.len();
        self.data_disks().machines = vec![Places::default(); count];
        self.data_disks().replicas = Some(ReplicaHistory { sharing, ..ReplicaHistory::default() });
        self.machines.iter_mut().for_each(|machine| machine.encoding_max = NEWEST_ENCODING);
        if upgrade != Upgrade::BeforeDeployment {
            self.machines[0].encoding_max = UNBOUND_ENCODING;
        }
        self.bootstrap();
        for newcomer in 1..count {
            self.advance(SECOND / 2);
            self.join(newcomer, 0);
        }
        self.advance_with_data(4 * SECOND);
        let mut file = File {
            sharing,
            replicas: 2 + self.random.below(3) as u32,
            version: 1,
            is_spread: false,
        };
        self.allow_sharing(1, file.replicas);
        self.replica_history().awaits_upgrade = upgrade == Upgrade::AfterDeployment;
        if sharing.is_none() && upgrade != Upgrade::AfterDeployment {
            self.deploy_first_directories(&mut file);
        }
        self.command(file.up());
        self.advance_with_data(8 * SECOND);
        if upgrade == Upgrade::AfterDeployment {
            self.begin_replica_history();
            self.counters.count("upgrades with replicas");
            self.machines[0].encoding_max = NEWEST_ENCODING;
            self.reboot(0, SECOND);
        }
        for _ in 0..ACTIONS {
            match self.random.below(3) {
                0 => self.random_machine_fault(usize::from(upgrade == Upgrade::Never)),
                _ => self.random_replica_command(&mut file),
            }
            let pause = self.random_time_within(6 * SECOND) - self.queue.now;
            self.advance_with_data(2 * SECOND + pause);
        }
        self.expect_all_replicas(&mut file);
    }

    /// Several replicas with a new volume need a setting. Without one they share the directory of a first replica, or keep
    /// those that they got while the file had a setting.
    fn deploy_first_directories(&mut self, file: &mut File) {
        let is_spread = self.random.below(3) != 0;
        file.replicas = file.replicas.min(self.machines.len() as u32);
        let replicas = if is_spread { file.replicas } else { 1 };
        self.command(File { replicas, is_spread, ..*file }.up());
        self.advance_with_data(8 * SECOND);
    }

    /// Without `x-fizz.sharing`, replicas that would start empty are refused. The operator then does without them.
    fn accept_refusal(&mut self, file: &mut File) {
        if file.sharing.is_some() {
            return;
        }
        self.advance_with_data(SECOND);
        let Some(index) = self.working_member(None) else { return };
        let state = self.machines[index].run.as_ref().unwrap().view.clone();
        let deployed = state.services().iter().next().map(|(_, service)| service.replicas);
        if deployed.is_some_and(|replicas| replicas >= file.replicas) {
            return;
        }
        self.counters.count("empty replicas refused");
        file.replicas = deployed.unwrap_or(1);
        self.replica_history().may_share.retain(|slot| slot.0 <= file.replicas);
        self.command(file.up());
    }

    fn replica_history(&mut self) -> &mut ReplicaHistory {
        self.data_disks().replicas.get_or_insert_default()
    }

    /// Counts the present containers as first starts. Without bindings, a replica may briefly have run elsewhere, too.
    fn begin_replica_history(&mut self) {
        let state = self.machines[0].run.as_ref().unwrap().view.clone();
        for container in state.containers() {
            let index = self.machines.iter().position(|it| it.id == container.node).unwrap();
            let history = self.replica_history();
            history.users.entry(index).or_default().insert(container.slot);
            history.homes.insert(container.slot, (index, 0));
            history.may_share.remove(&container.slot);
        }
        self.replica_history().awaits_upgrade = false;
    }

    /// Checks the start of a replica on a machine with the volumes that it mounts.
    pub(crate) fn check_replica_start(&mut self, index: usize, launch: &Launch, names: &[String]) {
        let (slot, now) = (launch.slot, self.queue.now);
        let Some(history) = self.data_disks().replicas.as_mut() else { return };
        if history.sharing == Some("per_replica") && names != [format!("{VOLUME}-{slot}")] {
            return self.fail(format!("n{index} starts {} on {names:?}", launch.name));
        }
        if history.sharing.is_some() || history.awaits_upgrade {
            return;
        }
        let users = history.users.entry(index).or_default();
        let others = users.clone();
        if !users.insert(slot) {
            return self.counters.count("replicas back on their data");
        }
        let may_share = history.may_share.remove(&slot);
        let home = history.homes.insert(slot, (index, now));
        if !others.is_empty() && !may_share {
            self.fail(format!("n{index} starts {} on the directory of {others:?}", launch.name));
        } else if let Some((home, _)) = home {
            self.fail(format!("n{index} starts {}, whose data is on n{home}", launch.name));
        } else if !others.is_empty() {
            self.counters.count("replicas that share after a scale");
        }
    }

    /// Notes that the operator has asked for these replicas.
    fn allow_sharing(&mut self, first: u32, last: u32) {
        let history = self.replica_history();
        let new = (first..=last).map(Slot).filter(|slot| !history.homes.contains_key(slot));
        history.may_share.extend(new);
    }

    fn scale_database(&mut self, file: &mut File, replicas: u32) {
        file.replicas = replicas;
        self.allow_sharing(1, replicas);
        self.service_command(ServiceVerb::Scale([("db".parse().unwrap(), replicas)].into()));
        self.accept_refusal(file);
    }

    fn service_command(&mut self, verb: ServiceVerb) {
        self.command(Request::Services("shop".parse().unwrap(), vec![], verb));
    }

    fn random_replica_command(&mut self, file: &mut File) {
        let Some(index) = self.working_member(None) else { return };
        let replicas = 1 + self.random.below(REPLICAS_MAX as usize) as u32;
        let kind = self.random.below(10);
        self.log_message(|| format!("command {kind} with n{index} and {replicas} replicas"));
        match kind {
            0 | 1 => self.scale_database(file, replicas),
            2 => {
                self.allow_sharing(file.replicas + 1, replicas);
                file.replicas = replicas;
                file.version += 1;
                self.command(file.up());
                self.accept_refusal(file);
            }
            3 => {
                self.send_request(
                    index,
                    Request::SetAvailability(Availability::Draining),
                    Purpose::Other,
                );
            }
            4 => {
                self.uncordon_all();
                self.advance_with_data(SECOND);
                self.command(Request::Rebalance { dry_run: false });
            }
            5 => {
                let remove = ServiceVerb::Remove { force: true, volumes: false };
                let verb = if self.random.below(2) == 0 { ServiceVerb::Stop(None) } else { remove };
                self.service_command(verb);
                self.advance_with_data(3 * SECOND);
                self.service_command(ServiceVerb::Start);
            }
            6 => self.down_and_up(file),
            _ => {
                let slot = 1 + self.random.below(file.replicas as usize);
                let volume = match file.sharing {
                    Some("per_replica") => format!("{VOLUME}-{slot}"),
                    Some(_) | None => VOLUME.to_owned(),
                };
                self.move_volume(&volume, index, file);
            }
        }
    }

    /// Asks all machines to move a volume. Where replicas are bound to directories, a move takes all of them along or
    /// is refused, which the history does not follow. So it is tried only if they have several.
    fn move_volume(&mut self, volume: &str, to: usize, file: &File) {
        if file.sharing.is_none() && self.replica_history().users.len() < 2 {
            return;
        }
        let to = self.machines[to].id;
        for index in 0..self.machines.len() {
            self.volume_command(index, VolumeRequest::Move { volume: volume.to_owned(), to });
        }
    }

    fn down_and_up(&mut self, file: &mut File) {
        let project = "shop".parse().unwrap();
        let down =
            DownRequest { project, services: vec![], volumes: false, images: None, grace: None };
        self.command(Request::Down(down));
        self.advance_with_data(5 * SECOND);
        // The plan of `up` lets new replicas share where others do, or where none has data.
        let users = &self.replica_history().users;
        if users.is_empty() || users.values().any(|users| 1 < users.len()) {
            self.allow_sharing(1, file.replicas);
        }
        self.command(file.up());
        self.accept_refusal(file);
    }

    fn uncordon_all(&mut self) {
        for index in 0..self.machines.len() {
            self.send_request(
                index,
                Request::SetAvailability(Availability::Schedulable),
                Purpose::Other,
            );
        }
    }

    fn reboot(&mut self, index: usize, downtime: Micros) {
        self.power_off_with_replicas(index);
        self.advance_with_data(downtime);
        self.boot(index);
        self.advance_with_data(6 * SECOND);
    }

    /// The cluster may not have learnt of a first start right before the failure.
    fn power_off_with_replicas(&mut self, index: usize) {
        let now = self.queue.now;
        let homes = &mut self.replica_history().homes;
        homes.retain(|_, (home, since)| *home != index || *since + NOTICE_TIME <= now);
        self.cut_machine_power(index);
    }

    /// Turns a machine off for some time, or replaces it as the guide says. `spared` machines have no faults.
    fn random_machine_fault(&mut self, spared: usize) {
        let Some(index) = self.working_member(None).filter(|index| spared <= *index) else {
            return;
        };
        let Some(other) = self.working_member(Some(index)) else { return };
        let is_replaced = self.random.below(3) == 0;
        self.log_message(|| format!("n{index} fails, and is replaced: {is_replaced}"));
        if !is_replaced {
            let downtime = self.random_time_within(20 * SECOND) - self.queue.now;
            return self.reboot(index, SECOND + downtime);
        }
        self.counters.count("machines replaced");
        self.power_off_with_replicas(index);
        self.advance_with_data(15 * SECOND);
        self.request_removal(other, index, false);
        self.advance_with_data(12 * SECOND);
        *self.places(index) = Places::default();
        self.replica_history().users.remove(&index);
        self.machines[index].id = NodeId(self.random.next_u128());
        let resets_first = self.random.below(2) == 0;
        if resets_first {
            self.reset_lost_replicas(other, index);
        }
        self.wipe_and_join(index, other);
        if !resets_first {
            self.reset_lost_replicas(other, index);
        }
    }

    /// Resets the data that was on a replaced machine.
    fn reset_lost_replicas(&mut self, index: usize, replaced: usize) {
        let Some(state) = self.machines[index].run.as_ref().map(|run| run.view.clone()) else {
            return;
        };
        self.replica_history().homes.retain(|_, (home, _)| *home != replaced);
        for (volume, _) in lost_data(&state) {
            self.data_disks().give_up(|name| name == volume);
            self.volume_command(index, VolumeRequest::Reset { volume, node: None });
        }
        self.advance_with_data(3 * SECOND);
    }

    /// Ends all faults, and expects each replica to run once.
    fn expect_all_replicas(&mut self, file: &mut File) {
        self.uncordon_all();
        self.advance_with_data(2 * SECOND);
        self.command(file.up());
        self.advance_with_data(2 * SECOND);
        self.scale_database(file, file.replicas);
        let mut running = vec![];
        for _ in 0..30 {
            self.advance_with_data(2 * SECOND);
            let containers = self.machines.iter().flat_map(|machine| {
                let running = machine.containers.values();
                let running = running.filter(|it| matches!(it.state, RuntimeState::Running { .. }));
                running.map(|container| (container.slot, machine.index))
            });
            running = containers.collect();
            running.sort_unstable();
            let is_complete = running.iter().map(|(slot, _)| slot.0).eq(1..=file.replicas);
            let is_together = running.iter().all(|(_, index)| *index == running[0].1);
            if self.failure.is_some()
                || (is_complete && (is_together || file.sharing != Some("shared")))
            {
                return;
            }
        }
        let stuck = self
            .machines
            .iter()
            .find_map(|machine| Some(machine.run.as_ref()?.node.view().base.stuck));
        self.fail(format!("of {} replicas these run: {running:?} {stuck:?}", file.replicas));
    }
}

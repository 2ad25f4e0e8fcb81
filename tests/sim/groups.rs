//! The scenario of a replicated database. Several causes to take a member away arise on different nodes at the same
//! moment, while machines and the network fail. [`crate::group_checks`] has its invariant.

use std::collections::BTreeSet;

use fizz_cluster::state::Availability;
use fizz_model::{NodeId, Slot};
use fizz_node::{DeployRequest, Request, RollbackRequest, ServiceVerb, VolumeRequest};
use fizz_testing::SECOND;
use serde_json::{Map, json};

use crate::{
    data_disks::Places,
    group_checks::{MEMBERS, member_name},
    machine::NEWEST_ENCODING,
    simulation::Simulation,
    users::Purpose,
};

/// What a short run must cover.
pub(crate) const REQUIRED: &[&str] = &[
    "members taken away",
    "members paused",
    "broken members replaced",
    "copies installed",
    "members that started empty",
    "members that waited for a majority",
    "power cuts of all machines",
];

/// The number of rounds of causes and faults in one run.
const ROUNDS: usize = 8;

/// The operator's Compose file.
#[derive(Clone, Copy)]
pub(crate) struct File {
    /// Whether each member is a service of its own.
    pub(crate) has_services: bool,
    pub(crate) has_volumes: bool,
    pub(crate) has_group: bool,
    pub(crate) version: u32,
}

impl File {
    /// The service and the number of a member, counted from 1.
    fn member(self, number: usize) -> (String, Slot) {
        if self.has_services {
            (format!("db{number}"), Slot(1))
        } else {
            ("db".to_owned(), Slot(number as u32))
        }
    }

    fn volume(self, number: usize) -> String {
        if self.has_services { format!("shop_db{number}") } else { format!("shop_db-{number}") }
    }

    fn up(self) -> Request {
        let (mut services, mut volumes) = (Map::new(), Map::new());
        for (name, _) in (1..=MEMBERS).map(|number| self.member(number)) {
            let mut service = json!({
                "image": format!("db:{}", self.version), "restart": "always", "network_mode": "none",
                "healthcheck": {"test": ["CMD", "true"], "interval": "1s", "retries": 2},
                "deploy": {"replicas": if self.has_services { 1 } else { MEMBERS }},
                "x-fizz": if self.has_group { json!({"group": "db"}) } else { json!({}) },
            });
            if self.has_volumes {
                service["volumes"] = json!([{"type": "volume", "source": name, "target": "/data"}]);
                let sharing =
                    if self.has_services { json!({}) } else { json!({"sharing": "per_replica"}) };
                volumes.insert(
                    name.clone(),
                    json!({"name": format!("shop_{name}"), "x-fizz": sharing}),
                );
            }
            services.insert(name, service);
        }
        let model = json!({"name": "shop", "services": services, "volumes": volumes});
        Request::Deploy(Box::new(DeployRequest { model, ..DeployRequest::default() }))
    }
}

fn services_request(services: &[String], verb: ServiceVerb) -> Request {
    let services = services.iter().map(|name| name.parse().unwrap()).collect();
    Request::Services("shop".parse().unwrap(), services, verb)
}

impl Simulation {
    /// Runs a whole scenario.
    pub(crate) fn run_group(&mut self, mut file: File) {
        self.data_disks().machines = vec![Places::default(); self.machines.len()];
        self.group();
        self.machines.iter_mut().for_each(|machine| machine.encoding_max = NEWEST_ENCODING);
        self.bootstrap();
        for newcomer in 1..self.machines.len() {
            self.advance(SECOND / 2);
            self.join(newcomer, 0);
        }
        self.advance_with_data(4 * SECOND);
        self.expect_whole_group(file);
        let machines: BTreeSet<usize> = self.working_members().iter().map(|it| it.0).collect();
        if file.has_group && machines.len() != MEMBERS {
            self.fail(format!("the members share machines: {machines:?}"));
        }
        for _ in 0..ROUNDS {
            for _ in 0..=self.random.below(3) {
                self.random_cause(&mut file);
            }
            let pause = self.random_time_within(8 * SECOND) - self.queue.now;
            self.advance_with_group(pause);
            self.random_group_fault(&mut file);
            self.advance_with_group(6 * SECOND);
            if self.random.below(2) == 0 {
                self.command(services_request(&[], ServiceVerb::Start));
            }
        }
        file.version += 1;
        self.expect_whole_group(file);
    }

    fn random_cause(&mut self, file: &mut File) {
        let number = 1 + self.random.below(MEMBERS);
        let (service, slot) = file.member(number);
        let Some(index) = self.working_member(None) else { return };
        let request = match self.random.below(10) {
            0 | 1 => {
                file.version += 1;
                file.up()
            }
            2 => Request::Rollback(Box::new(RollbackRequest {
                project: "shop".parse().unwrap(),
                service: None,
                version: None,
                content: None,
                runs_migrations: false,
                if_version: None,
                dry_run: false,
            })),
            3 => services_request(&[], ServiceVerb::Restart { grace: None, no_deps: false }),
            4 => services_request(&[service], ServiceVerb::RestartReplica(slot, None)),
            // The first member stays, as nothing holds back the stop of a whole group.
            5 if number != 1 => services_request(&[service], ServiceVerb::StopReplica(slot, None)),
            5 | 6 => {
                let working = self.working_members().into_iter().map(|(_, it)| it.container);
                return self.group().pause_requests.extend(working);
            }
            _ if file.has_volumes => return self.move_member(file.volume(number), index),
            7 => {
                self.open_all_machines();
                Request::Rebalance { dry_run: false }
            }
            _ => Request::SetAvailability(Availability::Draining),
        };
        self.send_request(index, request, Purpose::Other);
    }

    fn move_member(&mut self, volume: String, to: usize) {
        if self.machines[to].containers.is_empty() {
            let to = self.machines[to].id;
            for index in 0..self.machines.len() {
                self.volume_command(index, VolumeRequest::Move { volume: volume.clone(), to });
            }
        }
    }

    fn open_all_machines(&mut self) {
        for index in 0..self.machines.len() {
            let request = Request::SetAvailability(Availability::Schedulable);
            self.send_request(index, request, Purpose::Other);
        }
    }

    fn random_group_fault(&mut self, file: &mut File) {
        let Some(index) = self.working_member(None) else { return };
        let duration = self.random_time_within(25 * SECOND) - self.queue.now;
        let kind = self.random.below(9);
        self.log_message(|| format!("fault {kind} with n{index}"));
        match kind {
            0 | 1 => self.cut_machine_power(index),
            2 => self.crash(index),
            3 => {
                self.counters.count("power cuts of all machines");
                (0..self.machines.len()).for_each(|index| self.cut_machine_power(index));
            }
            // Members without data would run on both sides.
            4 if file.has_volumes => {
                self.network.partitions.split(self.machines.len(), |other| other == index);
            }
            5 => {
                let own = self.working_members().into_iter().filter(|it| it.0 == index);
                self.group().sick.extend(own.map(|(_, it)| it.container));
            }
            6 | 7 if file.has_volumes => return self.replace_machine_of_member(file),
            _ => (self.network.lost, self.network.delayed) = (50, 200),
        }
        self.advance_with_group(duration);
        (self.network.lost, self.network.delayed) = (0, 0);
        self.heal_partitions();
        self.group().sick.clear();
        (0..self.machines.len()).for_each(|index| self.boot(index));
    }

    /// Replaces a member's machine with `fizz node rm` and a new machine, sometimes while another member is down.
    fn replace_machine_of_member(&mut self, file: &mut File) {
        file.version += 1;
        self.expect_whole_group(*file);
        let members = self.working_members();
        let machines: BTreeSet<usize> = members.iter().map(|it| it.0).collect();
        let [(index, lost), (down, _), (remover, _)] = &members[..] else { return };
        if machines.len() != MEMBERS {
            return;
        }
        let lacks_majority = self.random.below(2) == 0;
        self.cut_machine_power(*index);
        if lacks_majority {
            self.cut_machine_power(*down);
        }
        self.advance_with_group(20 * SECOND);
        let names: Vec<String> = self.places(*index).live.keys().cloned().collect();
        self.data_disks().give_up(|name| names.iter().any(|it| it == name));
        self.request_removal(*remover, *index, false);
        self.advance_with_group(12 * SECOND);
        *self.places(*index) = Places::default();
        self.machines[*index].id = NodeId(self.random.next_u128());
        self.wipe_and_join(*index, *remover);
        if lacks_majority {
            self.advance_with_group(10 * SECOND);
            self.counters.count("members that waited for a majority");
            if self.working_members().iter().any(|(_, it)| member_name(it) == member_name(lost)) {
                self.fail(format!("{} started empty without a majority", lost.name));
            }
            self.boot(*down);
        }
        self.expect_whole_group(*file);
        self.counters.count("members that started empty");
    }

    /// Deploys the file, and expects each member to run its version once, with nothing left to wait for.
    fn expect_whole_group(&mut self, file: File) {
        self.open_all_machines();
        self.advance_with_group(5 * SECOND);
        self.command(file.up());
        let image = format!("db:{}", file.version);
        for _ in 0..90 {
            self.advance_with_group(2 * SECOND);
            let working = self.working_members();
            let views = self.machines.iter().filter_map(|it| Some(it.run.as_ref()?.node.view()));
            let is_quiet = views.into_iter().all(|view| {
                view.groups.iter().all(|it| it.missing == 0 && it.waits.is_empty())
                    && view.state.services().iter().all(|(key, _)| view.ready.contains(key))
                    && view.state.volumes().all(|(_, volume)| volume.has_stable_owner())
            });
            let is_current = working.iter().all(|(_, it)| it.image.0.ends_with(&image));
            if self.failure.is_some() || (is_quiet && is_current && working.len() == MEMBERS) {
                return;
            }
        }
        let working = self.working_members();
        let working: Vec<_> =
            working.iter().map(|(index, it)| (index, &it.name, &it.image)).collect();
        let view = self.machines.iter().find_map(|it| Some(it.run.as_ref()?.node.view()));
        let status = view.map(|view| (view.base.groups, view.base.stuck));
        self.fail(format!("instead of {image} these work: {working:?} {status:?}"));
    }
}

//! A floating address on a local network, during faults of machines, daemons, the cluster's traffic and the link itself.
//! Each node has a real [`Keeper`]; the link and the kernels are simulated.
//!
//! Two machines on one link never answer for the address for more than a second, unless both their daemons are down.
//! And some machine answers if any daemon runs.

use std::net::{IpAddr, Ipv4Addr};

use fizz_cluster::state::{
    AddressFrame, Availability, ClaimKey, ClaimRecord, FloatingRecord, HardwareAddress,
};
use fizz_model::Millis;
use fizz_node::{
    RecordRequest, Request,
    floating::{
        FloatingState, Heard, KEEPER_LIFETIME, KEEPER_RENEWAL, KEEPER_RESTART_LIFETIME, Keeper,
        Surroundings, is_deferring,
    },
};
use fizz_testing::{MILLI, Micros, SECOND};

use crate::{events::SimEvent, machine::NEWEST_ENCODING, simulation::Simulation, users::Purpose};

const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 50));

/// The time that a frame takes.
const TICK: Micros = 10 * MILLI;

/// The longest time until a keeper sees a new view.
const VIEW_INTERVAL: Micros = 100 * MILLI;

const OVERLAP_MAX: Micros = SECOND;

/// How long nobody may answer after a fault has begun or ended. A node that starts alone waits 3 s for the others, and
/// then for their turns.
const OUTAGE_MAX: Micros = 10 * SECOND;

const FAULT_COUNT: usize = 8;

const TAKEN: &str = "floating addresses taken";
const CONFLICTS: &str = "conflicts between two holders";

#[derive(Clone, Copy, Debug)]
enum Fault {
    PowerCut,
    Crash,
    Restart,
    Hang,
    ClusterPartition,
    LinkPartition,
    PacketLoss,
    Drain,
    Move,
}

const FAULTS: [(Fault, &str); 9] = [
    (Fault::PowerCut, "power cuts"),
    (Fault::Crash, "daemons killed"),
    (Fault::Restart, "daemons restarted"),
    (Fault::Hang, "daemons hung"),
    (Fault::ClusterPartition, "partitions of the cluster's traffic"),
    (Fault::LinkPartition, "partitions of the link"),
    (Fault::PacketLoss, "periods with lost datagrams"),
    (Fault::Drain, "drains"),
    (Fault::Move, "moves"),
];

/// What a run of many seeds must cover.
pub(crate) fn required() -> Vec<&'static str> {
    FAULTS.iter().map(|(_, name)| *name).chain([TAKEN, CONFLICTS]).collect()
}

/// The kernel and the keeper of a machine.
#[derive(Default)]
struct Host {
    /// The keeper, and the run of the daemon that has it.
    keeper: Option<(u64, Keeper)>,
    /// Until when the kernel has the address.
    expires: Micros,
    next_renewal: Micros,
    next_step: Micros,
    /// The last claim that the keeper has asked its node to write, and when.
    requested: Option<(ClaimRecord, Micros)>,
    inbox: Vec<Heard>,
    /// The part of the link that the machine is connected to.
    segment: usize,
}

/// The local network.
#[derive(Default)]
struct Lan {
    hosts: Vec<Host>,
    /// The frames on their way: the sender, and the receiver of one that is no broadcast.
    frames: Vec<(AddressFrame, usize, Option<usize>)>,
    /// When each fault in progress ends, and its machine.
    fault_ends: Vec<(Micros, Fault, usize)>,
    overlap: Micros,
    outage: Micros,
}

fn hardware(index: usize) -> HardwareAddress {
    HardwareAddress([u8::try_from(index).unwrap(); 6])
}

fn micros(millis: Millis) -> Micros {
    millis.0 * MILLI
}

impl Lan {
    fn holders(&self, now: Micros) -> Vec<usize> {
        (0..self.hosts.len()).filter(|index| now < self.hosts[*index].expires).collect()
    }

    /// Delivers the frames of the last tick. A kernel that has the address answers probes by itself.
    fn deliver(&mut self, now: Micros) {
        for (frame, from, to) in std::mem::take(&mut self.frames) {
            let segment = self.hosts[from].segment;
            for (index, host) in self.hosts.iter_mut().enumerate() {
                if index == from || host.segment != segment || to.is_some_and(|to| to != index) {
                    continue;
                }
                host.inbox.push((frame, hardware(from)));
                if frame == AddressFrame::Probe && now < host.expires {
                    self.frames.push((AddressFrame::Announcement, index, Some(from)));
                }
            }
        }
    }
}

impl Simulation {
    /// Runs the scenario.
    pub(crate) fn run_floating(&mut self) {
        self.machines.iter_mut().for_each(|machine| machine.encoding_max = NEWEST_ENCODING);
        self.bootstrap();
        for newcomer in 1..self.machines.len() {
            self.advance(SECOND);
            self.join(newcomer, 0);
        }
        self.queue.schedule(self.queue.now, SimEvent::CheckMembers);
        self.await_convergence();
        let mut lan = Lan::default();
        lan.hosts.resize_with(self.machines.len(), Host::default);
        self.write_record(0, RecordRequest::add_floating(ADDRESS, FloatingRecord::default()));
        self.run_lan(&mut lan, 3 * SECOND);
        self.expect_one_holder(&lan);
        for _ in 0..FAULT_COUNT {
            self.begin_fault(&mut lan);
            let pause = self.random_time_within(14 * SECOND) - self.queue.now;
            self.run_lan(&mut lan, pause);
        }
        self.run_lan(&mut lan, 40 * SECOND);
        let holder = self.expect_one_holder(&lan);
        self.run_lan(&mut lan, 5 * SECOND);
        if self.expect_one_holder(&lan) != holder {
            self.fail("the address has moved without a reason".to_owned());
        }
    }

    fn write_record(&mut self, index: usize, request: RecordRequest) {
        self.send_request(index, Request::Record(Box::new(request)), Purpose::Other);
    }

    /// Checks that one machine has the address, and that all nodes name it.
    fn expect_one_holder(&mut self, lan: &Lan) -> Vec<usize> {
        let holders = lan.holders(self.queue.now);
        let holder = holders.first().map(|index| self.machines[*index].id);
        for index in 0..self.machines.len() {
            let view = self.machines[index].run.as_ref().map(|run| run.node.view());
            let floating = view.as_ref().and_then(|view| view.floating(ADDRESS));
            let seen = floating.map(|it| (it.holder(), it.state()));
            if holders.len() != 1 || seen != Some((holder, FloatingState::Held)) {
                self.fail(format!("{holders:?} have the address, and n{index} sees {seen:?}"));
            }
        }
        holders
    }

    fn begin_fault(&mut self, lan: &mut Lan) {
        let now = self.queue.now;
        let count = self.machines.len();
        let (fault, name) = FAULTS[self.random.below(FAULTS.len())];
        // Two of three faults strike the holder.
        let holder = lan.holders(now).first().copied().filter(|_| self.random.below(3) != 0);
        let index = holder.unwrap_or_else(|| self.random.below(count));
        let end = self.random_time_within(15 * SECOND);
        self.counters.count(name);
        self.log_message(|| format!("{fault:?} of n{index} until {} ms", end / MILLI));
        let other = self.random.below(count);
        let is_cut_off = |it: usize| it == index || it == other;
        match fault {
            Fault::PowerCut => lan.hosts[index].expires = 0,
            Fault::Restart if now < lan.hosts[index].expires && self.has_daemon(index) => {
                lan.hosts[index].expires = now + micros(KEEPER_RESTART_LIFETIME);
            }
            Fault::Crash | Fault::Restart => {}
            Fault::Hang => self.machines[index].paused_until = end,
            Fault::ClusterPartition if self.random.below(3) == 0 => {
                (0..count).for_each(|to| self.network.partitions.block(index, to));
            }
            Fault::ClusterPartition => self.network.partitions.split(count, is_cut_off),
            Fault::LinkPartition => {
                lan.hosts.iter_mut().enumerate().for_each(|(it, host)| {
                    host.segment = usize::from(is_cut_off(it));
                });
                // In one of four, the cluster's traffic has a network of its own.
                if self.random.below(4) != 0 {
                    self.network.partitions.split(count, is_cut_off);
                }
            }
            Fault::PacketLoss => self.network.lost = 200,
            Fault::Drain => self.set_availability_of(index, Availability::Draining),
            Fault::Move => self.request_address_move(index, other),
        }
        if matches!(fault, Fault::PowerCut | Fault::Crash | Fault::Restart) {
            self.crash(index);
        }
        lan.fault_ends.push((end, fault, index));
        lan.outage = 0;
    }

    fn end_fault(&mut self, lan: &mut Lan, fault: Fault, index: usize) {
        self.log_message(|| format!("the {fault:?} of n{index} ends"));
        match fault {
            Fault::PowerCut | Fault::Crash | Fault::Restart => {
                self.queue.schedule(self.queue.now, SimEvent::Boot(index));
            }
            Fault::ClusterPartition => self.heal_partitions(),
            Fault::LinkPartition => {
                lan.hosts.iter_mut().for_each(|host| host.segment = 0);
                self.heal_partitions();
            }
            Fault::PacketLoss => self.network.lost = 0,
            Fault::Drain => self.set_availability_of(index, Availability::Schedulable),
            Fault::Hang | Fault::Move => {}
        }
        lan.outage = 0;
    }

    fn set_availability_of(&mut self, index: usize, availability: Availability) {
        self.send_request(index, Request::SetAvailability(availability), Purpose::Other);
    }

    fn request_address_move(&mut self, asked: usize, target: usize) {
        let Some(view) = self.machines[asked].run.as_ref().map(|run| run.node.view()) else {
            return;
        };
        let floating = view.floating(ADDRESS).unwrap();
        let requested_move = Some((self.machines[target].id, floating.last_term()));
        let record = FloatingRecord { requested_move, ..floating.record.clone() };
        self.write_record(asked, RecordRequest::change_floating(ADDRESS, Some(record)));
    }

    fn has_daemon(&self, index: usize) -> bool {
        let machine = &self.machines[index];
        machine.is_running() && machine.paused_until <= self.queue.now
    }

    fn run_lan(&mut self, lan: &mut Lan, duration: Micros) {
        let end = self.queue.now + duration;
        while self.failure.is_none() && self.queue.now < end {
            self.advance(TICK);
            let now = self.queue.now;
            let ended: Vec<_> = lan.fault_ends.extract_if(.., |(end, ..)| *end <= now).collect();
            ended.into_iter().for_each(|(_, fault, index)| self.end_fault(lan, fault, index));
            lan.deliver(now);
            for index in 0..lan.hosts.len() {
                let host = &mut lan.hosts[index];
                if !self.machines[index].is_running() {
                    host.inbox.clear();
                } else if self.has_daemon(index)
                    && (host.next_step <= now || !host.inbox.is_empty())
                {
                    let frames = self.step_keeper(index, host);
                    lan.frames.extend(frames.into_iter().map(|frame| (frame, index, None)));
                }
            }
            self.check_answers(lan);
        }
    }

    /// Does what `daemon::floating::keeping` does.
    fn step_keeper(&mut self, index: usize, host: &mut Host) -> Vec<AddressFrame> {
        let now = self.queue.now;
        let time = self.machines[index].now(now).monotonic;
        let run = self.machines[index].run.as_ref().unwrap();
        let view = run.node.view();
        let Some(floating) = view.floating(ADDRESS) else { return vec![] };
        let has_address = now < host.expires;
        host.keeper.take_if(|(run_id, _)| *run_id != run.id);
        let new = || (run.id, Keeper::new(&floating, has_address, time));
        let (_, keeper) = host.keeper.get_or_insert_with(new);
        let found = Surroundings {
            hardware: vec![hardware(index)],
            has_address,
            is_deferring: is_deferring(&run.view, view.me, ADDRESS),
            heard: std::mem::take(&mut host.inbox),
            job: None,
        };
        let frames = keeper.step(&floating, found, time);
        host.next_step = (keeper.next_step().0 * MILLI).min(now + VIEW_INTERVAL);
        if !keeper.wants_address(&floating) {
            host.expires = 0;
        } else if !has_address || host.next_renewal <= now {
            host.expires = now + micros(KEEPER_LIFETIME);
            host.next_renewal = now + micros(KEEPER_RENEWAL);
            if !has_address {
                self.counters.count(TAKEN);
            }
        }
        let claim = keeper.claim();
        let is_requested = |(it, at): &(ClaimRecord, Micros)| it == claim && now < at + SECOND;
        if floating.claim(view.me) != Some(claim)
            && !host.requested.as_ref().is_some_and(is_requested)
        {
            self.log_message(|| {
                format!("n{index} claims {:?} in term {}", claim.stage, claim.term)
            });
            host.requested = Some((claim.clone(), now));
            let key = ClaimKey { address: ADDRESS, node: view.me };
            self.write_record(index, RecordRequest::claim(key, Some(claim.clone())));
        }
        frames
    }

    fn check_answers(&mut self, lan: &mut Lan) {
        let holders = lan.holders(self.queue.now);
        let has_rival = |index: &usize| {
            let segment = lan.hosts[*index].segment;
            holders.iter().any(|other| other != index && lan.hosts[*other].segment == segment)
        };
        let is_overlap = holders.iter().any(|index| has_rival(index) && self.has_daemon(*index));
        if is_overlap && lan.overlap == 0 {
            self.counters.count(CONFLICTS);
        }
        lan.overlap = if is_overlap { lan.overlap + TICK } else { 0 };
        if OVERLAP_MAX < lan.overlap {
            self.fail(format!("{holders:?} have answered for the address for more than a second"));
        }
        let is_outage = holders.is_empty() && (0..lan.hosts.len()).any(|it| self.has_daemon(it));
        lan.outage = if is_outage { lan.outage + TICK } else { 0 };
        if OUTAGE_MAX < lan.outage {
            self.fail("no node answers for the address".to_owned());
        }
    }
}

//! A cluster of foca on the same virtual network, with `Config::new_lan`, renewable identities of 8 bytes, and foca's
//! postcard codec. `notify_down_members` is on in `Config::new_lan`, and can be turned off here.

use std::{num::NonZeroU32, time::Duration};

use fizz_testing::{MILLI, Micros, Network, NetworkEvent, VirtualCluster};
use foca::{Config, Foca, Identity, Member, Notification, PostcardCodec, Runtime, Timer};
use rand::{SeedableRng, rngs::StdRng};
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Id {
    node: u32,
    generation: u32,
}

impl Identity for Id {
    type Addr = u32;

    fn renew(&self) -> Option<Self> {
        Some(Self { node: self.node, generation: self.generation + 1 })
    }

    fn addr(&self) -> u32 {
        self.node
    }

    fn win_addr_conflict(&self, other: &Self) -> bool {
        other.generation < self.generation
    }
}

/// A packet of the virtual network, or a timer of foca.
pub(crate) enum Delivery {
    Packet(Vec<u8>),
    Timer(Timer<Id>),
}

/// The effects that foca requests while it handles an event.
#[derive(Default)]
struct Effects {
    sends: Vec<(Id, Vec<u8>)>,
    timers: Vec<(Timer<Id>, Duration)>,
    downs: Vec<Id>,
    /// Whether this member learned that others declared it down.
    rejoins: bool,
}

impl Runtime<Id> for Effects {
    fn notify(&mut self, notification: Notification<'_, Id>) {
        match notification {
            Notification::MemberDown(id) => self.downs.push(*id),
            Notification::Rejoin(_) | Notification::Defunct => self.rejoins = true,
            Notification::MemberUp(_)
            | Notification::Rename(..)
            | Notification::Active
            | Notification::Idle => {}
        }
    }

    fn send_to(&mut self, to: Id, data: &[u8]) {
        self.sends.push((to, data.to_vec()));
    }

    fn submit_after(&mut self, event: Timer<Id>, delay: Duration) {
        self.timers.push((event, delay));
    }
}

pub(crate) struct Cluster {
    pub(crate) network: Network<Delivery>,
    focas: Vec<Option<Foca<Id, PostcardCodec, StdRng, foca::NoCustomBroadcast>>>,
    /// The members that were declared down: the time, the observer and the subject.
    pub(crate) downs: Vec<(Micros, usize, usize)>,
    /// How often a running member learned that others declared it down.
    pub(crate) rejoins: usize,
}

impl Cluster {
    /// A cluster of this number of members that know each other and have just started. `notifies` is foca's
    /// `notify_down_members`.
    pub(crate) fn new(count: usize, seed: u64, notifies: bool) -> Self {
        let size = NonZeroU32::new(count as u32).unwrap();
        let config = || Config { notify_down_members: notifies, ..Config::new_lan(size) };
        let mut cluster =
            Self { network: Network::new(count, seed), focas: vec![], downs: vec![], rejoins: 0 };
        for node in 0..count {
            let id = Id { node: node as u32, generation: 0 };
            let random = StdRng::seed_from_u64(seed << 16 | node as u64);
            cluster.focas.push(Some(Foca::new(id, config(), random, PostcardCodec)));
        }
        for node in 0..count {
            let others = (0..count).filter(|other| *other != node);
            let others: Vec<_> = others
                .map(|other| Member::alive(Id { node: other as u32, generation: 0 }))
                .collect();
            let mut effects = Effects::default();
            let foca = cluster.focas[node].as_mut().unwrap();
            foca.apply_many(others.into_iter(), false, &mut effects).unwrap();
            cluster.apply_effects(node, effects);
        }
        cluster.downs.clear();
        cluster
    }

    pub(crate) fn crash(&mut self, node: usize) {
        self.focas[node] = None;
    }

    pub(crate) fn advance_until(
        &mut self,
        micros: Micros,
        condition: impl Fn(&Self) -> bool,
    ) -> Option<Micros> {
        let mut last_check = 0;
        self.step_until(micros, |cluster| {
            // The condition reads all members, which takes longer than a step.
            if cluster.network.now() <= last_check + 10 * MILLI {
                return false;
            }
            last_check = cluster.network.now();
            condition(cluster)
        })
    }

    /// Whether each running member knows all running members, and no others.
    pub(crate) fn is_converged(&self) -> bool {
        let running = self.focas.iter().flatten().count();
        self.focas.iter().flatten().all(|foca| foca.num_members() + 1 == running)
    }

    fn apply_effects(&mut self, node: usize, effects: Effects) {
        for (to, data) in effects.sends {
            let bytes = data.len() as u64;
            self.network.send(node, to.node as usize, Delivery::Packet(data), bytes);
        }
        for (timer, delay) in effects.timers {
            self.network.set_timer(node, Delivery::Timer(timer), delay.as_micros() as u64);
        }
        let now = self.network.now();
        self.downs.extend(effects.downs.iter().map(|down| (now, node, down.node as usize)));
        self.rejoins += usize::from(effects.rejoins);
    }
}

impl VirtualCluster for Cluster {
    type Packet = Delivery;

    fn network(&mut self) -> &mut Network<Delivery> {
        &mut self.network
    }

    fn dispatch(&mut self, event: NetworkEvent<Delivery>) {
        if let NetworkEvent::Packet { to, packet, .. } = event
            && let Some(foca) = self.focas[to].as_mut()
        {
            let mut effects = Effects::default();
            // foca returns errors for invalid and late packets. This bench has no invalid ones.
            let _result = match packet {
                Delivery::Packet(data) => foca.handle_data(&data, &mut effects),
                Delivery::Timer(timer) => foca.handle_timer(timer, &mut effects),
            };
            self.apply_effects(to, effects);
        }
    }
}

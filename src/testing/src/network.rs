//! A virtual network: an event queue with packets and timers, driven by one seed.
//!
//! The one-way latency is uniformly distributed between 0.2 and 1 ms, as in the measurements of our peers. Packets are
//! lost independently of each other.

use fizz_model::{Now, Random};

use crate::{
    partitions::Partitions,
    queue::{Micros, Queue},
};

/// IPv4 and UDP headers.
pub const HEADER_BYTES: u64 = 28;

/// The time until a lost segment of a stream is sent again: the minimum of Linux's retransmission timeout.
const RETRANSMISSION_TIMEOUT: Micros = 200_000;

/// A random one-way latency.
pub fn latency(random: &mut Random) -> Micros {
    200 + random.below(800) as Micros
}

/// An event of the network.
#[derive(Debug)]
pub enum NetworkEvent<P> {
    /// A packet arrives.
    Packet {
        /// The sender.
        from: usize,
        /// The receiver.
        to: usize,
        /// The packet.
        packet: P,
    },
    /// The timer of a node expires.
    Wake(usize),
}

/// The network and its virtual clock.
pub struct Network<P> {
    /// The packet loss in thousandths.
    pub loss_permille: u64,
    /// The directions in which all packets are lost.
    pub partitions: Partitions,
    /// The number of packets sent.
    pub packets: u64,
    /// The number of bytes sent, including headers and encryption.
    pub bytes: u64,
    queue: Queue<NetworkEvent<P>>,
    random: Random,
    /// The time of each node's timer.
    wakes: Vec<Micros>,
}

impl<P> Network<P> {
    /// A network of this number of nodes, without faults.
    pub fn new(nodes: usize, seed: u64) -> Self {
        Self {
            loss_permille: 0,
            partitions: Partitions::default(),
            packets: 0,
            bytes: 0,
            queue: Queue::starting_at(0),
            random: Random::new(seed ^ 0x6e65_7477_6f72_6b00),
            wakes: vec![Micros::MAX; nodes],
        }
    }

    /// The virtual time.
    pub fn now(&self) -> Micros {
        self.queue.now
    }

    /// See [`Queue::clocks`].
    pub fn clocks(&self, wall_start_ms: u64) -> Now {
        self.queue.clocks(wall_start_ms)
    }

    /// Partitions the network into the first nodes, of this number, and the others.
    pub fn partition(&mut self, count: usize) {
        self.partitions.split(self.wakes.len(), |node| node < count);
    }

    /// Sends a packet. `bytes` is its size without headers.
    pub fn send(&mut self, from: usize, to: usize, packet: P, bytes: u64) {
        self.packets += 1;
        self.bytes += bytes + HEADER_BYTES;
        if !self.draw_loss() && self.partitions.reaches(from, to) {
            let delay = latency(&mut self.random);
            self.deliver_after(delay, from, to, packet);
        }
    }

    /// The time that a message takes to the other side of a stream.
    pub fn stream_latency(&mut self) -> Micros {
        latency(&mut self.random) + self.retransmission_delay()
    }

    /// The time by which lost segments delay all later data of a stream.
    pub fn retransmission_delay(&mut self) -> Micros {
        let mut lost_count = 0;
        while self.draw_loss() {
            lost_count += 1;
        }
        lost_count * RETRANSMISSION_TIMEOUT
    }

    /// Sends a message of a stream, which arrives after a delay.
    pub fn send_stream(&mut self, from: usize, to: usize, packet: P, bytes: u64, delay: Micros) {
        self.bytes += bytes;
        self.deliver_after(delay, from, to, packet);
    }

    /// Delivers a packet from a node to itself after a delay, as a timer.
    pub fn set_timer(&mut self, node: usize, packet: P, delay: Micros) {
        self.deliver_after(delay, node, node, packet);
    }

    /// Sets the time at which a node is woken. It replaces an earlier one.
    pub fn schedule_wake(&mut self, node: usize, time: Micros) {
        if self.wakes[node] != time {
            self.wakes[node] = time;
            self.queue.schedule(time, NetworkEvent::Wake(node));
        }
    }

    /// The next event up to a time. The clock advances to the event, or to that time.
    fn next(&mut self, until: Micros) -> Option<NetworkEvent<P>> {
        loop {
            match self.queue.next(until)? {
                // The wake was rescheduled in the meantime.
                NetworkEvent::Wake(node) if self.wakes[node] != self.queue.now => {}
                NetworkEvent::Wake(node) => {
                    self.wakes[node] = Micros::MAX;
                    return Some(NetworkEvent::Wake(node));
                }
                packet @ NetworkEvent::Packet { .. } => return Some(packet),
            }
        }
    }

    fn draw_loss(&mut self) -> bool {
        (self.random.below(1000) as u64) < self.loss_permille
    }

    fn deliver_after(&mut self, delay: Micros, from: usize, to: usize, packet: P) {
        self.queue.schedule(self.now() + delay, NetworkEvent::Packet { from, to, packet });
    }
}

/// Nodes on a [`Network`].
pub trait VirtualCluster {
    /// What the nodes send to each other.
    type Packet;

    /// The network between the nodes.
    fn network(&mut self) -> &mut Network<Self::Packet>;

    /// Passes an event to its node.
    fn dispatch(&mut self, event: NetworkEvent<Self::Packet>);

    /// Advances the virtual time, and handles all events until then.
    fn advance(&mut self, micros: Micros) {
        self.step_until(micros, |_| false);
    }

    /// Handles events until a condition holds, which is checked before each. Returns the time, or `None` after `micros`.
    fn step_until(
        &mut self,
        micros: Micros,
        mut condition: impl FnMut(&Self) -> bool,
    ) -> Option<Micros> {
        let until = self.network().now() + micros;
        while !condition(self) {
            let event = self.network().next(until)?;
            self.dispatch(event);
        }
        Some(self.network().now())
    }
}

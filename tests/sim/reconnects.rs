//! The stream on which a member reconnects, as in `src/daemon/src/members/reconnect.rs`.

use fizz_cluster::{gossip::WholeState, state::VersionVector};
use fizz_node::{Event, Lockout, Reconnect, Request};
use fizz_testing::MILLI;

use crate::{events::SimEvent, machine::NEWEST_ENCODING, simulation::Simulation, users::Purpose};

pub(crate) const RECONNECTS: &str = "reconnects";
pub(crate) const RAISED_INCARNATIONS: &str = "incarnations raised";

impl Simulation {
    /// A node tries to reconnect through a member. Earlier releases can do neither.
    pub(crate) fn reconnect(&mut self, client: usize, run_id: u64, attempt: Box<Reconnect>) {
        let server = self
            .machines
            .iter()
            .position(|it| it.address == attempt.address && it.id == attempt.through);
        let is_newest = |index: usize| self.machines[index].encoding_max == NEWEST_ENCODING;
        let Some(server) = server.filter(|server| is_newest(client) && is_newest(*server)) else {
            return;
        };
        let when = self.random_time_within(5 * MILLI);
        self.queue.schedule(when, SimEvent::ServeReconnect { client, run_id, server, attempt });
    }

    /// A member examines why a node is locked out, if that may reconnect.
    pub(crate) fn serve_reconnect(
        &mut self,
        client: usize,
        run_id: u64,
        server: usize,
        attempt: Reconnect,
    ) {
        let node = self.machines[client].id;
        let is_welcome = self.machines[server]
            .run
            .as_ref()
            .is_some_and(|run| run.node.view().may_reconnect(node));
        if is_welcome && self.network.partitions.connects(client, server) {
            let request = Request::ExamineLockout(node, Box::new(attempt.standing));
            self.send_request(
                server,
                request,
                Purpose::Reconnect { client, run_id, lockout: None },
            );
        }
    }

    /// A member stores the next key that a node needs. After the last one, it sends its state.
    pub(crate) fn end_lockout(
        &mut self,
        client: usize,
        run_id: u64,
        server: usize,
        mut lockout: Lockout,
    ) {
        if let Some(epoch) = lockout.missing_keys.pop_first() {
            let purpose = Purpose::Reconnect { client, run_id, lockout: Some(lockout) };
            return self.wrap_key(server, epoch, self.machines[client].id, purpose);
        }
        let Some(run) = &self.machines[server].run else { return };
        let writes = run.view.writes_since(&VersionVector::default()).collect();
        let state = Box::new(WholeState { writes, inventory: run.view.inventory() });
        if !self.network.partitions.connects(client, server)
            || self.random.below(1000) < self.network.broken_streams
        {
            return;
        }
        self.counters.count(RECONNECTS);
        self.log_message(|| format!("n{client} reconnects through n{server}"));
        let event = Event::Reconnected(self.machines[server].id, state, lockout.last_datagram);
        let when = self.random_time_within(50 * MILLI);
        self.queue.schedule(when, SimEvent::DeliverEvent(client, run_id, event));
    }

    /// Restarts a node with a higher incarnation than this one.
    pub(crate) fn restart_above(&mut self, index: usize, incarnation: u32) {
        self.counters.count(RAISED_INCARNATIONS);
        let machine = &mut self.machines[index];
        machine.incarnation = machine.incarnation.max(incarnation);
        self.crash(index);
        self.queue.schedule(self.queue.now + 50 * MILLI, SimEvent::Boot(index));
    }
}

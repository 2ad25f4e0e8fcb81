//! Streams between nodes, as in `src/daemon/src/members/sync.rs` and `join.rs`. A stream carries one durable snapshot in
//! several messages, and may break between any two of them.

use std::sync::Arc;

use fizz_cluster::{
    gossip::Fetched,
    state::{
        self, Admission, ApplyOutcome, ClusterState, UnreadableWrites, VersionVector, WriterId,
        decode_inventory, decode_vector, decode_writes, encode_inventory, encode_vector,
        encode_write_in,
    },
};
use fizz_node::{AdmitNodeRequest, Event, Fetch, Request};
use fizz_testing::{MILLI, SECOND};

use crate::{
    events::SimEvent,
    machine::{Disk, Membership},
    simulation::Simulation,
    users::Purpose,
};

/// How long a stream may be idle.
const IDLE_MAX: u64 = 15 * SECOND;

/// The maximum difference between the clocks of a joining node and its introducer, in milliseconds.
const CLOCK_ERROR_MS_MAX: u64 = 10_000;

impl Simulation {
    /// A node fetches state from another.
    pub(crate) fn fetch(&mut self, client: usize, run_id: u64, fetch: Fetch) {
        self.stream_count += 1;
        let stream = self.stream_count;
        self.open_streams.insert(stream, fetch.from);
        self.counters.count("fetches");
        if fetch.rejoin_as.is_some() {
            self.counters.count("fetches that rejoin");
        }
        let server =
            self.machines.iter().position(|machine| Some(machine.address) == fetch.address);
        self.log_message(|| {
            format!("n{client} fetches from {server:?}, rejoins as {:?}", fetch.rejoin_as)
        });
        let Some(server) = server else { return self.schedule_break(client, run_id, stream) };
        let when = self.random_time_within(5 * MILLI);
        let fetch = Box::new(fetch);
        self.queue.schedule(when, SimEvent::ServeFetch { client, run_id, stream, server, fetch });
        let timeout = self.queue.now + IDLE_MAX;
        self.queue.schedule(timeout, SimEvent::StreamTimeout { client, run_id, stream });
    }

    /// Breaks a stream soon.
    fn schedule_break(&mut self, client: usize, run_id: u64, stream: u64) {
        let when = self.random_time_within(3 * SECOND);
        self.queue.schedule(when, SimEvent::StreamTimeout { client, run_id, stream });
    }

    /// Ends a stream before all its messages have arrived.
    pub(crate) fn break_stream(&mut self, client: usize, run_id: u64, stream: u64) {
        let Some(from) = self.open_streams.remove(&stream) else { return };
        if self.is_current_run(client, run_id) {
            self.counters.count("fetches interrupted");
            self.handle_node_event(client, Event::FetchEnded(from, None));
        }
    }

    /// Whether a client can open a stream to a server: datagrams pass in both directions, both have a key in common,
    /// and the server knows the client.
    fn can_open_stream(&self, client: usize, server: usize) -> bool {
        let (Some(client_run), Some(server_run)) =
            (&self.machines[client].run, &self.machines[server].run)
        else {
            return false;
        };
        let (Some(client_cluster), Some(server_cluster)) =
            (client_run.node.view().base.cluster, server_run.node.view().base.cluster)
        else {
            return false;
        };
        let epoch = client_cluster.epoch_with(self.machines[server].id);
        let (client_id, view) = (self.machines[client].id, &server_run.view);
        let is_known = view.nodes().get(&client_id).is_some() && !view.has_left(client_id);
        self.network.partitions.connects(client, server)
            && server_cluster.keys.contains(epoch)
            && is_known
    }

    /// A server answers a fetch. If the client rejoins, it is readmitted first.
    pub(crate) fn serve_fetch(
        &mut self,
        client: usize,
        run_id: u64,
        stream: u64,
        server: usize,
        fetch: &Fetch,
    ) {
        if !self.is_current_run(client, run_id) {
            return;
        }
        if !self.can_open_stream(client, server) || self.machines[server].id != fetch.from {
            return self.schedule_break(client, run_id, stream);
        }
        let seen = Arc::new(decode_vector(&encode_vector(&fetch.version_vector).unwrap()).unwrap());
        if let Some(writer) = fetch.rejoin_as {
            let purpose = Purpose::Readmit { client, run_id, stream, seen };
            let request = Request::Readmit(self.machines[client].id, writer);
            return self.send_request(server, request, purpose);
        }
        self.send_state(client, run_id, stream, server, &seen, false);
    }

    /// Sends a client the writes that it has not seen.
    pub(crate) fn send_state(
        &mut self,
        client: usize,
        run_id: u64,
        stream: u64,
        server: usize,
        seen: &VersionVector,
        is_rejoining: bool,
    ) {
        let Some(server_run) = &self.machines[server].run else { return };
        let (state, server_run_id) = (server_run.view.clone(), server_run.id);
        let is_full = is_rejoining || !state.can_send_delta(seen);
        let nothing = VersionVector::default();
        let seen = if is_full { &nothing } else { seen };
        let from = self.machines[server].id;
        let (encoding_version, client_encoding) = (
            state.encoding_version_for(self.machines[client].id),
            self.machines[client].encoding_max,
        );
        let writes = state
            .writes_since(seen)
            .map(|write| encode_write_in(&write, encoding_version).unwrap());
        let writes: Vec<_> = writes.collect();
        let (mut events, mut unreadable) = (vec![], UnreadableWrites::default());
        for chunk in writes.chunks(1 + self.random.below(20)) {
            let (writes, newer_writes) = decode_writes(chunk, client_encoding).unwrap();
            unreadable.append(newer_writes);
            events.push(Event::WritesFetched(from, writes));
        }
        let end = if is_full {
            self.counters.count("full fetches");
            let inventory = encode_inventory(&state.inventory()).unwrap();
            Fetched::Full(decode_inventory(&inventory).unwrap())
        } else {
            Fetched::Delta(decode_vector(&encode_vector(state.version_vector()).unwrap()).unwrap())
        };
        events.push(Event::FetchEnded(from, end.without_writes(unreadable)));
        let is_interrupted = self.random.below(1000) < self.network.broken_streams;
        let sent_count =
            if is_interrupted { self.random.below(events.len()) } else { events.len() };
        let delay_max = if self.random.below(8) == 0 { 500 * MILLI } else { 5 * MILLI };
        let mut when = self.queue.now;
        for event in events.into_iter().take(sent_count) {
            when += 1 + self.random.below(delay_max as usize) as u64;
            let server = (server, server_run_id);
            self.queue.schedule(
                when,
                SimEvent::DeliverStreamEvent { client, run_id, stream, server, event },
            );
        }
        if is_interrupted {
            self.queue.schedule(when + 1, SimEvent::StreamTimeout { client, run_id, stream });
        }
    }

    /// A client receives an event from a stream.
    pub(crate) fn receive_stream_event(
        &mut self,
        client: usize,
        run_id: u64,
        stream: u64,
        server: (usize, u64),
        event: Event,
    ) {
        if !self.open_streams.contains_key(&stream) || !self.is_current_run(client, run_id) {
            return;
        }
        let is_connected = self.is_current_run(server.0, server.1)
            && self.network.partitions.connects(client, server.0);
        if !is_connected {
            return self.break_stream(client, run_id, stream);
        }
        if matches!(event, Event::FetchEnded(..)) {
            self.open_streams.remove(&stream);
        }
        self.handle_node_event(client, event);
    }

    /// A machine asks an introducer to let it join.
    pub(crate) fn join(&mut self, newcomer: usize, introducer: usize) {
        let writer = WriterId(self.random.next_u64());
        let machine = &mut self.machines[newcomer];
        machine.membership = Membership::Joining;
        machine.disk.writer = writer;
        let when = self.random_time_within(5 * MILLI);
        self.queue.schedule(when, SimEvent::RequestJoin { newcomer, introducer });
        self.queue.schedule(self.queue.now + IDLE_MAX, SimEvent::JoinTimeout(newcomer, writer));
    }

    /// An introducer handles a request to join.
    pub(crate) fn handle_join_request(&mut self, newcomer: usize, introducer: usize) {
        let now = self.queue.now;
        let (newcomer_time, introducer_time) =
            (&self.machines[newcomer], &self.machines[introducer]);
        let (newcomer_time, introducer_time) =
            (newcomer_time.now(now).wall, introducer_time.now(now).wall);
        let clocks_agree = newcomer_time.0.abs_diff(introducer_time.0) <= CLOCK_ERROR_MS_MAX;
        let machine = &self.machines[introducer];
        let is_available = machine.is_running() && machine.is_member();
        let (joining, by) = (&self.machines[newcomer], machine.id);
        let (writer, node) = (joining.disk.writer, joining.id);
        if !clocks_agree || !is_available || !self.network.partitions.connects(newcomer, introducer)
        {
            self.machines[newcomer].membership = Membership::Outside;
            return;
        }
        let request = AdmitNodeRequest {
            node,
            name: joining.name.clone(),
            version: joining.version(),
            writer,
            age_recipient: String::new(),
            address: joining.address,
            admission: Admission { admitted_by: by, admitted_at: introducer_time, token: None },
        };
        let purpose = Purpose::Admit { newcomer, writer };
        self.send_request(introducer, Request::Admit(Box::new(request)), purpose);
    }

    /// Sends an admitted node the whole state, which it writes to its disk.
    pub(crate) fn send_initial_state(
        &mut self,
        newcomer: usize,
        writer: WriterId,
        introducer: usize,
    ) {
        let Some(run) = &self.machines[introducer].run else { return };
        let (view, cluster) = (run.view.clone(), run.node.view().base.cluster);
        let machine = &self.machines[newcomer];
        if machine.membership != Membership::Joining || machine.disk.writer != writer {
            return;
        }
        let Some(cluster) = cluster else { return };
        if self.random.below(1000) < self.network.broken_streams {
            self.counters.count("joins interrupted");
            self.machines[newcomer].membership = Membership::Outside;
            return;
        }
        let wall = machine.now(self.queue.now).wall;
        let (encoding_version, encoding_max) =
            (view.encoding_version_for(machine.id), machine.encoding_max);
        let mut state = ClusterState::new(writer).with_encoding_version_max(encoding_max);
        let mut disk = Disk::new(writer, cluster.keys);
        let empty = VersionVector::default();
        for write in view.writes_since(&empty) {
            let write = state
                .decode_readable_write(&encode_write_in(&write, encoding_version).unwrap())
                .unwrap();
            match state.apply_write(write, wall) {
                ApplyOutcome::Applied(step) => disk.write_rows(state::encode_rows(&step).unwrap()),
                ApplyOutcome::AlreadySeen | ApplyOutcome::Dropped => {
                    return self.fail("a joining node rejects a write".to_owned());
                }
            }
        }
        let step = state.join_cluster(&view.inventory(), wall);
        disk.write_rows(state::encode_rows(&step).unwrap());
        let when = self.random_time_within(100 * MILLI);
        self.queue.schedule(when, SimEvent::FinishJoin(newcomer, Box::new(disk)));
    }

    /// The joining node becomes a member, and starts with the state on its disk.
    pub(crate) fn finish_join(&mut self, newcomer: usize, disk: Disk) {
        let machine = &mut self.machines[newcomer];
        if machine.membership != Membership::Joining || machine.disk.writer != disk.writer {
            return;
        }
        machine.disk = disk;
        machine.membership = Membership::Member;
        self.counters.count("joins");
        self.boot(newcomer);
    }
}

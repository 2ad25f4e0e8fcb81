//! Runs the gateways of two and three clusters in virtual time, with delays, cuts, crashes and a hostile neighbour.
//!
//! Of two clusters, the one with the lower number is the host. Each exports `shop/all` to all others and `shop/for-N` to
//! cluster N only, and imports `shop/all` from the others in the order of their numbers.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fizz_model::{
    LinkId, MonotonicTime, NodeId, ServiceKey,
    federation::{ImportSource, Roster, ServiceHealth},
};
use fizz_testing::{MILLI, Micros, Queue, SECOND};
use rand::{RngExt, SeedableRng, rngs::StdRng};

use crate::*;

const PORT: u16 = 5432;

/// A cluster's number, and that of one of its three gateways.
type Place = (usize, usize);

enum Step {
    Tick,
    Deliver(Place, Event),
}

struct World {
    queue: Queue<Step>,
    clusters: usize,
    gateways: BTreeMap<Place, Gateway>,
    health: Vec<ServiceHealth>,
    /// The open connections, each with its host and its guest.
    connections: BTreeMap<SessionId, [Place; 2]>,
    sessions_begun: u64,
    cuts: BTreeSet<LinkId>,
    unsupervised: BTreeSet<Place>,
    delay: Micros,
    close_reasons: BTreeSet<&'static str>,
}

fn key(service: &str) -> ServiceKey {
    ServiceKey { project: "shop".parse().unwrap(), service: service.parse().unwrap() }
}

fn link(one: usize, other: usize) -> LinkId {
    LinkId(1 << one | 1 << other)
}

fn node((cluster, gateway): Place) -> NodeId {
    NodeId((cluster * 10 + gateway) as u128)
}

fn neighbour(cluster: usize) -> ImportSource {
    format!("c{cluster}").parse().unwrap()
}

impl World {
    fn new(clusters: usize, delay: Micros) -> Self {
        let mut world = Self {
            queue: Queue::starting_at(0),
            clusters,
            gateways: BTreeMap::new(),
            health: vec![ServiceHealth::Healthy; clusters],
            connections: BTreeMap::new(),
            sessions_begun: 0,
            cuts: BTreeSet::new(),
            unsupervised: BTreeSet::new(),
            delay,
            close_reasons: BTreeSet::new(),
        };
        (0..clusters * 3).for_each(|index| world.start((index / 3, index % 3)));
        world.queue.schedule(0, Step::Tick);
        world.run(2 * SECOND);
        world
    }

    fn now(&self) -> MonotonicTime {
        self.queue.clocks(0).monotonic
    }

    fn config(&self, me: usize) -> GatewayConfig {
        let nodes = |cluster| (0..3).map(|gateway| node((cluster, gateway))).collect();
        let others = || (0..self.clusters).filter(|other| *other != me);
        let replicas = Replicas { health: self.health[me], weights: BTreeMap::new() };
        let export = Export { ports: [PORT].into(), replicas };
        let endorsement = *ENDORSEMENT;
        let mut links = BTreeMap::new();
        for other in others() {
            let exports =
                ["all", &format!("for-{other}")].map(|name| (key(name), export.clone())).into();
            let name = format!("c{other}").parse().unwrap();
            let role = Role::Guest(BTreeSet::new());
            let config = LinkConfig { name, endorsement, trusted: nodes(other), role, exports };
            links.insert(link(me, other), config);
        }
        let from = others().map(neighbour).collect();
        let import =
            Import { address: None, service: key("all"), from, local: Replicas::default() };
        GatewayConfig {
            is_retiring: false,
            roster: Roster { nodes: nodes(me), ..Roster::default() },
            links,
            imports: [(key("db"), import)].into(),
        }
    }

    fn start(&mut self, place: Place) {
        self.kill(place);
        self.gateways.insert(place, Gateway::new(self.now()));
        self.handle(place, Event::Configured(Arc::new(self.config(place.0))));
    }

    /// Cuts a gateway's power, so that its peers are told nothing.
    fn kill(&mut self, place: Place) {
        self.gateways.remove(&place);
        self.connections.retain(|_, ends| !ends.contains(&place));
    }

    fn set_health(&mut self, cluster: usize, health: ServiceHealth) {
        self.health[cluster] = health;
        for place in (0..3).map(|gateway| (cluster, gateway)) {
            if !self.unsupervised.contains(&place) {
                self.handle(place, Event::Configured(Arc::new(self.config(cluster))));
            }
        }
    }

    fn handle(&mut self, place: Place, event: Event) {
        let now = self.now();
        let actions = self.gateways.get_mut(&place).map(|gateway| gateway.handle(event, now));
        for action in actions.unwrap_or_default() {
            match action {
                Action::Send(id, frame) => {
                    self.send(place, id, Event::Received(id, frame[4..].to_vec()))
                }
                Action::Close(id, reason) => {
                    self.close_reasons.insert(reason);
                    self.send(place, id, Event::Closed(id));
                    self.connections.remove(&id);
                }
            }
        }
    }

    fn send(&mut self, from: Place, id: SessionId, event: Event) {
        if let Some(&[host, guest]) = self.connections.get(&id)
            && !self.cuts.contains(&link(host.0, guest.0))
        {
            let to = if from == host { guest } else { host };
            self.queue.schedule(self.queue.now + self.delay, Step::Deliver(to, event));
        }
    }

    fn connect(&mut self, host: Place, guest: Place) -> SessionId {
        self.sessions_begun += 1;
        let id = SessionId(self.sessions_begun);
        let link = link(host.0, guest.0);
        self.connections.insert(id, [host, guest]);
        self.handle(host, Event::Opened(id, link, node(guest)));
        self.handle(guest, Event::Opened(id, link, node(host)));
        id
    }

    fn tick(&mut self) {
        let places: Vec<Place> = self.gateways.keys().copied().collect();
        for &place in &places {
            let event =
                if self.unsupervised.contains(&place) { Event::Tick } else { Event::Supervised };
            self.handle(place, event);
            for &guest in places.iter().filter(|guest| place.0 < guest.0) {
                if self.queue.now.is_multiple_of(SECOND)
                    && !self.cuts.contains(&link(place.0, guest.0))
                    && !self.connections.values().any(|ends| *ends == [place, guest])
                {
                    self.connect(place, guest);
                }
            }
        }
        self.queue.schedule(self.queue.now + 100 * MILLI, Step::Tick);
    }

    fn run(&mut self, duration: Micros) {
        let end = self.queue.now + duration;
        while let Some(step) = self.queue.next(end) {
            match step {
                Step::Tick => self.tick(),
                Step::Deliver(place, event) => self.handle(place, event),
            }
        }
    }

    fn route(&self, place: Place, port: u16) -> Route {
        self.gateways[&place].route(
            &self.config(place.0).imports[&key("db")],
            port,
            &[],
            self.now(),
        )
    }

    fn source(&self, place: Place) -> Option<ImportSource> {
        let mut report = self.gateways[&place].report(self.now());
        report.imports.remove(&key("db")).map(|import| import.source.source)
    }

    /// Checks that each gateway knows exactly what is exported to it, and sends its connections to the right cluster.
    fn assert_converged(&self, seed: u64) {
        for (&place, gateway) in &self.gateways {
            let reachable = (0..self.clusters).filter(|other| {
                *other != place.0
                    && !self.cuts.contains(&link(place.0, *other))
                    && self.gateways.keys().any(|it| it.0 == *other)
            });
            let report = gateway.report(self.now());
            assert_eq!(report.links.len(), reachable.clone().count(), "seed {seed}");
            for other in reachable.clone() {
                let offers = &report.links[&link(place.0, other)].offers;
                assert!(
                    offers.keys().eq(&[key("all"), key(&format!("for-{}", place.0))]),
                    "seed {seed}"
                );
                assert_eq!(offers[&key("all")].health, self.health[other], "seed {seed}");
            }
            let up = reachable.filter(|other| self.health[*other] != ServiceHealth::Down);
            let expected = up.min_by_key(|other| self.health[*other]);
            assert_eq!(self.source(place), expected.map(neighbour), "seed {seed}");
            match (self.route(place, PORT), expected) {
                (Route::Neighbour(sessions), Some(other)) => {
                    assert!(
                        sessions
                            .iter()
                            .all(|id| self.connections[id].iter().any(|it| it.0 == other))
                    );
                }
                (route, _) => assert_eq!((route, expected), (Route::Refuse, None), "seed {seed}"),
            }
            assert_eq!(self.route(place, PORT + 1), Route::Refuse, "seed {seed}");
        }
    }
}

static ENDORSEMENT: std::sync::LazyLock<Endorsement> =
    std::sync::LazyLock::new(|| PrivateKey([1; 32]).endorse(LinkId(0), &[0; 32]));

#[test]
fn gateways_follow_health_within_a_second_and_failures_within_seven() {
    for seed in 0..20 {
        let mut random = StdRng::seed_from_u64(seed);
        let clusters = 2 + seed as usize % 2;
        let mut world = World::new(clusters, random.random_range(0..300) * MILLI);
        for _ in 0..20 {
            let place = (random.random_range(0..clusters), random.random_range(0..3));
            let cut = link(place.0, (place.0 + 1) % clusters);
            let kind = random.random_range(0..5);
            match kind {
                0 => world.kill(place),
                1 => world.start(place),
                2 if world.cuts.remove(&cut) => {}
                2 => drop(world.cuts.insert(cut)),
                // Health changes faster than updates may be sent.
                _ => {
                    for _ in 0..random.random_range(1..60) {
                        world.run(20 * MILLI);
                        let all =
                            [ServiceHealth::Healthy, ServiceHealth::Updating, ServiceHealth::Down];
                        world.set_health(place.0, all[random.random_range(0..3)]);
                    }
                }
            }
            world.run(if kind <= 2 { 7 * SECOND } else { SECOND });
            world.assert_converged(seed);
        }
        assert!(
            world.close_reasons.iter().all(|it| it.contains("stopped answering")),
            "seed {seed}"
        );
    }
}

#[test]
fn a_neighbour_that_lies_or_floods_changes_only_what_is_imported_from_it() {
    let mut world = World::new(3, 10 * MILLI);
    let victim = (0, 0);
    let offer = Offer { ports: [PORT, 22].into(), health: ServiceHealth::Healthy };
    let lie = Catalogue {
        is_retiring: false,
        services: ["all", "db"].map(|it| (key(it), offer.clone())).into(),
    };
    let honest = |world: &World| {
        let mut report = world.gateways[&victim].report(world.now());
        (report.links.remove(&link(0, 1)), report.imports)
    };
    let before = honest(&world);
    for round in 0..200 {
        let id = world.connect(victim, (2, 0));
        let payloads = match round % 4 {
            0 => vec![Message::Catalogue(lie.clone()).encode().split_off(4)],
            1 => vec![Message::Ping(0).encode().split_off(4); 200],
            2 => vec![vec![0xff; 100]],
            _ => vec![Message::Pong(u64::MAX).encode().split_off(4)],
        };
        payloads.into_iter().for_each(|payload| world.handle(victim, Event::Received(id, payload)));
        world.run(50 * MILLI);
        assert_eq!(honest(&world), before);
        assert_eq!(world.route(victim, 22), Route::Refuse);
    }
    for reason in ["too many sessions", "too many messages", "invalid message"] {
        assert!(world.close_reasons.iter().any(|it| it.contains(reason)), "{reason}");
    }
}

#[test]
fn a_gateway_without_its_daemon_does_not_prevent_a_failover_and_stops_later() {
    let mut world = World::new(3, 10 * MILLI);
    world.unsupervised.insert((1, 2));
    world.set_health(1, ServiceHealth::Down);
    world.run(4 * SECOND);
    assert_eq!(world.source((0, 0)), Some(neighbour(2)));
    let is_outdated =
        |world: &World| [(1, 1), (1, 2)].map(|it| world.gateways[&it].is_outdated(world.now()));
    assert_eq!(is_outdated(&world), [false, false]);
    world.run(120 * SECOND);
    assert_eq!(is_outdated(&world), [false, true]);
}

#[test]
fn connections_wait_while_a_relay_restarts_on_either_side() {
    let mut world = World::new(2, 10 * MILLI);
    let sessions: Vec<SessionId> = world.connections.keys().copied().collect();
    sessions.into_iter().for_each(|id| world.handle((0, 0), Event::Closed(id)));
    world.start((0, 1));
    assert_eq!([world.route((0, 0), PORT), world.route((0, 1), PORT)], [Route::Wait, Route::Wait]);
    world.cuts.insert(link(0, 1));
    world.run(6 * SECOND);
    assert_eq!(
        [world.route((0, 0), PORT), world.route((0, 1), PORT)],
        [Route::Refuse, Route::Refuse]
    );
}

#[test]
fn a_node_that_is_no_longer_trusted_loses_its_sessions_and_its_access() {
    let mut world = World::new(2, 10 * MILLI);
    let mut config = world.config(0);
    let open = Open { service: key("all"), port: PORT };
    assert!(config.exported(link(0, 1), node((1, 0)), &open).is_some());
    config.links.values_mut().for_each(|link| link.trusted.clear());
    assert!(config.exported(link(0, 1), node((1, 0)), &open).is_none());
    world.handle((0, 0), Event::Configured(Arc::new(config)));
    assert!(world.connections.values().all(|ends| ends[0] != (0, 0)));
    assert_eq!(world.route((0, 0), PORT), Route::Refuse);
}

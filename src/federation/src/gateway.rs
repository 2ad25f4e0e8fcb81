//! The state machine of a gateway: keeps the catalogues of its sessions, and chooses where a connection goes.
//!
//! A neighbour is not trusted. All that it sends is kept with its session, and is limited in size and rate.

use std::{collections::BTreeMap, sync::Arc};

use fizz_model::{
    LinkId, Millis, MonotonicTime, NeighbourName, NodeId, ServiceKey,
    federation::{ChosenSource, ImportSource, Roster, SERVICES_MAX, ServiceHealth},
};

use crate::{
    Budget, Catalogue, Frame, GatewayConfig, GatewayReport, Import, ImportReport, LinkReport,
    Message, Offer, SessionId,
};

const PING_INTERVAL: Millis = Millis(1_000);

/// The silence after which a session ends, and its catalogue expires.
const SILENCE_MAX: Millis = Millis(5_000);

/// The silence after which other sessions are preferred.
const SILENCE_SUSPICIOUS: Millis = Millis(1_500);

/// How long a gateway may be without its daemon before it asks its neighbours to prefer others.
const UNSUPERVISED_MAX: Millis = Millis(3_000);

/// How long a gateway may be without its daemon before it must stop, as it would not learn of a removed export.
const OUTDATED_AFTER: Millis = Millis::from_secs(120);

/// The pause after an update: a fixed part, and a millisecond for so many bytes. It uses half of the receiver's budget.
const UPDATE_PAUSE: Millis = Millis(250);
const UPDATE_BYTES_PER_MS: usize = 256;

/// The cost of a received message, in the same way, and the budget of a session.
const MESSAGE_COST: Millis = Millis(50);
const MESSAGE_BYTES_PER_MS: usize = 512;
const MESSAGE_BURST: Millis = Millis(5_000);

/// The number of a link's open sessions, the cost of a new one, and the budget for those.
const SESSIONS_MAX: usize = 16;
const SESSION_COST: Millis = Millis(250);
const SESSION_BURST: Millis = Millis(8_000);

/// The input of a [`Gateway`].
#[derive(Clone, Debug)]
pub enum Event {
    /// The daemon has sent a configuration.
    Configured(Arc<GatewayConfig>),
    /// The daemon has shown that it runs.
    Supervised,
    /// A session with an authenticated node has begun.
    Opened(SessionId, LinkId, NodeId),
    /// The encoding of a message has arrived.
    Received(SessionId, Vec<u8>),
    /// The connection of a session has ended.
    Closed(SessionId),
    /// Time has passed. This must happen about ten times a second.
    Tick,
}

/// The output of a [`Gateway`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Send a frame.
    Send(SessionId, Vec<u8>),
    /// End a session's connection, for this reason.
    Close(SessionId, &'static str),
}

/// Where a connection to an import goes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Route {
    /// To a replica in this cluster.
    Here,
    /// Through one of these equally good sessions.
    Neighbour(Vec<SessionId>),
    /// Nowhere yet: ask again soon.
    Wait,
    /// Nowhere.
    Refuse,
}

/// The sessions of one gateway.
#[derive(Debug)]
pub struct Gateway {
    config: Arc<GatewayConfig>,
    sessions: BTreeMap<SessionId, Session>,
    session_budgets: BTreeMap<LinkId, Budget>,
    started: MonotonicTime,
    supervised: MonotonicTime,
    is_unsupervised: bool,
}

#[derive(Debug)]
struct Session {
    link: LinkId,
    peer: NodeId,
    /// A closed session is kept until it expires, so that an import waits for a neighbour that only restarts.
    is_open: bool,
    heard: MonotonicTime,
    budget: Budget,
    round_trip: Option<Millis>,
    catalogue: Option<Catalogue>,
    roster: Option<Roster>,
    next_ping: MonotonicTime,
    next_update: MonotonicTime,
    /// Whether the roster or the catalogue may have changed since they were sent.
    is_outdated: bool,
    sent: [Option<Message>; 2],
}

impl Gateway {
    /// A gateway without links.
    #[must_use]
    pub fn new(now: MonotonicTime) -> Self {
        Self {
            config: Arc::default(),
            sessions: BTreeMap::new(),
            session_budgets: BTreeMap::new(),
            started: now,
            supervised: now,
            is_unsupervised: false,
        }
    }

    /// Handles an event.
    pub fn handle(&mut self, event: Event, now: MonotonicTime) -> Vec<Action> {
        let mut actions = vec![];
        match event {
            Event::Configured(config) => {
                self.session_budgets.retain(|link, _| config.links.contains_key(link));
                self.sessions.values_mut().for_each(|session| session.is_outdated = true);
                self.config = config;
                self.supervised = now;
            }
            Event::Supervised => self.supervised = now,
            Event::Opened(id, link, peer) => actions.extend(self.open(id, link, peer, now)),
            Event::Received(id, payload) => return Vec::from_iter(self.receive(id, &payload, now)),
            Event::Closed(id) => {
                if let Some(session) = self.sessions.get_mut(&id) {
                    session.is_open = false;
                }
            }
            Event::Tick => {}
        }
        self.expire(now, &mut actions);
        self.send_due(now, &mut actions);
        actions
    }

    fn open(
        &mut self,
        id: SessionId,
        link: LinkId,
        peer: NodeId,
        now: MonotonicTime,
    ) -> Option<Action> {
        let open = self.sessions.values().filter(|it| it.link == link && it.is_open).count();
        let budget = self.session_budgets.entry(link).or_default();
        if open >= SESSIONS_MAX || !budget.spend(SESSION_COST, SESSION_BURST, now) {
            return Some(Action::Close(id, "the neighbour has too many sessions"));
        }
        let session = Session {
            link,
            peer,
            is_open: true,
            heard: now,
            budget: Budget::default(),
            round_trip: None,
            catalogue: None,
            roster: None,
            next_ping: now,
            next_update: now,
            is_outdated: true,
            sent: [None, None],
        };
        self.sessions.insert(id, session);
        None
    }

    fn receive(&mut self, id: SessionId, payload: &[u8], now: MonotonicTime) -> Option<Action> {
        let session = self.sessions.get_mut(&id).filter(|session| session.is_open)?;
        let cost = MESSAGE_COST + Millis((payload.len() / MESSAGE_BYTES_PER_MS) as u64);
        let message = if session.budget.spend(cost, MESSAGE_BURST, now) {
            Message::decode(payload).ok_or("the neighbour sent an invalid message")
        } else {
            Err("the neighbour sent too many messages")
        };
        session.heard = now;
        match message {
            Ok(Message::Ping(number)) => {
                return Some(Action::Send(id, Message::Pong(number).encode()));
            }
            Ok(Message::Pong(sent)) => {
                session.round_trip = Some((now - MonotonicTime(sent)).min(SILENCE_MAX));
            }
            Ok(Message::Catalogue(catalogue)) => session.catalogue = Some(catalogue),
            Ok(Message::Roster(roster)) => session.roster = Some(roster),
            Err(reason) => {
                self.sessions.remove(&id);
                return Some(Action::Close(id, reason));
            }
        }
        None
    }

    fn expire(&mut self, now: MonotonicTime, actions: &mut Vec<Action>) {
        self.sessions.retain(|id, session| {
            let reason = match self.config.trusted_link(session.link, session.peer) {
                None => "the node is no longer trusted",
                Some(_) if now - session.heard > SILENCE_MAX => {
                    "the neighbour has stopped answering"
                }
                Some(_) => return true,
            };
            actions.extend(session.is_open.then_some(Action::Close(*id, reason)));
            false
        });
    }

    fn send_due(&mut self, now: MonotonicTime, actions: &mut Vec<Action>) {
        let is_unsupervised = now - self.supervised > UNSUPERVISED_MAX;
        let has_changed =
            std::mem::replace(&mut self.is_unsupervised, is_unsupervised) != is_unsupervised;
        let config = &self.config;
        for (id, session) in self.sessions.iter_mut().filter(|(_, session)| session.is_open) {
            session.is_outdated |= has_changed;
            if session.next_ping <= now {
                session.next_ping = now + PING_INTERVAL;
                actions.push(Action::Send(*id, Message::Ping(now.0).encode()));
            }
            let is_due = session.is_outdated && session.next_update <= now;
            if !is_due {
                continue;
            }
            let Some(link) = config.links.get(&session.link) else { continue };
            session.is_outdated = false;
            let catalogue = link.catalogue(config.is_retiring || is_unsupervised);
            let current = [Message::Roster(config.roster_for(link)), Message::Catalogue(catalogue)];
            let mut bytes = 0;
            for (message, sent) in current.into_iter().zip(&mut session.sent) {
                if sent.as_ref() != Some(&message) {
                    let frame = sent.insert(message).encode();
                    bytes += frame.len();
                    session.next_update =
                        now + UPDATE_PAUSE + Millis((bytes / UPDATE_BYTES_PER_MS) as u64);
                    actions.push(Action::Send(*id, frame));
                }
            }
        }
    }

    /// Where a connection to a port of an import goes. Sessions that it has `tried` are the last choice.
    #[must_use]
    pub fn route(
        &self,
        import: &Import,
        port: u16,
        tried: &[SessionId],
        now: MonotonicTime,
    ) -> Route {
        let chosen = self.source(import);
        let is_first_choice = chosen.as_ref().map(|it| &it.source) == import.from.first();
        let name = match chosen.map(|it| it.source) {
            _ if !is_first_choice && !self.is_settled(now) => return Route::Wait,
            None => return Route::Refuse,
            Some(ImportSource::Here) => return Route::Here,
            Some(ImportSource::Neighbour(name)) => name,
        };
        let mut is_exported = false;
        let mut ranks: BTreeMap<_, Vec<SessionId>> = BTreeMap::new();
        for (id, session, catalogue) in self.catalogues(self.link_to(&name)) {
            let offer =
                catalogue.services.get(&import.service).filter(|it| it.ports.contains(&port));
            let Some(offer) = offer.filter(|it| it.health != ServiceHealth::Down) else { continue };
            is_exported = true;
            if session.is_open {
                let tries = tried.iter().filter(|it| **it == id).count();
                let is_quiet = now - session.heard > SILENCE_SUSPICIOUS;
                ranks
                    .entry((tries, is_quiet, catalogue.is_retiring, offer.health))
                    .or_default()
                    .push(id);
            }
        }
        match ranks.pop_first() {
            Some((_, sessions)) => Route::Neighbour(sessions),
            None if is_exported => Route::Wait,
            None => Route::Refuse,
        }
    }

    /// Whether the gateway has been without its daemon for too long, in a cluster whose other nodes can make changes.
    #[must_use]
    pub fn is_outdated(&self, now: MonotonicTime) -> bool {
        self.config.roster.nodes.len() > 1 && now - self.supervised > OUTDATED_AFTER
    }

    /// The round trip of a session, once it is measured.
    #[must_use]
    pub fn round_trip(&self, id: SessionId) -> Option<Millis> {
        self.sessions.get(&id)?.round_trip
    }

    /// The state of all links and imports.
    #[must_use]
    pub fn report(&self, now: MonotonicTime) -> GatewayReport {
        let links =
            self.config.links.keys().filter_map(|link| Some((*link, self.link_report(*link)?)));
        let imports = self
            .config
            .imports
            .iter()
            .filter_map(|(key, import)| Some((key.clone(), self.import_report(import)?)));
        GatewayReport {
            is_settled: self.is_settled(now),
            links: links.collect(),
            imports: imports.collect(),
        }
    }

    /// `None` if no session of the link has a catalogue.
    fn link_report(&self, link: LinkId) -> Option<LinkReport> {
        let sessions = || self.catalogues(Some(link));
        sessions().next()?;
        let services = sessions().flat_map(|(_, _, catalogue)| catalogue.services.keys());
        let offers = services
            .take(SERVICES_MAX)
            .filter_map(|key| Some((key.clone(), self.offer(Some(link), key)?.clone())));
        Some(LinkReport {
            round_trip_ms: sessions().filter_map(|(_, it, _)| it.round_trip).min().map(|it| it.0),
            roster: sessions().filter_map(|(_, it, _)| it.roster.as_ref()).max().cloned(),
            offers: offers.collect(),
        })
    }

    /// `None` if the import has no source.
    fn import_report(&self, import: &Import) -> Option<ImportReport> {
        let source = self.source(import)?;
        let ports = match &source.source {
            ImportSource::Here => None,
            ImportSource::Neighbour(name) => {
                Some(self.offer(self.link_to(name), &import.service)?.ports.clone())
            }
        };
        Some(ImportReport { source, ports })
    }

    fn is_settled(&self, now: MonotonicTime) -> bool {
        let mut paired = self.config.links.iter().filter(|(_, link)| !link.trusted.is_empty());
        now - self.started > SILENCE_MAX
            || paired.all(|(id, _)| self.catalogues(Some(*id)).next().is_some())
    }

    fn source(&self, import: &Import) -> Option<ChosenSource> {
        ChosenSource::among(&import.from, |source| match source {
            ImportSource::Here => import.local.health,
            ImportSource::Neighbour(name) => self
                .offer(self.link_to(name), &import.service)
                .map(|it| it.health)
                .unwrap_or_default(),
        })
    }

    /// The best offer of a service. Closed sessions and retiring gateways count only if there are no others.
    fn offer(&self, link: Option<LinkId>, service: &ServiceKey) -> Option<&Offer> {
        let ranked = self.catalogues(link).map(|(_, session, catalogue)| {
            let offer = catalogue.services.get(service);
            let health = offer.map(|it| it.health).unwrap_or_default();
            ((!session.is_open, catalogue.is_retiring, health, offer.is_none()), offer)
        });
        ranked.min_by_key(|(rank, _)| *rank)?.1
    }

    fn link_to(&self, name: &NeighbourName) -> Option<LinkId> {
        self.config.links.iter().find(|(_, link)| link.name == *name).map(|(id, _)| *id)
    }

    fn catalogues(
        &self,
        link: Option<LinkId>,
    ) -> impl Iterator<Item = (SessionId, &Session, &Catalogue)> {
        let sessions = self.sessions.iter().filter(move |(_, session)| Some(session.link) == link);
        sessions.filter_map(|(id, session)| Some((*id, session, session.catalogue.as_ref()?)))
    }
}

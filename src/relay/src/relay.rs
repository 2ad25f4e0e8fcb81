//! The state that the tasks of a relay share, around its [`Gateway`].

use std::{
    collections::{BTreeMap, BTreeSet},
    future::Future,
    io,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use fizz_federation::{Action, Event, Gateway, GatewayConfig, PrivateKey, Purpose, SessionId};
use fizz_model::{LinkId, MonotonicTime, NodeId};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use crate::{
    LinkActivity, Report,
    permits::{Permit, Permits},
    session::{Outbox, Session},
    tls::{Stream, Tls},
};

/// The maximum number of connections of a link, and of an import.
const CONNECTIONS_MAX: usize = 10_000;

/// The maximum number of simultaneous attempts to accept an invitation.
const PAIRINGS_MAX: usize = 16;

/// How long connections outlast the last session with the gateway at their other end.
const PEER_TIMEOUT: Duration = Duration::from_secs(60);

/// A configuration, with the key that its endorsements are for.
pub(crate) struct Settings {
    pub(crate) config: Arc<GatewayConfig>,
    pub(crate) tls: Tls,
}

pub(crate) struct Relay {
    settings: watch::Sender<Arc<Settings>>,
    state: Mutex<State>,
    pairings: Permits<LinkId>,
    sessions: Permits<LinkId>,
    spares: Permits<LinkId>,
    descriptors: usize,
    started: Instant,
    pub(crate) tasks: TaskTracker,
    /// Cancelled when all sessions are to end. Relayed connections continue.
    pub(crate) retired: CancellationToken,
}

pub(crate) struct State {
    pub(crate) gateway: Gateway,
    pub(crate) sessions: BTreeMap<SessionId, Arc<Session>>,
    /// The links whose invitation was accepted at this relay, by a guest that has not opened a session since. That guest
    /// may have missed the answer.
    pub(crate) unconfirmed: BTreeSet<LinkId>,
    sessions_begun: u64,
    activity: BTreeMap<LinkId, LinkActivity>,
}

impl Relay {
    /// A relay without links that can have so many sockets open.
    pub(crate) fn new(descriptors: u64) -> io::Result<Arc<Self>> {
        let settings =
            Settings { config: Arc::default(), tls: Tls::new(&PrivateKey(rand::random()))? };
        let gateway = Gateway::new(MonotonicTime(0));
        let sessions = BTreeMap::new();
        let activity = BTreeMap::new();
        Ok(Arc::new(Self {
            settings: watch::Sender::new(Arc::new(settings)),
            state: Mutex::new(State {
                gateway,
                sessions,
                unconfirmed: BTreeSet::new(),
                sessions_begun: 0,
                activity,
            }),
            pairings: Permits::default(),
            sessions: Permits::default(),
            spares: Permits::default(),
            descriptors: usize::try_from(descriptors).unwrap_or(usize::MAX),
            started: Instant::now(),
            tasks: TaskTracker::new(),
            retired: CancellationToken::new(),
        }))
    }

    pub(crate) fn now(&self) -> MonotonicTime {
        MonotonicTime(u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX))
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn settings(&self) -> Arc<Settings> {
        Arc::clone(&self.settings.borrow())
    }

    pub(crate) fn configure(&self, key: &PrivateKey, config: GatewayConfig) -> io::Result<()> {
        let config = Arc::new(config);
        let tls = Tls::new(key)?;
        let mut state = self.state();
        let known = |link: &LinkId| (*link, state.activity.remove(link).unwrap_or_default());
        state.activity = config.links.keys().map(known).collect();
        state.unconfirmed.retain(|link| config.links.contains_key(link));
        drop(state);
        self.handle(Event::Configured(Arc::clone(&config)));
        self.settings.send_replace(Arc::new(Settings { config, tls }));
        Ok(())
    }

    /// Resolves once the configuration meets a condition.
    pub(crate) async fn until(&self, condition: impl Fn(&GatewayConfig) -> bool) {
        // There is no error, as `self` has the sender.
        let _ = self.settings.subscribe().wait_for(|settings| condition(&settings.config)).await;
    }

    /// Passes an event to the gateway, and carries out its actions.
    pub(crate) fn handle(&self, event: Event) {
        let mut state = self.state();
        for action in state.gateway.handle(event, self.now()) {
            match action {
                Action::Send(id, frame) if let Some(session) = state.sessions.get(&id) => {
                    session.send(frame)
                }
                Action::Close(id, reason) if let Some(session) = state.sessions.get(&id) => {
                    session.end(reason)
                }
                Action::Send(..) | Action::Close(..) => {}
            }
        }
    }

    /// Begins a session with an authenticated node. It has ended already if the gateway refuses it.
    pub(crate) fn open_session(&self, link: LinkId, peer: NodeId) -> (Arc<Session>, Outbox) {
        let mut state = self.state();
        state.unconfirmed.remove(&link);
        state.sessions_begun += 1;
        let id = SessionId(state.sessions_begun);
        let (session, outbox) = Session::new(id, link, peer, self.retired.child_token());
        state.sessions.insert(id, Arc::clone(&session));
        drop(state);
        self.handle(Event::Opened(id, link, peer));
        (session, outbox)
    }

    /// Runs a session on its connection, which begins with `greeting`.
    pub(crate) async fn run_session(
        &self,
        session: &Session,
        stream: Stream,
        greeting: Vec<u8>,
        outbox: Outbox,
    ) {
        let deliver = |payload| self.handle(Event::Received(session.id, payload));
        let result = session.exchange(stream, greeting, outbox, deliver).await;
        self.state().sessions.remove(&session.id);
        self.handle(Event::Closed(session.id));
        self.record(session.link, |activity| {
            activity.error = result.err().map(|error| error.to_string())
        });
    }

    /// Changes the activity of a link, unless that has been removed.
    pub(crate) fn record(&self, link: LinkId, change: impl FnOnce(&mut LinkActivity)) {
        if let Some(activity) = self.state().activity.get_mut(&link) {
            change(activity);
        }
    }

    pub(crate) fn report(&self) -> Report {
        self.handle(Event::Supervised);
        let state = self.state();
        Report { gateway: state.gateway.report(self.now()), activity: state.activity.clone() }
    }

    /// The number of connections that one link or import may have. Each takes two sockets, and all links get a share.
    pub(crate) fn connections_max(&self) -> usize {
        let shares = self.settings.borrow().config.links.len() + 1;
        CONNECTIONS_MAX.min(self.descriptors / 2 / shares)
    }

    /// A permit for one more connection on a link. Each purpose has its own, so that none can crowd out another.
    pub(crate) fn admit(&self, link: LinkId, purpose: Purpose) -> Option<Permit<LinkId>> {
        match purpose {
            Purpose::Pair => self.pairings.acquire(link, PAIRINGS_MAX),
            // The gateway limits them.
            Purpose::Session => self.sessions.acquire(link, usize::MAX),
            Purpose::Spare(..) => self.spares.acquire(link, self.connections_max()),
        }
    }

    /// Resolves once a connection must end: the configuration no longer `allows` it, or the node at its other end is gone.
    /// TCP would wait a quarter of an hour for that node to acknowledge data.
    pub(crate) async fn until_revoked(
        &self,
        link: LinkId,
        peer: NodeId,
        allows: impl Fn(&GatewayConfig) -> bool,
    ) {
        let peer_is_gone = async {
            let mut last_seen = Instant::now();
            while last_seen.elapsed() < PEER_TIMEOUT {
                sleep(PEER_TIMEOUT / 6).await;
                if self.state().sessions.values().any(|it| (it.link, it.peer) == (link, peer)) {
                    last_seen = Instant::now();
                }
            }
        };
        tokio::select! {
            () = self.until(|config| !allows(config)) => {}
            () = peer_is_gone => {}
        }
    }

    pub(crate) fn spawn<T: Send + 'static>(&self, task: impl Future<Output = T> + Send + 'static) {
        self.tasks.spawn(task);
    }
}

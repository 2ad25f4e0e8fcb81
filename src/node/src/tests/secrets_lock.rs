//! The lock on the cluster's secrets, on the node that sets it and on restarted nodes.

use std::sync::Arc;

use fizz_cluster::{
    gossip::{Epoch, Key, Keyring},
    secrets::{current_lock, secrets_lock_records},
    state::{
        Change, ClusterState, EncodingVersion, NodeRecord, SealedSecret, SecretPath, WriterId,
    },
    swim::Config,
};
use fizz_model::{MonotonicTime, NodeId, NodeState, SecretsLockId, WallTime};
use zeroize::Zeroizing;

use super::harness::sealed;
use crate::{
    ClusterConfig, Effect, Event, LockRequest, Node, Now, Refusal, Request, RequestId, Response,
    SetSecretsKey,
};

const ME: NodeId = NodeId(1 << 96);
const IDENTITY: &str = "AGE-SECRET-KEY-1";

struct Daemon {
    node: Node,
    now: Now,
}

fn record() -> NodeRecord {
    NodeRecord {
        address: Some("10.0.0.2:7946".parse().unwrap()),
        writer: WriterId(1),
        key_epoch: 1,
        version: EncodingVersion::NEWEST.advertised_version("1.0.0"),
        ..NodeRecord::without_machine_facts("a".parse().unwrap(), NodeState::Alive, WallTime(0))
    }
}

fn path() -> SecretPath {
    SecretPath::Registry("r.example".to_owned())
}

fn open_vault(is_locked: bool) -> Effect {
    Effect::SetSecretsKey(SetSecretsKey {
        identity: Zeroizing::new(IDENTITY.to_owned()),
        is_locked,
    })
}

fn lock_request(key: u8, is_locked: bool) -> Request {
    let identity = Zeroizing::new(IDENTITY.to_owned());
    Request::LockSecrets(Box::new(LockRequest { key: Key::new([key; 32]), is_locked, identity }))
}

impl Daemon {
    /// A daemon that starts with the state from its disk, and its effects in the first 20 s.
    fn start(state: ClusterState) -> (Self, Vec<Effect>) {
        let now = Now { monotonic: MonotonicTime(1_000), wall: WallTime(1_000_000) };
        let keys = Keyring::new(Epoch(1), Key::new([1; 32]));
        let config = ClusterConfig { keys, incarnation: 2, config: Config::lan(), mesh: None };
        let node = Node::new(ME, record(), state, 1).with_cluster(config, now);
        let mut daemon = Self { node, now };
        let effects = daemon.run(20);
        (daemon, effects)
    }

    fn new_cluster() -> Self {
        let mut state = ClusterState::new(WriterId(1));
        let node = Change::Node(ME, Some(Arc::new(record())));
        assert!(!state.write_change(node, WallTime(1_000_000)).is_empty());
        Self::start(state).0
    }

    fn restarted(&self) -> (Self, Vec<Effect>) {
        Self::start(ClusterState::clone(self.node.state()))
    }

    fn run(&mut self, seconds: u64) -> Vec<Effect> {
        let end = self.now.monotonic.0 + seconds * 1_000;
        let mut effects = vec![];
        while self.now.monotonic.0 < end {
            self.now.monotonic.0 += 100;
            effects.extend(self.node.handle(Event::Tick, self.now));
        }
        effects
    }

    fn request(&mut self, request: Request) -> (Result<Response, Refusal>, Vec<Effect>) {
        let mut effects = self.node.handle(Event::Requested(RequestId(1), request), self.now);
        let reply = effects.iter().position(|effect| matches!(effect, Effect::Reply(..))).unwrap();
        let Effect::Reply(_, response) = effects.remove(reply) else { unreachable!() };
        (response, effects)
    }

    fn put_secret(&mut self, text: &str) -> Result<Response, Refusal> {
        self.request(Request::PutSecret(path(), Some(sealed(text)))).0
    }

    fn lock(&mut self, key: u8, is_locked: bool) -> (SecretsLockId, Vec<Effect>) {
        let (response, effects) = self.request(lock_request(key, is_locked));
        let Ok(Response::SecretsLocked(lock)) = response else { panic!("{response:?}") };
        (lock, effects)
    }

    /// The secret without its wrapping, if this node can remove that.
    fn secret(&self) -> Result<SealedSecret, String> {
        let view = self.node.view();
        let sealed = view.state.secrets().get(&path()).unwrap();
        view.unwrap_secret(sealed)
            .map(std::borrow::Cow::into_owned)
            .map_err(|error| error.to_string())
    }
}

fn fetched_locks(effects: &[Effect]) -> Vec<SecretsLockId> {
    effects
        .iter()
        .filter_map(
            |effect| {
                if let Effect::FetchLockKey(lock) = effect { Some(*lock) } else { None }
            },
        )
        .collect()
}

#[test]
fn a_restarted_node_opens_locked_secrets_only_once_it_has_the_key() {
    let mut first = Daemon::new_cluster();
    first.put_secret("one").unwrap();
    let (lock, effects) = first.lock(7, true);
    assert!(effects.contains(&open_vault(true)), "{effects:?}");
    assert_eq!(current_lock(first.node.state()), Some(lock));
    assert_eq!(first.secret(), Ok(sealed("one")));

    let (mut restarted, effects) = first.restarted();
    assert_eq!(fetched_locks(&effects), [lock]);
    let error = restarted.secret().unwrap_err();
    assert!(error.contains("locked") && error.contains("fizz secret unlock"), "{error}");
    let refused = restarted.put_secret("two").unwrap_err().to_string();
    assert!(refused.contains("locked"), "the disk could open the new secret: {refused}");

    let (response, _) = restarted.request(Request::UnlockSecrets(lock, Key::new([8; 32])));
    assert!(response.is_err() && restarted.secret().is_err(), "{response:?}");
    let effects = restarted
        .node
        .handle(Event::SecretsLockKeyReceived(lock, Key::new([7; 32])), restarted.now);
    assert!(effects.contains(&open_vault(true)), "{effects:?}");
    assert_eq!(restarted.secret(), Ok(sealed("one")));
    restarted.put_secret("two").unwrap();
    assert_eq!(restarted.secret(), Ok(sealed("two")));
    assert!(first.restarted().0.secret().is_err(), "no disk has the key");
}

#[test]
fn a_new_lock_replaces_the_previous_one_and_its_key_opens_all_secrets() {
    let mut first = Daemon::new_cluster();
    first.put_secret("one").unwrap();
    let (old, _) = first.lock(7, true);
    let (new, _) = first.lock(9, true);
    let epochs: Vec<SecretsLockId> =
        secrets_lock_records(first.node.state()).map(|(lock, _)| lock).collect();
    assert_eq!(epochs, [new]);
    first.run(20);
    let (mut restarted, _) = first.restarted();
    let (response, _) = restarted.request(Request::UnlockSecrets(old, Key::new([7; 32])));
    assert!(response.unwrap_err().to_string().contains("replaced"));
    restarted.request(Request::UnlockSecrets(new, Key::new([9; 32]))).0.unwrap();
    assert_eq!(restarted.secret(), Ok(sealed("one")));
}

#[test]
fn secrets_whose_lock_was_removed_open_on_every_restarted_node() {
    let mut first = Daemon::new_cluster();
    first.put_secret("one").unwrap();
    first.lock(7, true);
    let (_, effects) = first.lock(8, false);
    assert!(effects.contains(&open_vault(false)), "{effects:?}");
    assert_eq!(current_lock(first.node.state()), None);
    first.run(20);
    let (restarted, effects) = first.restarted();
    assert!(
        fetched_locks(&effects).is_empty() && effects.contains(&open_vault(false)),
        "{effects:?}"
    );
    assert_eq!(restarted.secret(), Ok(sealed("one")));
}

fn lock_with_peer_at(key_epoch: u32) -> Result<Response, Refusal> {
    let peer =
        NodeRecord { name: "b".parse().unwrap(), writer: WriterId(2), key_epoch, ..record() };
    let mut state = ClusterState::clone(Daemon::new_cluster().node.state());
    let peer = Change::Node(NodeId(2 << 96), Some(Arc::new(peer)));
    assert!(!state.write_change(peer, WallTime(1_000_000)).is_empty());
    let mut daemon = Daemon::start(state).0;
    let (response, _) = daemon.request(lock_request(7, true));
    assert_eq!(current_lock(daemon.node.state()).is_some(), response.is_ok());
    response
}

#[test]
fn a_lock_is_refused_until_another_member_has_the_newest_key() {
    let refusal = lock_with_peer_at(0).unwrap_err().to_string();
    assert!(refusal.contains("no other node has the cluster's new key"), "{refusal}");
    lock_with_peer_at(1).unwrap();
}

//! Locks of the cluster's secrets. Members fetch a lock's key from each other. After an outage of all of them, people
//! give it, as they have its shares.

use fizz_cluster::{
    gossip::Key,
    secrets::{current_lock, next_lock_id, secrets_lock_records, wrapping_of},
    state::SecretPath,
};
use fizz_model::SecretsLockId;
use fizz_node::{Event, LockRequest, NodeView, Request};
use fizz_testing::MILLI;
use zeroize::Zeroizing;

use crate::{events::SimEvent, simulation::Simulation, users::Purpose};

/// How long a node waits before it asks the others again.
const RETRY_INTERVAL: u64 = 500 * MILLI;

impl Simulation {
    /// A user locks the secrets with a new key, or takes the lock off.
    pub(crate) fn change_lock(&mut self, index: usize) {
        self.counters.count("locks changed");
        let key = Key::new(self.random_key());
        self.lock_keys.push(key.clone());
        let is_locked = self.random.below(4) != 0;
        let identity = Zeroizing::new("AGE-SECRET-KEY-1".to_owned());
        let request = LockRequest { key, is_locked, identity };
        self.send_request(index, Request::LockSecrets(Box::new(request)), Purpose::Other);
    }

    /// A node asks the other members for a lock's key, until it has it.
    pub(crate) fn fetch_lock_key(&mut self, index: usize, run_id: u64, lock: SecretsLockId) {
        let run = self.machines[index].run.as_ref().filter(|run| run.id == run_id);
        let Some(view) = run.map(|run| run.node.view()) else { return };
        if view.lock_keys.get(lock).is_some()
            || secrets_lock_records(&view.state).all(|(known, _)| known != lock)
        {
            return;
        }
        let retry_at = self.queue.now + RETRY_INTERVAL;
        self.queue.schedule(retry_at, SimEvent::FetchLockKey(index, run_id, lock));
        let runs =
            self.machines.iter().filter_map(|machine| Some((machine.index, machine.run.as_ref()?)));
        let holders = runs.filter_map(|(holder, run)| {
            run.node.view().lock_keys.get(lock).map(|key| (holder, key.clone()))
        });
        let holders: Vec<(usize, Key)> = holders.collect();
        let reachable =
            holders.iter().find(|(holder, _)| self.network.partitions.connects(index, *holder));
        if let Some((_, key)) = reachable {
            self.counters.count("lock keys fetched");
            let event = Event::SecretsLockKeyReceived(lock, key.clone());
            let when = self.random_time_within(20 * MILLI);
            self.queue.schedule(when, SimEvent::DeliverEvent(index, run_id, event));
        } else if holders.is_empty() {
            self.counters.count("secrets unlocked by people");
            // A lock's id shows which key it has.
            let previous = SecretsLockId(((lock.0 >> 16) - 1) << 16);
            let key = self.lock_keys.iter().find(|key| next_lock_id(Some(previous), key) == lock);
            let request = Request::UnlockSecrets(lock, key.unwrap().clone());
            self.send_request(index, request, Purpose::Other);
        }
    }
}

/// Checks that all secrets are under the current lock, or under none if they are not locked.
pub(crate) fn check_locks(view: &NodeView) -> Result<(), String> {
    let current = current_lock(&view.state);
    let secrets = view.state.secrets().iter();
    let mut secrets = secrets
        .filter(|(path, _)| !matches!(path, SecretPath::ClusterKey(..) | SecretPath::Lock(_)));
    let other =
        secrets.find(|(_, sealed)| wrapping_of(sealed).and_then(|keys| keys.lock) != current);
    other.map_or(Ok(()), |(path, _)| Err(format!("{path:?} is not under the lock {current:?}")))
}

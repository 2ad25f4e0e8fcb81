//! Keeps connections to other nodes for a few seconds after their use, so that the next request needs no handshake.

use std::{collections::VecDeque, sync::Mutex, time::Duration};

use fizz_io::lock;
use tokio::{
    sync::Notify,
    time::{Instant, sleep_until},
};

/// How long a connection is kept.
pub(super) const IDLE_TIME_MAX: Duration = Duration::from_secs(5);

/// How many connections are kept for one key, and for all keys together.
const CONNECTIONS_PER_KEY_MAX: usize = 8;
const CONNECTIONS_MAX: usize = 512;

/// Connections without a request in progress. Its owner must run [`Self::close_expired`].
///
/// A request owns its connection, and puts it back after it has read the whole answer. So a request that is cancelled
/// closes its connection.
pub(crate) struct IdlePool<Key, Connection> {
    /// The oldest comes first.
    idle: Mutex<VecDeque<Idle<Key, Connection>>>,
    has_added: Notify,
}

struct Idle<Key, Connection> {
    key: Key,
    connection: Connection,
    expires: Instant,
}

impl<Key, Connection> Default for IdlePool<Key, Connection> {
    fn default() -> Self {
        Self { idle: Mutex::default(), has_added: Notify::new() }
    }
}

impl<Key: Copy + PartialEq, Connection> IdlePool<Key, Connection> {
    /// Takes the connection that was used last, so that surplus ones expire. The other side may have closed it.
    pub(crate) fn take(&self, key: Key) -> Option<Connection> {
        let mut idle = lock(&self.idle);
        let position = idle.iter().rposition(|it| it.key == key)?;
        idle.remove(position).map(|it| it.connection)
    }

    /// Keeps a connection, or closes it if there are enough.
    pub(crate) fn put(&self, key: Key, connection: Connection) {
        let mut idle = lock(&self.idle);
        if idle.len() < CONNECTIONS_MAX
            && idle.iter().filter(|it| it.key == key).count() < CONNECTIONS_PER_KEY_MAX
        {
            idle.push_back(Idle { key, connection, expires: Instant::now() + IDLE_TIME_MAX });
            self.has_added.notify_one();
        }
    }

    /// Closes each connection when it expires. Never returns, and has no timer while the pool is empty.
    pub(crate) async fn close_expired(&self) {
        loop {
            match self.remove_expired() {
                Some(next_expiry) => sleep_until(next_expiry).await,
                None => self.has_added.notified().await,
            }
        }
    }

    /// Returns when the next connection expires.
    fn remove_expired(&self) -> Option<Instant> {
        let now = Instant::now();
        let mut idle = lock(&self.idle);
        idle.retain(|it| it.expires > now);
        idle.front().map(|it| it.expires)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::time::sleep;

    use super::*;

    #[tokio::test]
    async fn the_newest_connection_of_a_key_is_taken_and_their_number_is_limited() {
        let pool = IdlePool::<usize, usize>::default();
        for number in 0..2 * CONNECTIONS_PER_KEY_MAX {
            pool.put(0, number);
        }
        assert_eq!(pool.take(1), None);
        assert_eq!(pool.take(0), Some(CONNECTIONS_PER_KEY_MAX - 1));
        for key in 0..2 * CONNECTIONS_MAX {
            pool.put(key, 0);
        }
        assert_eq!(lock(&pool.idle).len(), CONNECTIONS_MAX);
    }

    #[tokio::test(start_paused = true)]
    async fn idle_connections_are_closed_without_further_requests() {
        let pool = IdlePool::<u8, Arc<()>>::default();
        let connection = Arc::new(());
        let use_twice = async {
            for _ in 0..2 {
                pool.put(0, Arc::clone(&connection));
                sleep(IDLE_TIME_MAX / 2).await;
                assert_eq!(Arc::strong_count(&connection), 2);
                sleep(IDLE_TIME_MAX).await;
                assert_eq!(Arc::strong_count(&connection), 1);
            }
        };
        tokio::select! {
            () = pool.close_expired() => unreachable!(),
            () = use_twice => {}
        }
    }
}

//! Values that tasks share by key, and that exist only while a task holds them.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, Weak},
};

use fizz_io::lock;

/// A map that does not keep its values alive.
pub struct WeakMap<K, V>(Mutex<BTreeMap<K, Weak<V>>>);

impl<K, V> Default for WeakMap<K, V> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Ord, V> WeakMap<K, V> {
    /// An empty map.
    pub const fn new() -> Self {
        Self(Mutex::new(BTreeMap::new()))
    }

    /// The value of a key, if a task holds it.
    pub fn get(&self, key: &K) -> Option<Arc<V>> {
        lock(&self.0).get(key)?.upgrade()
    }

    /// The value of a key. It is created if no task holds one.
    pub fn get_or_default(&self, key: K) -> Arc<V>
    where
        V: Default,
    {
        let mut values = lock(&self.0);
        values.retain(|_, value| value.strong_count() != 0);
        let value = values.get(&key).and_then(Weak::upgrade).unwrap_or_default();
        values.insert(key, Arc::downgrade(&value));
        value
    }
}

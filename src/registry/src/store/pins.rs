//! Protects blobs from garbage collection while no stored image refers to them yet.
//!
//! A load from an archive or a fetch from other nodes holds a [`Pin`] on each of its blobs. A container engine's push
//! consists of independent requests, so each blob that it uploads or finds present gets a *lease* instead, which
//! expires.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use fizz_io::lock;
use tokio::time::Instant;

use crate::Digest;

/// How long a push may take from a blob to its manifest.
const LEASE: Duration = Duration::from_secs(3600);

/// The maximum number of leases. The oldest ends first.
const LEASES_MAX: usize = 8192;

#[derive(Clone, Default)]
pub(crate) struct Pins(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    counts: BTreeMap<Digest, usize>,
    leases: BTreeMap<Digest, Lease>,
    open_uploads: usize,
}

struct Lease {
    start: Instant,
    /// Whether a manifest that names the blob has arrived. Another push may rely on the same blob, so a settled lease
    /// still protects it while any push is unfinished.
    is_settled: bool,
}

impl Lease {
    fn is_current(&self) -> bool {
        self.start.elapsed() < LEASE
    }
}

impl State {
    fn holds(&self, digest: &Digest) -> bool {
        self.counts.contains_key(digest)
            || (self.leases.get(digest).is_some_and(Lease::is_current) && self.is_pushing())
    }

    /// Whether any push is unfinished.
    fn is_pushing(&self) -> bool {
        self.open_uploads > 0
            || self.leases.values().any(|lease| !lease.is_settled && lease.is_current())
    }
}

impl Pins {
    /// Protects a blob, whether it is present or arrives later. Callers must pin before they check for its presence.
    pub(crate) fn pin(&self, digest: &Digest) -> Pin {
        *lock(&self.0).counts.entry(digest.clone()).or_default() += 1;
        Pin { pins: self.clone(), digest: digest.clone() }
    }

    /// Keeps a blob for the manifest of a push.
    pub(crate) fn lease(&self, digest: &Digest) {
        let leases = &mut lock(&self.0).leases;
        leases.insert(digest.clone(), Lease { start: Instant::now(), is_settled: false });
        if leases.len() > LEASES_MAX {
            let oldest = leases.iter().min_by_key(|(_, lease)| lease.start);
            if let Some(digest) = oldest.map(|(digest, _)| digest.clone()) {
                leases.remove(&digest);
            }
        }
    }

    /// Notes that the manifest for these blobs has arrived.
    pub(crate) fn settle(&self, digests: &[Digest]) {
        let leases = &mut lock(&self.0).leases;
        for digest in digests {
            if let Some(lease) = leases.get_mut(digest) {
                lease.is_settled = true;
            }
        }
    }

    /// Notes that a push is unfinished, until the result is dropped.
    pub(crate) fn open_upload(&self) -> OpenUpload {
        lock(&self.0).open_uploads += 1;
        OpenUpload(self.clone())
    }

    pub(super) fn holds(&self, digest: &Digest) -> bool {
        lock(&self.0).holds(digest)
    }

    /// Runs `remove` unless the blob is held. Nobody can pin it meanwhile, so `remove` must be quick.
    pub(super) fn unless_held<T>(&self, digest: &Digest, remove: impl FnOnce() -> T) -> Option<T> {
        let state = lock(&self.0);
        (!state.holds(digest)).then(remove)
    }
}

/// Keeps a blob until it is dropped.
pub(crate) struct Pin {
    pins: Pins,
    digest: Digest,
}

impl Pin {
    pub(crate) fn digest(&self) -> &Digest {
        &self.digest
    }
}

impl Drop for Pin {
    fn drop(&mut self) {
        let counts = &mut lock(&self.pins.0).counts;
        match counts.get_mut(&self.digest) {
            Some(count) if *count > 1 => *count -= 1,
            Some(_) | None => drop(counts.remove(&self.digest)),
        }
    }
}

/// An upload of an engine that has started and not ended.
pub(crate) struct OpenUpload(Pins);

impl Drop for OpenUpload {
    fn drop(&mut self) {
        lock(&self.0.0).open_uploads -= 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_lease_holds_while_any_push_is_unfinished_and_at_most_an_hour() {
        let pins = Pins::default();
        let shared = Digest::of(b"shared");
        let own = Digest::of(b"own");
        pins.lease(&shared);
        assert!(pins.holds(&shared));
        pins.settle(std::slice::from_ref(&shared));
        assert!(!pins.holds(&shared));

        let upload = pins.open_upload();
        assert!(pins.holds(&shared));
        pins.lease(&own);
        drop(upload);
        assert!(pins.holds(&shared) && pins.holds(&own));
        tokio::time::advance(LEASE).await;
        assert!(!pins.holds(&shared) && !pins.holds(&own));
    }
}

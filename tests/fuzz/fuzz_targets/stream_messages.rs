//! Any bytes as the messages of members and joining nodes on streams: they are decoded or refused, without a panic.

#![cfg_attr(not(test), no_main)]

use fizz_cluster::gossip::{JoinRequest, JoinResponse, SyncRequest, SyncResponse};
#[cfg(not(test))]
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    if let Ok(response) = postcard::from_bytes::<SyncResponse>(bytes) {
        let _step = response.decode();
    }
    if let Ok(request) = postcard::from_bytes::<SyncRequest>(bytes) {
        let _vector = request.version_vector();
    }
    let _request = postcard::from_bytes::<JoinRequest>(bytes);
    if let Ok(JoinResponse::Welcome(welcome)) = postcard::from_bytes::<JoinResponse>(bytes) {
        let _keys = welcome.keys();
    }
});

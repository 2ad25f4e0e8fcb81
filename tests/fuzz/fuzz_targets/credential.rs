//! Any text as a join token or a cluster secret: it is refused, or written again as the same text except for case and
//! surrounding spaces.
#![cfg_attr(not(test), no_main)]

use fizz_cluster::gossip::{ClusterSecret, Token};
#[cfg(not(test))]
use libfuzzer_sys::fuzz_target;

fuzz_target!(|text: &str| {
    if let Ok(token) = text.parse::<Token>() {
        assert_eq!(*token.text(), text.trim().to_ascii_lowercase());
    }
    if let Ok(secret) = text.parse::<ClusterSecret>() {
        assert_eq!(*secret.text(), text.trim().to_ascii_lowercase());
    }
});

//! Any bytes as the start of a stream from an unknown peer: they decode to a preamble that encodes to the same bytes, or
//! are refused.
#![cfg_attr(not(test), no_main)]

use fizz_daemon::stream::Preamble;
#[cfg(not(test))]
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    if let Ok(preamble) = Preamble::decode(bytes) {
        assert_eq!(preamble.encode(), bytes);
    }
});

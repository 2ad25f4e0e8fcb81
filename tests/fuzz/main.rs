//! Builds the fuzz targets as ordinary tests, and runs them on random inputs. That needs neither libFuzzer nor a second
//! build of the dependencies.

/// Stands in for libFuzzer's macro.
macro_rules! fuzz_target {
    (|$input:ident: &str| $body:block) => {
        fuzz_target!($input: &str, String, $body);
    };
    (|$input:ident: &[u8]| $body:block) => {
        fuzz_target!($input: &[u8], Vec<u8>, $body);
    };
    ($input:ident: $borrowed:ty, $owned:ty, $body:block) => {
        fn target($input: $borrowed) $body

        proptest::proptest! {
            #[test]
            fn accepts_or_refuses_any_input(input in proptest::prelude::any::<$owned>()) {
                target(&input);
            }
        }
    };
}

#[path = "fuzz_targets/compose_parse.rs"]
mod compose_parse;
#[path = "fuzz_targets/credential.rs"]
mod credential;
#[path = "fuzz_targets/interpolate.rs"]
mod interpolate;
#[path = "fuzz_targets/link.rs"]
mod link;
#[path = "fuzz_targets/packet.rs"]
mod packet;
#[path = "fuzz_targets/preamble.rs"]
mod preamble;
#[path = "fuzz_targets/state.rs"]
mod state;
#[path = "fuzz_targets/stream_messages.rs"]
mod stream_messages;

//! Any bytes as a neighbour's messages and as an invitation: they are decoded or refused, without a panic.

#![cfg_attr(not(test), no_main)]

use fizz_federation::{Frame, Hello, Invitation, Message, Open, Opened, Refusal, Welcome};
use fizz_model::federation::Roster;
#[cfg(not(test))]
use libfuzzer_sys::fuzz_target;

fn check<T: Frame + PartialEq>(bytes: &[u8]) {
    if let Some(message) = T::decode(bytes) {
        assert!(T::decode(&message.encode()[4..]) == Some(message));
    }
}

fuzz_target!(|bytes: &[u8]| {
    check::<Hello>(bytes);
    check::<Result<Welcome, Refusal>>(bytes);
    check::<Result<Roster, Refusal>>(bytes);
    check::<Message>(bytes);
    check::<Open>(bytes);
    check::<Opened>(bytes);
    let _invitation = String::from_utf8_lossy(bytes).parse::<Invitation>();
});

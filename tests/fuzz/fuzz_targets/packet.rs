//! Any bytes as the content of a decrypted datagram: they decode to a packet that encodes to the same meaning, or are
//! refused.
#![cfg_attr(not(test), no_main)]

use fizz_cluster::gossip::Packet;
#[cfg(not(test))]
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    if let Ok(packet) = Packet::decode(bytes) {
        let encoded = packet.encode().expect("a decoded packet is not too long");
        assert_eq!(Packet::decode(&encoded).as_ref(), Ok(&packet));
    }
});

//! Any bytes as another member's write, vector or inventory, which the first byte selects: they decode to a value that
//! encodes to the same meaning, or are refused.
#![cfg_attr(not(test), no_main)]

use fizz_cluster::state;
#[cfg(not(test))]
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    let Some((selector, bytes)) = bytes.split_first() else { return };
    match selector % 3 {
        0 => {
            if let Ok(write) = state::decode_write(bytes) {
                let encoded = state::encode_write(&write).expect("a decoded write can be encoded");
                assert_eq!(state::decode_write(&encoded).ok(), Some(write));
            }
        }
        1 => {
            if let Ok(vector) = state::decode_vector(bytes) {
                let encoded =
                    state::encode_vector(&vector).expect("a decoded vector can be encoded");
                assert_eq!(state::decode_vector(&encoded).ok(), Some(vector));
            }
        }
        _ => {
            if let Ok(inventory) = state::decode_inventory(bytes) {
                let encoded = state::encode_inventory(&inventory)
                    .expect("a decoded inventory can be encoded");
                assert_eq!(state::decode_inventory(&encoded).ok(), Some(inventory));
            }
        }
    }
});

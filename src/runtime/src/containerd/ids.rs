//! Random ids.

use rand_core::{OsRng, RngCore};

/// A new random id of 128 bits, in hexadecimal digits.
pub(super) fn random_id() -> String {
    let mut bytes = [0; 16];
    OsRng.fill_bytes(&mut bytes);
    hex::encode(bytes)
}

//! The encryption of secrets, which are stored and sent only as ciphertext.
//!
//! There are two layers. A value is *sealed*: encrypted with age (age-encryption.org), for an identity (private key)
//! that never changes. The result is *wrapped*: encrypted again with the cluster's key, which is rotated.
//!
//! This layer is pure with one exception: [`age`] takes the random bits of its file keys and ephemeral keys from the
//! operating system.

mod lock;
mod lock_keys;
mod shamir;
mod share;
mod vault;
mod wrap;

pub use lock::{LockContent, current_lock, secrets_lock_records};
pub use lock_keys::{LockKeys, next_lock_id};
pub use shamir::{SHARES, THRESHOLD};
pub use share::{Share, ShareError};
pub use vault::{StoredVault, Vault, VaultError, text_without_secrets_key};
pub use wrap::{Wrapping, WrappingKeys, epoch_of, rewrap, unwrap_secret, wrapping_of};

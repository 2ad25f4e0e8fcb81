//! How a relay proves for whom it speaks. It has only a key of its own for TLS, which its node has signed for each link.

use std::fmt;

use ed25519_dalek::{Signature, Signer, SigningKey, VerifyingKey};
use fizz_model::{LinkId, NodeId};
use serde::{Deserialize, Serialize};
use zeroize::Zeroize;

/// Makes the signature invalid for any other purpose.
const CONTEXT: &[u8] = b"fizz link endorsement v1\0";

/// An ed25519 public key (RFC 8032).
pub type PublicKey = [u8; 32];

/// An ed25519 private key.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PrivateKey(pub [u8; 32]);

impl PrivateKey {
    /// Its public key.
    #[must_use]
    pub fn public(&self) -> PublicKey {
        SigningKey::from_bytes(&self.0).verifying_key().to_bytes()
    }

    /// The id that its endorsements have as their signer.
    #[must_use]
    pub fn id(&self) -> NodeId {
        NodeId::of_key(&self.public())
    }

    /// Lets a TLS key speak for this key on a link.
    #[must_use]
    pub fn endorse(&self, link: LinkId, tls_key: &PublicKey) -> Endorsement {
        let key = SigningKey::from_bytes(&self.0);
        Endorsement::new(link, tls_key, self.public(), |message| key.sign(message).to_bytes())
    }
}

impl Drop for PrivateKey {
    fn drop(&mut self) {
        self.0.zeroize();
    }
}

impl fmt::Debug for PrivateKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PrivateKey").finish_non_exhaustive()
    }
}

/// A signature that lets a TLS key speak for the signer on one link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endorsement {
    signer: PublicKey,
    /// The two halves of the signature, as serde has no longer arrays.
    signature: ([u8; 32], [u8; 32]),
}

impl Endorsement {
    /// An endorsement by the owner of `signer`, whose private key `sign` uses.
    pub fn new(
        link: LinkId,
        tls_key: &PublicKey,
        signer: PublicKey,
        sign: impl FnOnce(&[u8]) -> [u8; 64],
    ) -> Self {
        let signature = Signature::from_bytes(&sign(&message(link, tls_key)));
        Self { signer, signature: (*signature.r_bytes(), *signature.s_bytes()) }
    }

    /// The signer, if this endorses that TLS key for that link.
    #[must_use]
    pub fn verify(&self, link: LinkId, tls_key: &PublicKey) -> Option<NodeId> {
        let signature = Signature::from_components(self.signature.0, self.signature.1);
        let signer = VerifyingKey::from_bytes(&self.signer).ok()?;
        signer.verify_strict(&message(link, tls_key), &signature).ok()?;
        Some(NodeId::of_key(&self.signer))
    }
}

fn message(link: LinkId, tls_key: &PublicKey) -> Vec<u8> {
    [CONTEXT, &link.0.to_be_bytes(), tls_key].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endorsement_is_valid_for_one_key_on_one_link() {
        let node = PrivateKey([1; 32]);
        let endorsement = node.endorse(LinkId(7), &[2; 32]);
        assert_eq!(endorsement.verify(LinkId(7), &[2; 32]), Some(node.id()));
        assert_eq!(endorsement.verify(LinkId(8), &[2; 32]), None);
        assert_eq!(endorsement.verify(LinkId(7), &[3; 32]), None);
        let claimed = Endorsement { signer: PrivateKey([4; 32]).public(), ..endorsement };
        assert_eq!(claimed.verify(LinkId(7), &[2; 32]), None);
    }
}

//! The token with which a cluster becomes another's neighbour: a credential, an `@`, and the addresses to dial.

use std::str::FromStr;

use fizz_model::{
    LinkId, Millis, NodeId, WallTime,
    credential_text::{self, CredentialKind, CredentialTextError},
    federation::ADDRESSES_MAX,
};
use zeroize::Zeroizing;

use crate::{InvalidAddress, LinkAddress, PrivateKey};

/// How long an invitation is valid.
pub const INVITATION_LIFETIME: Millis = Millis::from_secs(3600);

/// The length of the link, the guest's key, the host's id and the time.
const CONTENT_BYTES: usize = 16 + 32 + 16 + 8;

/// The content of a token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invitation {
    /// The link that it creates.
    pub link: LinkId,
    /// The key with which the guest proves that it is invited.
    pub guest_key: PrivateKey,
    /// The id of the key with which the host proves that it has made the invitation.
    pub host: NodeId,
    /// When it expires, by the host's clock.
    pub expires: WallTime,
    /// The host's gateways. There is at least one.
    pub addresses: Vec<LinkAddress>,
}

/// Text that is no token.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidInvitation {
    /// The part before the `@` is wrong.
    #[error(transparent)]
    Credential(#[from] CredentialTextError),
    /// The part after the `@` is missing or too long.
    #[error(
        "an invitation ends with `@` and 1 to {ADDRESSES_MAX} addresses; compare it with the output of `fizz federation \
         invite`"
    )]
    AddressCount,
    /// One of the addresses is wrong.
    #[error("the invitation is mistyped: {0}")]
    Address(#[from] InvalidAddress),
}

impl Invitation {
    /// The token.
    #[must_use]
    pub fn token(&self) -> Zeroizing<String> {
        let link = self.link.0.to_be_bytes();
        let host = self.host.0.to_be_bytes();
        let parts = [&link[..], &self.guest_key.0, &host, &self.expires.0.to_be_bytes()];
        let credential =
            credential_text::encode(CredentialKind::Invitation, &Zeroizing::new(parts.concat()));
        let addresses: Vec<String> = self.addresses.iter().map(ToString::to_string).collect();
        Zeroizing::new([credential.as_str(), "@", &addresses.join(",")].concat())
    }
}

impl FromStr for Invitation {
    type Err = InvalidInvitation;

    fn from_str(text: &str) -> Result<Self, InvalidInvitation> {
        let (credential, addresses) = text.trim().split_once('@').unwrap_or((text, ""));
        let content =
            credential_text::decode::<CONTENT_BYTES>(CredentialKind::Invitation, credential)?;
        if addresses.is_empty() || addresses.split(',').count() > ADDRESSES_MAX {
            return Err(InvalidInvitation::AddressCount);
        }
        Ok(Self {
            link: LinkId(u128::from_be_bytes(bytes_at(&content, 0))),
            guest_key: PrivateKey(bytes_at(&content, 16)),
            host: NodeId(u128::from_be_bytes(bytes_at(&content, 48))),
            expires: WallTime(u64::from_be_bytes(bytes_at(&content, 64))),
            addresses: addresses.split(',').map(str::parse).collect::<Result<_, _>>()?,
        })
    }
}

fn bytes_at<const LENGTH: usize>(content: &[u8; CONTENT_BYTES], start: usize) -> [u8; LENGTH] {
    std::array::from_fn(|index| content[start + index])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_read_as_it_was_written_and_a_damaged_one_is_explained() {
        let invitation = Invitation {
            link: LinkId(u128::MAX - 1),
            guest_key: PrivateKey([3; 32]),
            host: NodeId(5),
            expires: WallTime(1_800_000_000_000),
            addresses: vec![
                "gw.example.com".parse().unwrap(),
                "[2001:db8::1]:443".parse().unwrap(),
            ],
        };
        let token = invitation.token();
        assert_eq!(format!(" {}\r\n", *token).parse(), Ok(invitation));
        let error = |text: &str| text.parse::<Invitation>().unwrap_err().to_string();
        assert!(error(token.split_once('@').unwrap().0).contains("ends with `@`"));
        assert!(error(&token[..60]).contains("has only 60"));
        assert!(error(&format!("{},", *token)).contains("is not an address"));
    }
}

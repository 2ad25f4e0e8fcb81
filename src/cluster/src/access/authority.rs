//! The cluster's own certificate authority (RFC 5280). It issues a certificate for the API to each node.
//!
//! The authority's key is derived from the age identity (private key) that decrypts the cluster's secrets. All nodes
//! share that identity, so each computes the same authority without coordination. A cluster that is restored from a
//! backup has the same authority as before.
//!
//! Keys and signatures are Ed25519 (RFC 8410), whose signatures are deterministic: nothing here needs random numbers.

use std::net::IpAddr;

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use ed25519_dalek::{Signer, SigningKey};
use fizz_model::{CaFingerprint, WallTime};
use jiff::Timestamp;
use zeroize::Zeroizing;

use super::der::{self, SEQUENCE, context_tag, encode, encode_all, encode_bits};

/// Object identifiers, as DER encodes them.
const ED25519: &[u8] = &[0x2b, 0x65, 0x70];
const COMMON_NAME: &[u8] = &[0x55, 0x04, 0x03];
const SUBJECT_KEY_ID: &[u8] = &[0x55, 0x1d, 0x0e];
const KEY_USAGE: &[u8] = &[0x55, 0x1d, 0x0f];
const SUBJECT_ALT_NAME: &[u8] = &[0x55, 0x1d, 0x11];
const BASIC_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 0x13];
const AUTHORITY_KEY_ID: &[u8] = &[0x55, 0x1d, 0x23];
const EXTENDED_KEY_USAGE: &[u8] = &[0x55, 0x1d, 0x25];
const SERVER_AUTHENTICATION: &[u8] = &[0x2b, 0x06, 0x01, 0x05, 0x05, 0x07, 0x03, 0x01];

/// Key usages as bit strings, whose first byte is the number of unused bits. The authority has `keyCertSign` and
/// `cRLSign`. A server has `digitalSignature`.
const CERTIFICATE_SIGNING: &[u8] = &[1, 0b0000_0110];
const HANDSHAKE_SIGNING: &[u8] = &[7, 0b1000_0000];

/// The encoding of a private key up to the key's 32 bytes (RFC 5958, RFC 8410 section 7).
const PRIVATE_KEY_PREFIX: [u8; 16] =
    [0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20];

/// The validity of the authority's own certificate. It does not expire, as its key never changes. `NO_EXPIRY` is
/// the value that RFC 5280 defines for this.
const NOT_BEFORE: &str = "250101000000Z";
const NO_EXPIRY: &str = "99991231235959Z";

/// The number of characters in a line of PEM (RFC 7468).
const PEM_LINE_CHARACTERS: usize = 64;

/// A name of a server in its certificate (`subjectAltName`), by which clients address it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ServerName {
    /// A host name.
    Dns(String),
    /// An IP address.
    Ip(IpAddr),
}

/// The period in which a certificate is valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    /// The start of the period.
    pub not_before: WallTime,
    /// The end of the period, inclusive.
    pub not_after: WallTime,
}

/// A cluster's certificate authority.
pub struct Authority {
    key: SigningKey,
    id: CaFingerprint,
    certificate: Vec<u8>,
}

impl std::fmt::Debug for Authority {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Authority({})", self.id)
    }
}

impl Authority {
    /// The authority with this private key.
    #[must_use]
    pub fn new(key: &[u8; 32]) -> Self {
        let key = SigningKey::from_bytes(key);
        let public_key = public_key_info(&key);
        let id = CaFingerprint::of_key(&public_key);
        let is_authority = encode(der::BOOLEAN, &[0xff]);
        let path_length = encode(der::INTEGER, &[0]);
        let extensions = [
            extension(BASIC_CONSTRAINTS, true, &encode_all(SEQUENCE, [is_authority, path_length])),
            extension(KEY_USAGE, true, &encode(der::BIT_STRING, CERTIFICATE_SIGNING)),
            extension(SUBJECT_KEY_ID, false, &encode(der::OCTET_STRING, &id.0)),
        ];
        let validity = encode_all(
            SEQUENCE,
            [
                encode(der::UTC_TIME, NOT_BEFORE.as_bytes()),
                encode(der::GENERALIZED_TIME, NO_EXPIRY.as_bytes()),
            ],
        );
        let name = authority_name(id);
        let certificate =
            sign_certificate(&key, id.0, id, validity, &name, public_key, &extensions.concat());
        Self { key, id, certificate }
    }

    /// The authority's id, a hash of its public key.
    #[must_use]
    pub fn id(&self) -> CaFingerprint {
        self.id
    }

    /// The authority's own certificate, in DER.
    #[must_use]
    pub fn certificate(&self) -> &[u8] {
        &self.certificate
    }

    /// The authority's own certificate in PEM, for clients that are to trust it.
    #[must_use]
    pub fn certificate_text(&self) -> String {
        let mut text = "-----BEGIN CERTIFICATE-----\n".to_owned();
        let body = BASE64.encode(&self.certificate);
        for (index, character) in body.chars().enumerate() {
            if 0 < index && index % PEM_LINE_CHARACTERS == 0 {
                text.push('\n');
            }
            text.push(character);
        }
        text + "\n-----END CERTIFICATE-----\n"
    }

    /// Issues a certificate, in DER, to a server with this private key. `serial` must be random.
    #[must_use]
    pub fn issue(
        &self,
        server_key: &[u8; 32],
        names: &[ServerName],
        validity: Validity,
        serial: [u8; 16],
    ) -> Vec<u8> {
        let server_key = SigningKey::from_bytes(server_key);
        let names: Vec<u8> = names.iter().flat_map(general_name).collect();
        let extended_usages = encode_all(SEQUENCE, [encode(der::OBJECT_ID, SERVER_AUTHENTICATION)]);
        let authority = encode_all(SEQUENCE, [encode(context_tag(0, false), &self.id.0)]);
        // With an empty subject, the extension for names must be critical (RFC 5280, section 4.2.1.6).
        let extensions = [
            extension(KEY_USAGE, true, &encode(der::BIT_STRING, HANDSHAKE_SIGNING)),
            extension(EXTENDED_KEY_USAGE, false, &extended_usages),
            extension(SUBJECT_ALT_NAME, true, &encode(SEQUENCE, &names)),
            extension(AUTHORITY_KEY_ID, false, &authority),
        ];
        let validity = encode_all(
            SEQUENCE,
            [encode_time(validity.not_before), encode_time(validity.not_after)],
        );
        let (key, subject) = (public_key_info(&server_key), encode(SEQUENCE, &[]));
        sign_certificate(&self.key, serial, self.id, validity, &subject, key, &extensions.concat())
    }
}

/// A private key as a PKCS #8 `PrivateKeyInfo` in DER, which TLS libraries read.
#[must_use]
pub fn private_key_info(key: &[u8; 32]) -> Zeroizing<Vec<u8>> {
    // The full capacity from the start: a vector that grows leaves copies of the key in memory.
    let mut bytes = Zeroizing::new(Vec::with_capacity(PRIVATE_KEY_PREFIX.len() + key.len()));
    bytes.extend_from_slice(&PRIVATE_KEY_PREFIX);
    bytes.extend_from_slice(key);
    bytes
}

/// Builds and signs a certificate of version 3.
fn sign_certificate(
    key: &SigningKey,
    mut serial: [u8; 16],
    issuer: CaFingerprint,
    validity: Vec<u8>,
    subject: &[u8],
    public_key: Vec<u8>,
    extensions: &[u8],
) -> Vec<u8> {
    let version_3 = encode(der::INTEGER, &[2]);
    // A positive number without a leading zero.
    serial[0] = serial[0] & 0x3f | 0x40;
    let tbs_certificate = encode_all(
        SEQUENCE,
        [
            encode(context_tag(0, true), &version_3),
            encode(der::INTEGER, &serial),
            algorithm(),
            authority_name(issuer),
            validity,
            subject.to_vec(),
            public_key,
            encode(context_tag(3, true), &encode(SEQUENCE, extensions)),
        ],
    );
    let signature = encode_bits(&key.sign(&tbs_certificate).to_bytes());
    encode_all(SEQUENCE, [tbs_certificate, algorithm(), signature])
}

fn algorithm() -> Vec<u8> {
    encode_all(SEQUENCE, [encode(der::OBJECT_ID, ED25519)])
}

/// A public key as a `SubjectPublicKeyInfo`.
fn public_key_info(key: &SigningKey) -> Vec<u8> {
    encode_all(SEQUENCE, [algorithm(), encode_bits(key.verifying_key().as_bytes())])
}

/// The authority's distinguished name. It contains the id, so that clients that trust several clusters find the right
/// authority.
fn authority_name(id: CaFingerprint) -> Vec<u8> {
    let text = encode(der::UTF8_STRING, format!("Fizz cluster {id}").as_bytes());
    let common_name = encode_all(SEQUENCE, [encode(der::OBJECT_ID, COMMON_NAME), text]);
    encode_all(SEQUENCE, [encode(der::SET, &common_name)])
}

fn general_name(name: &ServerName) -> Vec<u8> {
    match name {
        ServerName::Dns(name) => encode(context_tag(2, false), name.as_bytes()),
        ServerName::Ip(IpAddr::V4(address)) => encode(context_tag(7, false), &address.octets()),
        ServerName::Ip(IpAddr::V6(address)) => encode(context_tag(7, false), &address.octets()),
    }
}

fn extension(id: &[u8], is_critical: bool, content: &[u8]) -> Vec<u8> {
    // DER omits a value that is the default.
    let critical = if is_critical { encode(der::BOOLEAN, &[0xff]) } else { vec![] };
    encode_all(SEQUENCE, [encode(der::OBJECT_ID, id), critical, encode(der::OCTET_STRING, content)])
}

/// Encodes a time. The year has two digits up to 2049 and four from then on (RFC 5280, section 4.1.2.5).
fn encode_time(time: WallTime) -> Vec<u8> {
    let time = i64::try_from(time.0).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
    let text = time
        .map_or_else(|| NO_EXPIRY.to_owned(), |time| time.strftime("%Y%m%d%H%M%SZ").to_string());
    match text.strip_prefix("20").filter(|rest| *rest < "5") {
        Some(two_digit_year) => encode(der::UTC_TIME, two_digit_year.as_bytes()),
        None => encode(der::GENERALIZED_TIME, text.as_bytes()),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio_rustls::rustls::{
        CertificateError, ClientConfig, ClientConnection, Error, RootCertStore, ServerConfig,
        ServerConnection,
        crypto::ring,
        pki_types::{CertificateDer, PrivatePkcs8KeyDer},
        version::TLS13,
    };

    use super::*;

    const HOUR_MS: u64 = 3_600_000;

    /// A TLS handshake between a server whose certificate was issued by `issuer` and a client that trusts `trusted`.
    fn handshake(
        issuer: &Authority,
        trusted: &Authority,
        name: &str,
        validity: Validity,
    ) -> Result<(), Error> {
        let names = [ServerName::Dns("kitchen".to_owned()), ServerName::Ip([10, 0, 0, 5].into())];
        let certificate = issuer.issue(&[9; 32], &names, validity, [0xff; 16]);
        let provider = Arc::new(ring::default_provider());
        let key = PrivatePkcs8KeyDer::from(private_key_info(&[9; 32]).to_vec());
        let server = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&TLS13])?
            .with_no_client_auth()
            .with_single_cert(vec![certificate.into()], key.into())?;
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from(trusted.certificate().to_vec()))?;
        let client = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let mut server = ServerConnection::new(Arc::new(server))?;
        let mut client =
            ClientConnection::new(Arc::new(client), name.to_owned().try_into().unwrap())?;
        while client.is_handshaking() || server.is_handshaking() {
            let mut records = vec![];
            client.write_tls(&mut records).unwrap();
            server.read_tls(&mut records.as_slice()).unwrap();
            server.process_new_packets()?;
            let mut records = vec![];
            server.write_tls(&mut records).unwrap();
            client.read_tls(&mut records.as_slice()).unwrap();
            client.process_new_packets()?;
        }
        Ok(())
    }

    fn valid_now() -> Validity {
        let now = Timestamp::now().as_millisecond() as u64;
        Validity { not_before: WallTime(now - HOUR_MS), not_after: WallTime(now + HOUR_MS) }
    }

    #[test]
    fn a_client_that_trusts_the_authority_accepts_its_servers_by_name_and_address() {
        let authority = Authority::new(&[1; 32]);
        for name in ["kitchen", "10.0.0.5"] {
            assert_eq!(handshake(&authority, &authority, name, valid_now()), Ok(()), "{name}");
        }
        let wrong_name = handshake(&authority, &authority, "cellar", valid_now()).unwrap_err();
        let is_name_error = |error: &CertificateError| {
            matches!(
                error,
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. }
            )
        };
        assert!(
            matches!(&wrong_name, Error::InvalidCertificate(why) if is_name_error(why)),
            "{wrong_name}"
        );
    }

    #[test]
    fn an_expired_certificate_and_one_of_another_authority_are_refused() {
        let (trusted, other) = (Authority::new(&[1; 32]), Authority::new(&[2; 32]));
        assert!(handshake(&other, &trusted, "kitchen", valid_now()).is_err());
        let expired = Validity { not_after: WallTime(valid_now().not_before.0 + 1), ..valid_now() };
        assert!(handshake(&trusted, &trusted, "kitchen", expired).is_err());
    }

    #[test]
    fn the_same_key_makes_the_same_authority() {
        let authority = Authority::new(&[1; 32]);
        assert_eq!(authority.certificate(), Authority::new(&[1; 32]).certificate());
        assert_ne!(authority.id(), Authority::new(&[2; 32]).id());
        // OpenSSL and SHA-256 compute the same id from this key. It must not change, as issued tokens contain it.
        assert_eq!(authority.id().to_string(), "fd110d301d2f077de1414b8f99f441b1");
        let text = authority.certificate_text();
        assert!(text.lines().all(|line| line.len() <= 64), "{text}");
    }

    /// Every node derives this certificate, whatever its release, and clients may have pinned it.
    #[test]
    fn the_certificate_of_the_authority_is_unchanged() {
        let expected = "\
-----BEGIN CERTIFICATE-----
MIIBcTCCASOgAwIBAgIQfRENMB0vB33hQUuPmfRBsTAFBgMrZXAwODE2MDQGA1UE
AwwtRml6eiBjbHVzdGVyIGZkMTEwZDMwMWQyZjA3N2RlMTQxNGI4Zjk5ZjQ0MWIx
MCAXDTI1MDEwMTAwMDAwMFoYDzk5OTkxMjMxMjM1OTU5WjA4MTYwNAYDVQQDDC1G
aXp6IGNsdXN0ZXIgZmQxMTBkMzAxZDJmMDc3ZGUxNDE0YjhmOTlmNDQxYjEwKjAF
BgMrZXADIQCKiOPddAnxlf1S2y08ul1yymcJvx2UEhvzdIgBtA9vXKNBMD8wEgYD
VR0TAQH/BAgwBgEB/wIBADAOBgNVHQ8BAf8EBAMCAQYwGQYDVR0OBBIEEP0RDTAd
Lwd94UFLj5n0QbEwBQYDK2VwA0EASD9UNVO0DwNJle5kY3RaFacCb4I/WDIgDkBL
uVAn9udTl1ENNaKmdXQUta+8llGmHaSAHM3Z7XGOZLeb67ZQCg==
-----END CERTIFICATE-----
";
        assert_eq!(Authority::new(&[1; 32]).certificate_text(), expected);
    }

    #[test]
    fn a_year_has_two_digits_until_2049() {
        assert_eq!(encode_time(WallTime(1_800_000_000_000))[..], *b"\x17\x0d270115080000Z");
        assert_eq!(encode_time(WallTime(2_524_608_000_000))[..], *b"\x18\x0f20500101000000Z");
        assert_eq!(encode_time(WallTime(u64::MAX))[..], *b"\x18\x0f99991231235959Z");
    }
}

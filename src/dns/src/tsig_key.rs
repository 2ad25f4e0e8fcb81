//! Reads a TSIG key (RFC 8945) in the forms that BIND's tools use.

use base64::{Engine, prelude::BASE64_STANDARD};
use hickory_proto::rr::{Name, TSigner, rdata::tsig::TsigAlgorithm};

use crate::DnsError;

/// How far the clocks may differ. RFC 8945 recommends this value.
pub(crate) const FUDGE_SECS: u16 = 300;

/// Reads a key file as `tsig-keygen` prints it, or `ALGORITHM:NAME:SECRET` as `nsupdate -y` takes it.
pub(crate) fn parse(text: &str) -> Result<TSigner, DnsError> {
    let malformed = || {
        DnsError::invalid(
            "expected one TSIG key as `tsig-keygen` prints it, or ALGORITHM:NAME:SECRET",
        )
    };
    let words: Vec<&str> = text
        .lines()
        .flat_map(|line| {
            // `//` begins a comment, except in a quoted secret.
            let is_comment = |word: &&str| word.starts_with('#') || word.starts_with("//");
            line.split_whitespace().take_while(move |word| !is_comment(word))
        })
        .flat_map(|word| word.split(['"', '{', '}', ';', ':']))
        .filter(|word| !word.is_empty())
        .collect();
    let (["key", name, "algorithm", algorithm, "secret", secret]
    | ["key", name, "secret", secret, "algorithm", algorithm]
    | [algorithm, name, secret]) = words[..]
    else {
        return Err(malformed());
    };
    let name = Name::from_ascii(name).map_err(|_| malformed())?;
    let secret = BASE64_STANDARD.decode(secret).map_err(|_| malformed())?;
    let algorithm = match algorithm.to_ascii_lowercase().as_str() {
        "hmac-sha256" => TsigAlgorithm::HmacSha256,
        "hmac-sha384" => TsigAlgorithm::HmacSha384,
        "hmac-sha512" => TsigAlgorithm::HmacSha512,
        _ => {
            return Err(DnsError::invalid(
                "the TSIG key must use hmac-sha256, hmac-sha384 or hmac-sha512; \
                 create one with `tsig-keygen fizz`",
            ));
        }
    };
    TSigner::new(secret, algorithm, name.to_lowercase(), FUDGE_SECS).map_err(|_| malformed())
}

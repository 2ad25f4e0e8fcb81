//! Validates an ID token (OpenID Connect Core 1.0, section 3.1.3.7).

use std::time::{Duration, UNIX_EPOCH};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use fizz_model::WallTime;
use openidconnect::{
    ClaimsVerificationError, ClientId, IssuerUrl,
    core::{CoreIdToken, CoreIdTokenVerifier, CoreJsonWebKeySet, CoreJwsSigningAlgorithm as Alg},
};

use crate::{
    attempt::Attempt,
    claims::Claims,
    error::{Error, quote},
};

/// How far the time in a new token may be from the node's.
const CLOCK_DIFFERENCE_SECONDS_MAX: u64 = 300;

/// Only those with a public key. With HMAC, everybody who knows the client secret could sign.
const ALGORITHMS: [Alg; 9] = [
    Alg::RsaSsaPkcs1V15Sha256,
    Alg::RsaSsaPkcs1V15Sha384,
    Alg::RsaSsaPkcs1V15Sha512,
    Alg::RsaSsaPssSha256,
    Alg::RsaSsaPssSha384,
    Alg::RsaSsaPssSha512,
    Alg::EcdsaP256Sha256,
    Alg::EcdsaP384Sha384,
    Alg::EdDsa,
];

/// The claims of a token that the issuer has just signed for this attempt.
pub(crate) fn verify(
    token: &CoreIdToken,
    issuer: &IssuerUrl,
    keys: CoreJsonWebKeySet,
    attempt: &Attempt,
    now: WallTime,
) -> Result<Claims, Error> {
    let client_id = ClientId::new(attempt.client_id.clone());
    let verifier = CoreIdTokenVerifier::new_public_client(client_id.clone(), issuer.clone(), keys)
        .set_allowed_algs(ALGORITHMS)
        // The authorized party is checked below.
        .set_other_audience_verifier_fn(|_| true)
        .set_time_fn(move || (UNIX_EPOCH + Duration::from_millis(now.0)).into())
        .set_issue_time_verifier_fn(move |issued| check_issue_time(issued.timestamp(), now));
    let claims = token.claims(&verifier, &attempt.nonce()).map_err(explain)?;
    let is_for_this_client = match claims.authorized_party() {
        Some(party) => *party == client_id,
        None => claims.audiences().len() == 1,
    };
    if !is_for_this_client {
        return Err(Error::InvalidToken("it was issued to another client".to_owned()));
    }
    all_claims(token).ok_or_else(|| Error::InvalidToken("its claims can't be read".to_owned()))
}

fn check_issue_time(issued_seconds: i64, now: WallTime) -> Result<(), String> {
    let difference = issued_seconds.abs_diff((now.0 / 1000).cast_signed());
    if difference <= CLOCK_DIFFERENCE_SECONDS_MAX {
        return Ok(());
    }
    Err(format!(
        "they differ by {difference} s, and at most {CLOCK_DIFFERENCE_SECONDS_MAX} s are accepted; the node has {}",
        now.utc()
    ))
}

/// The crate's own type has only the standard claims.
fn all_claims(token: &CoreIdToken) -> Option<Claims> {
    let payload = URL_SAFE_NO_PAD.decode(token.to_string().split('.').nth(1)?).ok()?;
    serde_json::from_slice(&payload).ok()
}

fn explain(error: ClaimsVerificationError) -> Error {
    if let ClaimsVerificationError::SignatureVerification(why) = error {
        Error::UnknownKey(quote(why))
    } else if let ClaimsVerificationError::Expired(why) = error {
        Error::Clock(why)
    } else {
        Error::InvalidToken(quote(error))
    }
}

//! Logs a browser in on loopback, where every user of the machine can connect. A link has a code that the page exchanges
//! for the secret, so the browser's history keeps nothing of value.

use std::{io, sync::Mutex, time::Duration};

use fizz_io::lock;
use ring::rand::{SecureRandom, SystemRandom};
use subtle::ConstantTimeEq;
use tokio::time::Instant;

const CODE_LIFETIME: Duration = Duration::from_secs(60);

/// The secret of one `fizz console`, and the code of its newest link.
pub struct Links {
    secret: String,
    code: Mutex<Option<(String, Instant)>>,
}

impl Links {
    /// Generates the secret.
    pub fn new() -> io::Result<Self> {
        Ok(Self { secret: random_text()?, code: Mutex::default() })
    }

    /// A code that can be used once within a minute. It replaces the previous one.
    pub fn new_code(&self) -> io::Result<String> {
        let code = random_text()?;
        *lock(&self.code) = Some((code.clone(), Instant::now() + CODE_LIFETIME));
        Ok(code)
    }

    /// Exchanges a code for the secret.
    pub(crate) fn redeem(&self, text: &str) -> Option<&str> {
        let mut code = lock(&self.code);
        code.take_if(|(code, expires)| is_equal(code, text) && Instant::now() < *expires)?;
        Some(&self.secret)
    }

    pub(crate) fn is_secret(&self, text: &str) -> bool {
        is_equal(&self.secret, text)
    }
}

fn is_equal(one: &str, other: &str) -> bool {
    one.as_bytes().ct_eq(other.as_bytes()).into()
}

fn random_text() -> io::Result<String> {
    let mut bytes = [0; 16];
    SystemRandom::new().fill(&mut bytes).map_err(|_| io::Error::other("can't get random bytes"))?;
    Ok(hex::encode(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_code_works_once_and_for_a_minute() {
        let links = Links::new().unwrap();
        assert_eq!(links.redeem(""), None);
        let code = links.new_code().unwrap();
        assert!(!links.is_secret(&code));
        assert_eq!(links.redeem("wrong"), None);
        assert!(links.is_secret(links.redeem(&code).unwrap()));
        assert_eq!(links.redeem(&code), None);
        let code = links.new_code().unwrap();
        tokio::time::advance(CODE_LIFETIME).await;
        assert_eq!(links.redeem(&code), None);
    }
}

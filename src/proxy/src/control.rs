//! The requests on the HTTP proxy's control socket.
//!
//! In a *takeover*, a proxy of a new build replaces the running one. The requests of a takeover are the same in all
//! builds. The other requests are sent only to a proxy of the sender's build.

use std::borrow::Cow;

use fizz_subprocess::Program;
use serde::{Deserialize, Serialize};

use super::{
    config::{Certificates, Routes, Scheme},
    report::LogEntry,
};

pub(super) const PROXY: Program = Program {
    title: "the HTTP proxy",
    command: "http-proxy",
    process_name: c"fizz-http-proxy",
    error_log: "proxy.log",
};

/// A request to the proxy. The answer is `()` unless another one is named.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request<'a> {
    // The requests of a takeover. Their positions and their answers must never change.
    /// Answered with the [`Build`](fizz_subprocess::Build) of the proxy, and its listening sockets.
    Identify,
    /// Answered with the [`Certificates`] as a `String` of JSON, which tolerates added fields.
    ExportCertificates,
    /// The proxy closes its listening sockets, answers, finishes its requests, and exits.
    Drain,

    /// Answered once each thread of the proxy has run.
    Ping,
    /// Replaces the listening sockets by those of the message, which have these schemes.
    Listen(Vec<Scheme>),
    SetRoutes(Cow<'a, Routes>),
    SetCertificates(Cow<'a, Certificates>),
    /// Answered with [`Stats`](super::report::Stats).
    Stats,
    /// Answered with a [`LogPage`] of the last `count` entries, but none before the sequence number `from`.
    Log {
        from: u64,
        count: usize,
    },
}

/// Consecutive entries of the access log.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct LogPage {
    pub(super) entries: Vec<LogEntry>,
    /// The sequence number that the next entry will have.
    pub(super) next: u64,
}

#[cfg(test)]
mod tests {
    use fizz_subprocess::{Build, Channel};
    use tokio::{io::AsyncReadExt, net::UnixStream};

    use super::*;

    #[tokio::test]
    async fn the_messages_of_a_takeover_never_change() {
        let (ours, mut theirs) = UnixStream::pair().unwrap();
        let mut channel = Channel::new(ours);
        for request in [Request::Identify, Request::ExportCertificates, Request::Drain] {
            channel.send(&request).await.unwrap();
        }
        channel.send(&Build("id".to_owned())).await.unwrap();
        drop(channel);
        let mut bytes = vec![];
        theirs.read_to_end(&mut bytes).await.unwrap();
        assert_eq!(bytes, b"\0\0\0\x01\0\0\0\0\x01\x01\0\0\0\x01\x02\0\0\0\x03\x02id");
    }

    #[test]
    fn the_exported_certificates_of_the_first_build_can_be_read() {
        let json = r#"{"certificates":[{"names":["a.test"],"pem":""}],"fallback":null,"account_thumbprint":"t","challenges":[]}"#;
        assert_eq!(serde_json::from_str::<Certificates>(json).unwrap().certificates.len(), 1);
    }
}

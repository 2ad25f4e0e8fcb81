//! Tells whether the client of a session has detached, which spares the command's terminal the hang-up.
//!
//! Clients of release 0.6 detach by closing the connection. With unread output or with TLS, that arrives as an error, so
//! only other errors, such as a timeout, mean that their connection was lost.

use std::{
    io::{self, ErrorKind},
    time::Duration,
};

use axum::http::HeaderMap;
use fizz_wire::header;
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt, copy, sink, split},
    time::timeout,
};

use crate::problem::{ApiError, ApiResult};

/// How long a forwarding node discards output after its client has left.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// How a session has ended, as seen on its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SessionEnd {
    /// The client has sent the frame for detaching.
    DetachFrame,
    /// The peer has ended its stream in order.
    EndOfStream,
    /// The peer has closed the connection abruptly.
    Reset,
    /// The connection was lost, or this daemon has ended the session.
    Other,
}

impl SessionEnd {
    pub(crate) fn of_error(error: &io::Error) -> Self {
        let is_closed = matches!(
            error.kind(),
            ErrorKind::ConnectionReset | ErrorKind::BrokenPipe | ErrorKind::UnexpectedEof
        );
        if is_closed { Self::Reset } else { Self::Other }
    }
}

/// How a peer detaches, according to its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DetachBy {
    Frame,
    /// A node that forwards the session of a client that detaches by closing.
    EndOfStream,
    /// A peer that announces nothing.
    Closing,
}

impl DetachBy {
    pub(crate) fn of_request(headers: &HeaderMap) -> ApiResult<Self> {
        match headers.get(header::DETACH) {
            None => Ok(Self::Closing),
            Some(value) if value == header::DETACH_BY_FRAME => Ok(Self::Frame),
            Some(value) if value == header::DETACH_BY_END => Ok(Self::EndOfStream),
            Some(_) => Err(ApiError::Query(format!(
                "header `{}` has an unknown value; send `{}`, or leave it out",
                header::DETACH,
                header::DETACH_BY_FRAME
            ))),
        }
    }

    pub(crate) fn is_detach(self, end: SessionEnd) -> bool {
        match end {
            SessionEnd::DetachFrame => true,
            SessionEnd::EndOfStream => self != Self::Frame,
            SessionEnd::Reset => self == Self::Closing,
            SessionEnd::Other => false,
        }
    }
}

/// Copies the session of a client that detaches by closing to a node that expects [`DetachBy::EndOfStream`]. If this fails
/// or is dropped, the node's stream is cut off instead.
pub(crate) async fn forward(
    client: impl AsyncRead + AsyncWrite,
    node: impl AsyncRead + AsyncWrite,
) -> io::Result<()> {
    let (mut from_client, mut to_client) = split(client);
    let (mut from_node, mut to_node) = split(node);
    let input = async {
        match copy(&mut from_client, &mut to_node).await {
            Err(error) if SessionEnd::of_error(&error) != SessionEnd::Reset => Err(error),
            Ok(_) | Err(_) => to_node.shutdown().await,
        }
    };
    let output = async {
        match copy(&mut from_node, &mut to_client).await {
            Ok(_) => to_client.shutdown().await,
            // The stream stays open until the node has read its end.
            Err(error) if SessionEnd::of_error(&error) == SessionEnd::Reset => {
                timeout(DRAIN_TIMEOUT, copy(&mut from_node, &mut sink())).await?.map(drop)
            }
            Err(error) => Err(error),
        }
    };
    tokio::try_join!(input, output).map(drop)
}

#[cfg(test)]
mod tests {
    use futures_util::{FutureExt, stream};
    use tokio::io::{AsyncReadExt, duplex, join};
    use tokio_util::io::StreamReader;

    use super::*;

    #[test]
    fn what_counts_as_a_detach_depends_on_the_request() {
        let ends = [
            SessionEnd::DetachFrame,
            SessionEnd::EndOfStream,
            SessionEnd::of_error(&ErrorKind::ConnectionReset.into()),
            SessionEnd::of_error(&ErrorKind::TimedOut.into()),
        ];
        for (value, expected) in [
            (Some("frame"), Some([true, false, false, false])),
            (Some("end"), Some([true, true, false, false])),
            (None, Some([true, true, true, false])),
            (Some("never"), None),
        ] {
            let mut headers = HeaderMap::new();
            if let Some(value) = value {
                headers.insert(header::DETACH, value.parse().unwrap());
            }
            let detach_by = DetachBy::of_request(&headers).ok();
            assert_eq!(detach_by.map(|it| ends.map(|end| it.is_detach(end))), expected);
        }
    }

    #[tokio::test]
    async fn a_forwarded_stream_ends_in_order_only_if_the_client_has_closed_its_connection() {
        for (kind, is_ended) in [
            (ErrorKind::UnexpectedEof, true),
            (ErrorKind::ConnectionReset, true),
            (ErrorKind::TimedOut, false),
        ] {
            let input = stream::iter([Ok(&b"keys"[..]), Err(io::Error::from(kind))]);
            let (mut near, mut far) = duplex(64);
            let result = forward(join(StreamReader::new(input), sink()), &mut near).now_or_never();
            assert_eq!(result.is_none(), is_ended, "it waits for the node, or fails: {kind}");
            assert_eq!(far.read_to_end(&mut vec![]).now_or_never().is_some(), is_ended, "{kind}");
        }
    }
}

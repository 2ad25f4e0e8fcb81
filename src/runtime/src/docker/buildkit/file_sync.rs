//! Sends the files of a build to BuildKit, by the protocol of `tonistiigi/fsutil` (`types/wire.proto` there).
//!
//! The sender lists all entries of a directory tree. The receiver requests the files that it lacks by their positions in
//! that list, and then ends the transfer.

use std::{ops::Range, sync::Arc};

use futures_util::{StreamExt, stream};
use hyper::HeaderMap;
use prost::Message;

use super::{
    files::{BuildFiles, Entry, Stat},
    grpc,
};

pub(super) const METHOD: &str = "/moby.filesync.v1.FileSync/DiffCopy";

/// The kinds of packets.
const STAT: i32 = 0;
const REQUEST: i32 = 1;
const DATA: i32 = 2;
const FINISH: i32 = 3;
const ERROR: i32 = 4;

const CHUNK_BYTES: u64 = 256 << 10;

#[derive(Clone, PartialEq, Message)]
struct Packet {
    #[prost(int32, tag = "1")]
    kind: i32,
    /// An entry. `None` ends the list.
    #[prost(message, optional, tag = "2")]
    stat: Option<Stat>,
    #[prost(uint32, tag = "3")]
    id: u32,
    /// A part of a file. An empty one ends the file.
    #[prost(bytes = "vec", tag = "4")]
    data: Vec<u8>,
}

/// Answers a request for a directory. The client has applied the ignore rules already, so filters are only an optimisation.
pub(super) fn send(
    files: Arc<BuildFiles>,
    headers: &HeaderMap,
    requests: grpc::Messages,
) -> grpc::Response {
    let entries: Vec<Entry> = if headers.get("dir-name").is_some_and(|name| name == "dockerfile") {
        vec![files.dockerfile.clone()]
    } else if headers.get_all("followpaths").iter().eq([".dockerignore"].iter()) {
        files.context.iter().filter(|entry| entry.stat.path == ".dockerignore").cloned().collect()
    } else {
        files.context.clone()
    };
    let contents = entries.iter().map(|entry| entry.content.clone()).collect();
    let stats = entries.into_iter().map(|entry| Some(entry.stat)).chain([None]);
    let list = stream::iter(stats).map(|stat| Packet { kind: STAT, stat, ..Packet::default() });
    let transfer = Transfer { files, contents, requests, current: None };
    let rest = stream::unfold(Some(transfer), |transfer| async {
        let mut transfer = transfer?;
        let packet = transfer.next_packet().await?;
        let continues = packet.kind == DATA;
        Some((packet, continues.then_some(transfer)))
    });
    grpc::reply_all(list.chain(rest))
}

/// A transfer after its list.
struct Transfer {
    files: Arc<BuildFiles>,
    /// Where the content of each entry is in the archive.
    contents: Vec<Range<u64>>,
    requests: grpc::Messages,
    /// The file that is being sent, and the part that is left of it.
    current: Option<(u32, Range<u64>)>,
}

impl Transfer {
    /// `None` if the receiver has given up.
    async fn next_packet(&mut self) -> Option<Packet> {
        let (id, left) = match self.current.take() {
            Some(current) => current,
            None => match self.requests.next().await? {
                Packet { kind: REQUEST, id, .. } => {
                    (id, self.contents.get(usize::try_from(id).ok()?)?.clone())
                }
                Packet { kind: FINISH, .. } => {
                    return Some(Packet { kind: FINISH, ..Packet::default() });
                }
                Packet { .. } => return None,
            },
        };
        if left.is_empty() {
            return Some(Packet { kind: DATA, id, ..Packet::default() });
        }
        let end = left.end.min(left.start + CHUNK_BYTES);
        self.current = Some((id, end..left.end));
        Some(match Arc::clone(&self.files).read(left.start..end).await {
            Ok(data) => Packet { kind: DATA, id, data, stat: None },
            Err(error) => {
                Packet { kind: ERROR, data: error.to_string().into_bytes(), ..Packet::default() }
            }
        })
    }
}

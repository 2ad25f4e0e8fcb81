//! Transfers the Fizz binaries of upgrades between members, each in its own encrypted TCP stream.
//!
//! A member that lacks a binary asks the others, one at a time, for the missing bytes. So an interrupted transfer
//! resumes from the next member.

use std::{
    io::{Seek, SeekFrom},
    time::Duration,
};

use fizz_model::{BlobDigest, NodeId};
use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::timeout,
};
use tracing::debug;

use super::{
    peers::Peers,
    sync::{receive, send},
};
use crate::{
    stream::{Purpose, SecureStream},
    tasks,
    upgrade::binaries::{BINARY_BYTES_MAX, BinaryStore},
};

/// How many bytes are sent at a time.
const CHUNK_BYTES: usize = 64 << 10;

/// How long a stream may be idle during a transfer.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);

/// How many times each member is asked.
const ROUNDS: u32 = 3;

/// Requests the bytes of a binary from an offset to its end.
#[derive(Serialize, Deserialize)]
struct BinaryRequest {
    /// The binary's digest.
    binary: [u8; 32],
    offset: u64,
}

/// The number of bytes that follow. `None` if the member does not have the binary.
#[derive(Serialize, Deserialize)]
struct BinaryResponse(Option<u64>);

impl Peers {
    /// Fetches a binary of this size from the other members. Then it deletes the binaries of earlier upgrades.
    pub(crate) async fn fetch_binary(&self, binary: BlobDigest, bytes: u64) -> Result<(), String> {
        if bytes > BINARY_BYTES_MAX {
            return Err(format!("the binary is larger than {BINARY_BYTES_MAX} bytes"));
        }
        let binaries = BinaryStore::at(&self.admin.config().data_dir);
        let mut last_error = "no other node is alive".to_owned();
        for _ in 0..ROUNDS {
            for node in self.living_members() {
                match self.fetch_remaining(&binaries, node, binary, bytes).await {
                    Ok(()) => {
                        let completed = tasks::blocking(move || {
                            binaries.complete(binary).inspect(|()| binaries.prune(Some(binary)))
                        })
                        .await;
                        return completed
                            .map_err(std::io::Error::other)
                            .flatten()
                            .map_err(|error| error.to_string());
                    }
                    Err(why) => {
                        debug!(%node, %binary, why, "a node did not send the whole binary");
                        last_error = why;
                    }
                }
            }
        }
        Err(format!("can't download the binary from any node: {last_error}"))
    }

    /// Fetches the missing bytes of a binary from a member, and appends them to the partial file.
    async fn fetch_remaining(
        &self,
        binaries: &BinaryStore,
        node: NodeId,
        binary: BlobDigest,
        bytes: u64,
    ) -> Result<(), String> {
        let io_error = |error: std::io::Error| error.to_string();
        let partial_file = binaries.partial_file(binary).map_err(io_error)?;
        let offset = partial_file.metadata().map_err(io_error)?.len();
        let mut partial_file = tokio::fs::File::from_std(partial_file);
        let mut stream = self.admin.open_stream(node, Purpose::Binary).await?;
        send(&mut stream, &BinaryRequest { binary: binary.0, offset }).await?;
        let BinaryResponse(remaining) = receive(&mut stream).await?;
        let mut remaining = remaining.ok_or("it does not have the binary")?;
        if offset.checked_add(remaining) != Some(bytes) {
            return Err("its binary has a different size".to_owned());
        }
        let mut chunk = vec![0; CHUNK_BYTES];
        while remaining > 0 {
            let read = timeout(IDLE_TIMEOUT, stream.read(&mut chunk)).await;
            let read = read.map_err(|_| "it stopped sending")?.map_err(io_error)?;
            let received =
                u64::try_from(read).ok().filter(|received| (1..=remaining).contains(received));
            remaining -= received.ok_or("it sent a different size than it announced")?;
            partial_file
                .write_all(chunk.get(..read).unwrap_or_default())
                .await
                .map_err(io_error)?;
        }
        partial_file.flush().await.map_err(io_error)
    }
}

/// Serves a member that requests a binary.
pub(super) async fn serve(peers: &Peers, mut stream: SecureStream) -> Result<(), String> {
    let io_error = |error: std::io::Error| error.to_string();
    let BinaryRequest { binary, offset } = receive(&mut stream).await?;
    let binaries = BinaryStore::at(&peers.admin.config().data_dir);
    let path = binaries.path(BlobDigest(binary));
    let opened = std::fs::File::open(path).and_then(|mut file| {
        let bytes = file.seek(SeekFrom::End(0))?;
        file.seek(SeekFrom::Start(offset))?;
        Ok((file, bytes.saturating_sub(offset)))
    });
    let Ok((file, remaining)) = opened else {
        return send(&mut stream, &BinaryResponse(None)).await;
    };
    send(&mut stream, &BinaryResponse(Some(remaining))).await?;
    let mut file = tokio::fs::File::from_std(file);
    let mut chunk = vec![0; CHUNK_BYTES];
    loop {
        let read = file.read(&mut chunk).await.map_err(io_error)?;
        let sent = async {
            match chunk.get(..read).filter(|bytes| !bytes.is_empty()) {
                Some(bytes) => stream.write_all(bytes).await,
                None => stream.shutdown().await,
            }
        };
        timeout(IDLE_TIMEOUT, sent).await.map_err(|_| "it stopped receiving")?.map_err(io_error)?;
        if read == 0 {
            return Ok(());
        }
    }
}

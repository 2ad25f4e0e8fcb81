//! Both sides of the step of a last pass that patches large files ([`fizz_storage::patch`]). The receiver sends the
//! digests of a file without waiting for the blocks, so a slow link costs one round trip for each file.

use std::sync::atomic::{AtomicU64, Ordering};

use fizz_storage::{
    Tree,
    patch::{Blocks, LargeFile},
};

use super::frames::{self, PassError, Stream, working};

/// Sends the blocks that differ of each file that the receiver asks for.
pub(super) async fn send(
    stream: &mut impl Stream,
    tree: &Tree,
    large_files: &[LargeFile],
    sent_bytes: &AtomicU64,
) -> Result<(), PassError> {
    while let Some(index) = frames::receive::<Option<usize>>(stream).await? {
        let large = large_files.get(index).ok_or_else(invalid)?;
        let file = working(stream, tree.open_original(large)).await?;
        for segment in large.segments() {
            let digests = frames::receive(stream).await?;
            let blocks = working(stream, file.differing_blocks(segment, digests)).await?;
            frames::send(stream, &blocks.numbers).await?;
            frames::send_bytes(stream, &blocks.contents).await?;
            sent_bytes.fetch_add(blocks.contents.len() as u64, Ordering::Relaxed);
        }
    }
    Ok(())
}

/// Patches the large files at these positions.
pub(super) async fn receive(
    stream: &mut impl Stream,
    tree: &Tree,
    large_files: &[LargeFile],
    positions: &[usize],
) -> Result<(), PassError> {
    for index in positions {
        frames::send(stream, &Some(index)).await?;
        receive_file(stream, tree, large_files.get(*index).ok_or_else(invalid)?).await?;
    }
    frames::send(stream, &None::<usize>).await
}

async fn receive_file(
    stream: &mut impl Stream,
    tree: &Tree,
    large: &LargeFile,
) -> Result<(), PassError> {
    let file = working(stream, tree.open_copy(large)).await?;
    let (mut reader, mut writer) = tokio::io::split(&mut *stream);
    let send_digests = async {
        for segment in large.segments() {
            let digests = working(&mut writer, file.digests(segment)).await?;
            frames::send(&mut writer, &digests).await?;
        }
        Ok(())
    };
    let write_blocks = async {
        for segment in large.segments() {
            let numbers = frames::receive(&mut reader).await?;
            let mut blocks = Blocks::with_numbers(&segment, numbers).ok_or_else(invalid)?;
            frames::receive_bytes(&mut reader, &mut blocks.contents).await?;
            file.write(segment, blocks).await.map_err(PassError::Local)?;
        }
        Ok(())
    };
    tokio::try_join!(send_digests, write_blocks)?;
    drop((reader, writer));
    working(stream, file.finish(large)).await
}

fn invalid() -> PassError {
    PassError::Stream("the other node named a file or a block that does not exist".to_owned())
}

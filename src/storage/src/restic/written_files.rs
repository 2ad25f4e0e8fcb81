//! Makes sure that a last pass reads every file that was written since the first pass began.
//!
//! restic skips a file whose size and times are those in the parent snapshot. But a write through a memory mapping
//! updates the times only if its page was clean (mmap(2)), so a database can change unnoticed after the first pass has
//! read it. Therefore `flush` cleans all pages before the first pass, so that any later write updates the file's ctime.
//! While the writers are paused, `mark` updates the ctime of those files again, and so the last pass reads them.

use std::{
    fs::{File, Metadata},
    io,
    os::unix::fs::MetadataExt,
    path::Path,
};

use fizz_model::WallTime;
use rustix::fs::{Mode, OFlags, Timespec, Timestamps, UTIME_NOW, UTIME_OMIT};

use super::restored_files::walk;
use crate::copies::for_each_file;

/// How much earlier than the clock a file's time can be, as file systems round it.
const TIME_GRANULARITY_SECONDS: u64 = 2;

/// Writes all dirty pages of the path's file system to the disk. Blocks.
pub fn flush(path: &Path) -> io::Result<()> {
    Ok(rustix::fs::syncfs(open(path)?)?)
}

/// Gives a new change time to each file at or below `path` that was written after `flushed`, and makes its pages clean.
/// Contents and modification times stay as they are. Blocks.
pub fn mark(path: &Path, flushed: WallTime) -> io::Result<()> {
    mark_and_measure(path, flushed).map(drop)
}

/// Does the same as [`mark`], and returns the [`size`], which saves a second walk. Blocks.
pub fn mark_and_measure(path: &Path, flushed: WallTime) -> io::Result<u64> {
    let since = (flushed.0 / 1000).saturating_sub(TIME_GRANULARITY_SECONDS);
    let time = |tv_nsec| Timespec { tv_sec: 0, tv_nsec };
    let times = Timestamps { last_access: time(UTIME_NOW), last_modification: time(UTIME_OMIT) };
    let mut bytes = 0_u64;
    walk(path, |path, metadata| {
        bytes = bytes.saturating_add(file_size(metadata));
        if metadata.is_file() && metadata.ctime().unsigned_abs() >= since {
            let file = open(path)?;
            file.sync_data()?;
            rustix::fs::futimens(&file, &times)?;
        }
        Ok(())
    })?;
    Ok(bytes)
}

/// The size of all files at or below `path`, as restic counts it. Blocks.
pub fn size(path: &Path) -> io::Result<u64> {
    let mut bytes = 0_u64;
    for_each_file(path, |_, metadata| {
        bytes = bytes.saturating_add(file_size(metadata));
        Ok(())
    })?;
    Ok(bytes)
}

fn file_size(metadata: &Metadata) -> u64 {
    if metadata.is_file() { metadata.len() } else { 0 }
}

fn open(path: &Path) -> io::Result<File> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    Ok(rustix::fs::open(path, flags, Mode::empty())?.into())
}

//! Reads the logs of containers from their files: whole logs, the last lines, or new lines as they are written.

use std::{
    collections::VecDeque,
    fs::File as StdFile,
    io::{self, SeekFrom},
    os::unix::fs::MetadataExt,
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use futures_util::{
    StreamExt,
    stream::{self, BoxStream},
};
use tokio::{
    fs::File,
    io::{AsyncReadExt, AsyncSeekExt},
};

use super::{
    LOG_FILE,
    entry::{Entry, EntryTag, parse_entry},
    lock::has_writer,
};
use crate::{
    LogLine, LogsRequest, StreamKind,
    containerd::{connect::Connection, reap::reap},
    lines::{LINE_BYTES_MAX, complete_utf8_bytes},
};

/// The interval between checks for new entries.
const POLL_INTERVAL: Duration = Duration::from_millis(30);

/// The number of checks without a new entry between two attempts to reap the container's exited process: to delete it
/// from containerd.
const POLLS_PER_REAP: u32 = 10;

/// The maximum number of checks for the last output of a container that has ended.
const FINAL_POLLS_MAX: u32 = 100;

/// How many bytes are read at once.
const READ_BYTES: usize = 64 * 1024;

/// The maximum number of files of a log.
const FILES_MAX: u32 = 1000;

/// Joins entries into lines, and selects the requested ones.
struct LineReader {
    entries: EntryReader,
    request: LogsRequest,
    stdout: UnfinishedLine,
    stderr: UnfinishedLine,
    /// The lines that were read but not returned yet.
    lines: VecDeque<LogLine>,
    /// Whether the existing log is still being read to find its last lines.
    is_reading_tail: bool,
    has_ended: bool,
}

/// The unfinished line of one stream.
#[derive(Default)]
struct UnfinishedLine {
    at_ns: u64,
    is_open: bool,
    bytes: BytesMut,
}

/// The requested lines of a log.
pub(in super::super) fn lines(
    entries: EntryReader,
    request: LogsRequest,
) -> BoxStream<'static, io::Result<LogLine>> {
    let reader = LineReader {
        entries,
        request,
        stdout: UnfinishedLine::default(),
        stderr: UnfinishedLine::default(),
        lines: VecDeque::new(),
        is_reading_tail: request.tail.is_some(),
        has_ended: false,
    };
    stream::unfold(Some(reader), async |reader| {
        let mut reader = reader?;
        match reader.next().await {
            Ok(None) => None,
            Ok(Some(line)) => Some((Ok(line), Some(reader))),
            Err(error) => Some((Err(error), None)),
        }
    })
    .boxed()
}

impl LineReader {
    async fn next(&mut self) -> io::Result<Option<LogLine>> {
        loop {
            if !self.is_reading_tail
                && let Some(line) = self.lines.pop_front()
            {
                return Ok(Some(line));
            }
            if self.has_ended {
                return Ok(None);
            }
            let entry = if self.is_reading_tail {
                // At the end of the existing log, its last lines are known. All later lines are returned.
                match self.entries.next_written().await? {
                    Some(entry) => Some(entry),
                    None => {
                        self.is_reading_tail = false;
                        continue;
                    }
                }
            } else {
                self.entries.next().await?
            };
            match entry {
                Some(entry) => self.add_entry(entry),
                None => {
                    self.has_ended = true;
                    self.finish_line(StreamKind::Stdout);
                    self.finish_line(StreamKind::Stderr);
                    self.filter_lines();
                }
            }
        }
    }

    fn add_entry(&mut self, entry: Entry) {
        let stream = entry.stream;
        let line = self.line(stream);
        if !line.is_open {
            line.at_ns = entry.at_ns;
            line.is_open = true;
        }
        line.bytes.extend_from_slice(&entry.text);
        while self.line(stream).bytes.len() > LINE_BYTES_MAX {
            let line = self.line(stream);
            let part_bytes = complete_utf8_bytes(&line.bytes[..LINE_BYTES_MAX]);
            let at_ns = line.at_ns;
            let part = line.bytes.split_to(part_bytes).freeze();
            self.lines.push_back(LogLine { stream, at_ns, line: part, partial: true });
        }
        match entry.tag {
            EntryTag::Full | EntryTag::EndOfOutput => self.finish_line(stream),
            EntryTag::Partial => {}
        }
        self.filter_lines();
    }

    fn line(&mut self, stream: StreamKind) -> &mut UnfinishedLine {
        match stream {
            StreamKind::Stdout => &mut self.stdout,
            StreamKind::Stderr => &mut self.stderr,
        }
    }

    /// Ends the unfinished line of a stream, also one without text.
    fn finish_line(&mut self, stream: StreamKind) {
        let line = self.line(stream);
        if !line.is_open {
            return;
        }
        line.is_open = false;
        let at_ns = line.at_ns;
        let mut bytes = line.bytes.split().freeze();
        // A terminal's lines end with a carriage return before the line feed.
        if bytes.ends_with(b"\r") {
            bytes.truncate(bytes.len() - 1);
        }
        self.lines.push_back(LogLine { stream, at_ns, line: bytes, partial: false });
    }

    /// Drops lines that are too early, too late, or not among the last ones.
    fn filter_lines(&mut self) {
        let LogsRequest { follow: _, tail, since, until } = self.request;
        let start_ns = since.map_or(0, |time| time.0.saturating_mul(1_000_000));
        let end_ns = until.map_or(u64::MAX, |time| time.0.saturating_mul(1_000_000));
        self.lines.retain(|line| line.at_ns >= start_ns && line.at_ns <= end_ns);
        let tail = tail.map_or(usize::MAX, |count| usize::try_from(count).unwrap_or(usize::MAX));
        // An unfinished line counts as the last one of its stream.
        let unfinished =
            [&self.stdout, &self.stderr].into_iter().filter(|stream| stream.is_open).count();
        let tail = tail.saturating_sub(unfinished);
        let finished = self.lines.iter().filter(|line| !line.partial).count();
        if self.is_reading_tail {
            (tail..finished).for_each(|_| drop_first_line(&mut self.lines));
        }
    }
}

/// Drops the first finished line, with all its parts.
fn drop_first_line(lines: &mut VecDeque<LogLine>) {
    let Some(end) = lines.iter().position(|line| !line.partial) else { return };
    let stream = lines[end].stream;
    for index in (0..=end).rev() {
        if lines[index].stream == stream {
            lines.remove(index);
        }
    }
}

/// Reads a log entry by entry, from file to file.
pub(in super::super) struct EntryReader {
    connection: Arc<Connection>,
    /// The container's id.
    id: String,
    directory: PathBuf,
    /// The files after the one that is being read, the oldest first.
    next_files: VecDeque<StdFile>,
    /// The file that is being read.
    file: File,
    /// The inode number of `file`.
    inode: u64,
    /// Bytes that were read but not parsed yet.
    buffer: BytesMut,
    /// Whether to continue until the log has no writer any more.
    follow: bool,
    /// The number of remaining checks for the last output, if the log is not followed.
    final_polls: u32,
    /// The number of checks without a new entry.
    polls: u32,
}

impl EntryReader {
    /// Opens a log at its beginning.
    pub(in super::super) async fn open(
        connection: Arc<Connection>,
        id: &str,
        follow: bool,
        is_running: bool,
    ) -> io::Result<Self> {
        let directory = connection.container_directory(id);
        let path = directory.join(LOG_FILE);
        let mut files = VecDeque::from([StdFile::open(&path)?]);
        for number in 1..FILES_MAX {
            let Ok(file) = StdFile::open(path.with_extension(number.to_string())) else { break };
            // If the log was rotated meanwhile, this is the previous file again.
            if files.front().is_some_and(|front| inode(front).ok() == inode(&file).ok()) {
                continue;
            }
            files.push_front(file);
        }
        let first = files.pop_front().ok_or_else(|| io::Error::other("no log file found"))?;
        Ok(Self {
            connection,
            id: id.to_owned(),
            directory,
            next_files: files,
            inode: inode(&first)?,
            file: File::from_std(first),
            buffer: BytesMut::new(),
            follow,
            final_polls: if is_running { 0 } else { FINAL_POLLS_MAX },
            polls: 0,
        })
    }

    /// Opens a log at its end, to read only new entries.
    pub(in super::super) async fn open_at_end(
        connection: Arc<Connection>,
        id: &str,
    ) -> io::Result<Self> {
        let mut reader = Self::open(connection, id, true, true).await?;
        if let Some(last) = reader.next_files.pop_back() {
            reader.next_files.clear();
            reader.inode = inode(&last)?;
            reader.file = File::from_std(last);
        }
        reader.file.seek(SeekFrom::End(0)).await?;
        Ok(reader)
    }

    /// The next entry; `None` at the end.
    pub(in super::super) async fn next(&mut self) -> io::Result<Option<Entry>> {
        loop {
            // This is checked before reading. So if there is no writer, everything is written, and the read misses
            // nothing.
            let has_writer = has_writer(&self.directory);
            if let Some(entry) = self.next_written().await? {
                return Ok(Some(entry));
            }
            let should_wait =
                if self.follow { has_writer } else { has_writer && self.final_polls > 0 };
            if !should_wait {
                return Ok(None);
            }
            if !self.follow {
                self.final_polls -= 1;
            }
            self.polls = self.polls.wrapping_add(1);
            // The process that writes the log ends once the container's ended process is deleted. If that fails, it is
            // repeated after further checks.
            if self.polls.is_multiple_of(POLLS_PER_REAP)
                && let Err(error) = reap(&self.connection, &self.id).await
            {
                tracing::debug!(%error, "can't delete an exited process; will retry");
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// The next entry that exists already; `None` at the present end of the log.
    async fn next_written(&mut self) -> io::Result<Option<Entry>> {
        loop {
            while let Some(end) = self.buffer.iter().position(|byte| *byte == b'\n') {
                let line: Bytes = self.buffer.split_to(end + 1).freeze();
                if let Some(entry) = parse_entry(&line.slice(..end)) {
                    return Ok(Some(entry));
                }
            }
            self.buffer.reserve(READ_BYTES);
            if self.file.read_buf(&mut self.buffer).await? > 0 {
                continue;
            }
            if !self.open_next_file()? {
                return Ok(None);
            }
        }
    }

    /// Opens the next file. Returns whether there is one.
    fn open_next_file(&mut self) -> io::Result<bool> {
        if self.next_files.is_empty() {
            let path = self.directory.join(LOG_FILE);
            let current = match StdFile::open(&path) {
                // The container may be removed before its last output is read.
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
                current => current?,
            };
            if inode(&current)? == self.inode {
                return Ok(false);
            }
            self.next_files.push_front(current);
            // The log may have been rotated several times since the last check.
            for number in 1..FILES_MAX {
                let Ok(file) = StdFile::open(path.with_extension(number.to_string())) else {
                    break;
                };
                if inode(&file)? == self.inode {
                    break;
                }
                self.next_files.push_front(file);
            }
        }
        let Some(next) = self.next_files.pop_front() else { return Ok(false) };
        self.inode = inode(&next)?;
        self.file = File::from_std(next);
        Ok(true)
    }
}

fn inode(file: &StdFile) -> io::Result<u64> {
    Ok(file.metadata()?.ino())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_dropped_with_all_its_parts() {
        let line = |stream, text: &'static str, partial| LogLine {
            stream,
            at_ns: 0,
            line: Bytes::from_static(text.as_bytes()),
            partial,
        };
        let mut lines = VecDeque::from([
            line(StreamKind::Stdout, "a", true),
            line(StreamKind::Stderr, "b", true),
            line(StreamKind::Stdout, "c", false),
            line(StreamKind::Stdout, "d", true),
        ]);
        drop_first_line(&mut lines);
        let remaining: Vec<_> = lines.iter().map(|line| &line.line[..]).collect();
        assert_eq!(remaining, [b"b", b"d"]);
        drop_first_line(&mut lines);
        assert_eq!(lines.len(), 2, "neither line is finished");
    }
}

//! The last output of removed containers. It is stored in *chunks* of consecutive lines, so that a query holds only a
//! few of them in memory.

use std::collections::{BTreeMap, VecDeque};

use fizz_model::WallTime;
use fizz_wire::{LogLine, LogStream};
use futures_util::{Stream, TryStreamExt, stream};
use rusqlite::{Connection, OptionalExtension, params};
use serde::{Deserialize, Serialize};

use crate::{
    Error, History, Selection,
    database::{Durability, integer},
    entries::{blob, text},
    retention,
};

/// How much of a container's output is kept.
pub const LOG_BYTES_MAX: usize = 10 << 20;

/// The size at which a chunk gets no further lines.
const CHUNK_BYTES: usize = 60 << 10;

/// How many chunks one transaction writes, and one query reads.
const CHUNKS_PER_STEP: usize = 16;

const NS_PER_MS: u64 = 1_000_000;

/// A line of a container's output. The order and the types of the fields are stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedLine {
    /// When it was written, in nanoseconds since the Unix epoch.
    pub at_ns: u64,
    /// Whether it is from standard error.
    pub is_stderr: bool,
    /// The line.
    pub text: String,
}

/// The last output of a container.
#[derive(Clone, Debug)]
pub struct SavedLog {
    /// Its project.
    pub project: String,
    /// Its service.
    pub service: String,
    /// Its id.
    pub container: String,
    /// Its name.
    pub name: String,
    /// The lines, oldest first. The caller has removed secrets from them.
    pub lines: Vec<SavedLine>,
}

/// A chunk that a query has yet to read.
struct Chunk {
    id: i64,
    first_ms: u64,
}

/// Merges chunks by time.
struct Reader {
    history: History,
    selection: Selection,
    tail: Option<u64>,
    /// Sorted by the time of their first lines.
    chunks: VecDeque<Chunk>,
    /// The lines that were read, by their time, chunk and position.
    lines: BTreeMap<(u64, i64, usize), LogLine>,
}

impl History {
    /// Stores the output of a container that is being removed, in place of what an earlier attempt has stored.
    pub async fn save_log(&self, log: SavedLog) -> Result<(), Error> {
        self.write(move |database, now| {
            let earlier = "DELETE FROM logs WHERE container = ?1";
            database.transaction(Durability::Eventual, |it| {
                Ok(it.execute(earlier, [&log.container])?)
            })?;
            let mut chunks = Vec::new();
            let mut start = 0;
            let mut bytes = 0;
            for (index, line) in log.lines.iter().enumerate() {
                bytes += size_of::<u64>() + line.text.len();
                let lines_after = log.lines.len() - index - 1;
                if bytes >= CHUNK_BYTES || lines_after == 0 {
                    chunks.push((&log.lines[start..=index], lines_after));
                    start = index + 1;
                    bytes = 0;
                }
            }
            for step in chunks.chunks(CHUNKS_PER_STEP) {
                // The exit of the container is written next, which makes these durable, too.
                database.transaction(Durability::Eventual, |transaction| {
                    step.iter().try_for_each(|(lines, after)| {
                        insert(transaction, &log, lines, *after, now)
                    })
                })?;
                retention::enforce(database, now)?;
            }
            Ok(())
        })
        .await
    }

    /// The saved lines of the selected services, sorted by time. With `tail`, only the last ones of each container.
    pub fn logs(
        &self,
        selection: Selection,
        tail: Option<u64>,
        includes_container: impl Fn(&str) -> bool + Send + 'static,
    ) -> impl Stream<Item = Result<LogLine, Error>> + Send + 'static {
        let history = self.clone();
        let lines = async move {
            let wanted = selection.clone();
            let chunks = history
                .read(move |connection| list(connection, &wanted, tail, includes_container))
                .await?;
            let reader = Reader { history, selection, tail, chunks, lines: BTreeMap::new() };
            Ok::<_, Error>(stream::try_unfold(reader, |mut reader| async {
                Ok(reader.next().await?.map(|line| (line, reader)))
            }))
        };
        stream::once(lines).try_flatten()
    }
}

fn insert(
    connection: &Connection,
    log: &SavedLog,
    lines: &[SavedLine],
    lines_after: usize,
    now: WallTime,
) -> Result<(), Error> {
    let times = || lines.iter().map(|line| integer(line.at_ns / NS_PER_MS));
    let first = times().min();
    let last = times().max();
    let data = postcard::to_stdvec(lines)?;
    connection.execute(
        "INSERT INTO logs (removed_ms, project, service, container, name, first_ms, last_ms, lines_after, data)
         VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9)",
        params![integer(now.0), log.project, log.service, log.container, log.name, first, last, integer(lines_after as u64), data],
    )?;
    Ok(())
}

fn list(
    connection: &Connection,
    selection: &Selection,
    tail: Option<u64>,
    includes_container: impl Fn(&str) -> bool,
) -> Result<VecDeque<Chunk>, Error> {
    let mut statement = connection.prepare(
        "SELECT id, first_ms, project, service, container FROM logs INDEXED BY logs_by_project
         WHERE ?1 <= last_ms AND first_ms <= ?2 AND lines_after < ?3 ORDER BY first_ms, id",
    )?;
    let since = integer(selection.since.0);
    let until = integer(selection.until.0);
    let mut rows = statement.query([since, until, integer(tail.unwrap_or(u64::MAX))])?;
    let mut chunks = VecDeque::new();
    while let Some(row) = rows.next()? {
        if selection.includes(text(row, 2), text(row, 3))
            && text(row, 4).is_some_and(&includes_container)
        {
            chunks.push_back(Chunk {
                id: row.get(0)?,
                first_ms: row.get::<_, i64>(1)?.unsigned_abs(),
            });
        }
    }
    Ok(chunks)
}

impl Reader {
    async fn next(&mut self) -> Result<Option<LogLine>, Error> {
        // A line is the next one only if all chunks that begin before it were read.
        while let Some(chunk) = self.chunks.front()
            && self
                .lines
                .first_key_value()
                .is_none_or(|((at_ns, ..), _)| chunk.first_ms <= at_ns / NS_PER_MS)
        {
            let count = self.chunks.len().min(CHUNKS_PER_STEP);
            let ids: Vec<i64> = self.chunks.drain(..count).map(|chunk| chunk.id).collect();
            let period = self.selection.since.0..=self.selection.until.0;
            let tail = self.tail;
            let read = move |connection: &Connection| {
                ids.iter()
                    .map(|id| read_chunk(connection, *id, tail))
                    .collect::<Result<Vec<_>, _>>()
            };
            let lines = self.history.read(read).await?.into_iter().flatten();
            self.lines
                .extend(lines.filter(|((at_ns, ..), _)| period.contains(&(at_ns / NS_PER_MS))));
        }
        Ok(self.lines.pop_first().map(|(_, line)| line))
    }
}

type SortedLine = ((u64, i64, usize), LogLine);

/// The lines of a chunk. There are none if it has been removed since it was listed, or if its bytes are damaged.
fn read_chunk(
    connection: &Connection,
    id: i64,
    tail: Option<u64>,
) -> Result<Vec<SortedLine>, Error> {
    let query = "SELECT container, name, service, lines_after, data FROM logs WHERE id = ?1";
    let lines = connection.query_row(query, [id], |row| {
        let lines: Vec<SavedLine> = postcard::from_bytes(blob(row, 4)).unwrap_or_default();
        let wanted = tail.unwrap_or(u64::MAX).saturating_sub(row.get::<_, i64>(3)?.unsigned_abs());
        let skipped = lines.len().saturating_sub(usize::try_from(wanted).unwrap_or(usize::MAX));
        let field = |column| text(row, column).unwrap_or_default().to_owned();
        let lines = lines.into_iter().enumerate().skip(skipped).map(|(position, line)| {
            let stream = if line.is_stderr { LogStream::Stderr } else { LogStream::Stdout };
            let container = field(0);
            let name = field(1);
            let service = field(2);
            let at_ns = line.at_ns.to_string();
            (
                (line.at_ns, id, position),
                LogLine {
                    container,
                    name,
                    service,
                    stream,
                    at_ns,
                    line: line.text,
                    partial: false,
                },
            )
        });
        Ok(lines.collect())
    });
    Ok(lines.optional()?.unwrap_or_default())
}

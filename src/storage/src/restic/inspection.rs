//! Finds the size of the snapshots that have none in their tags, and whether they are empty. Releases before 0.4 made
//! such snapshots. Each takes a run of restic, so the results are cached.

use std::{collections::BTreeSet, path::Path, time::Duration};

use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use tracing::{debug, warn};

use super::{Mark, QUERY_TIMEOUT, Restic, ResticError, Snapshot, parse, parse_last_line};
use crate::probe::is_content_name;

/// Empty data may have lock files and the like. A snapshot that is larger than this has more.
const EMPTY_BYTES_MAX: u64 = 64 << 10;

/// The subdirectory of restic's cache with a file for each inspected snapshot. Snapshots never change.
const CACHE_DIRECTORY: &str = "fizz-snapshots";

#[derive(Serialize, Deserialize)]
struct Contents {
    bytes: u64,
    is_empty: bool,
}

/// The output of `restic stats --json`.
#[derive(Deserialize)]
struct Statistics {
    total_size: u64,
    snapshots_count: u64,
}

/// A line of `restic ls --json`.
#[derive(Deserialize)]
struct Node {
    name: String,
    path: String,
    #[serde(rename = "type")]
    kind: String,
}

impl Restic {
    /// Completes the descriptions of snapshots, which are sorted from old to new. Once `time_limit` has passed, it only
    /// goes on to find each node's newest snapshot with data. A snapshot that can't be read stays as it is.
    pub async fn inspect(&self, snapshots: &mut [Snapshot], time_limit: Duration) {
        let deadline = Instant::now() + time_limit;
        let mut finished_hosts = BTreeSet::new();
        for snapshot in snapshots.iter_mut().rev() {
            let is_wanted =
                Instant::now() < deadline || !finished_hosts.contains(&snapshot.hostname);
            if is_wanted && snapshot.description.bytes.is_none() {
                match self.cached_contents(snapshot).await {
                    Ok(Contents { bytes, is_empty }) => {
                        let description = &mut snapshot.description;
                        description.bytes = Some(bytes);
                        description.mark = description.mark.or(is_empty.then_some(Mark::Empty));
                    }
                    Err(error) => warn!(snapshot = snapshot.id, %error, "can't read a snapshot"),
                }
            }
            if snapshot.description.mark.is_none() {
                finished_hosts.insert(snapshot.hostname.clone());
            }
        }
    }

    async fn cached_contents(&self, snapshot: &Snapshot) -> Result<Contents, ResticError> {
        let directory = self.0.cache_dir.join(CACHE_DIRECTORY);
        let file = directory.join(&snapshot.id);
        if let Ok(contents) = parse(&tokio::fs::read(&file).await.unwrap_or_default()) {
            return Ok(contents);
        }
        let contents = self.contents(snapshot).await?;
        let store = async {
            tokio::fs::create_dir_all(&directory).await?;
            tokio::fs::write(&file, serde_json::to_vec(&contents)?).await
        };
        if let Err(error) = store.await {
            debug!(%error, "can't cache the size of a snapshot");
        }
        Ok(contents)
    }

    async fn contents(&self, snapshot: &Snapshot) -> Result<Contents, ResticError> {
        let arguments = ["stats", "--json", "--no-lock", &snapshot.id];
        let output = self.0.run(&arguments, QUERY_TIMEOUT).await?;
        let Statistics { total_size: bytes, snapshots_count } = parse_last_line(&output)?;
        // restic only warns of a snapshot that it can't load.
        if snapshots_count != 1 {
            return Err(ResticError::Failed(output.message));
        }
        let is_empty = match &snapshot.paths[..] {
            [path] if bytes <= EMPTY_BYTES_MAX => self.is_empty(&snapshot.id, path, bytes).await?,
            _ => false,
        };
        Ok(Contents { bytes, is_empty })
    }

    /// Whether [`crate::probe`] would have found the data empty, which is at `path` and has this size.
    async fn is_empty(&self, id: &str, path: &str, bytes: u64) -> Result<bool, ResticError> {
        let output = self.0.run(&["ls", "--json", "--no-lock", id, path], QUERY_TIMEOUT).await?;
        // The first line describes the snapshot.
        let lines = output.stdout.split(|byte| *byte == b'\n');
        let nodes: Vec<Node> = lines.filter_map(|line| parse(line).ok()).collect();
        if nodes.is_empty() {
            return Err(ResticError::Failed(format!("the snapshot lacks {path}")));
        }
        let has_content = nodes.iter().any(|node| {
            if Path::new(&node.path) == Path::new(path) {
                node.kind != "dir" && bytes != 0
            } else {
                node.kind != "fifo" && is_content_name(node.name.as_ref())
            }
        });
        Ok(!has_content)
    }
}

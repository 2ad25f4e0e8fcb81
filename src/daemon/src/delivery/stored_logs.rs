//! The output of the attempts that have deployed a version, on the disk of the node that made them. A file is named for the
//! time in the version's [`Provenance`], which is known before the version's number, and which a rollback keeps.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use fizz_io::atomic_file;
use fizz_model::ProjectName;
use fizz_node::{NodeView, sources::Provenance};
use fizz_wire::SourceLog;
use serde::{Deserialize, Serialize};

const FORMAT_VERSION: u32 = 1;

#[derive(Serialize, Deserialize)]
struct Document {
    version: u32,
    log: SourceLog,
}

#[derive(Clone)]
pub(super) struct StoredLogs {
    directory: PathBuf,
}

impl StoredLogs {
    pub(super) fn new(data_dir: &Path) -> Self {
        Self { directory: data_dir.join("source-logs") }
    }

    /// Stores the output for a project's next version. Removes that of its dropped versions, and of removed projects.
    pub(super) async fn add(
        &self,
        view: Arc<NodeView>,
        project: &ProjectName,
        time_ms: u64,
        log: SourceLog,
    ) -> io::Result<()> {
        let logs = self.clone();
        let project = project.clone();
        let task = tokio::task::spawn_blocking(move || {
            let sources =
                view.state.revisions_of(&project).filter_map(|(_, it)| Provenance::of(&it.model));
            let kept: Vec<u64> = sources.map(|it| it.time_ms).collect();
            logs.write(&project, time_ms, log, &kept)?;
            logs.retain_projects(|name| {
                view.state.deployments().get(name).is_some() || view.source(name).is_some()
            })
        });
        task.await?
    }

    /// The output from the line `since` on.
    pub(super) async fn read(
        &self,
        project: &ProjectName,
        time_ms: u64,
        since: u64,
    ) -> io::Result<Option<SourceLog>> {
        let json = match tokio::fs::read(self.path(project, time_ms)).await {
            Ok(json) => json,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };
        let Document { version, mut log } = serde_json::from_slice(&json)?;
        if version != FORMAT_VERSION {
            return Err(io::Error::other(format!("it has the unknown format {version}")));
        }
        let wanted = usize::try_from(log.next.saturating_sub(since)).unwrap_or(usize::MAX);
        log.lines.drain(..log.lines.len().saturating_sub(wanted));
        Ok(Some(log))
    }

    fn path(&self, project: &ProjectName, time_ms: u64) -> PathBuf {
        self.directory.join(project.as_str()).join(format!("{time_ms}.json"))
    }

    fn write(
        &self,
        project: &ProjectName,
        time_ms: u64,
        log: SourceLog,
        kept_times_ms: &[u64],
    ) -> io::Result<()> {
        let directory = self.directory.join(project.as_str());
        fs::create_dir_all(&directory)?;
        for entry in fs::read_dir(&directory)? {
            let path = entry?.path();
            if !kept_times_ms.iter().any(|time_ms| self.path(project, *time_ms) == path) {
                fs::remove_file(path)?;
            }
        }
        let json = serde_json::to_vec(&Document { version: FORMAT_VERSION, log })?;
        atomic_file::write_durably(&self.path(project, time_ms), &json, 0o600)
    }

    fn retain_projects(&self, exists: impl Fn(&ProjectName) -> bool) -> io::Result<()> {
        for entry in fs::read_dir(&self.directory)? {
            let entry = entry?;
            if entry.file_name().to_string_lossy().parse().is_ok_and(|name| !exists(&name)) {
                // The attempt of another project may remove it at the same time.
                drop(fs::remove_dir_all(entry.path()));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_output_of_kept_versions_and_projects_stays() {
        let directory = tempfile::tempdir().unwrap();
        let logs = StoredLogs::new(directory.path());
        let shop: ProjectName = "shop".parse().unwrap();
        let blog: ProjectName = "blog".parse().unwrap();
        let log = SourceLog { started_ms: 0, lines: vec!["8".into(), "9".into()], next: 10 };
        for (project, time_ms) in [(&blog, 1), (&shop, 1), (&shop, 2), (&shop, 3)] {
            logs.write(project, time_ms, log.clone(), &[1]).unwrap();
        }
        logs.retain_projects(|name| *name == shop).unwrap();
        assert_eq!(logs.read(&shop, 1, 0).await.unwrap().unwrap().lines, ["8", "9"]);
        assert_eq!(logs.read(&shop, 3, 9).await.unwrap().unwrap().lines, ["9"]);
        assert!(logs.read(&shop, 2, 0).await.unwrap().is_none());
        assert!(logs.read(&blog, 1, 0).await.unwrap().is_none());
    }

    #[tokio::test]
    async fn the_file_of_the_released_0_6_is_read() {
        let data_dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/0.6");
        let logs = StoredLogs::new(&data_dir);
        let log = logs.read(&"blog".parse().unwrap(), 1_799_097_078_250, 0).await.unwrap().unwrap();
        assert_eq!((log.started_ms, log.next, log.lines.len()), (1_799_097_077_240, 12, 12));
        assert_eq!(log.lines[1], "Commit 081dbb9: Add the site");
        assert_eq!(log.lines[11], "Service site: create");
    }
}

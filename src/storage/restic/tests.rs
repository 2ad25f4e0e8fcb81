//! Tests with the real restic.

use std::{
    fs,
    io::{BufRead, BufReader, Write},
    path::PathBuf,
    process::{Command, Stdio},
};

use super::*;
use crate::model::spec::BackupCredential;

/// A directory with `data` and a repository, removed when dropped.
struct Testbed(PathBuf);

impl Testbed {
    async fn new(name: &str) -> (Self, Restic) {
        let directory = format!("fizz-restic-{}-{name}", std::process::id());
        let testbed = Self(std::env::temp_dir().join(directory));
        fs::create_dir_all(testbed.0.join("data")).unwrap();
        let restic = testbed.open("word\n");
        assert!(matches!(restic.snapshots("v").await, Err(ResticError::NoRepository(_))));
        restic.init().await.unwrap();
        (testbed, restic)
    }

    fn open(&self, password: &str) -> Restic {
        let repository = self.0.join("repository").to_str().unwrap().parse().unwrap();
        let credentials = [(BackupCredential::Password, password.as_bytes().to_vec().into())];
        Restic::new(&repository, &credentials.into(), &self.0.join("cache"), &self.0).unwrap()
    }

    async fn pass(&self, restic: &Restic, volume: &str, parent: Option<&str>) -> Summary {
        let (path, labels) = (self.0.join("data"), &BTreeMap::new());
        let (path, is_last) = (path.to_str().unwrap(), parent.is_some());
        let pass = Pass { volume, path, host: "a", labels, parent, is_last, pause_timeout: None };
        restic.backup(pass).await.unwrap()
    }
}

impl Drop for Testbed {
    fn drop(&mut self) {
        drop(fs::remove_dir_all(&self.0));
    }
}

#[tokio::test]
async fn retention_removes_only_old_backups_of_its_volume() {
    let (testbed, restic) = Testbed::new("retention").await;
    let volume = "/srv/a,\"b\"";
    let first = testbed.pass(&restic, volume, None).await.snapshot_id;
    let mut ids = Vec::new();
    for volume in ["/srv/a", volume, volume] {
        ids.push(testbed.pass(&restic, volume, Some(&first)).await.snapshot_id);
    }
    restic.forget_first_passes(volume, "a").await.unwrap();
    restic.apply_retention(volume, "a", &[("last", 1)].into()).await.unwrap();
    let left = restic.list("--host=a").await.unwrap();
    assert_eq!(left.len(), 2, "{left:?}");
    assert!(left[0].id.starts_with(&ids[0]) && left[1].id.starts_with(&ids[2]), "{left:?}");
    let error = testbed.open("other").snapshots(volume).await.unwrap_err();
    assert!(error.to_string().contains("wrong password"), "{error}");
}

#[tokio::test]
async fn a_last_pass_has_what_was_written_through_a_memory_mapping() {
    const WRITER: &str = "
import mmap, sys
file = open(sys.argv[1], 'r+b')
memory = mmap.mmap(file.fileno(), 3)
for line in sys.stdin.buffer:
    memory[:3] = line[:3]
    print(flush=True)
";
    let (testbed, restic) = Testbed::new("mmap").await;
    let (data, file) = (testbed.0.join("data"), testbed.0.join("data/db"));
    fs::write(&file, "---").unwrap();
    let mut python = Command::new("python3");
    python.args(["-c", WRITER]).arg(&file).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut writer = python.spawn().unwrap();
    let mut input = writer.stdin.take().unwrap();
    let mut output = BufReader::new(writer.stdout.take().unwrap());
    let mut write = |text: &str| {
        writeln!(input, "{text}").unwrap();
        output.read_line(&mut String::new()).unwrap();
    };
    written_files::flush(&data).unwrap();
    write("old");
    let first = testbed.pass(&restic, "v", None).await.snapshot_id;
    write("new");
    written_files::mark(&data, WallTime(0)).unwrap();
    let last = testbed.pass(&restic, "v", Some(&first)).await.snapshot_id;
    drop(input);
    writer.wait().unwrap();
    let target = testbed.0.join("target");
    restic.restore(&last, &target).await.unwrap();
    assert_eq!(fs::read(target.join(file.strip_prefix("/").unwrap())).unwrap(), b"new");
}

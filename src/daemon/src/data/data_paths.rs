//! Checks the bind-mounted paths that this node advertises to the cluster as holding containers' data: whether they are
//! missing, or on a network file system. Also finds what it has at the paths that containers only read.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use fizz_model::PathContent;
use tokio::{sync::Semaphore, time::timeout};
use tracing::warn;

use crate::tasks;

/// How long the disks may take to answer. Without this limit, a hanging disk would look like a hanging runtime.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// The types of network file systems, which other machines may have mounted, too (proc_pid_mountinfo(5)).
const NETWORK_FILE_SYSTEMS: [&str; 16] = [
    "beegfs",
    "ceph",
    "cifs",
    "fuse.ceph-fuse",
    "fuse.cephfs",
    "fuse.glusterfs",
    "fuse.juicefs",
    "fuse.moosefs",
    "fuse.mfs",
    "fuse.s3fs",
    "fuse.sshfs",
    "gfs2",
    "lustre",
    "nfs",
    "nfs4",
    "smb3",
];

/// The type of a file system that is mounted on first access (autofs(5)).
const AUTOMOUNT: &str = "autofs";

/// Allows one check at a time in the whole process, so that a hanging disk blocks one thread, and not all of those that
/// database commits need.
static CHECK_PERMIT: Semaphore = Semaphore::const_new(1);

/// Whether the last check timed out. Then the next one does not wait for it.
static HAS_TIMED_OUT: AtomicBool = AtomicBool::new(false);

/// The status of the advertised paths.
#[derive(Clone, Debug, Default)]
pub(crate) struct PathStatus {
    /// The missing paths. `None` if the disks do not answer, and then the earlier result stays valid.
    pub(crate) missing: Option<BTreeSet<String>>,
    /// The paths on network file systems, and where each of these is mounted.
    pub(crate) network_paths: BTreeSet<String>,
}

/// Checks paths. `known_network_paths` is the result of the last check. Returns `None` if the mounts cannot be read.
pub(crate) async fn inspect(
    paths: BTreeSet<String>,
    known_network_paths: &BTreeSet<String>,
) -> Option<PathStatus> {
    let located = locate(paths, known_network_paths).await;
    let (network_paths, local_paths) =
        located.inspect_err(|why| warn!(%why, "can't list this node's mounts")).ok()?;
    Some(PathStatus { missing: find_missing(local_paths).await, network_paths })
}

/// Returns the mount points and paths of network file systems, and the paths on local disks.
pub(crate) async fn locate(
    paths: BTreeSet<String>,
    known_network_paths: &BTreeSet<String>,
) -> io::Result<(BTreeSet<String>, Vec<String>)> {
    Ok(partition_paths(paths, known_network_paths, &read_mountinfo().await?))
}

/// Groups paths by the mount point that they are below. Paths whose automount is idle are left out, as a look at them
/// would mount it.
pub(super) async fn by_mount_point(
    paths: BTreeSet<String>,
) -> io::Result<BTreeMap<PathBuf, Vec<String>>> {
    let mountinfo = read_mountinfo().await?;
    let mounts: Vec<(PathBuf, &str)> = mountinfo.lines().filter_map(parse_mount).collect();
    let mut groups: BTreeMap<PathBuf, Vec<String>> = BTreeMap::new();
    for path in paths {
        match mount_of(&mounts, &path) {
            Some((_, AUTOMOUNT)) => {}
            Some((mount_point, _)) => groups.entry(mount_point.clone()).or_default().push(path),
            None => groups.entry(PathBuf::from("/")).or_default().push(path),
        }
    }
    Ok(groups)
}

/// The kernel answers this without asking a disk or a server.
async fn read_mountinfo() -> io::Result<String> {
    let mounts = tasks::blocking(|| std::fs::read_to_string("/proc/self/mountinfo")).await;
    mounts.map_err(io::Error::other)?
}

/// The mount that a path is on.
fn mount_of<'a, 't>(
    mounts: &'a [(PathBuf, &'t str)],
    path: &str,
) -> Option<&'a (PathBuf, &'t str)> {
    let above = mounts.iter().filter(|(mount_point, _)| Path::new(path).starts_with(mount_point));
    // Of two mounts at the same mount point, the later one hides the other.
    above.max_by_key(|(mount_point, _)| mount_point.as_os_str().len())
}

/// What this machine has at paths, or `None` if that can't be told in time. A path on a network file system or an automount
/// counts as filled, as a look at it could hang.
pub(crate) async fn contents(paths: BTreeSet<String>) -> Option<BTreeMap<String, PathContent>> {
    let mut contents: BTreeMap<String, PathContent> =
        paths.iter().map(|path| (path.clone(), PathContent::Filled)).collect();
    if contents.is_empty() {
        return Some(contents);
    }

    let (_, local_paths) = locate(paths, &BTreeSet::new()).await.ok()?;
    ask_disks(move || {
        for path in local_paths {
            let content = content_of(&path);
            contents.insert(path, content);
        }
        contents
    })
    .await
}

fn content_of(path: &str) -> PathContent {
    match std::fs::read_dir(path).map(|mut entries| entries.next()) {
        Ok(None) => PathContent::Empty,
        Err(error) if error.kind() == io::ErrorKind::NotFound => PathContent::Missing,
        // The path may be a file.
        Ok(Some(_)) | Err(_) => PathContent::Filled,
    }
}

/// Returns the missing ones of the paths, or `None` if the disks do not answer in time.
async fn find_missing(paths: Vec<String>) -> Option<BTreeSet<String>> {
    ask_disks(move || paths.into_iter().filter(|path| is_missing(path)).collect()).await
}

/// Runs a check that reads the disks. `None` if they do not answer in time.
async fn ask_disks<T: Send + 'static>(check: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    let check = async {
        let permit = if HAS_TIMED_OUT.load(Ordering::SeqCst) {
            CHECK_PERMIT.try_acquire().ok()?
        } else {
            CHECK_PERMIT.acquire().await.ok()?
        };
        let check = tasks::blocking(move || {
            // The thread holds the permit until the disk has answered, even after the timeout.
            let _permit = permit;
            check()
        });
        check.await.ok()
    };
    let answer = timeout(ANSWER_TIMEOUT, check).await.ok().flatten();
    HAS_TIMED_OUT.store(answer.is_none(), Ordering::SeqCst);
    if answer.is_none() {
        warn!("a disk with container data is not responding");
    }
    answer
}

fn is_missing(path: &str) -> bool {
    std::fs::symlink_metadata(path).is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
}

/// Does the work of [`locate`] with the text of `/proc/self/mountinfo`.
fn partition_paths(
    paths: BTreeSet<String>,
    known_network_paths: &BTreeSet<String>,
    mountinfo: &str,
) -> (BTreeSet<String>, Vec<String>) {
    let mounts: Vec<(PathBuf, &str)> = mountinfo.lines().filter_map(parse_mount).collect();
    let fs_type_at = |path: &str| mount_of(&mounts, path).map(|(_, fs_type)| *fs_type);
    let mount_points = mounts.iter().filter(|(_, fs_type)| is_network_file_system(fs_type));
    let mount_points = mount_points.filter_map(|(mount_point, _)| mount_point.to_str());
    // The root is left out, as local disks may be mounted below it.
    let mount_points = mount_points.filter(|mount_point| {
        *mount_point != "/" && fs_type_at(mount_point).is_some_and(is_network_file_system)
    });
    let mut network_paths: BTreeSet<String> = mount_points.map(str::to_owned).collect();
    let mut local_paths = vec![];
    for path in paths.into_iter().chain(known_network_paths.iter().cloned()) {
        match fs_type_at(&path) {
            // Not checked, as an unreachable server would block the thread.
            Some(fs_type) if is_network_file_system(fs_type) => {
                network_paths.insert(path);
            }
            // Not checked either, as the check alone would mount it.
            Some(AUTOMOUNT) if known_network_paths.contains(&path) => {
                network_paths.insert(path);
            }
            Some(AUTOMOUNT) => {}
            Some(_) | None => local_paths.push(path),
        }
    }
    (network_paths, local_paths)
}

/// Whether other machines may have mounted a file system of this type, too.
fn is_network_file_system(fs_type: &str) -> bool {
    NETWORK_FILE_SYSTEMS.contains(&fs_type)
}

/// Parses a line of proc_pid_mountinfo(5): the mount point, and the type of the file system.
fn parse_mount(line: &str) -> Option<(PathBuf, &str)> {
    let (mount, file_system) = line.split_once(" - ")?;
    let mount_point = mount.split(' ').nth(4)?.replace("\\040", " ");
    Some((mount_point.into(), file_system.split(' ').next()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::persistence::disk::tests::Scratch;

    #[test]
    fn a_path_is_local_missing_or_on_the_network() {
        let scratch = Scratch::new();
        let existing_path = scratch.0.display().to_string();
        let missing_path = format!("{existing_path}/gone");
        let mounts = "\
22 1 8:1 / / rw - ext4 /dev/sda1 rw
23 22 0:40 / /mnt/my\\040data rw,relatime shared:1 - nfs4 10.0.0.9:/data rw
24 22 0:41 / /mnt/my\\040data/local rw - xfs /dev/sdb rw";
        let paths = ["/mnt/my data/db", "/mnt/my data/local/db", "/mnt/my database"];
        let paths =
            paths.map(str::to_owned).into_iter().chain([existing_path, missing_path.clone()]);
        let (network_paths, local_paths) =
            partition_paths(paths.collect(), &BTreeSet::new(), mounts);
        assert_eq!(network_paths, ["/mnt/my data", "/mnt/my data/db"].map(str::to_owned).into());
        let expected =
            ["/mnt/my data/local/db".to_owned(), "/mnt/my database".to_owned(), missing_path];
        let missing: BTreeSet<String> =
            local_paths.into_iter().filter(|path| is_missing(path)).collect();
        assert_eq!(missing, expected.into());
    }

    #[test]
    fn a_network_path_stays_so_while_its_automount_is_idle() {
        let mounts = "\
22 1 8:1 / / rw - ext4 /dev/sda1 rw
23 22 0:40 / /fizz-test/auto rw - autofs systemd-1 rw";
        let paths = ["/fizz-test/auto/db", "/fizz-test/auto/new"].map(str::to_owned);
        let known_network_paths = ["/fizz-test/auto", "/fizz-test/auto/db"].map(str::to_owned);
        let known_network_paths = BTreeSet::from(known_network_paths);
        assert_eq!(
            partition_paths(paths.into(), &known_network_paths, mounts),
            (known_network_paths.clone(), vec![])
        );
    }
}

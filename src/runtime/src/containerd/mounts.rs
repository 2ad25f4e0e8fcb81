//! Deletes folders that may contain mounts: volumes, paths of volumes, and shared memory. Deleting a folder would
//! delete the files of these mounts, too. So everything below a folder is unmounted first, also mounts that Fizz did
//! not create.

use std::{
    ffi::OsString,
    fs, io,
    os::unix::ffi::OsStringExt,
    path::{Path, PathBuf},
};

use nix::mount::{MntFlags, umount2};

/// The maximum number of mounts that are removed from one folder. If there are more, another process keeps mounting
/// them.
const MOUNTS_MAX: usize = 1024;

/// Unmounts everything in a folder, and deletes the folder with its content.
pub(super) async fn remove(folder: &Path) -> io::Result<()> {
    if !folder.try_exists()? {
        return Ok(());
    }
    let folder = resolve_parent(folder)?;
    for _ in 0..MOUNTS_MAX {
        // The last mount covers the earlier ones, so it is removed first.
        let Some(last) = mount_points_below(&folder)?.pop() else {
            return tokio::fs::remove_dir_all(&folder).await;
        };
        umount2(&last, MntFlags::MNT_DETACH)
            .map_err(|why| io::Error::other(format!("can't unmount {}: {why}", last.display())))?;
    }
    Err(io::Error::other(format!("new mounts keep appearing under {}", folder.display())))
}

/// Resolves the symbolic links in a path, except in its last component: accessing that would block if an unreachable
/// server is mounted there.
fn resolve_parent(path: &Path) -> io::Result<PathBuf> {
    let (Some(folder), Some(name)) = (path.parent(), path.file_name()) else {
        return path.canonicalize();
    };
    Ok(folder.canonicalize()?.join(name))
}

/// The mount points at a path or below it, in the order of mounting (proc_pid_mountinfo(5)).
fn mount_points_below(path: &Path) -> io::Result<Vec<PathBuf>> {
    let mounts = fs::read("/proc/self/mountinfo")?;
    let points = mounts.split(|b| *b == b'\n').filter_map(|line| line.split(|b| *b == b' ').nth(4));
    Ok(points.map(unescape).filter(|point| point.starts_with(path)).collect())
}

/// Decodes a path in which spaces and some other characters are written as `\040`.
fn unescape(point: &[u8]) -> PathBuf {
    let mut text = Vec::with_capacity(point.len());
    let mut rest = point;
    while let [first, following @ ..] = rest {
        if *first == b'\\'
            && let Some(digits) = following.get(..3)
            && let Ok(digits) = std::str::from_utf8(digits)
            && let Ok(byte) = u8::from_str_radix(digits, 8)
        {
            text.push(byte);
            rest = &following[3..];
        } else {
            text.push(*first);
            rest = following;
        }
    }
    OsString::from_vec(text).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_read_as_the_kernel_writes_them() {
        assert_eq!(unescape(br"/a\040b\134c\x"), Path::new(r"/a b\c\x"));
        assert!(mount_points_below(Path::new("/")).unwrap().contains(&PathBuf::from("/proc")));
    }
}

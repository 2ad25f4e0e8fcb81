//! Recognises mount points.

use std::{io, path::Path};

use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};

/// Whether something is mounted at a path. A missing path and a symbolic link are no mount points.
///
/// Comparing the device with the parent's would miss a bind mount within one file system. The server of a network file
/// system is not asked, as it may be unreachable. It needs Linux 5.8.
pub fn is_mount_point(path: &Path) -> io::Result<bool> {
    let flags = AtFlags::SYMLINK_NOFOLLOW | AtFlags::NO_AUTOMOUNT | AtFlags::STATX_DONT_SYNC;
    match statx(CWD, path, flags, StatxFlags::empty()) {
        Ok(status) => Ok(status.stx_attributes.contains(StatxAttributes::MOUNT_ROOT)),
        Err(rustix::io::Errno::NOENT) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use nix::{
        mount::{MsFlags, mount, umount},
        sched::{CloneFlags, unshare},
    };

    use super::*;

    #[test]
    fn a_link_into_a_mount_is_no_mount_point() {
        assert!(is_mount_point(Path::new("/proc")).unwrap());
        assert!(!is_mount_point(Path::new("/proc/self")).unwrap());
    }

    #[test]
    fn a_bind_mount_within_one_file_system_is_a_mount_point() {
        let path = std::env::temp_dir().join(format!("fizz-mount-point-{}", std::process::id()));
        assert!(!is_mount_point(&path).unwrap());
        fs::create_dir(&path).unwrap();
        assert!(!is_mount_point(&path).unwrap());

        // Only this test's thread enters the namespace.
        unshare(CloneFlags::CLONE_NEWNS).expect("this test needs root");
        let none: Option<&str> = None;
        mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none).unwrap();
        mount(Some(&path), &path, none, MsFlags::MS_BIND, none).unwrap();
        assert!(is_mount_point(&path).unwrap());
        umount(&path).unwrap();
        fs::remove_dir(&path).unwrap();
    }
}

//! What a restore needs besides restic: the capabilities to create every kind of file, holes in sparse files, and the
//! SELinux label of the node.

use std::{
    fs::{self, File, Metadata},
    io::{self, Read},
    os::unix::fs::MetadataExt,
    path::Path,
};

use rustix::fs::{FallocateFlags, XattrFlags, fallocate, lgetxattr, lsetxattr};

/// The extended attribute with a file's SELinux label.
pub(super) const SELINUX_ATTRIBUTE: &str = "security.selinux";

/// The longest value of an extended attribute that is read.
const ATTRIBUTE_BYTES_MAX: usize = 4096;

/// The shortest run of zeros that becomes a hole.
const HOLE_BYTES: usize = 64 << 10;

/// The mode bits set-user-ID and set-group-ID.
const SET_ID_BITS: u32 = 0o6000;

/// The capabilities that restic needs for device nodes and for file capabilities, with their numbers in
/// `linux/capability.h`.
const CAPABILITIES: [(&str, u32); 2] = [("CAP_MKNOD", 27), ("CAP_SETFCAP", 31)];

/// The capabilities that a restore may need, and that this process cannot pass to restic.
#[must_use]
pub fn missing_capabilities() -> Vec<&'static str> {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let set = status.lines().find_map(|line| line.strip_prefix("CapBnd:"));
    let set = set.and_then(|set| u64::from_str_radix(set.trim(), 16).ok()).unwrap_or(0);
    CAPABILITIES.iter().filter(|(_, bit)| set >> bit & 1 == 0).map(|(name, _)| *name).collect()
}

/// Gives all files at or below `restored` the SELinux label of `replaced`, if that has one. Blocks.
///
/// A label belongs to a node's policy and to the containers there, so that in a snapshot does not count.
pub fn copy_label(replaced: &Path, restored: &Path) -> io::Result<()> {
    let Some(label) = attribute(replaced, SELINUX_ATTRIBUTE) else { return Ok(()) };
    walk(restored, |path, _| {
        // A file system that is mounted with `context=` has one label, and refuses to set it.
        if attribute(path, SELINUX_ATTRIBUTE).as_ref() != Some(&label) {
            lsetxattr(path, SELINUX_ATTRIBUTE, &label, XattrFlags::empty())?;
        }
        Ok(())
    })
}

/// Frees the disk space of the runs of zeros in the files at or below `root`. Blocks.
pub(super) fn punch_holes(root: &Path) -> io::Result<()> {
    let zeros = vec![0; HOLE_BYTES];
    let mut block = vec![0; HOLE_BYTES];
    let block_bytes = HOLE_BYTES as u64;
    walk(root, |path, metadata| {
        // The kernel takes privileges from a file that is written to.
        if !metadata.is_file()
            || metadata.len() < block_bytes
            || metadata.mode() & SET_ID_BITS != 0
            || attribute(path, "security.capability").is_some()
        {
            return Ok(());
        }
        let mut file = File::options().read(true).write(true).open(path)?;
        for index in 0..metadata.len() / block_bytes {
            file.read_exact(&mut block)?;
            let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
            // Not every file system has holes. The contents are right without them.
            if block == zeros && fallocate(&file, flags, index * block_bytes, block_bytes).is_err()
            {
                break;
            }
        }
        file.set_modified(metadata.modified()?)
    })
}

fn attribute(path: &Path, name: &str) -> Option<Vec<u8>> {
    let mut value = [0; ATTRIBUTE_BYTES_MAX];
    let length = lgetxattr(path, name, &mut value).ok()?;
    Some(value[..length].to_vec())
}

/// Visits `root` and everything below it, without following symbolic links.
pub(super) fn walk(
    root: &Path,
    mut visit: impl FnMut(&Path, &Metadata) -> io::Result<()>,
) -> io::Result<()> {
    let mut pending = vec![root.to_owned()];
    while let Some(path) = pending.pop() {
        let metadata = fs::symlink_metadata(&path)?;
        if metadata.is_dir() {
            for entry in fs::read_dir(&path)? {
                pending.push(entry?.path());
            }
        }
        visit(&path, &metadata)?;
    }
    Ok(())
}

//! The digest of one file: its type, mode, owner, modification time, extended attributes, ACLs and contents. It is the
//! same on every file system, wherever the file has holes. All functions block.

use std::{
    fs::{self, File, Metadata},
    io,
    os::unix::{
        ffi::OsStrExt,
        fs::{FileExt, FileTypeExt, MetadataExt},
    },
    path::Path,
};

use rustix::{
    fs::{Mode, OFlags, SeekFrom},
    io::Errno,
};

use super::job::Progress;

/// Contents are hashed in blocks of this size. Blocks of zeros are left out, so holes need not be read.
const BLOCK_BYTES: usize = 256 << 10;
static ZEROS: [u8; BLOCK_BYTES] = [0; BLOCK_BYTES];

/// The kernel's limit on the value of an extended attribute, and on the list of their names (xattr(7)).
const ATTRIBUTE_BYTES_MAX: usize = 64 << 10;

/// The prefixes of the extended attributes that belong to a machine or its file system, and that rsync must neither
/// copy nor remove. XFS shows each ACL a second time as `trusted.SGI_ACL_*`.
pub(super) const LOCAL_ATTRIBUTES: [&str; 3] = ["security.selinux", "system.", "trusted.SGI_ACL_"];

/// The prefix of the attributes with a file's ACLs, which rsync copies through another interface.
const ACL_ATTRIBUTES: &str = "system.posix_acl_";

/// An ACL attribute has a header, and then entries of equal size in no fixed order.
const ACL_HEADER_BYTES: usize = 4;
const ACL_ENTRY_BYTES: usize = 8;

/// The first half of a BLAKE3 hash. Services are stopped while their changed files are hashed, and on a processor without
/// SHA instructions BLAKE3 is several times as fast as SHA-256.
pub type Digest = u128;

/// Computes digests, with one buffer for all files.
pub(super) struct Hasher<'a> {
    buffer: Vec<u8>,
    progress: &'a Progress,
}

impl<'a> Hasher<'a> {
    pub(super) fn new(progress: &'a Progress) -> Self {
        Self { buffer: vec![0; BLOCK_BYTES], progress }
    }

    /// The digest of the file at `path`, which has this metadata. A directory's digest does not cover its entries.
    pub(super) fn digest(&mut self, path: &Path, metadata: &Metadata) -> io::Result<Digest> {
        let mut context = blake3::Hasher::new();
        let kind = metadata.file_type();
        for number in [metadata.mode(), metadata.uid(), metadata.gid()] {
            context.update(&number.to_be_bytes());
        }
        // Some file systems store only whole seconds.
        context.update(&metadata.mtime().to_be_bytes());
        self.add_attributes(&mut context, path)?;
        if kind.is_file() {
            self.add_contents(&mut context, path, metadata.len())?;
        } else if kind.is_symlink() {
            context.update(fs::read_link(path)?.as_os_str().as_bytes());
        } else if kind.is_block_device() || kind.is_char_device() {
            context.update(&metadata.rdev().to_be_bytes());
        }
        let half = context.finalize().as_bytes().first_chunk().copied();
        Ok(Digest::from_be_bytes(half.ok_or(io::ErrorKind::InvalidData)?))
    }

    fn add_attributes(&mut self, context: &mut blake3::Hasher, path: &Path) -> io::Result<()> {
        let (list, value) = self.buffer.split_at_mut(ATTRIBUTE_BYTES_MAX);
        let length = match rustix::fs::llistxattr(path, &mut *list) {
            Err(Errno::NOTSUP) => 0,
            length => length?,
        };
        let is_acl = |name: &[u8]| name.starts_with(ACL_ATTRIBUTES.as_bytes());
        let mut names: Vec<&[u8]> = list[..length].split(|byte| *byte == 0).collect();
        names.retain(|name| !name.is_empty() && (is_acl(name) || !is_local(name)));
        names.sort_unstable();
        context.update(&(names.len() as u64).to_be_bytes());
        for name in names {
            let length = rustix::fs::lgetxattr(path, name, &mut value[..ATTRIBUTE_BYTES_MAX])?;
            let value = &mut value[..length];
            if is_acl(name)
                && let Some(entries) = value.get_mut(ACL_HEADER_BYTES..)
            {
                entries.as_chunks_mut::<ACL_ENTRY_BYTES>().0.sort_unstable();
            }
            for part in [name, &*value] {
                context.update(&(part.len() as u64).to_be_bytes());
                context.update(part);
            }
        }
        Ok(())
    }

    fn add_contents(
        &mut self,
        context: &mut blake3::Hasher,
        path: &Path,
        size: u64,
    ) -> io::Result<()> {
        // A container may have replaced the file with a link or a pipe meanwhile.
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let file = File::from(rustix::fs::open(path, flags, Mode::empty())?);
        context.update(&size.to_be_bytes());
        let mut offset = next_data_block(&file, 0)?;
        while offset < size {
            self.progress.step()?;
            let block = &mut self.buffer[..(size - offset).min(BLOCK_BYTES as u64) as usize];
            file.read_exact_at(block, offset)?;
            let next = offset + BLOCK_BYTES as u64;
            if *block == ZEROS[..block.len()] {
                offset = next_data_block(&file, next)?;
            } else {
                context.update(&offset.to_be_bytes());
                context.update(block);
                offset = next;
            }
        }
        Ok(())
    }
}

fn is_local(name: &[u8]) -> bool {
    LOCAL_ATTRIBUTES.iter().any(|local| name.starts_with(local.as_bytes()))
}

/// The offset of the first block from `offset` on that is not a hole. It is beyond any file's end if there is none.
fn next_data_block(file: &File, offset: u64) -> io::Result<u64> {
    match rustix::fs::seek(file, SeekFrom::Data(offset)) {
        Ok(data) => Ok(data - data % BLOCK_BYTES as u64),
        Err(Errno::NXIO) => Ok(u64::MAX),
        Err(error) => Err(error.into()),
    }
}

//! Packs local files into tar streams, and unpacks tar streams into local files.

use std::{
    fs, io,
    io::Read,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use fizz_client::{
    HttpResponse, RequestBody,
    images::build_context::{append_owned, tar_stream},
};
use tokio::sync::mpsc;

use crate::error::CliError;

/// How many chunks of a download may wait to be unpacked.
pub(crate) const CHUNKS_QUEUED_MAX: usize = 8;

/// Packs a local file or directory into a tar stream, under the path `name`. With `keep_owners` the files keep their
/// owners, otherwise they belong to root.
pub(crate) fn pack(
    source: PathBuf,
    name: String,
    follow_link: bool,
    keep_owners: bool,
) -> Result<RequestBody, CliError> {
    let metadata = if follow_link { fs::metadata(&source) } else { fs::symlink_metadata(&source) };
    metadata.map_err(CliError::io(format!("can't read {}", source.display())))?;
    tar_stream(move |tar| {
        let source = if follow_link { source.canonicalize()? } else { source };
        pack_entry(tar, &source, &name, keep_owners)
    })
}

fn pack_entry(
    tar: &mut tar::Builder<impl io::Write>,
    source: &Path,
    name: &str,
    keep_owners: bool,
) -> io::Result<()> {
    let metadata = fs::symlink_metadata(source)?;
    if !name.is_empty() {
        let owner = if keep_owners { fizz_io::platform::ownership(&metadata) } else { None };
        let owner = owner.map_or((0, 0), |owner| (owner.uid, owner.gid));
        append_owned(tar, name, source, &metadata, owner)?;
    }
    if metadata.is_dir() {
        let mut entries = fs::read_dir(source)?.collect::<io::Result<Vec<_>>>()?;
        entries.sort_by_key(fs::DirEntry::file_name);
        for entry in entries {
            let file_name = entry.file_name();
            let file_name = file_name.to_str().ok_or_else(|| {
                io::Error::other(format!("{}: the name is not UTF-8", entry.path().display()))
            })?;
            let path =
                if name.is_empty() { file_name.to_owned() } else { format!("{name}/{file_name}") };
            pack_entry(tar, &entry.path(), &path, keep_owners)?;
        }
    }
    Ok(())
}

/// Unpacks a downloaded tar stream. A thread writes the files.
pub(crate) async fn unpack(
    mut response: HttpResponse,
    source: String,
    destination: PathBuf,
    keep_owners: bool,
) -> Result<(), CliError> {
    let (sender, receiver) = mpsc::channel::<Bytes>(CHUNKS_QUEUED_MAX);
    let message = format!("can't write to {}", destination.display());
    let thread = std::thread::Builder::new().name("untar".into());
    let thread = thread.spawn(move || {
        unpack_to(ChunkReader { receiver, chunk: Bytes::new() }, &source, &destination, keep_owners)
    });
    let thread = thread.map_err(CliError::io("can't start a thread to write files"))?;
    while let Some(chunk) = response.chunk().await? {
        if sender.send(chunk).await.is_err() {
            break;
        }
    }
    drop(sender);
    // The thread has read the whole queue or failed, so it is about to end.
    let result = thread.join().unwrap_or_else(|_| Err(io::Error::other("extraction failed")));
    result.map_err(CliError::io(message))
}

/// Unpacks files by the rules of `docker cp`: into `destination` if that is a directory, otherwise under that name.
/// With `keep_owners` the files keep the owners in the archive, otherwise they belong to the current user.
fn unpack_to(
    tar: impl Read,
    source: &str,
    destination: &Path,
    keep_owners: bool,
) -> io::Result<()> {
    let mut archive = tar::Archive::new(tar);
    archive.set_overwrite(true);
    archive.set_preserve_ownerships(keep_owners);
    if destination.is_dir() || source.ends_with("/.") {
        fs::create_dir_all(destination)?;
        return unpack_in(&mut archive, destination);
    }
    let parent = match destination.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    };
    let staging = parent.join(format!(".fizz-cp-{}", std::process::id()));
    fs::create_dir(&staging)?;
    let result = unpack_in(&mut archive, &staging).and_then(|()| {
        let entry = fs::read_dir(&staging)?.next().transpose()?;
        let entry = entry.ok_or_else(|| io::Error::other("the archive is empty"))?;
        fs::rename(entry.path(), destination)
    });
    fs::remove_dir_all(&staging)?;
    result
}

/// Unpacks files into a directory. It writes nothing outside of it, even if paths or links in the archive lead there.
fn unpack_in(archive: &mut tar::Archive<impl Read>, directory: &Path) -> io::Result<()> {
    for entry in archive.entries()? {
        let mut entry = entry?;
        let name = entry.path()?.into_owned();
        if !entry.unpack_in(directory).map_err(with_cause)? {
            return Err(io::Error::other(format!(
                "{}: the path points outside the directory",
                name.display()
            )));
        }
    }
    Ok(())
}

/// Adds the innermost cause to the error of a file, whose own text only names the file.
fn with_cause(error: io::Error) -> io::Error {
    let mut cause = error.get_ref().and_then(|inner| inner.source());
    while let Some(next) = cause.and_then(std::error::Error::source) {
        cause = Some(next);
    }
    match cause {
        Some(cause) => io::Error::new(error.kind(), format!("{error}: {cause}")),
        None => error,
    }
}

/// Reads the chunks of a queue as one stream.
struct ChunkReader {
    receiver: mpsc::Receiver<Bytes>,
    /// The unread rest of the current chunk.
    chunk: Bytes,
}

impl Read for ChunkReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() {
            match self.receiver.blocking_recv() {
                Some(chunk) => self.chunk = chunk,
                None => return Ok(0),
            }
        }
        let length = buffer.len().min(self.chunk.len());
        let bytes = self.chunk.split_to(length);
        buffer.get_mut(..length).unwrap_or_default().copy_from_slice(&bytes);
        Ok(length)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use http_body_util::BodyExt;

    /// A tar stream of files with these names and contents.
    pub(crate) fn tar_of(entries: &[(&str, &str)]) -> Vec<u8> {
        let mut tar = tar::Builder::new(Vec::new());
        for (name, text) in entries {
            let mut header = tar::Header::new_gnu();
            header.set_mode(0o644);
            header.set_size(text.len() as u64);
            let field = &mut header.as_old_mut().name;
            field[..name.len()].copy_from_slice(name.as_bytes());
            header.set_cksum();
            tar.append(&header, text.as_bytes()).unwrap();
        }
        tar.into_inner().unwrap()
    }

    fn directory(name: &str) -> PathBuf {
        let path = std::env::temp_dir().join(format!("fizz-cp-test-{name}-{}", std::process::id()));
        drop(fs::remove_dir_all(&path));
        fs::create_dir_all(&path).unwrap();
        path
    }

    #[test]
    fn a_file_is_unpacked_into_a_directory_or_under_a_new_name() {
        let root = directory("names");
        let tar = tar_of(&[("a.txt", "hello")]);
        unpack_to(tar.as_slice(), "/x/a.txt", &root, false).unwrap();
        unpack_to(tar.as_slice(), "/x/a.txt", &root.join("b.txt"), false).unwrap();
        assert_eq!(fs::read_to_string(root.join("a.txt")).unwrap(), "hello");
        assert_eq!(fs::read_to_string(root.join("b.txt")).unwrap(), "hello");
        assert_eq!(fs::read_dir(&root).unwrap().count(), 2, "nothing else is left");
        fs::remove_dir_all(root).unwrap();
    }

    #[test]
    fn an_archive_cannot_write_outside_of_the_directory() {
        let root = directory("outside");
        let inner = root.join("inner");
        fs::create_dir(&inner).unwrap();
        assert!(unpack_to(tar_of(&[("../evil", "x")]).as_slice(), "/x", &inner, false).is_err());
        assert!(!root.join("evil").exists());
        fs::remove_dir_all(root).unwrap();
    }

    #[tokio::test]
    async fn a_directory_is_packed_under_its_new_name() {
        let root = directory("pack");
        fs::create_dir(root.join("d")).unwrap();
        fs::write(root.join("d/f"), "text").unwrap();
        let body = pack(root.join("d"), "new".into(), false, false).unwrap();
        let bytes = body.collect().await.unwrap().to_bytes();
        let mut archive = tar::Archive::new(bytes.as_ref());
        let names: Vec<_> = archive
            .entries()
            .unwrap()
            .map(|entry| entry.unwrap().path().unwrap().display().to_string())
            .collect();
        assert_eq!(names, ["new/", "new/f"]);
        fs::remove_dir_all(root).unwrap();
    }
}

//! The context of a build as a tar stream. A thread reads the files while the stream is sent, and a short queue
//! connects them, so the context is never completely in memory.

use std::{
    fs::{self, File, Metadata},
    io::{self, Read, Write},
    path::{Path, PathBuf},
};

use bytes::Bytes;
use fizz_compose::{recipe::Recipe, text};
use fizz_wire::{Build, BuildSecrets};
use futures_util::StreamExt;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::dockerignore::{self, IgnoreRules};
use crate::{api::RequestBody, error::Error};

/// How many chunks may wait to be sent.
const CHUNKS_QUEUED_MAX: usize = 8;

/// The size of a chunk.
const CHUNK_BYTES: usize = 64 << 10;

/// The path in the context for a Dockerfile from outside of it. No file of a user has this name.
pub(crate) const ADDED_DOCKERFILE_PATH: &str = ".fizz-build.Dockerfile";

/// The name of the ignore file in a context. The container engine, such as Docker, reads it, too.
const DOCKERIGNORE: &str = ".dockerignore";

/// The files of a build.
#[derive(Clone, Debug)]
pub(crate) struct BuildContext {
    /// The directory of the context.
    pub(crate) directory: PathBuf,
    /// The recipe whose files are sent instead of those in the directory.
    recipe: Option<Recipe>,
    /// The rules for files that are not sent.
    pub(crate) ignore: IgnoreRules,
    /// The path of the Dockerfile in the context. It is sent even if a rule excludes it.
    pub(crate) dockerfile: String,
    /// The content of the Dockerfile, if it is not a file of the context.
    pub(crate) added_dockerfile: Option<Vec<u8>>,
    /// The content of a `.dockerignore` for the engine, which replaces that of the context.
    engine_rules: Option<Vec<u8>>,
}

/// The Dockerfile of a build.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Dockerfile {
    /// The path of a file, absolute or relative to the context.
    Path(PathBuf),
    /// The content, from `dockerfile_inline`.
    Inline(String),
}

impl Dockerfile {
    /// Its content. `context` is the directory of the build context.
    pub(crate) fn read(&self, context: &Path) -> Result<Vec<u8>, Error> {
        match self {
            Self::Inline(text) => Ok(text.clone().into_bytes()),
            Self::Path(path) => {
                let path = context.join(path);
                let message = format!("can't read the Dockerfile {}", path.display());
                match fs::read(&path) {
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {
                        let why = "it does not exist; create it, or check `build.context` and `build.dockerfile`";
                        Err(Error::Io { message, error: io::Error::new(error.kind(), why) })
                    }
                    result => result.map_err(Error::io(message)),
                }
            }
        }
    }
}

impl BuildContext {
    /// Reads the Dockerfile and the ignore file. `<Dockerfile>.dockerignore` takes precedence over that of the context.
    pub(crate) fn open(directory: &Path, dockerfile: &Dockerfile) -> Result<Self, Error> {
        if !directory.is_dir() {
            return Err(Error::Failed(format!(
                "build context {} is not a directory; check `build.context`",
                directory.display()
            )));
        }
        let text = dockerfile.read(directory)?;
        let (name, added_dockerfile, dockerfile_ignore) = match dockerfile {
            Dockerfile::Inline(_) => (None, Some(text), None),
            Dockerfile::Path(path) => {
                let path = directory.join(path);
                let mut ignore_path = path.clone().into_os_string();
                ignore_path.push(".dockerignore");
                let name = path_within(directory, &path);
                let added = name.is_none().then_some(text);
                (name, added, Some(PathBuf::from(ignore_path)))
            }
        };
        let dockerfile_ignore = dockerfile_ignore.filter(|path| path.is_file());
        let has_dockerfile_ignore = dockerfile_ignore.is_some();
        let ignore = dockerfile_ignore.unwrap_or_else(|| directory.join(DOCKERIGNORE));
        let mut context = Self {
            directory: directory.to_owned(),
            recipe: None,
            ignore: read_ignore(&ignore)?,
            dockerfile: name.unwrap_or_else(|| ADDED_DOCKERFILE_PATH.into()),
            added_dockerfile,
            engine_rules: None,
        };
        context.engine_rules = context.engine_rules(has_dockerfile_ignore)?;
        Ok(context)
    }

    /// The files of a recipe.
    pub(crate) fn of_recipe(recipe: Recipe, dockerfile: &Dockerfile) -> Result<Self, Error> {
        let directory = PathBuf::from(recipe.to_string());
        Ok(Self {
            added_dockerfile: Some(dockerfile.read(&directory)?),
            directory,
            recipe: Some(recipe),
            ignore: IgnoreRules::default(),
            dockerfile: ADDED_DOCKERFILE_PATH.into(),
            engine_rules: None,
        })
    }

    /// The `.dockerignore` for the engine, if it must differ from that of the context. The engine needs the Dockerfile
    /// in the context. Before it builds, it removes the Dockerfile and `.dockerignore` if the `.dockerignore` excludes
    /// them, so that `COPY . .` does not copy them.
    fn engine_rules(&self, has_dockerfile_ignore: bool) -> Result<Option<Vec<u8>>, Error> {
        if self.added_dockerfile.is_none() && !self.ignore.excludes(&self.dockerfile) {
            return Ok(None);
        }
        let rule = dockerignore::escape(&self.dockerfile);
        let path = self.directory.join(DOCKERIGNORE);
        if self.ignore.excludes(DOCKERIGNORE) || !path.is_file() {
            return Ok(Some(format!("{DOCKERIGNORE}\n{rule}\n").into_bytes()));
        }
        if self.added_dockerfile.is_none() && !has_dockerfile_ignore {
            return Ok(None);
        }
        // The build may copy this file into the image. `docker build -f -` adds a line to it in the same way.
        let mut rules =
            fs::read(&path).map_err(Error::io(format!("can't read {}", path.display())))?;
        rules.extend(format!("\n{rule}\n").into_bytes());
        Ok(Some(rules))
    }

    /// The context as a tar stream, after the secrets of the build. An error ends the stream.
    pub(crate) fn stream(self, secrets: Option<BuildSecrets>) -> Result<RequestBody, Error> {
        tar_stream(move |tar| {
            if let Some(secrets) = &secrets {
                append_content(tar, BuildSecrets::PATH, &serde_json::to_vec(secrets)?)?;
            }
            self.write(tar)
        })
    }

    pub(super) fn write(&self, tar: &mut tar::Builder<impl Write>) -> io::Result<()> {
        for (path, text) in self.recipe.iter().flat_map(|recipe| recipe.files) {
            append_content(tar, path, text.as_bytes())?;
        }
        let generated_files =
            [(ADDED_DOCKERFILE_PATH, &self.added_dockerfile), (DOCKERIGNORE, &self.engine_rules)];
        for (name, content) in generated_files {
            let Some(content) = content else { continue };
            let is_copied = name == DOCKERIGNORE && !self.ignore.excludes(name);
            let original =
                if is_copied { fs::metadata(self.directory.join(name)).ok() } else { None };
            limit_next_file(tar, original.map(|metadata| metadata.len()))?;
            append_content(tar, name, content)?;
        }
        if self.recipe.is_some() { Ok(()) } else { self.write_directory(tar, "") }
    }

    fn write_directory(
        &self,
        tar: &mut tar::Builder<impl Write>,
        relative_path: &str,
    ) -> io::Result<()> {
        let directory = self.directory.join(relative_path);
        let entries = fs::read_dir(&directory).map_err(|error| with_path(&directory, &error))?;
        let mut names = entries
            .map(|entry| entry.map(|entry| entry.file_name()))
            .collect::<io::Result<Vec<_>>>()
            .map_err(|error| with_path(&directory, &error))?;
        // The entries are sorted, so that the same context always gives the same stream.
        names.sort();
        for name in names {
            let Some(name) = name.to_str() else {
                return Err(io::Error::other(format!(
                    "{}: the name is not UTF-8; rename it or exclude it in .dockerignore",
                    directory.join(&name).display()
                )));
            };
            let path = match relative_path {
                "" => name.to_owned(),
                _ => format!("{relative_path}/{name}"),
            };
            self.write_entry(tar, &path)?;
        }
        Ok(())
    }

    fn write_entry(&self, tar: &mut tar::Builder<impl Write>, path: &str) -> io::Result<()> {
        if path == DOCKERIGNORE && self.engine_rules.is_some() {
            return Ok(());
        }
        let source = self.directory.join(path);
        let metadata = fs::symlink_metadata(&source).map_err(|error| with_path(&source, &error))?;
        let is_excluded = self.ignore.excludes(path) && path != self.dockerfile;
        if metadata.is_dir() {
            let contains_dockerfile = self.dockerfile.starts_with(&format!("{path}/"));
            if is_excluded && self.ignore.can_skip(path) && !contains_dockerfile {
                return Ok(());
            }
            if !is_excluded {
                append(tar, path, &source, &metadata)?;
            }
            return self.write_directory(tar, path);
        }
        if is_excluded {
            return Ok(());
        }
        if self.ignore.excludes(path) {
            limit_next_file(tar, None)?;
        }
        append(tar, path, &source, &metadata)
    }
}

/// Adds a file that is not on the disk.
fn append_content(
    tar: &mut tar::Builder<impl Write>,
    path: &str,
    content: &[u8],
) -> io::Result<()> {
    let mut header = tar::Header::new_gnu();
    header.set_mode(0o644);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(0);
    header.set_size(content.len() as u64);
    tar.append_data(&mut header, path, content)
}

/// Tells the node how many bytes of the next file a build with BuildKit may copy. `None`: it does not see the file.
fn limit_next_file(tar: &mut tar::Builder<impl Write>, bytes: Option<u64>) -> io::Result<()> {
    let value = bytes.map_or("none".to_owned(), |bytes| bytes.to_string());
    tar.append_pax_extensions([(Build::CONTEXT_BYTES, value.as_bytes())])
}

/// Writes a tar archive on a thread, and returns it as the body of a request.
pub fn tar_stream(
    write: impl FnOnce(&mut tar::Builder<ChunkWriter>) -> io::Result<()> + Send + 'static,
) -> Result<RequestBody, Error> {
    let (sender, receiver) = mpsc::channel(CHUNKS_QUEUED_MAX);
    std::thread::Builder::new()
        .name("tar".into())
        .spawn(move || {
            let mut tar =
                tar::Builder::new(ChunkWriter { sender: sender.clone(), chunk: Vec::new() });
            let result = write(&mut tar).and_then(|()| tar.into_inner()?.flush());
            if let Err(error) = result {
                // This fails only if the request has ended already.
                drop(sender.blocking_send(Err(error)));
            }
        })
        .map_err(Error::io("can't start a thread to read files"))?;
    let chunks = ReceiverStream::new(receiver).map(|chunk| chunk.map(Frame::data));
    Ok(StreamBody::new(chunks).boxed_unsync())
}

/// Adds a file, a directory or a link to the archive, with root as its owner, as in `docker build`. The ids of local
/// users mean nothing in the image.
fn append(
    tar: &mut tar::Builder<impl Write>,
    path: &str,
    source: &Path,
    metadata: &Metadata,
) -> io::Result<()> {
    append_owned(tar, path, source, metadata, (0, 0))
}

/// Adds a file, a directory or a link to the archive, with the ids of a user and a group as its owner.
pub fn append_owned(
    tar: &mut tar::Builder<impl Write>,
    path: &str,
    source: &Path,
    metadata: &Metadata,
    (user, group): (u32, u32),
) -> io::Result<()> {
    let file_type = metadata.file_type();
    if !(file_type.is_file() || file_type.is_dir() || file_type.is_symlink()) {
        return Ok(());
    }
    let mut header = tar::Header::new_gnu();
    header.set_metadata_in_mode(metadata, tar::HeaderMode::Complete);
    if cfg!(windows) {
        // Windows does not know which files are programs, so all can be run, as with `docker build`.
        header.set_mode(0o755);
    }
    header.set_uid(user.into());
    header.set_gid(group.into());
    if file_type.is_symlink() {
        let target = fs::read_link(source).map_err(|error| with_path(source, &error))?;
        header.set_entry_type(tar::EntryType::Symlink);
        header.set_size(0);
        return tar.append_link(&mut header, path, target);
    }
    if file_type.is_dir() {
        header.set_size(0);
        return tar.append_data(&mut header, format!("{path}/"), io::empty());
    }
    let file = File::open(source).map_err(|error| with_path(source, &error))?;
    // A file that shrinks while it is read is filled with zeros, as the header has its size already.
    let content = file.take(metadata.len()).chain(io::repeat(0)).take(metadata.len());
    header.set_size(metadata.len());
    tar.append_data(&mut header, path, content)
}

/// The relative path of a file in a directory. `None` if it is outside.
fn path_within(directory: &Path, path: &Path) -> Option<String> {
    let directory = directory.canonicalize().ok()?;
    let path = path.canonicalize().ok()?;
    path.strip_prefix(directory)
        .ok()?
        .to_str()
        .map(|path| path.replace(std::path::MAIN_SEPARATOR, "/"))
}

fn read_ignore(path: &Path) -> Result<IgnoreRules, Error> {
    match fs::read(path) {
        Ok(bytes) => IgnoreRules::parse(&text::decode(&bytes))
            .map_err(|error| Error::Failed(format!("{}: {error}", path.display()))),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(IgnoreRules::default()),
        Err(error) => Err(Error::Io { message: format!("can't read {}", path.display()), error }),
    }
}

fn with_path(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

/// Sends the written bytes in chunks.
#[derive(Debug)]
pub struct ChunkWriter {
    sender: mpsc::Sender<io::Result<Bytes>>,
    chunk: Vec<u8>,
}

impl Write for ChunkWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.chunk.extend_from_slice(bytes);
        if self.chunk.len() >= CHUNK_BYTES {
            self.flush()?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        let chunk = std::mem::take(&mut self.chunk);
        let is_sent = chunk.is_empty() || self.sender.blocking_send(Ok(chunk.into())).is_ok();
        if is_sent { Ok(()) } else { Err(io::ErrorKind::BrokenPipe.into()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    /// The mode and the content of each file in the stream, by path. The content of a link is its target.
    fn unpacked(context: &BuildContext) -> BTreeMap<String, (u32, String)> {
        let mut tar = tar::Builder::new(Vec::new());
        context.write(&mut tar).unwrap();
        let bytes = tar.into_inner().unwrap();
        let mut files = BTreeMap::new();
        for entry in tar::Archive::new(bytes.as_slice()).entries().unwrap() {
            let mut entry = entry.unwrap();
            let path = entry.path().unwrap().to_str().unwrap().to_owned();
            assert_eq!(entry.header().uid().unwrap(), 0);
            let mut text = String::new();
            entry.read_to_string(&mut text).unwrap();
            if let Some(target) = entry.link_name().unwrap() {
                text = target.to_str().unwrap().into();
            }
            files.insert(path, (entry.header().mode().unwrap() & 0o777, text));
        }
        files
    }

    fn directory(name: &str) -> PathBuf {
        let path = std::env::temp_dir().join(format!("fizz-context-{name}-{}", std::process::id()));
        drop(fs::remove_dir_all(&path));
        fs::create_dir_all(&path).unwrap();
        path
    }

    #[test]
    fn modes_and_links_are_kept_and_ignored_files_are_not_sent() {
        use std::os::unix::fs::{PermissionsExt, symlink};
        let root = directory("modes");
        fs::create_dir_all(root.join("src/deep")).unwrap();
        fs::write(root.join("Dockerfile"), "FROM scratch").unwrap();
        fs::write(root.join("run.sh"), "#!/bin/sh").unwrap();
        fs::set_permissions(root.join("run.sh"), fs::Permissions::from_mode(0o750)).unwrap();
        symlink("nowhere/at/all", root.join("link")).unwrap();
        fs::write(root.join("src/deep/keep.txt"), "kept").unwrap();
        fs::write(root.join("src/deep/drop.log"), "dropped").unwrap();
        fs::write(root.join(".dockerignore"), "**/*.log\nDockerfile\n").unwrap();
        let context = BuildContext::open(&root, &Dockerfile::Path("Dockerfile".into())).unwrap();
        let files = unpacked(&context);
        let paths: Vec<_> = files.keys().map(String::as_str).collect();
        assert_eq!(
            paths,
            [
                ".dockerignore",
                "Dockerfile",
                "link",
                "run.sh",
                "src/",
                "src/deep/",
                "src/deep/keep.txt",
            ]
        );
        assert_eq!(files["run.sh"], (0o750, "#!/bin/sh".into()));
        assert_eq!(files["link"].1, "nowhere/at/all");
        fs::remove_dir_all(root).unwrap();
    }

    #[test]
    fn a_dockerfile_from_outside_or_inline_is_added() {
        let root = directory("outside");
        fs::create_dir_all(root.join("app")).unwrap();
        fs::write(root.join("Other"), "FROM scratch # other").unwrap();
        fs::write(root.join("Other.dockerignore"), "*").unwrap();
        fs::write(root.join("app/x"), "x").unwrap();
        let context =
            BuildContext::open(&root.join("app"), &Dockerfile::Path("../Other".into())).unwrap();
        let files = unpacked(&context);
        assert_eq!(files.keys().collect::<Vec<_>>(), [DOCKERIGNORE, ADDED_DOCKERFILE_PATH]);
        assert_eq!(files[DOCKERIGNORE].1, format!("{DOCKERIGNORE}\n{ADDED_DOCKERFILE_PATH}\n"));
        assert_eq!(files[ADDED_DOCKERFILE_PATH].1, "FROM scratch # other");
        let dockerfile = Dockerfile::Inline("FROM scratch".into());
        let context = BuildContext::open(&root.join("app"), &dockerfile).unwrap();
        let paths = [DOCKERIGNORE, ADDED_DOCKERFILE_PATH, "x"];
        assert_eq!(unpacked(&context).keys().collect::<Vec<_>>(), paths);
        fs::write(root.join("app/.dockerignore"), "y").unwrap();
        let context = BuildContext::open(&root.join("app"), &dockerfile).unwrap();
        assert_eq!(unpacked(&context)[DOCKERIGNORE].1, format!("y\n{ADDED_DOCKERFILE_PATH}\n"));
        fs::remove_dir_all(root).unwrap();
    }

    fn rules_sent(root: &Path, dockerfile: &Dockerfile, rules: &str) -> Option<String> {
        fs::write(root.join(DOCKERIGNORE), rules).unwrap();
        let files = unpacked(&BuildContext::open(root, dockerfile).unwrap());
        assert!(files.contains_key("Dockerfile"), "{rules}");
        files.get(DOCKERIGNORE).map(|pair| pair.1.clone())
    }

    #[test]
    fn an_excluded_dockerfile_is_sent_with_the_rule_that_keeps_it_out_of_the_image() {
        let root = directory("excluded");
        fs::write(root.join("Dockerfile"), "FROM scratch").unwrap();
        let dockerfile = Dockerfile::Path("Dockerfile".into());
        for rules in ["Dockerfile\n.dockerignore\n", "*", "**ile\n**ignore"] {
            assert_eq!(
                rules_sent(&root, &dockerfile, rules).as_deref(),
                Some(".dockerignore\nDockerfile\n"),
                "{rules}"
            );
        }
        assert_eq!(rules_sent(&root, &dockerfile, "Dockerfile\n").as_deref(), Some("Dockerfile\n"));
        assert_eq!(
            rules_sent(&root, &dockerfile, ".dockerignore\n"),
            None,
            "and the Dockerfile is copied"
        );
        fs::remove_dir_all(root).unwrap();
    }

    #[test]
    fn an_ignore_file_may_be_utf_16_and_only_its_comments_may_be_invalid_utf_8() {
        let root = directory("encodings");
        let path = root.join(DOCKERIGNORE);
        fs::write(&path, fizz_testing::utf16("**.env\r\n")).unwrap();
        assert!(read_ignore(&path).unwrap().excludes("config/prod.env"));
        fs::write(&path, b"# K\xfcche\n**.env\n").unwrap();
        assert!(read_ignore(&path).unwrap().excludes("config/prod.env"));
        fs::write(&path, b"*.env\nK\xfcche\n").unwrap();
        let error = read_ignore(&path).unwrap_err().to_string();
        assert!(error.contains("line 2: this is not valid UTF-8"), "{error}");
        fs::remove_dir_all(root).unwrap();
    }

    #[test]
    fn the_error_for_a_missing_dockerfile_has_its_path() {
        let root = directory("missing");
        let error = BuildContext::open(&root, &Dockerfile::Path("Dockerfile".into())).unwrap_err();
        assert!(error.to_string().contains("Dockerfile"), "{error}");
        fs::remove_dir_all(root).unwrap();
    }

    #[tokio::test]
    async fn an_error_ends_the_stream() {
        let body = tar_stream(|_| Err(io::Error::other("x: gone"))).unwrap();
        assert_eq!(body.collect().await.unwrap_err().to_string(), "x: gone");
    }
}

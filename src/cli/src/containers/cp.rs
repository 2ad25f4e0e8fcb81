//! `fizz cp`: copies files between containers and this machine.

use std::{
    collections::BTreeSet,
    io,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use clap::Args;
use fizz_client::Client;
use fizz_wire::Container;
use futures_util::{StreamExt, future::join_all};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::io::ReaderStream;

use super::{
    self as containers,
    archive::{CHUNKS_QUEUED_MAX, pack, unpack},
};
use crate::{error::CliError, invocation::Invocation};

/// How much of a tar stream is read to find out the type of its first entry. Long names add headers before it.
const HEADER_BYTES: usize = 10 << 10;

/// How many symbolic links are followed in a row. This is the limit of Linux.
const LINKS_MAX: usize = 40;

/// `fizz cp`.
#[derive(Args, Debug)]
pub(crate) struct CpArgs {
    /// SERVICE:PATH, a local path, or `-` for a tar stream
    pub(crate) source: String,
    /// SERVICE:PATH, a local path, or `-` for a tar stream
    pub(crate) destination: String,
    /// Copy to or from the replica with this index [default: to all replicas, from the primary or else the first]
    #[arg(long, value_name = "INDEX")]
    pub(crate) index: Option<u32>,
    /// Follow a symbolic link in the source
    #[arg(short = 'L', long)]
    pub(crate) follow_link: bool,
    /// Archive mode (copy all uid/gid information)
    #[arg(short, long)]
    pub(crate) archive: bool,
    /// Include containers created by the run command
    #[arg(long)]
    pub(crate) all: bool,
}

/// The source or the destination of a copy.
#[derive(Clone, Debug, PartialEq, Eq)]
enum CopyEndpoint {
    /// A path on this machine.
    Local(PathBuf),
    /// Standard input or output, as a tar stream.
    Stdio,
    /// A path in the containers of a service.
    Container { service: String, path: String },
}

fn parse_endpoint(text: &str) -> CopyEndpoint {
    match text.split_once(':') {
        _ if text == "-" => CopyEndpoint::Stdio,
        // `C:\file`
        _ if Path::new(text).is_absolute() => CopyEndpoint::Local(text.into()),
        Some((service, path))
            if !service.is_empty() && !service.contains('/') && !service.starts_with('.') =>
        {
            CopyEndpoint::Container { service: service.into(), path: path.into() }
        }
        _ => CopyEndpoint::Local(text.into()),
    }
}

/// `fizz cp`.
pub(crate) async fn cp(invocation: &Invocation, args: CpArgs) -> Result<(), CliError> {
    match (parse_endpoint(&args.source), parse_endpoint(&args.destination)) {
        (
            CopyEndpoint::Container { service, path },
            destination @ (CopyEndpoint::Local(_) | CopyEndpoint::Stdio),
        ) => {
            let containers = containers_of(invocation, &service, &args).await?;
            let Some(source) = containers.into_iter().min_by_key(containers::preference) else {
                return Ok(());
            };
            download(invocation, &source.id, path, destination, &args).await
        }
        (CopyEndpoint::Local(source), CopyEndpoint::Container { service, path }) => {
            for container in containers_of(invocation, &service, &args).await? {
                upload(&invocation.client, &source, &args, &container.id, &path).await?;
            }
            Ok(())
        }
        (CopyEndpoint::Stdio, CopyEndpoint::Container { service, path }) => {
            let containers = containers_of(invocation, &service, &args).await?;
            upload_stdin(&invocation.client, &containers, &path).await
        }
        (CopyEndpoint::Container { .. }, CopyEndpoint::Container { .. }) => Err(CliError::Usage(
            "copying between services is not supported; copy to this machine first".into(),
        )),
        (
            CopyEndpoint::Local(_) | CopyEndpoint::Stdio,
            CopyEndpoint::Local(_) | CopyEndpoint::Stdio,
        ) => Err(CliError::Usage("source or destination must be SERVICE:PATH".into())),
    }
}

/// The containers of a service to copy from or to. There is at least one, and they need not run.
async fn containers_of(
    invocation: &Invocation,
    service: &str,
    args: &CpArgs,
) -> Result<Vec<Container>, CliError> {
    let project = invocation.project_name()?;
    let services = [service.to_owned()];
    let containers =
        containers::list_of_services(&invocation.client, &project, &services, true).await?;
    let selected = select_containers(containers, args.index, args.all);
    if selected.is_empty() {
        let index_text = args.index.map(|index| format!(" with index {index}")).unwrap_or_default();
        return Err(CliError::Failed(format!(
            "service \"{service}\" has no container{index_text}\n  hint: list its containers with `fizz ps -a \
             {service}`, or start it with `fizz up -d {service}`"
        )));
    }
    Ok(selected)
}

/// Selects the replicas of a service, or the one with an index, and with `include_one_off` also the containers of
/// `fizz run`. A stopped container is left out if another one runs with the same replica number (`slot`).
fn select_containers(
    mut containers: Vec<Container>,
    index: Option<u32>,
    include_one_off: bool,
) -> Vec<Container> {
    containers
        .retain(|container| container.runtime_id.is_some() && !containers::is_lost(container));
    let replicas = containers
        .iter()
        .filter(|container| !container.one_off && containers::is_running(container));
    let running_slots: BTreeSet<u32> = replicas.map(|container| container.slot).collect();
    containers.retain(|container| {
        if container.one_off {
            include_one_off && index.is_none()
        } else {
            let is_current =
                containers::is_running(container) || !running_slots.contains(&container.slot);
            is_current && index.is_none_or(|index| container.slot == index)
        }
    });
    containers
}

async fn download(
    invocation: &Invocation,
    container: &str,
    path: String,
    destination: CopyEndpoint,
    args: &CpArgs,
) -> Result<(), CliError> {
    let client = &invocation.client;
    let link_target =
        if args.follow_link { follow_source(client, container, &path).await? } else { None };
    let (path, destination) = match (link_target, destination) {
        (None, destination) => (path, destination),
        // The copy gets the name of the link, not that of its target.
        (Some(LinkTarget { path: target, is_directory }), CopyEndpoint::Local(destination)) => {
            let destination = match Path::new(&path).file_name() {
                Some(name) if destination.is_dir() => destination.join(name),
                Some(_) | None => destination,
            };
            (
                if is_directory { format!("{target}/.") } else { target },
                CopyEndpoint::Local(destination),
            )
        }
        (Some(LinkTarget { path: target, is_directory }), destination) => {
            (if is_directory { format!("{target}/") } else { target }, destination)
        }
    };
    let mut response = client.download_from_container(container, &path).await?;
    if let CopyEndpoint::Local(destination) = destination {
        return unpack(response, path, destination, args.archive).await;
    }
    while let Some(chunk) = response.chunk().await? {
        invocation.output.bytes(&chunk)?;
    }
    Ok(())
}

/// What a symbolic link in a container leads to.
struct LinkTarget {
    path: String,
    is_directory: bool,
}

/// The target of a symbolic link in a container. `None` if the path is no link.
async fn follow_source(
    client: &Client,
    container: &str,
    path: &str,
) -> Result<Option<LinkTarget>, CliError> {
    match inspect_path(client, container, path).await? {
        PathKind::Link(_) => {
            let (target, is_directory) = resolve_links(client, container, path).await?;
            Ok(Some(LinkTarget { path: target, is_directory: is_directory == Some(true) }))
        }
        PathKind::Missing | PathKind::Directory | PathKind::File => Ok(None),
    }
}

async fn upload(
    client: &Client,
    source: &Path,
    args: &CpArgs,
    container: &str,
    path: &str,
) -> Result<(), CliError> {
    let (path, is_directory) = resolve_links(client, container, path).await?;
    let (directory, file_name) = upload_target(source, &path, is_directory)?;
    let tar = pack(source.to_owned(), file_name, args.follow_link, args.archive)?;
    client.upload_to_container(container, &directory, tar).await
}

/// Sends standard input to each container. The slowest upload limits the speed of all.
async fn upload_stdin(
    client: &Client,
    containers: &[Container],
    path: &str,
) -> Result<(), CliError> {
    let mut senders = Vec::new();
    let mut uploads = Vec::new();
    for container in containers {
        let (sender, receiver) = mpsc::channel::<io::Result<Bytes>>(CHUNKS_QUEUED_MAX);
        senders.push(sender);
        let body =
            StreamBody::new(ReceiverStream::new(receiver).map(|chunk| chunk.map(Frame::data)));
        uploads.push(client.upload_to_container(&container.id, path, body.boxed_unsync()));
    }
    let copy_stdin = async {
        let mut input = ReaderStream::new(tokio::io::stdin());
        while let Some(chunk) = input.next().await {
            for sender in &senders {
                let chunk = chunk.as_ref().map(Bytes::clone);
                let chunk = chunk.map_err(|error| io::Error::new(error.kind(), error.to_string()));
                // A failed upload accepts no more data; the error is reported at the end.
                drop(sender.send(chunk).await);
            }
        }
        drop(senders);
        std::future::pending().await
    };
    tokio::select! {
        results = join_all(uploads) => results.into_iter().collect(),
        never = copy_stdin => never,
    }
}

/// What is at a path in a container.
#[derive(Clone, Debug, PartialEq, Eq)]
enum PathKind {
    Missing,
    Directory,
    /// A symbolic link to this target.
    Link(String),
    /// A regular or special file.
    File,
}

/// Follows the symbolic links at a path in a container. Returns the last path, and whether it is a directory. That is
/// `None` if the path does not exist.
async fn resolve_links(
    client: &Client,
    container: &str,
    path: &str,
) -> Result<(String, Option<bool>), CliError> {
    let mut path = path.to_owned();
    for _ in 0..LINKS_MAX {
        let target = match inspect_path(client, container, &path).await? {
            PathKind::Missing => return Ok((path, None)),
            PathKind::Directory => return Ok((path, Some(true))),
            PathKind::File => return Ok((path, Some(false))),
            PathKind::Link(target) => target,
        };
        // The runtime follows a link to a directory itself. Other links are an error there, so they are followed here.
        if let Ok(PathKind::Directory) = inspect_path(client, container, &format!("{path}/")).await
        {
            return Ok((path, Some(true)));
        }
        path = link_target(&path, &target);
    }
    Err(CliError::Failed(format!("{path} in the container is a broken symbolic link")))
}

/// The path to which a symbolic link at a path points.
fn link_target(path: &str, target: &str) -> String {
    let parent = path.trim_end_matches('/').rsplit_once('/').map_or("", |(parent, _)| parent);
    if target.starts_with('/') { target.to_owned() } else { format!("{parent}/{target}") }
}

/// Finds out what is at a path in a container, from the first header of its tar stream.
async fn inspect_path(client: &Client, container: &str, path: &str) -> Result<PathKind, CliError> {
    let mut response = match client.download_from_container(container, path).await {
        Ok(response) => response,
        Err(error) if error.is_not_found() => return Ok(PathKind::Missing),
        Err(error) => return Err(error),
    };
    let mut header = Vec::new();
    while header.len() < HEADER_BYTES {
        match response.chunk().await? {
            Some(chunk) => header.extend_from_slice(&chunk),
            None => break,
        }
    }
    Ok(first_entry_kind(&header))
}

/// The type of the first entry in the beginning of a tar stream.
fn first_entry_kind(header: &[u8]) -> PathKind {
    let mut archive = tar::Archive::new(header);
    let first = archive.entries().ok().and_then(|mut entries| entries.next()).and_then(Result::ok);
    let Some(first) = first else { return PathKind::File };
    match (first.header().entry_type(), first.link_name()) {
        (tar::EntryType::Directory, _) => PathKind::Directory,
        (tar::EntryType::Symlink, Ok(Some(target))) => {
            PathKind::Link(target.to_string_lossy().into_owned())
        }
        _ => PathKind::File,
    }
}

/// The directory in the container for an upload, and the name of the file there. An empty name uploads only the content
/// of a directory.
fn upload_target(
    source: &Path,
    destination: &str,
    is_directory: Option<bool>,
) -> Result<(String, String), CliError> {
    let only_content = source.as_os_str().to_string_lossy().ends_with("/.");
    let source_name = source.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let (parent, name) = match destination.trim_end_matches('/').rsplit_once('/') {
        Some(("", name)) => ("/", name),
        Some((parent, name)) => (parent, name),
        None => ("/", destination),
    };
    match is_directory {
        Some(true) if only_content => Ok((destination.to_owned(), String::new())),
        Some(true) => Ok((destination.to_owned(), source_name)),
        Some(false) if source.is_dir() => {
            Err(CliError::Failed(format!("can't copy a directory over the file {destination}")))
        }
        None if destination.ends_with('/') && !source.is_dir() => Err(CliError::Failed(format!(
            "directory {destination} does not exist in the container"
        ))),
        Some(false) | None => Ok((parent.to_owned(), name.to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use super::{super::archive::tests::tar_of, *};

    #[test]
    fn an_argument_with_a_colon_is_a_path_in_a_container() {
        assert_eq!(
            parse_endpoint("web:/etc"),
            CopyEndpoint::Container { service: "web".into(), path: "/etc".into() }
        );
        assert_eq!(parse_endpoint("./a:b"), CopyEndpoint::Local("./a:b".into()));
        assert_eq!(parse_endpoint("/a:b"), CopyEndpoint::Local("/a:b".into()));
        assert_eq!(parse_endpoint("-"), CopyEndpoint::Stdio);
    }

    fn container(id: &str, slot: u32, state: &str, one_off: bool) -> Container {
        serde_json::from_value(serde_json::json!({
                "id": id, "name": id, "runtime_id": "r", "node": "n", "node_name": "n", "project": "p",
                "service": "web", "slot": slot, "one_off": one_off, "image": "i", "state": state,
                "restarts": 0, "revision": "r", "created_ms": 0, "since_ms": 0, "command": "",
                "ports": [], "addresses": {}}))
            .unwrap()
    }

    #[test]
    fn a_copy_concerns_all_replicas_or_the_one_with_an_index() {
        let containers = [
            container("replaced", 1, "stopped", false),
            container("a", 1, "healthy", false),
            container("b", 2, "stopped", false),
            container("run", 1, "running", true),
        ];
        for (index, with_one_off, expected) in [
            (None, false, &["a", "b"][..]),
            (None, true, &["a", "b", "run"]),
            (Some(2), false, &["b"]),
            (Some(1), true, &["a"]),
            (Some(3), false, &[]),
        ] {
            let selected = select_containers(containers.to_vec(), index, with_one_off);
            let ids: Vec<&str> = selected.iter().map(|container| container.id.as_str()).collect();
            assert_eq!(ids, expected, "{index:?} {with_one_off}");
        }
    }

    #[test]
    fn a_symbolic_link_is_recognized_and_resolved() {
        let mut tar = tar::Builder::new(Vec::new());
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(tar::EntryType::Symlink);
        header.set_size(0);
        tar.append_link(&mut header, "bin", "usr/bin").unwrap();
        assert_eq!(first_entry_kind(&tar.into_inner().unwrap()), PathKind::Link("usr/bin".into()));
        assert_eq!(first_entry_kind(&tar_of(&[("a", "text")])), PathKind::File);
        for (path, target, expected) in [
            ("/bin", "usr/bin", "/usr/bin"),
            ("/etc/mtab/", "../proc/mounts", "/etc/../proc/mounts"),
            ("bin", "/usr/bin", "/usr/bin"),
        ] {
            assert_eq!(link_target(path, target), expected);
        }
    }

    #[test]
    fn the_destination_determines_the_name_of_the_copy() {
        let file = Path::new("/no/such/file.txt");
        assert_eq!(
            upload_target(file, "/etc", Some(true)).unwrap(),
            ("/etc".into(), "file.txt".into())
        );
        assert_eq!(upload_target(file, "/etc/x", None).unwrap(), ("/etc".into(), "x".into()));
        assert_eq!(upload_target(file, "/x", Some(false)).unwrap(), ("/".into(), "x".into()));
        assert_eq!(
            upload_target(Path::new("/etc/."), "/x", Some(true)).unwrap(),
            ("/x".into(), String::new())
        );
        assert!(upload_target(file, "/x/", None).is_err());
        assert!(upload_target(Path::new("/"), "/x", Some(false)).is_err());
    }
}

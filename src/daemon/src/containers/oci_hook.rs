//! Both ends of the [`OciHook`]: the program that the OCI runtime runs before a container's process, and the server in
//! the daemon that connects the container to the mesh meanwhile.
//!
//! The program passes on the container's OCI state, and gets an error message, which is empty after a success. It knows
//! nothing else, as an upgrade replaces the binary while the daemon still runs.

use std::{
    collections::BTreeMap,
    ffi::OsString,
    fs::{self, Permissions},
    io::{self, Read, Write},
    net::Shutdown,
    os::unix::{fs::PermissionsExt, net::UnixStream as BlockingStream},
    path::{Path, PathBuf},
    process::ExitCode,
    sync::Arc,
    time::Duration,
};

use fizz_io::atomic_file;
use fizz_model::{ContainerId, spec::ContainerSpec};
use fizz_network::Namespace;
use fizz_node::NodeView;
use fizz_runtime::{OciHook, Runtime, RuntimeError, labels};
use serde::Deserialize;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{UnixListener, UnixStream},
    sync::watch,
    time::{sleep, timeout},
};
use tracing::{debug, warn};

use super::{mesh_link::MeshLink, sandbox::namespace_name};
use crate::{
    mesh::MeshController,
    tasks::Tasks,
    upgrade::{binaries::current_exe, trial::is_trial},
};

/// The argument that makes the binary the OCI hook's program.
const COMMAND: &str = "attach-container";

/// The name of the socket in the directory for runtime files.
const SOCKET: &str = "attach.sock";

/// The longest OCI state, which has the container's annotations.
const STATE_BYTES_MAX: u64 = 1 << 20;
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// The most containers that are connected at the same time.
const REQUESTS_MAX: usize = 64;

/// The delay before another attempt to reach the engine, or to accept a request.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The part of a container's OCI state that the server needs.
#[derive(Deserialize)]
struct OciState {
    pid: u32,
    #[serde(default)]
    annotations: BTreeMap<String, String>,
}

/// Runs the OCI hook's program, if these arguments of the binary ask for it.
pub fn run_oci_hook(arguments: impl Iterator<Item = OsString>) -> Option<ExitCode> {
    let [command, socket]: [OsString; 2] = arguments.collect::<Vec<_>>().try_into().ok()?;
    if command != COMMAND {
        return None;
    }
    let message = ask_daemon(Path::new(&socket)).unwrap_or_else(|error| {
        format!("Fizz's daemon does not answer ({error}); start it, and then start the container")
    });
    if message.is_empty() {
        return Some(ExitCode::SUCCESS);
    }
    // The exit status reports the failure even if this does not.
    let _ = writeln!(io::stderr(), "can't connect the container to the mesh: {message}");
    Some(ExitCode::FAILURE)
}

fn ask_daemon(socket: &Path) -> io::Result<String> {
    let mut stream = BlockingStream::connect(socket)?;
    io::copy(&mut io::stdin().take(STATE_BYTES_MAX), &mut stream)?;
    stream.shutdown(Shutdown::Write)?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    // A daemon that is killed closes the connection without an answer.
    let message = answer.strip_suffix('\n').ok_or(io::ErrorKind::UnexpectedEof)?;
    Ok(message.to_owned())
}

/// The daemon's end of the OCI hook.
pub(crate) struct OciHookServer {
    socket: PathBuf,
    /// `None` if this daemon can't serve the OCI hook.
    listener: Option<UnixListener>,
    runtime: Arc<dyn Runtime>,
    mesh: MeshController,
    views: watch::Receiver<Arc<NodeView>>,
}

impl OciHookServer {
    /// Opens the socket. Requests wait there until [`Self::serve`] runs.
    pub(crate) fn open(
        run_dir: &Path,
        runtime: Arc<dyn Runtime>,
        mesh: MeshController,
        views: watch::Receiver<Arc<NodeView>>,
    ) -> Self {
        let socket = run_dir.join(SOCKET);
        let listener = listen(&socket).inspect_err(|error| {
            warn!(%error, socket = %socket.display(), "can't listen for Docker's hook; check `run_dir`");
        });
        Self { listener: listener.ok(), socket, runtime, mesh, views }
    }

    /// Gives the engine the OCI hook if it can run one, and returns whether new containers should use it.
    pub(crate) async fn install(&self) -> Result<bool, RuntimeError> {
        // The predecessor's OCI hook stays during a trial, as this binary may be faulty, and is deleted if it fails.
        if is_trial() {
            return Ok(false);
        }
        let Some(docker) = self.runtime.docker_api() else { return Ok(false) };
        let Ok(program) = current_exe() else { return Ok(false) };
        if self.listener.is_none() || !program.is_file() {
            return Ok(false);
        }
        let arguments = ["fizz", COMMAND, &self.socket.to_string_lossy()].map(str::to_owned);
        docker
            .install_hook(&OciHook { program: program.to_owned(), arguments: arguments.into() })
            .await
    }

    /// Makes a container run the OCI hook, and gives it what the server needs to know.
    pub(crate) fn add_to(spec: &mut ContainerSpec, container: ContainerId, link: &MeshLink) {
        OciHook::add_to(spec);
        spec.annotations.insert(labels::CONTAINER.to_owned(), container.to_string());
        spec.annotations.remove(labels::MESH_LINK);
        spec.annotations.extend(link.to_label().map(|it| (labels::MESH_LINK.to_owned(), it)));
    }

    /// Answers requests until the daemon stops.
    pub(crate) async fn serve(self: Arc<Self>, tasks: Tasks) {
        let requests = tasks.group(REQUESTS_MAX);
        let accept = async {
            let Some(listener) = &self.listener else { return std::future::pending().await };
            loop {
                match listener.accept().await {
                    Ok((stream, _)) => requests.spawn("attach", Arc::clone(&self).answer(stream)),
                    Err(error) => {
                        debug!(%error, "can't accept a request of Docker's hook");
                        sleep(RETRY_DELAY).await;
                    }
                }
            }
        };
        // After a reboot, another tool may start a container before this daemon starts one.
        let install = async {
            while self.install().await.is_err() {
                sleep(RETRY_DELAY).await;
            }
        };
        tokio::join!(accept, install);
    }

    async fn answer(self: Arc<Self>, mut stream: UnixStream) {
        let message = self.attach(&mut stream).await.err().unwrap_or_default();
        // The OCI runtime may have killed the program.
        drop(stream.write_all(format!("{message}\n").as_bytes()).await);
    }

    async fn attach(&self, stream: &mut UnixStream) -> Result<(), String> {
        let state =
            read_state(stream).await.map_err(|error| format!("invalid request: {error}"))?;
        let annotation = |name: &str| state.annotations.get(name).map(String::as_str);
        let container: Option<ContainerId> =
            annotation(labels::CONTAINER).and_then(|id| id.parse().ok());
        let container = container.ok_or("Fizz has not created it")?;
        let address = {
            let view = self.views.borrow();
            let record = view.state.container(container).filter(|record| record.node == view.me);
            record.and_then(|record| record.addresses.values().next()?.parse().ok())
        };
        let address = address.ok_or("it has no address; start its service with `fizz up`")?;
        let link = MeshLink::from_label(annotation(labels::MESH_LINK))?;
        // With a name, the namespace outlives the process, as that of a pause container does.
        let namespace = Namespace::name_that_of(state.pid, &namespace_name(container))
            .map_err(|error| error.to_string())?;
        self.mesh.attachments().attach(container, address, &namespace, &link).await
    }
}

/// Only root can connect, as the socket gets its mode before its name.
fn listen(socket: &Path) -> io::Result<UnixListener> {
    let temporary = atomic_file::temporary_path(socket);
    atomic_file::remove(&temporary)?;
    let listener = UnixListener::bind(&temporary)?;
    fs::set_permissions(&temporary, Permissions::from_mode(0o600))?;
    fs::rename(&temporary, socket)?;
    Ok(listener)
}

async fn read_state(stream: &mut UnixStream) -> io::Result<OciState> {
    let mut bytes = Vec::new();
    timeout(READ_TIMEOUT, stream.take(STATE_BYTES_MAX).read_to_end(&mut bytes)).await??;
    Ok(serde_json::from_slice(&bytes)?)
}

//! Network namespaces (network_namespaces(7)), and how to run code in one.
//!
//! A socket belongs to the namespace of the thread that made it, and then works from any thread. So a temporary
//! thread enters another namespace, makes the socket there and ends. All other threads of the daemon stay in the host's
//! namespace.

use std::{
    fs::{self, File},
    io,
    net::SocketAddr,
    os::{
        fd::{AsRawFd, RawFd},
        unix::fs::MetadataExt,
    },
    path::{Path, PathBuf},
    thread,
};

use fizz_io::atomic_file;
use nix::{
    errno::Errno,
    mount::{MntFlags, MsFlags, mount, umount2},
    sched::{CloneFlags, setns, unshare},
    sys::statfs::{FsType, statfs},
};
use rtnetlink::Handle;
use tokio::{
    net::{TcpSocket, TcpStream},
    runtime,
};

use super::error::{LinkError, NetworkError};

/// The directory of the named namespaces (ip-netns(8)).
const NAMED_DIR: &str = "/run/netns";

/// The namespace of the thread that opens this path.
const CURRENT: &str = "/proc/thread-self/ns/net";

/// The type of the file system that namespaces' files are on (`NSFS_MAGIC` of linux/magic.h).
const NSFS_MAGIC: FsType = FsType(0x6e73_6673);

/// A network namespace that is held open.
#[derive(Debug)]
pub struct Namespace(File);

impl Namespace {
    /// Opens the namespace at a path, such as `/run/netns/NAME` or `/proc/PID/ns/net`.
    pub fn open(path: &Path) -> Result<Self, NetworkError> {
        File::open(path).map(Self).map_err(|error| NetworkError::Refused {
            operation: format!("open the network namespace {}", path.display()),
            error,
        })
    }

    /// The path of a named namespace.
    #[must_use]
    pub fn path_of(name: &str) -> PathBuf {
        Path::new(NAMED_DIR).join(name)
    }

    /// Creates a named namespace in `/run/netns` (ip-netns(8)) if it does not exist, and returns its path. It exists until
    /// it is [removed](Self::remove_named) or the machine restarts, also without a process in it.
    pub fn create_named(name: &str) -> Result<PathBuf, NetworkError> {
        let operation = format!("create the network namespace {name}");
        let path = Self::path_of(name);
        let created = on_new_thread(|| {
            fs::create_dir_all(NAMED_DIR)?;
            if is_namespace(&path)? {
                return Ok(());
            }
            File::create(&path)?;
            unshare(CloneFlags::CLONE_NEWNET)?;
            Ok(mount(Some(CURRENT), &path, None::<&str>, MsFlags::MS_BIND, None::<&str>)?)
        });
        created.map_err(|error| NetworkError::Refused { operation, error })?;
        Ok(path)
    }

    /// Gives the namespace of a process a name, which it takes from any other namespace. Returns its path.
    #[doc(hidden)]
    pub fn name_that_of(pid: u32, name: &str) -> Result<PathBuf, NetworkError> {
        let operation = format!("keep the network namespace of process {pid}");
        let source = PathBuf::from(format!("/proc/{pid}/ns/net"));
        if Self::open(&source)?.is_current() {
            let error = io::Error::other("it is that of the host");
            return Err(NetworkError::Refused { operation, error });
        }
        Self::remove_named(name)?;
        let path = Self::path_of(name);
        let named = fs::create_dir_all(NAMED_DIR).and_then(|()| {
            File::create(&path)?;
            Ok(mount(Some(&source), &path, None::<&str>, MsFlags::MS_BIND, None::<&str>)?)
        });
        named.map_err(|error| NetworkError::Refused { operation, error })?;
        Ok(path)
    }

    /// Whether a namespace has this name.
    #[must_use]
    #[doc(hidden)]
    pub fn is_named(name: &str) -> bool {
        is_namespace(&Self::path_of(name)).unwrap_or(false)
    }

    /// Removes the name of a namespace. The namespace exists until its last process has ended.
    pub fn remove_named(name: &str) -> Result<(), NetworkError> {
        let path = Self::path_of(name);
        let refused = |error: io::Error| {
            let operation = format!("remove the network namespace {name}");
            NetworkError::Refused { operation, error }
        };
        match umount2(&path, MntFlags::MNT_DETACH) {
            // It is not mounted, or does not exist.
            Ok(()) | Err(Errno::EINVAL | Errno::ENOENT) => {}
            Err(error) => return Err(refused(error.into())),
        }
        atomic_file::remove(&path).map_err(refused)
    }

    /// The namespace of this thread.
    pub fn current() -> Result<Self, NetworkError> {
        Self::open(Path::new(CURRENT))
    }

    /// Opens a TCP connection from this namespace.
    pub async fn connect(&self, address: SocketAddr) -> io::Result<TcpStream> {
        let open = if address.is_ipv4() { TcpSocket::new_v4 } else { TcpSocket::new_v6 };
        self.run(open)?.connect(address).await
    }

    pub(super) fn fd(&self) -> RawFd {
        self.0.as_raw_fd()
    }

    /// Whether this thread is known to be in this namespace.
    fn is_current(&self) -> bool {
        let files = self.0.metadata().ok().zip(fs::metadata(CURRENT).ok());
        files.is_some_and(|(own, current)| own.dev() == current.dev() && own.ino() == current.ino())
    }

    /// Runs a function in this namespace, and returns its result.
    pub(super) fn run<T: Send>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send,
    ) -> io::Result<T> {
        if self.is_current() {
            return work();
        }
        let reactor = runtime::Handle::current();
        on_new_thread(|| {
            setns(&self.0, CloneFlags::CLONE_NEWNET)?;
            let _reactor = reactor.enter();
            work()
        })
    }

    /// Runs a function with a netlink connection to the kernel in this namespace. The connection is closed after that.
    pub(super) async fn with_netlink<T>(
        &self,
        operation: &str,
        work: impl AsyncFnOnce(&Handle) -> Result<T, LinkError>,
    ) -> Result<T, NetworkError> {
        let (connection, handle, _) = self
            .run(rtnetlink::new_connection)
            .map_err(|error| NetworkError::Refused { operation: operation.to_owned(), error })?;
        let result = tokio::select! {
            result = work(&handle) => result,
            () = connection => Err(rtnetlink::Error::RequestFailed.into()),
        };
        result.map_err(|error| error.during(operation))
    }
}

fn on_new_thread<T: Send>(work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    thread::scope(|scope| {
        let thread = thread::Builder::new().name("netns".to_owned()).spawn_scoped(scope, work)?;
        thread.join().unwrap_or_else(|_| Err(io::Error::other("the thread panicked")))
    })
}

/// Whether a namespace is mounted at a path. Otherwise there may be only the file on which one was mounted.
fn is_namespace(path: &Path) -> io::Result<bool> {
    match statfs(path) {
        Ok(file_system) => Ok(file_system.filesystem_type() == NSFS_MAGIC),
        Err(Errno::ENOENT) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

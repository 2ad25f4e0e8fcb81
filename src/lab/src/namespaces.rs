//! Runs operations in other namespaces (namespaces(7)). Namespaces belong to threads: each operation has its own
//! thread, which enters or creates the namespaces, and ends with the operation. So all other threads stay in theirs.

use std::{fs::File, io, thread};

use fizz_client::Error;
use nix::{
    mount::{MsFlags, mount},
    sched::{CloneFlags, setns, unshare},
};

use super::process::Process;

/// The namespaces that make a simulated node of `fizz lab`, by their names in `/proc/PID/ns`. The mount namespace is
/// entered last, as the thread then sees another `/proc`.
const NODE_NAMESPACES: [(&str, CloneFlags); 6] = [
    ("pid", CloneFlags::CLONE_NEWPID),
    ("cgroup", CloneFlags::CLONE_NEWCGROUP),
    ("ipc", CloneFlags::CLONE_NEWIPC),
    ("uts", CloneFlags::CLONE_NEWUTS),
    ("net", CloneFlags::CLONE_NEWNET),
    ("mnt", CloneFlags::CLONE_NEWNS),
];

/// Runs an operation in the network namespace of a process.
pub(crate) fn in_network<T: Send>(
    process: Process,
    operation: impl FnOnce() -> Result<T, Error> + Send,
) -> Result<T, Error> {
    let files = open_namespaces(process, |name| name == "net")?;
    on_new_thread(|| enter_namespaces(files), operation)
}

/// Runs an operation in all namespaces of a process. Processes that the operation starts belong to them, too.
pub fn in_all<T: Send>(
    process: Process,
    operation: impl FnOnce() -> Result<T, Error> + Send,
) -> Result<T, Error> {
    let files = open_namespaces(process, |_| true)?;
    on_new_thread(|| enter_all(files), operation)
}

/// Moves this thread into the namespaces, and keeps its working directory if possible.
fn enter_all(files: Vec<(File, CloneFlags)>) -> io::Result<()> {
    // By default, threads share their root and working directory, and entering a mount namespace changes both.
    unshare(CloneFlags::CLONE_FS)?;
    let working_dir = std::env::current_dir();
    enter_namespaces(files)?;
    if let Ok(working_dir) = working_dir {
        // If the node has no such directory, the working directory is the root.
        drop(std::env::set_current_dir(working_dir));
    }
    Ok(())
}

/// Runs an operation in a new network namespace.
pub(crate) fn in_new_network<T: Send>(
    operation: impl FnOnce() -> Result<T, Error> + Send,
) -> Result<T, Error> {
    on_new_thread(|| Ok(unshare(CloneFlags::CLONE_NEWNET)?), operation)
}

/// Runs an operation in new namespaces for a node, except for two: [`create_pid_namespace`] makes the PID namespace,
/// and the node's init process the one for control groups.
pub(crate) fn in_new_node<T: Send>(
    operation: impl FnOnce() -> Result<T, Error> + Send,
) -> Result<T, Error> {
    on_new_thread(create_node_namespaces, operation)
}

/// Moves this thread into new namespaces.
fn create_node_namespaces() -> io::Result<()> {
    let namespaces =
        NODE_NAMESPACES.iter().filter(|namespace| !matches!(namespace.0, "cgroup" | "pid"));
    unshare(namespaces.fold(CloneFlags::empty(), |flags, namespace| flags | namespace.1))?;
    // Later mounts do not propagate to the machine.
    let private = MsFlags::MS_REC | MsFlags::MS_PRIVATE;
    mount(None::<&str>, "/", None::<&str>, private, None::<&str>)?;
    Ok(())
}

/// Makes the next process that this thread starts the init process of a
/// new PID namespace. From then on, the thread cannot start threads.
pub(crate) fn create_pid_namespace() -> Result<(), Error> {
    unshare(CloneFlags::CLONE_NEWPID)
        .map_err(|error| Error::io("can't create a PID namespace")(error.into()))
}

/// The network namespace of this thread.
pub(crate) fn current_network() -> Result<File, Error> {
    let file = File::open("/proc/thread-self/ns/net");
    file.map_err(Error::io("can't open the network namespace"))
}

/// Runs an operation on a new thread, after `change_namespaces` has entered or created the thread's namespaces.
fn on_new_thread<T: Send>(
    change_namespaces: impl FnOnce() -> io::Result<()> + Send,
    operation: impl FnOnce() -> Result<T, Error> + Send,
) -> Result<T, Error> {
    let run = move || {
        change_namespaces().map_err(Error::io("can't enter or create namespaces"))?;
        operation()
    };
    thread::scope(|scope| {
        let thread = thread::Builder::new().name("lab".into()).spawn_scoped(scope, run);
        let thread = thread.map_err(Error::io("can't start a thread"))?;
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

/// Opens the namespaces of a process that `is_selected` selects by name.
fn open_namespaces(
    process: Process,
    is_selected: impl Fn(&str) -> bool,
) -> Result<Vec<(File, CloneFlags)>, Error> {
    let files =
        NODE_NAMESPACES.iter().filter(|namespace| is_selected(namespace.0)).map(|(name, kind)| {
            let file = File::open(format!("/proc/{}/ns/{name}", process.pid))?;
            Ok((file, *kind))
        });
    let files = files.collect::<io::Result<Vec<_>>>();
    // If the process has ended, its id may belong to another one, whose namespaces were opened.
    match files {
        Ok(files) if process.is_alive() => Ok(files),
        Ok(_) => Err(io::Error::other("it has exited")),
        Err(error) => Err(error),
    }
    .map_err(Error::io(format!("can't enter the namespaces of process {}", process.pid)))
}

fn enter_namespaces(files: Vec<(File, CloneFlags)>) -> io::Result<()> {
    for (file, kind) in files {
        setns(file, kind)?;
    }
    Ok(())
}

//! The start of a subprocess, from its own side.

use std::{
    fs::{File, OpenOptions},
    io,
    os::unix::{
        fs::{MetadataExt, OpenOptionsExt},
        net::UnixListener,
    },
    path::Path,
};

use nix::{
    libc,
    sys::{
        resource::{Resource, getrlimit, setrlimit},
        stat::{Mode, umask},
    },
    unistd::setsid,
};

use crate::{Build, Program, privileges};

/// The descriptors that are kept for listeners, event loops and control connections.
const RESERVED_DESCRIPTORS: u64 = 256;

/// What a subprocess keeps after it has dropped its privileges.
#[derive(Debug)]
pub struct Sandbox {
    /// The binary that it runs.
    pub build: Build,
    /// The number of connections that it can have open.
    pub descriptors: u64,
    socket_file: File,
}

impl Sandbox {
    /// Drops all privileges. Returns the bound control socket, too, which does not block.
    ///
    /// The calling process must have one thread, and must not use any descriptor but the standard streams.
    pub fn enter(program: &Program, control: &Path) -> io::Result<(Self, UnixListener)> {
        privileges::close_inherited_descriptors()?;
        // Leave the daemon's process group, to avoid its signals. This fails if the process is a group leader already.
        let _ = setsid();
        umask(Mode::S_IRWXG | Mode::S_IRWXO);
        let build = Build::of_binary(Path::new("/proc/self/exe"))?;
        let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
        setrlimit(Resource::RLIMIT_NOFILE, hard, hard)?;
        let listener = UnixListener::bind(control)?;
        listener.set_nonblocking(true)?;
        // Unlike a descriptor of the directory, this one is no way out of the chroot.
        let socket_file = OpenOptions::new().read(true).custom_flags(libc::O_PATH).open(control)?;
        privileges::drop_all(&control.with_file_name("empty"), program.process_name)?;
        let descriptors = hard.saturating_sub(RESERVED_DESCRIPTORS);
        Ok((Self { build, descriptors, socket_file }, listener))
    }

    /// Whether the control socket's file was deleted or replaced. No daemon can reach the process then, so it must end.
    #[must_use]
    pub fn is_orphaned(&self) -> bool {
        !self.socket_file.metadata().is_ok_and(|file| 0 < file.nlink())
    }
}

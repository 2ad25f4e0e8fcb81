//! Drops the privileges of a subprocess. It parses untrusted input, so it is the most exposed part of Fizz.

use std::{
    ffi::CStr,
    fs::{self, DirBuilder},
    io,
    os::{fd::RawFd, unix::fs::DirBuilderExt},
    path::Path,
};

use nix::{
    errno::Errno,
    libc,
    sys::prctl,
    unistd::{Gid, Uid, chdir, chroot, close, setgroups, setresgid, setresuid},
};

/// The id of the user `nobody` and of its group.
const NOBODY: u32 = 65_534;

/// `_LINUX_CAPABILITY_VERSION_3` (capset(2)).
const CAPABILITY_VERSION: u32 = 0x2008_0522;

/// Makes a directory the root of this process, which then runs as `nobody`. The process must be root, have one thread, and
/// use no descriptor but the standard streams.
pub fn confine_to(root: &Path, process_name: &CStr) -> io::Result<()> {
    if !Uid::effective().is_root() {
        return Err(io::Error::other("cannot chroot, as the daemon does not run as root"));
    }
    close_inherited_descriptors()?;
    drop_all(root, process_name)
}

/// Closes all descriptors but the standard streams. The process must not have opened any yet.
pub(super) fn close_inherited_descriptors() -> io::Result<()> {
    let descriptors: Vec<RawFd> = fs::read_dir("/proc/self/fd")?
        .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
        .collect();
    for descriptor in descriptors.into_iter().filter(|fd| *fd > libc::STDERR_FILENO) {
        // The descriptor of the directory listing is closed already.
        let _ = close(descriptor);
    }
    Ok(())
}

/// Drops all privileges for good. Root is also confined to the directory `empty`, and becomes `nobody`.
///
/// Capabilities belong to a thread, so the process must have only one.
pub(super) fn drop_all(empty: &Path, process_name: &CStr) -> io::Result<()> {
    let failed = |step| move |errno| io::Error::other(format!("cannot {step}: {errno}"));
    if Uid::effective().is_root() {
        DirBuilder::new().recursive(true).mode(0o500).create(empty)?;
        chroot(empty).and_then(|()| chdir("/")).map_err(failed("chroot (CAP_SYS_CHROOT)"))?;
        become_nobody().map_err(failed(
            "switch to user nobody without CAP_SETUID and CAP_SETGID; install this release's \
             fizz.service",
        ))?;
    }
    // The process was started as `/proc/self/exe`, and `top` would show it as `exe`.
    prctl::set_name(process_name).map_err(failed("set the process name"))?;
    clear_capabilities().map_err(failed("drop capabilities"))?;
    prctl::set_no_new_privs().map_err(failed("set no_new_privs"))?;
    // Other processes of the same user must not read the private keys.
    prctl::set_dumpable(false).map_err(failed("disable tracing"))
}

fn become_nobody() -> nix::Result<()> {
    let user = Uid::from_raw(NOBODY);
    let group = Gid::from_raw(NOBODY);
    match setresgid(group, group, group) {
        // In a user namespace that does not map `nobody`, root is already an ordinary user of the host.
        Err(Errno::EINVAL) => return Ok(()),
        result => result?,
    }
    setgroups(&[])?;
    setresuid(user, user, user)
}

/// Clears the capabilities that a change of the user has not cleared, such as the ambient ones of a user other than
/// root.
fn clear_capabilities() -> nix::Result<()> {
    let mut header = [CAPABILITY_VERSION, 0];
    let sets = [0_u32; 6];
    // SAFETY: both arrays outlive the call. They have the layouts of a `__user_cap_header_struct` for this thread, and
    // of the two `__user_cap_data_struct` that version 3 reads.
    let result = unsafe { libc::syscall(libc::SYS_capset, header.as_mut_ptr(), sets.as_ptr()) };
    Errno::result(result).map(drop)
}

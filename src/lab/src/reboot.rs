//! Lets the nodes of a lab reboot. A node's `reboot` writes its name to a pipe, and the switch's process, which is outside
//! the node, powers it off and boots it.

use std::{
    fs, io,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use nix::{errno::Errno, sys::stat::Mode, unistd::mkfifo};
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    net::unix::pipe,
    process::Command,
};

use super::{
    model::LabNode,
    record::LabPaths,
    spawn::{NODE_PROGRAMS, own_binary},
};

fn pipe_path(paths: &LabPaths) -> PathBuf {
    paths.data_dir.join("reboots")
}

/// Gives a node its `reboot`. Its path needs no quotes, as a lab's name has only letters, digits and `-`.
pub(crate) fn install_command(paths: &LabPaths, node: LabNode) -> io::Result<()> {
    let path = Path::new(NODE_PROGRAMS).join("reboot");
    fs::create_dir_all(NODE_PROGRAMS)?;
    fs::write(&path, format!("#!/bin/sh\necho {node} >>{}\n", pipe_path(paths).display()))?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o700))
}

/// Reboots the nodes that ask for it, one after the other.
pub(crate) async fn serve(paths: &LabPaths) -> io::Result<()> {
    let path = pipe_path(paths);
    LabPaths::create_dir(&paths.data_dir).map_err(io::Error::other)?;
    mkfifo(&path, Mode::S_IRUSR | Mode::S_IWUSR)
        .or_else(|it| if it == Errno::EEXIST { Ok(()) } else { Err(it) })?;
    // As this process is a writer, too, the pipe does not end with each request.
    let mut lines =
        BufReader::new(pipe::OpenOptions::new().read_write(true).open_receiver(path)?).lines();
    while let Some(line) = lines.next_line().await? {
        let Ok(node) = line.parse::<LabNode>() else { continue };
        for verb in ["kill", "start"] {
            let args = ["lab", verb, "--name", paths.name.as_str(), &node.to_string()];
            Command::new(own_binary()).arg0("fizz").args(args).status().await?;
        }
    }
    Ok(())
}

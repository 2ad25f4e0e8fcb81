//! A lab whose nodes each serve the same Git repositories on loopback, so that no fault of a node or a link affects those.

use std::{
    fs,
    path::PathBuf,
    sync::{Arc, Mutex, PoisonError, Weak},
};

use super::registry;
use crate::{
    cluster::{TempFile, access::api_address, nodes::Nodes},
    harness::{EngineKind, text},
    wait::shell_poll_until,
};

/// The address of `server.py`.
pub(super) const SERVER: &str = "127.0.0.1:8000";

pub(super) struct Lab {
    pub(super) nodes: Nodes,
    /// The folder of `server.py`, which all nodes see. It is removed with the lab.
    pub(super) folder: PathBuf,
}

impl Lab {
    pub(super) fn start(names: &[&str]) -> Arc<Self> {
        Self::start_on(EngineKind::Docker, names)
    }

    pub(super) fn start_on(engine: EngineKind, names: &[&str]) -> Arc<Self> {
        let nodes = Nodes::cluster_on(names.len().try_into().unwrap(), engine);
        nodes.load_busybox(&names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>());
        let folder = nodes.data_dir("a").with_file_name("served");
        fs::create_dir(&folder).unwrap();
        fs::write(folder.join("server.py"), include_str!("server.py")).unwrap();
        let lab = Self { nodes, folder };
        names.iter().for_each(|node| lab.prepare(node));
        Arc::new(lab)
    }

    /// One node with registries, for all tests that run at the same time. Each has projects and images of its own.
    pub(super) fn shared() -> Arc<Self> {
        static SHARED: Mutex<Weak<Lab>> = Mutex::new(Weak::new());
        let mut shared = SHARED.lock().unwrap_or_else(PoisonError::into_inner);
        shared.upgrade().unwrap_or_else(|| {
            let lab = Self::start(&["a"]);
            registry::start(&lab);
            *shared = Arc::downgrade(&lab);
            lab
        })
    }

    /// Prepares a node that has booted. It gets its own `/srv`, where projects have their data.
    pub(super) fn prepare(&self, node: &str) {
        self.nodes.shell(node, "mount -t tmpfs tmpfs /srv");
        self.serve(node, "python3 server.py \"$PWD\"", &format!("{SERVER}/server.open"));
    }

    /// Starts a server in the folder, and waits until a URL responds. It ends with its node.
    pub(super) fn serve(&self, node: &str, command: &str, url: &str) {
        let wait = shell_poll_until(&format!("curl -s --noproxy '*' -o /dev/null {url}"));
        self.shell(node, &format!("setsid -f {command} </dev/null >>servers.log 2>&1; {wait}"));
    }

    /// Runs a shell command in the folder, and returns its output. Panics if it fails.
    pub(super) fn shell(&self, node: &str, script: &str) -> String {
        self.nodes.shell(node, &format!("set -e; cd {}; {script}", self.folder.display()))
    }

    /// Creates or removes one of the files that change the responses of `server.py`.
    pub(super) fn set_flag(&self, name: &str, is_set: bool) {
        let path = self.folder.join(name);
        if is_set { fs::write(path, "") } else { fs::remove_file(path) }.unwrap();
    }

    /// The requests to `server.py` so far that contain a text.
    pub(super) fn requests(&self, part: &str) -> Vec<String> {
        let log = fs::read_to_string(self.folder.join("requests.log")).unwrap();
        log.lines().filter(|line| line.contains(part)).map(str::to_owned).collect()
    }

    /// The output of `fizz status`, whatever its exit code.
    pub(super) fn status(&self) -> String {
        text(&self.nodes.fizz("a", &["status"]).output().unwrap().stdout)
    }

    /// Waits until `fizz status` reports a problem with this text, and fails.
    pub(super) fn wait_for_problem(&self, part: &str) {
        self.nodes.wait_until(&format!("the status has `{part}`"), || {
            let output = self.nodes.fizz("a", &["status"]).output().unwrap();
            !output.status.success() && text(&output.stdout).contains(part)
        });
    }

    /// Runs `fizz` with an access token. Returns its output, or its error.
    pub(super) fn run_with_token(&self, token: &str, args: &str) -> Result<String, String> {
        let host = api_address(&self.nodes, "a");
        let file = TempFile::new("token");
        fs::write(&file.0, token).unwrap();
        let script = format!("FIZZ_TOKEN_FILE={} fizz --host https://{host} {args}", file.0);
        let output = self.nodes.lab_command("exec", &["a", "--", "sh", "-c", &script]).output();
        let output = output.unwrap();
        if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
    }
}

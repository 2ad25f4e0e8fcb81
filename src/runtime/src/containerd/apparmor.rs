//! The AppArmor profile of a container that specifies none, on a host that has AppArmor.

use std::{fs, io, process::Stdio};

use fizz_model::spec::Security;
use tokio::{io::AsyncWriteExt, process::Command, time::timeout};
use tracing::warn;

use super::connect::CHANGE_TIMEOUT;

/// The name of the profile.
pub(super) const DEFAULT_PROFILE: &str = "fizz-default";

const PROFILE_TEXT: &str = include_str!("apparmor.profile");

/// Whether a new container gets the default profile. This loads the profile. If that fails, the container runs without
/// one, as a node whose unit lacks the capability must still start its services.
pub(super) async fn applies_to(security: &Security) -> bool {
    let has_own = security.options.iter().any(|option| option.starts_with("apparmor"));
    if has_own || security.privileged || !is_enabled() {
        return false;
    }
    let result = ensure_loaded().await;
    result.inspect_err(|error| warn!(%error, "the container gets no AppArmor profile")).is_ok()
}

fn is_enabled() -> bool {
    fs::read("/sys/module/apparmor/parameters/enabled").is_ok_and(|value| value.starts_with(b"Y"))
}

/// Loads the default profile, unless the kernel has it. The kernel forgets it at each boot.
pub(super) async fn ensure_loaded() -> io::Result<()> {
    let loaded = fs::read_to_string("/sys/kernel/security/apparmor/profiles").unwrap_or_default();
    if loaded.lines().any(|line| line.split(' ').next() == Some(DEFAULT_PROFILE)) {
        return Ok(());
    }
    let mut parser = Command::new("apparmor_parser");
    parser.args(["--replace", "--skip-cache"]).kill_on_drop(true);
    parser.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut child = parser.spawn().map_err(|error| {
        io::Error::other(format!(
            "can't run apparmor_parser: {error}; install the apparmor package"
        ))
    })?;
    if let Some(mut input) = child.stdin.take() {
        // If the parser exits early, its error output says why.
        drop(input.write_all(PROFILE_TEXT.as_bytes()).await);
    }
    let output = timeout(CHANGE_TIMEOUT, child.wait_with_output()).await??;
    if !output.status.success() {
        return Err(io::Error::other(format!(
            "apparmor_parser failed: {}; the daemon needs CAP_MAC_ADMIN, which the unit of its package grants",
            String::from_utf8_lossy(&output.stderr).trim()
        )));
    }
    Ok(())
}

//! Enables IP forwarding without making the host a router.
//!
//! The mesh needs forwarding, but the kernel then forwards between all links, such as those of a host with two networks.
//! So for each address family that was not enabled before, a table drops the forwarded packets that have nothing to do
//! with containers. A file in the daemon's run directory records such a family until the next boot, as the setting
//! itself does not show who has changed it.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use nix::ifaddrs::getifaddrs;

use super::{FirewallError, commit};
use crate::host;

/// Deletes the table. Creating it first avoids an error if it does not exist.
const DELETE_TABLE: &str = "table inet fizz_forwarding\ndelete table inet fizz_forwarding\n";

/// The links of Fizz, of container runtimes and of libvirt.
const CONTAINER_LINKS: [&str; 7] = ["fz*", "fizz*", "docker*", "br-*", "podman*", "cni*", "virbr*"];

/// An address family, by its name in nft(8), with its setting.
const FAMILIES: [(&str, &str); 2] =
    [("ipv4", "/proc/sys/net/ipv4/ip_forward"), ("ipv6", "/proc/sys/net/ipv6/conf/all/forwarding")];

/// Why forwarding could not be changed.
#[derive(Debug, thiserror::Error)]
pub enum ForwardingError {
    /// A setting, or the record of it, could not be written.
    #[error("can't change IP forwarding: {0}")]
    Setting(#[from] io::Error),
    /// The table could not be changed.
    #[error(transparent)]
    Firewall(#[from] FirewallError),
}

/// The forwarding of this thread's network namespace.
#[derive(Clone, Debug)]
pub struct Forwarding {
    run_dir: PathBuf,
}

impl Forwarding {
    /// `run_dir` is a directory that is empty after a boot.
    #[must_use]
    pub fn new(run_dir: &Path) -> Self {
        Self { run_dir: run_dir.to_owned() }
    }

    /// Enables forwarding. The table is in place before the first packet is forwarded.
    pub async fn enable(&self) -> Result<(), ForwardingError> {
        for (family, setting) in FAMILIES {
            if is_off(setting) {
                fs::create_dir_all(&self.run_dir)?;
                fs::write(self.record(family), "")?;
            }
        }
        self.restrict().await?;
        Ok(host::enable_forwarding()?)
    }

    /// Enables forwarding again if another program has disabled it. Returns whether it did.
    #[doc(hidden)]
    pub async fn restore(&self) -> Result<bool, ForwardingError> {
        if !FAMILIES.iter().any(|(_, setting)| is_off(setting)) {
            return Ok(false);
        }
        // If the host forwarded before Fizz started, it may be a router, and so gets no table now.
        self.restrict().await?;
        host::enable_forwarding()?;
        Ok(true)
    }

    /// Sets the table, if it is needed. Another program may have removed it.
    pub async fn restrict(&self) -> Result<(), FirewallError> {
        match &self.enabled_families()[..] {
            [] => Ok(()),
            families => set_table(families).await,
        }
    }

    /// Undoes [`Self::enable`]. A family stays enabled and restricted if a runtime's bridge has come to depend on it.
    pub async fn disable(&self) -> Result<(), ForwardingError> {
        let enabled = self.enabled_families();
        if enabled.is_empty() {
            return Ok(());
        }
        for (family, setting) in FAMILIES {
            if enabled.contains(&family) && !is_used_by_runtime(family) {
                fs::write(setting, "0")?;
                fs::remove_file(self.record(family))?;
            }
        }
        Ok(set_table(&self.enabled_families()).await?)
    }

    /// The families for which Fizz has enabled forwarding.
    fn enabled_families(&self) -> Vec<&'static str> {
        let families = FAMILIES.into_iter().map(|(family, _)| family);
        families.filter(|family| self.record(family).exists()).collect()
    }

    fn record(&self, family: &str) -> PathBuf {
        self.run_dir.join(format!("forwarding-{family}"))
    }
}

fn is_off(setting: &str) -> bool {
    fs::read_to_string(setting).is_ok_and(|value| value.trim() == "0")
}

/// Whether the bridge of a runtime has an address of a family, other than a link-local one.
fn is_used_by_runtime(family: &str) -> bool {
    let interfaces = getifaddrs().into_iter().flatten();
    let bridges = interfaces.filter(|interface| host::is_runtime_bridge(&interface.interface_name));
    bridges.filter_map(|bridge| bridge.address).any(|address| match address.as_sockaddr_in6() {
        Some(v6) => family == "ipv6" && !v6.ip().is_unicast_link_local(),
        None => family == "ipv4" && address.as_sockaddr_in().is_some(),
    })
}

/// Replaces the table. Without families it is removed.
async fn set_table(families: &[&str]) -> Result<(), FirewallError> {
    let container_links = CONTAINER_LINKS
        .map(|link| format!("    iifname \"{link}\" accept\n    oifname \"{link}\" accept\n"))
        .concat();
    // With br_netfilter, this hook also sees the frames that stay inside a bridge, such as those of virtual machines.
    let table = format!(
        r#"table inet fizz_forwarding {{
  chain forward {{
    type filter hook forward priority filter; policy accept;
{container_links}    meta iifkind "bridge" meta oifkind "bridge" accept
    ct status dnat accept
    meta nfproto {{ {} }} drop
  }}
}}
"#,
        families.join(", ")
    );
    let table = if families.is_empty() { "" } else { &table };
    commit(&format!("{DELETE_TABLE}{table}")).await
}

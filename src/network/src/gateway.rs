//! The gateway of a node's containers: a link that only has the gateway's addresses.
//!
//! It is a bridge without ports, as not every kernel has dummy links.

use std::collections::BTreeSet;

use ipnet::IpNet;
use rtnetlink::LinkBridge;

use super::{
    Namespace, NetworkError,
    links::{self, LinkKind},
};

/// The desired gateway link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gateway {
    /// Its name.
    pub name: String,
    /// Its addresses, each with the prefix of its block (a subnet for this node's containers). Packets to unused
    /// addresses of a block end at this link.
    pub addresses: BTreeSet<IpNet>,
    /// The MTU.
    pub mtu: u32,
}

impl Gateway {
    /// Creates or updates the link.
    pub async fn ensure(&self, host: &Namespace) -> Result<(), NetworkError> {
        let operation = format!("set up the link {}", self.name);
        host.with_netlink(&operation, async |handle| {
            if links::find_fizz_link(handle, &self.name, LinkKind::Bridge).await?.is_none() {
                let bridge = LinkBridge::new(&self.name).mcast_snooping(false).build();
                handle.link().add(bridge).execute().await?;
            }
            Ok(())
        })
        .await?;
        host.enable_ipv6(&self.name, &operation)?;
        host.with_netlink(&operation, async |handle| {
            let link = links::find(handle, &self.name).await?;
            let link = link.ok_or(rtnetlink::Error::RequestFailed)?;
            links::set_mtu_and_up(handle, &link, self.mtu).await?;
            Ok(links::set_addresses(handle, link.index, &self.addresses).await?)
        })
        .await
    }

    /// Removes the link.
    pub async fn remove(name: &str, host: &Namespace) -> Result<(), NetworkError> {
        let operation = format!("remove the link {name}");
        host.with_netlink(&operation, async |handle| {
            links::remove(handle, name, LinkKind::Bridge).await
        })
        .await
    }
}

//! Finds out whether an address is free, before it becomes a floating address.

use std::{net::IpAddr, time::Duration};

use fizz_api::AddressUse;
use fizz_cluster::state::AddressFrame;
use fizz_network::{
    Namespace, NetworkError,
    floating::{self, FrameSocket},
};
use tokio::time::sleep;

/// A device that saves power may take some hundred milliseconds to answer.
const PROBES: usize = 4;
const PROBE_INTERVAL: Duration = Duration::from_millis(250);

/// Looks for an address on this machine, and probes it on its network.
pub(crate) async fn inspect(address: IpAddr) -> Result<AddressUse, NetworkError> {
    let survey = floating::survey(&Namespace::current()?, address).await?;
    if survey.is_hosts_own {
        return Ok(AddressUse::Taken("is an address of this node".to_owned()));
    }
    let Some(link) = survey.link else { return Ok(AddressUse::OutsideSubnets) };
    let subnet = link.subnet;
    let is_broadcast = address.is_ipv4() && address == subnet.broadcast();
    // A subnet of two addresses reserves none (RFC 3021, RFC 6164).
    if subnet.prefix_len() + 1 < subnet.max_prefix_len()
        && (address == subnet.addr() || is_broadcast)
    {
        return Ok(AddressUse::Taken(format!("is reserved in the subnet {subnet}")));
    }
    let socket = FrameSocket::open(address, &link)?;
    for _ in 0..PROBES {
        socket.send(AddressFrame::Probe)?;
        sleep(PROBE_INTERVAL).await;
        let mut heard = socket.take_frames().into_iter();
        if let Some((_, sender)) = heard.find(|(frame, _)| *frame == AddressFrame::Announcement) {
            let why = format!("is in use by the machine with the hardware address {sender}");
            return Ok(AddressUse::Taken(why));
        }
    }
    Ok(AddressUse::Free)
}

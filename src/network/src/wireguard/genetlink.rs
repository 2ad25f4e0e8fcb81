//! Generic netlink (the kernel's `Documentation/userspace-api/netlink/intro.rst`). Each family of messages has a name, and an
//! id that the kernel assigns at boot. The family `nlctrl` resolves names to ids.

use std::{fmt::Debug, io};

use netlink_packet_generic::{
    GenlFamily, GenlHeader, GenlMessage,
    ctrl::{GenlCtrl, GenlCtrlCmd, nlas::GenlCtrlAttrs},
};
use rtnetlink::{
    packet_core::{Emitable, ParseableParametrized},
    proto::sys::protocols::NETLINK_GENERIC,
};

use crate::{
    Namespace,
    netlink::{self, RequestKind},
};

/// Sends requests one after the other to a family, and returns the responses. Stops at the first error.
pub(super) async fn send_requests<F>(
    host: &Namespace,
    kind: RequestKind,
    messages: Vec<F>,
) -> io::Result<Vec<F>>
where
    F: GenlFamily + Emitable + ParseableParametrized<[u8], GenlHeader> + Clone + Debug + Unpin,
    GenlMessage<F>: Send,
{
    let family_id = family_id(host, F::family_name()).await?;
    exchange(host, kind, family_id, messages).await
}

/// The id of a family. This request also makes the kernel load the family's module.
async fn family_id(host: &Namespace, name: &str) -> io::Result<u16> {
    let nlas = vec![GenlCtrlAttrs::FamilyName(name.to_owned())];
    let message = GenlCtrl { cmd: GenlCtrlCmd::GetFamily, nlas };
    let responses = exchange(host, RequestKind::Single, 0, vec![message]).await?;
    let id = responses.iter().flat_map(|response| &response.nlas).find_map(|attribute| {
        let GenlCtrlAttrs::FamilyId(id) = attribute else { return None };
        Some(*id)
    });
    id.ok_or_else(|| {
        io::Error::other(format!("the kernel returned no netlink family id for {name}"))
    })
}

async fn exchange<F>(
    host: &Namespace,
    kind: RequestKind,
    family_id: u16,
    messages: Vec<F>,
) -> io::Result<Vec<F>>
where
    F: GenlFamily + Emitable + ParseableParametrized<[u8], GenlHeader> + Clone + Debug + Unpin,
    GenlMessage<F>: Send,
{
    let messages = messages
        .into_iter()
        .map(|payload| {
            let mut message = GenlMessage::from_payload(payload);
            message.set_resolved_family_id(family_id);
            message
        })
        .collect();
    let responses = netlink::exchange(host, NETLINK_GENERIC, kind, messages).await?;
    Ok(responses.into_iter().map(|response| response.payload).collect())
}

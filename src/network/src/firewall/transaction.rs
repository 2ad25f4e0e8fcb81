//! Changes the elements of sets in one transaction of nftables, over netlink. Starting `nft` for that takes a hundred times
//! as long.

use std::io;

use netlink_packet_netfilter::{
    NetfilterHeader, NetfilterMessage, NetfilterMessageInner, NetfilterProtoFamily,
    nftables::{
        ListAttribute, NfTablesMessage, SetElementAttribute, SetElementList, SetElementMessage,
    },
    none::ControlMessage,
};
use nix::libc::{MSG_DONTWAIT, NFNL_SUBSYS_NFTABLES};
use rtnetlink::{
    packet_core::{NLM_F_ACK, NLM_F_CREATE, NLM_F_REQUEST, NetlinkMessage},
    sys::Socket,
};

use super::{element::Element, presence::error_of, table::SetUpdate};

/// The most elements in one message. The list in it may have 64 KiB.
const ELEMENTS_MAX: usize = 256;

/// The size of the buffer for an answer. The rest of a longer one only repeats the request.
const ANSWER_BYTES_MAX: usize = 64;

/// The messages of one transaction.
pub(super) struct Transaction {
    bytes: Vec<u8>,
    /// The number of messages that change something.
    changes: usize,
}

impl Transaction {
    pub(super) fn new(updates: &[SetUpdate]) -> Self {
        let mut transaction = Self { bytes: vec![], changes: 0 };
        transaction.push_control(ControlMessage::BatchBegin);
        for SetUpdate { name, removed, added } in updates {
            // A key of a map may be removed, and added with another value.
            for elements in removed.chunks(ELEMENTS_MAX) {
                let list = element_list(name, elements, |it| vec![it.key()]);
                transaction.push_change(NfTablesMessage::DeleteSetElement(list), 0);
            }
            for elements in added.chunks(ELEMENTS_MAX) {
                let list = element_list(name, elements, |it| {
                    [it.key()].into_iter().chain(it.value()).collect()
                });
                transaction.push_change(NfTablesMessage::NewSetElement(list), NLM_F_CREATE);
            }
        }
        transaction.push_control(ControlMessage::BatchEnd);
        transaction
    }

    /// Has the kernel make all changes, or none. This blocks while another program changes any table.
    pub(super) fn commit(&self, socket: &Socket) -> io::Result<()> {
        socket.send(&self.bytes, 0)?;
        // The kernel has answered each message when `send` returns.
        let mut confirmed = 0;
        loop {
            let mut answer = Vec::with_capacity(ANSWER_BYTES_MAX);
            match socket.recv(&mut answer, MSG_DONTWAIT) {
                Ok(_) => match error_of(&answer) {
                    Some(error) => return Err(error),
                    None => confirmed += 1,
                },
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) => return Err(error),
            }
        }
        if confirmed == self.changes {
            Ok(())
        } else {
            Err(io::Error::other("the kernel has not confirmed all changes"))
        }
    }

    fn push_control(&mut self, message: ControlMessage) {
        let header =
            NetfilterHeader::new(NetfilterProtoFamily::Unspec, 0, NFNL_SUBSYS_NFTABLES as u16);
        self.push(header, message.into(), 0);
    }

    fn push_change(&mut self, message: NfTablesMessage, flags: u16) {
        let header = NetfilterHeader::new(NetfilterProtoFamily::Inet, 0, 0);
        self.push(header, message.into(), NLM_F_ACK | flags);
        self.changes += 1;
    }

    fn push(&mut self, header: NetfilterHeader, content: NetfilterMessageInner, flags: u16) {
        let mut message = NetlinkMessage::from(NetfilterMessage::new(header, content));
        message.header.flags = NLM_F_REQUEST | flags;
        message.finalize();
        let start = self.bytes.len();
        self.bytes.resize(start + message.buffer_len(), 0);
        message.serialize(&mut self.bytes[start..]);
    }
}

fn element_list(
    set: &str,
    elements: &[Element],
    attributes_of: impl Fn(&Element) -> Vec<SetElementAttribute>,
) -> SetElementMessage {
    let elements = elements.iter().map(|element| ListAttribute::Element(attributes_of(element)));
    let attributes = vec![
        SetElementList::Table("fizz".to_owned()),
        SetElementList::Set(set.to_owned()),
        SetElementList::Elements(elements.collect()),
    ];
    SetElementMessage { attributes }
}

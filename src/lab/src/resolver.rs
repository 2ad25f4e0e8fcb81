//! The DNS resolver of a lab's nodes, which runs on the switch. A lab has no way out, so it answers that no name exists.
//! With the machine's own resolvers, which the nodes cannot reach, each lookup would fail only after a timeout.

use std::{fs, io, net::Ipv4Addr, path::Path};

use nix::mount::{MsFlags, mount};
use tokio::net::UdpSocket;

const RESOLV_CONF: &str = "/etc/resolv.conf";

/// The file in a node's `/run` that replaces [`RESOLV_CONF`].
const OWN_FILE: &str = "/run/lab-resolv.conf";

/// The longest query that is read.
const QUERY_BYTES_MAX: usize = 1232;

/// The resolver's address, which is above those of the nodes.
pub(crate) fn address(lab_number: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 99, lab_number, 253)
}

/// Answers queries until an error occurs. To be called in the switch's network namespace.
pub(crate) async fn serve() -> io::Result<()> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 53)).await?;
    let mut buffer = [0; QUERY_BYTES_MAX];
    loop {
        let (length, client) = socket.recv_from(&mut buffer).await?;
        // The query becomes its own answer by two bytes of flags (RFC 1035, section 4.1.1): a response, with
        // recursion available and the code for "no such name".
        if let [_, _, high @ ..0x80, low, ..] = &mut buffer[..length] {
            *high |= 0x80;
            *low = 0x83;
            // The node may have been killed.
            drop(socket.send_to(&buffer[..length], client).await);
        }
    }
}

/// Makes the resolver that of this mount namespace, which must have its own `/run`.
pub(crate) fn select(lab_number: u8) -> io::Result<()> {
    let content = format!("nameserver {}\n", address(lab_number));
    if !Path::new(RESOLV_CONF).exists() {
        // With systemd-resolved or NetworkManager, it is a link into `/run`, which is empty here.
        let target = fs::read_link(RESOLV_CONF).unwrap_or_default();
        let Ok(target) = target.strip_prefix("/run").or_else(|_| target.strip_prefix("../run"))
        else {
            return Ok(());
        };
        let target = Path::new("/run").join(target);
        fs::create_dir_all(target.parent().unwrap_or(&target))?;
        return fs::write(target, content);
    }
    fs::write(OWN_FILE, content)?;
    Ok(mount(Some(OWN_FILE), RESOLV_CONF, None::<&str>, MsFlags::MS_BIND, None::<&str>)?)
}

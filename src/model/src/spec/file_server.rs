//! The server of an NFS or CIFS volume, from the volume's options (nfs(5), mount.cifs(8)).

use std::{collections::BTreeMap, fmt};

/// The protocol of a file server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FileProtocol {
    /// NFS in version 3, or in the version that the client negotiates. rpcbind may know the port.
    Nfs,
    /// NFS in version 4, which does not use rpcbind.
    Nfs4,
    /// SMB in version 1.
    Smb1,
    /// SMB in version 2 or 3.
    Smb,
}

impl FileProtocol {
    /// The name for users: `NFS` or `CIFS`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Nfs | Self::Nfs4 => "NFS",
            Self::Smb1 | Self::Smb => "CIFS",
        }
    }

    /// The kernel's name of the file system.
    #[must_use]
    pub const fn file_system(self) -> &'static str {
        match self {
            Self::Nfs | Self::Nfs4 => "nfs",
            Self::Smb1 | Self::Smb => "cifs",
        }
    }
}

/// The server of a network volume.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FileServer {
    /// The protocol.
    pub protocol: FileProtocol,
    /// The host's name or address.
    pub host: String,
    /// The TCP port, if the options set one.
    pub port: Option<u16>,
}

impl FileServer {
    /// The server that a volume is mounted from over TCP. `None` for other volumes, and for options that name no host
    /// or an invalid port: mounting reports those.
    #[must_use]
    pub fn of_volume(driver: Option<&str>, options: &BTreeMap<String, String>) -> Option<Self> {
        if driver.is_some_and(|driver| driver != "local") {
            return None;
        }
        let device = options.get("device").map_or("", String::as_str);
        // Two commas are one comma of a password.
        let flags = options.get("o").map(|flags| flags.replace(",,", "")).unwrap_or_default();
        let value = |names: &[&str]| {
            let mut pairs = flags.rsplit(',').filter_map(|flag| flag.split_once('='));
            pairs.find(|(name, _)| names.contains(name)).map(|(_, value)| value)
        };
        let is_tcp = value(&["proto"]).is_none_or(|transport| transport.starts_with("tcp"))
            && !flags.split(',').any(|flag| ["udp", "rdma"].contains(&flag));
        let version = value(&["vers", "nfsvers"]).unwrap_or_default();
        let (protocol, device_host) = match options.get("type")?.as_str() {
            "nfs" if !version.starts_with('4') => (FileProtocol::Nfs, nfs_host(device)),
            "nfs" | "nfs4" => (FileProtocol::Nfs4, nfs_host(device)),
            "cifs" if version == "1.0" => (FileProtocol::Smb1, smb_host(device)),
            "cifs" | "smb3" => (FileProtocol::Smb, smb_host(device)),
            _ => return None,
        };
        let host = value(&["addr", "ip"]).or(device_host)?.trim_matches(['[', ']']);
        let port: Option<u16> = value(&["port"]).map(str::parse).transpose().ok()?;
        let port = port.filter(|port| *port != 0);
        (is_tcp && !host.is_empty()).then(|| Self { protocol, host: host.to_owned(), port })
    }
}

/// `NFS server 10.0.0.9`, with the port if the options set one.
impl fmt::Display for FileServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let protocol = self.protocol.name();
        let host = &self.host;
        match self.port {
            Some(port) if host.contains(':') => write!(f, "{protocol} server [{host}]:{port}"),
            Some(port) => write!(f, "{protocol} server {host}:{port}"),
            None => write!(f, "{protocol} server {host}"),
        }
    }
}

/// The host of `HOST:/PATH` or `[ADDRESS]:/PATH`.
fn nfs_host(device: &str) -> Option<&str> {
    let separator = if device.starts_with('[') { "]:" } else { ":" };
    device.split_once(separator).map(|(host, _)| host)
}

/// The host of `//HOST/SHARE` or `\\HOST\SHARE`.
fn smb_host(device: &str) -> Option<&str> {
    let path = device.strip_prefix("//").or_else(|| device.strip_prefix(r"\\"))?;
    path.split(['/', '\\']).next()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server(kind: &str, device: &str, flags: &str) -> Option<FileServer> {
        let options = [("type", kind), ("device", device), ("o", flags)];
        let options = options.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        assert_eq!(FileServer::of_volume(Some("plugin"), &options), None);
        FileServer::of_volume(None, &options)
    }

    #[test]
    fn the_server_is_in_the_options_or_in_the_device() {
        use FileProtocol::{Nfs, Nfs4, Smb, Smb1};
        for (kind, device, flags, protocol, text) in [
            ("nfs", ":/export", "addr=10.0.0.9,rw", Nfs, "NFS server 10.0.0.9"),
            ("nfs", "nas:/export", "nfsvers=4.1,port=2050", Nfs4, "NFS server nas:2050"),
            ("nfs", "nas:/export", "addr=other,port=0,mountport=7", Nfs, "NFS server other"),
            ("nfs4", "[fd00::9]:/a:b", "proto=tcp6,port=7", Nfs4, "NFS server [fd00::9]:7"),
            ("cifs", "//nas/share", "password=a,,addr=b", Smb, "CIFS server nas"),
            ("cifs", r"\\nas\share", "vers=1.0", Smb1, "CIFS server nas"),
            ("smb3", "//nas/share", "ip=10.0.0.9,port=1445", Smb, "CIFS server 10.0.0.9:1445"),
        ] {
            let server = server(kind, device, flags).unwrap();
            assert_eq!((server.protocol, server.to_string().as_str()), (protocol, text));
        }
    }

    #[test]
    fn other_volumes_and_transports_have_no_server_to_ask() {
        for (kind, device, flags) in [
            ("tmpfs", "tmpfs", "addr=nas"),
            ("nfs", "/mnt/nas", "bind"),
            ("nfs", ":/export", ""),
            ("nfs", "nas:/export", "port=70000"),
            ("nfs", "nas:/export", "vers=3,udp"),
            ("nfs", "nas:/export", "proto=rdma"),
            ("cifs", "share", ""),
        ] {
            assert_eq!(server(kind, device, flags), None, "{device} {flags}");
        }
    }
}

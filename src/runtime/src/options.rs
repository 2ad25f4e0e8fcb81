//! The options of volumes (`driver_opts` in Compose).

use std::collections::{BTreeMap, BTreeSet};

/// Converts a volume's options for mount(8). Docker calls mount(2) itself. So Compose files have an NFS server's
/// address in `o` (`addr=HOST`), and a device without it (`:/export`). `mount.nfs` needs the address in the device
/// (nfs(5)).
pub fn mount_options(options: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let option = |name: &str| options.get(name).map_or("", String::as_str);
    let mut converted = options.clone();
    let (addresses, others): (Vec<&str>, Vec<&str>) =
        option("o").split(',').partition(|option| option.starts_with("addr="));
    let address = addresses.first().and_then(|text| text.strip_prefix("addr="));
    if option("type").starts_with("nfs")
        && let Some(address) = address
        && let Some(path) = option("device").strip_prefix(':')
    {
        let host = if address.contains(':') { format!("[{address}]") } else { address.to_owned() };
        converted.insert("device".to_owned(), format!("{host}:{path}"));
        converted.insert("o".to_owned(), others.join(","));
        converted.retain(|_, value| !value.is_empty());
    }
    converted
}

/// The names of the options that differ between an existing volume and its spec. Values are left out, as they may
/// contain passwords.
pub(super) fn differing_options(
    existing: &BTreeMap<String, String>,
    desired: &BTreeMap<String, String>,
) -> String {
    let names = existing.keys().chain(desired.keys());
    let differing: BTreeSet<_> =
        names.filter(|name| existing.get(*name) != desired.get(*name)).collect();
    differing.into_iter().map(String::as_str).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_nfs_server_is_in_the_device_for_mount() {
        let options = |device: &str, o: &str| {
            let all = [("type", "nfs"), ("device", device), ("o", o)];
            all.map(|(name, value)| (name.to_owned(), value.to_owned())).into()
        };
        let docker_options = options(":/export", "addr=10.0.0.9,rw");
        assert_eq!(mount_options(&docker_options), options("10.0.0.9:/export", "rw"));
        let ipv6_options = mount_options(&options(":/export", "rw,addr=fd00::9"));
        assert_eq!(ipv6_options["device"], "[fd00::9]:/export");
        let options_with_host = options("nas:/export", "rw");
        assert_eq!(mount_options(&options_with_host), options_with_host);
    }
}

//! Parses resolv.conf(5).

use std::net::IpAddr;

use fizz_cluster::topology::zone::DnsName;

/// The number of resolvers that are used, as in resolv.conf(5).
pub(super) const UPSTREAMS_MAX: usize = 3;

/// The resolvers. Link-local addresses with a zone id are skipped, as an `IpAddr` has none.
pub(super) fn parse_nameservers(content: &[u8]) -> Vec<IpAddr> {
    let text = String::from_utf8_lossy(content);
    let mut addresses: Vec<IpAddr> = vec![];
    for line in text.lines() {
        let mut words = line.split_ascii_whitespace();
        let address = (words.next() == Some("nameserver")).then(|| words.next()).flatten();
        let Some(address) = address.and_then(|text| text.parse::<IpAddr>().ok()) else { continue };
        let address = address.to_canonical();
        if !addresses.contains(&address) && addresses.len() < UPSTREAMS_MAX {
            addresses.push(address);
        }
    }
    addresses
}

/// The search domains of all lines. A resolver uses only the last line, but a program that copies the file may change the
/// order.
pub(super) fn parse_search_domains(content: &[u8]) -> Vec<DnsName> {
    let text = String::from_utf8_lossy(content);
    let mut domains = Vec::new();
    for line in text.lines() {
        let mut words = line.split_ascii_whitespace();
        if matches!(words.next(), Some("search" | "domain")) {
            domains.extend(words.map(DnsName::from_text));
        }
    }
    domains
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_resolvers_of_the_file_are_used_each_once() {
        let content =
            b"# by hand\nsearch example.com\nnameserver 192.0.2.1\n nameserver\t2001:db8::1 \n\
            nameserver 192.0.2.1\nnameserver fe80::1%eth0\nnameserver\nnameserver x\n\
            nameserver 192.0.2.2 # last\nnameserver 192.0.2.3\n\xff\n";
        let addresses: Vec<String> =
            parse_nameservers(content).iter().map(ToString::to_string).collect();
        assert_eq!(addresses, ["192.0.2.1", "2001:db8::1", "192.0.2.2"]);
        assert!(parse_nameservers(b"").is_empty());
        assert_eq!(parse_search_domains(content), [DnsName::from_text("example.com")]);
        let domains = parse_search_domains(b"domain A.example\nsearch b.example. c.example\n");
        assert_eq!(domains, ["a.example", "b.example", "c.example"].map(DnsName::from_text));
    }
}

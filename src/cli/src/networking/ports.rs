//! Published ports as text.

use fizz_wire::Port;

/// Published ports, like `0.0.0.0:8080->80/tcp`. Consecutive ports become a range.
#[must_use]
pub(crate) fn ports_text(ports: &[Port]) -> String {
    let mut ports: Vec<&Port> = ports.iter().collect();
    ports.sort_by_key(|port| (&port.host_ip, &port.protocol, port.published, port.target));
    let mut ranges: Vec<(&Port, u16)> = Vec::new();
    for port in ports {
        match ranges.last_mut() {
            Some((first, extra))
                if first.host_ip == port.host_ip
                    && first.protocol == port.protocol
                    && first.published != 0
                    && first.published.checked_add(*extra + 1) == Some(port.published)
                    && first.target.checked_add(*extra + 1) == Some(port.target) =>
            {
                *extra += 1;
            }
            _ => ranges.push((port, 0)),
        }
    }
    let texts = ranges.into_iter().map(|(port, extra)| {
        let range = |from: u16| match extra {
            0 => from.to_string(),
            extra => format!("{from}-{}", from.saturating_add(extra)),
        };
        let target = format!("{}/{}", range(port.target), port.protocol);
        match port.published {
            0 => target,
            from => format!("{}:{}->{target}", bracketed_address(&port.host_ip), range(from)),
        }
    });
    texts.collect::<Vec<_>>().join(", ")
}

/// An address as it is written before a port: an IPv6 address has brackets.
#[must_use]
pub(crate) fn bracketed_address(ip: &str) -> String {
    match ip {
        "" => "0.0.0.0".into(),
        ip if ip.contains(':') && !ip.starts_with('[') => format!("[{ip}]"),
        ip => ip.into(),
    }
}

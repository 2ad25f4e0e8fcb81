//! Reads the labels for caddy-docker-proxy into [`Claim`]s: what Caddy would do with which requests. These become
//! routes of Fizz's own HTTP proxy.

mod directive;
mod site;

use std::collections::{BTreeMap, BTreeSet};

use fizz_model::{HostName, spec::PathMatch};

use super::{
    claim::{Action, Claim, Findings, Requests, Scheme},
    label::Service,
};
use directive::Directive;

/// The address of a site. `None` is any host.
type Address = (Option<HostName>, Scheme);

pub(super) fn has_labels(service: Service<'_>) -> bool {
    service.labels().any(|label| directive::is_caddy_label(label.name))
}

/// Reads the sites of the `labelled` services. The blocks of all active services with the same address are one site, so
/// the directives of one service can restrict access to another.
pub(super) fn read<'a>(
    services: &[Service<'a>],
    labelled: &[Service<'a>],
    findings: &mut Findings<'a>,
) {
    let labelled: BTreeSet<&str> = labelled.iter().map(|service| service.name).collect();
    let active = services.iter().filter(|service| service.is_active);
    let blocks: Vec<Directive<'a>> =
        active.flat_map(|service| Directive::blocks(*service)).collect();
    let mut sites: BTreeMap<Address, Vec<&Directive<'a>>> = BTreeMap::new();
    for block in &blocks {
        let is_site = !block.value.is_empty() && !block.value.starts_with('(');
        let is_read = labelled.contains(block.label.service);
        if !is_site && is_read {
            findings.warnings.ignore(
                block.label,
                "its block has no address, and Fizz does not read global options or snippets",
            );
        }
        for text in block.value.split([',', ' ']).filter(|text| is_site && !text.is_empty()) {
            match parse_address(text) {
                Some(address) => sites.entry(address).or_default().push(block),
                None if is_read => {
                    findings.warnings.refuse(
                        block
                            .label
                            .unsupported(format!("`{text}` is not a host on port 80 or 443")),
                    );
                }
                None => {}
            }
        }
    }
    for (address, blocks) in &sites {
        if !findings.has_overflowed()
            && blocks.iter().any(|block| labelled.contains(block.label.service))
        {
            read_site(address, blocks, &labelled, findings);
        }
    }
}

fn read_site<'a>(
    (host, scheme): &Address,
    blocks: &[&Directive<'a>],
    labelled: &BTreeSet<&str>,
    findings: &mut Findings<'a>,
) {
    let claims: Vec<_> = match site::routes(blocks, &mut findings.warnings) {
        Ok(routes) => routes
            .into_iter()
            .filter(|(label, _)| labelled.contains(label.service))
            .map(|(label, route)| (label, route.path.clone(), Action::Forward(Box::new(route))))
            .collect(),
        Err(unsupported) => {
            let (name, service) = (unsupported.label.name, unsupported.label.service);
            for block in blocks.iter().filter(|block| block.label.service != service) {
                let reason = format!(
                    "Fizz does not support `{name}` of `{service}`, which is for the same site"
                );
                findings.warnings.refuse(block.label.unsupported(reason));
            }
            // Caddy may restrict access to the site, so `Protect` keeps routes from taking its requests to these
            // services.
            findings.warnings.refuse(unsupported);
            blocks
                .iter()
                .map(|block| (block.label, PathMatch::default(), Action::Protect))
                .collect()
        }
    };
    for (label, path, action) in claims {
        // Caddy chooses the site with the most specific host. Inside it, it prefers the same path as Fizz does.
        let requests = Requests { host: host.clone(), path };
        let priority = requests.host_rank().into();
        findings.add(Claim {
            label,
            service: label.service,
            requests,
            scheme: *scheme,
            priority,
            action,
        });
    }
}

/// Parses `[SCHEME://][HOST][:PORT]`. `None` for other ports than the scheme's own.
fn parse_address(text: &str) -> Option<Address> {
    let (scheme, authority) = text.split_once("://").unwrap_or(("", text));
    let (host, port) = authority.rsplit_once(':').unwrap_or((authority, ""));
    let scheme = match (scheme, port) {
        ("http", "" | "80") | ("", "80") => Scheme::Http,
        ("https" | "", "" | "443") => Scheme::Https,
        _ => return None,
    };
    Some((if host.is_empty() { None } else { Some(host.parse().ok()?) }, scheme))
}

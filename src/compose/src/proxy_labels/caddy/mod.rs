//! Reads the labels for caddy-docker-proxy into [`Claim`]s, which become routes of Fizz's own HTTP proxy.

mod directive;
mod filters;
mod site;

use std::{collections::BTreeMap, rc::Rc};

use fizz_model::{registry::is_proxy_image, spec::PathMatch};

use super::{
    claim::{Action, Claim, Findings, Scheme},
    label::Service,
    matcher::{Matcher, host_rank},
};
use directive::Directive;
use site::Address;

pub(super) fn has_labels(service: Service<'_>) -> bool {
    service.labels().any(|label| directive::is_caddy_label(label.name))
}

/// Reads the sites of the active services. All blocks with the same address are one site, so the directives of one
/// service can restrict access to another.
pub(super) fn read<'a>(services: &[Service<'a>], findings: &mut Findings<'a>) {
    let active =
        services.iter().filter(|service| service.is_active || is_proxy_image(service.image_name()));
    let blocks: Vec<Directive<'a>> =
        active.flat_map(|service| Directive::blocks(*service)).collect();
    let mut sites: BTreeMap<Address, Vec<&Directive<'a>>> = BTreeMap::new();
    for block in &blocks {
        let is_site = !block.value.is_empty() && !block.value.starts_with('(');
        if !is_site {
            findings.warnings.ignore(
                block.label,
                "its block has no address, and Fizz does not read global options or snippets",
            );
        }
        for text in block.value.split([',', ' ']).filter(|text| is_site && !text.is_empty()) {
            match parse_address(text) {
                Some(address) => sites.entry(address).or_default().push(block),
                None => {
                    findings.warnings.refuse(
                        block
                            .label
                            .unsupported(format!("`{text}` is not a host on port 80 or 443")),
                    );
                }
            }
        }
    }
    for (address, blocks) in &sites {
        if !findings.has_overflowed() {
            read_site(address, blocks, services, findings);
        }
    }
}

fn read_site<'a>(
    address @ (host, scheme): &Address,
    blocks: &[&Directive<'a>],
    services: &[Service<'a>],
    findings: &mut Findings<'a>,
) {
    let claims: Vec<_> = match site::routes(address, blocks, services, &mut findings.warnings) {
        Ok(routes) => routes
            .into_iter()
            .map(|(label, mut route)| {
                (label, std::mem::take(&mut route.path), Action::Forward(Rc::new(route.into())))
            })
            .collect(),
        Err(unsupported) => {
            let name = unsupported.label.name;
            let service = unsupported.label.service;
            let reason = format!(
                "Fizz does not support `{name}` of `{service}`, which is for the same site"
            );
            let mut denials = Vec::new();
            for block in blocks {
                let is_own = block.label.service == service;
                let cause =
                    if is_own { unsupported.clone() } else { block.label.unsupported(&reason) };
                denials.push((block.label, PathMatch::default(), Action::Deny(cause)));
            }
            denials
        }
    };
    let rank = i64::from(host_rank(host.as_ref())) << 32;
    if let (Some(host), Scheme::Https, Some((label, _, Action::Forward(_)))) =
        (host, scheme, claims.first())
    {
        // Caddy redirects the host, unless it has its own site for HTTP.
        let matcher = Rc::new(Matcher::Host(host.clone()));
        let service = label.service;
        let scheme = Scheme::Http;
        let action = Action::Redirect;
        findings.add(Claim { label: *label, service, matcher, scheme, priority: rank, action });
    }
    for (label, path, action) in claims {
        // Caddy chooses the site with the most specific host. Inside it, it prefers the same path as Fizz does.
        let (is_exact, length, _) = path.precedence();
        let length = i64::try_from(length).unwrap_or_default();
        let priority = rank | i64::from(is_exact) << 31 | length;
        let matcher = Rc::new(Matcher::of(host.clone(), path));
        findings.add(Claim {
            label,
            service: label.service,
            matcher,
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

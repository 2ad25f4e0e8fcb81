//! Reads the variables of nginx-proxy and its ACME companion into [`Claim`]s, which become routes of Fizz's own HTTP
//! proxy.

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

use fizz_model::{
    HostName,
    spec::{BackendProtocol, HttpRoute, PathMatch, ThirdPartyProxy},
};

use super::{
    claim::{Action, Claim, Findings, Scheme},
    label::{Label, Service, Unsupported, Warnings},
    matcher::{Matcher, host_rank},
};
use crate::{tree::Node, x_fizz::http::values};

const LABEL_PREFIX: &str = "com.github.nginx-proxy.nginx-proxy.";

/// Variables that list the hosts that get a certificate.
const CERTIFICATE_HOSTS: [&str; 2] = ["ACME_HOST", "LETSENCRYPT_HOST"];

/// Variables that have no effect in Fizz, with the reason.
const IGNORED: [(&str, &str); 6] = [
    ("CERT_NAME", "`fizz cert add` stores your own certificates"),
    ("LETSENCRYPT_EMAIL", "`fizz cert account` sets the email address for all hosts"),
    ("LETSENCRYPT_KEYSIZE", "Fizz chooses the certificate keys"),
    ("LETSENCRYPT_TEST", "`fizz cert account` sets the certificate authority for all hosts"),
    ("SERVER_TOKENS", "it is an nginx setting"),
    ("SSL_POLICY", "all hosts use the same TLS versions"),
];

/// The variables of a service that have a value, by name.
type Variables<'a> = BTreeMap<&'a str, Label<'a>>;

pub(super) fn has_variables(service: Service<'_>) -> bool {
    service.variables().any(|variable| {
        ["VIRTUAL_HOST", "VIRTUAL_HOST_MULTIPORTS"].contains(&variable.name)
            && !variable.value.is_empty()
    })
}

/// Reads the variables of the active services.
pub(super) fn read<'a>(services: &[Service<'a>], findings: &mut Findings<'a>) {
    let variables = services.iter().flat_map(|service| service.variables());
    let lists = variables.filter(|variable| CERTIFICATE_HOSTS.contains(&variable.name));
    let certified: BTreeSet<HostName> =
        lists.flat_map(Label::list).filter_map(|host| host.parse().ok()).collect();
    let mounts = services.iter().flat_map(|service| service.items("volumes"));
    let mut targets = mounts.filter_map(|mount| mount.get("target").and_then(Node::as_text));
    let has_password_files = targets.any(|target| target.starts_with("/etc/nginx/htpasswd"));
    for service in services.iter().filter(|service| service.is_active && has_variables(**service)) {
        read_service(*service, &certified, has_password_files, findings);
    }
}

fn read_service<'a>(
    service: Service<'a>,
    certified: &BTreeSet<HostName>,
    has_password_files: bool,
    findings: &mut Findings<'a>,
) {
    let variables = service.variables().filter(|variable| !variable.value.is_empty());
    let variables: Variables<'a> = variables.map(|variable| (variable.name, variable)).collect();
    if let Some(&label) = variables.get("VIRTUAL_HOST_MULTIPORTS") {
        // Its hosts are in a YAML document. Each word of that may be one.
        let words = label
            .value
            .split(|symbol: char| !symbol.is_ascii_alphanumeric() && !"*.-_".contains(symbol));
        let hosts = words.filter(|word| word.contains('.')).filter_map(|word| word.parse().ok());
        let action = Action::Deny(label.unsupported("Fizz reads only `VIRTUAL_HOST`"));
        let matcher = Rc::new(Matcher::Any(hosts.map(Matcher::Host).collect()));
        let service = service.name;
        let scheme = Scheme::Https;
        let priority = i64::MAX;
        return findings.add(Claim { label, service, matcher, scheme, priority, action });
    }
    let label = variables["VIRTUAL_HOST"];
    let checked = if has_password_files {
        Err(label.unsupported(
            "the files in `/etc/nginx/htpasswd` may restrict access, and Fizz does not read them",
        ))
    } else {
        check_host_access(service, &variables)
    };
    // What cannot be limited to one path is denied for the whole host, whichever services have its other paths.
    let path = checked.and_then(|()| path(&variables));
    let route =
        path.clone().and_then(|path| route(service, &variables, &path, &mut findings.warnings));
    let action = route.map_or_else(Action::Deny, |route| Action::Forward(Rc::new(route.into())));
    for host in label.list() {
        let Ok(host) = host.parse::<HostName>() else {
            findings.warnings.refuse(
                label.unsupported(format!("`{host}` is not a host name or `*.` and a domain")),
            );
            continue;
        };
        // nginx prefers the most specific host, and then the longest path.
        let length =
            path.as_ref().map_or(i32::MAX, |path| i32::try_from(path.as_str().len()).unwrap_or(0));
        let priority = i64::from(host_rank(Some(&host))) << 32 | i64::from(length);
        let schemes = match action {
            Action::Deny(_) => &[Scheme::Https],
            Action::Forward(_) | Action::Redirect => schemes(&variables, certified.contains(&host)),
        };
        let matcher = Rc::new(Matcher::of(Some(host), path.clone().unwrap_or_default()));
        if schemes == [Scheme::Https] && matches!(action, Action::Forward(_)) {
            let matcher = Rc::clone(&matcher);
            let scheme = Scheme::Http;
            let action = Action::Redirect;
            findings.add(Claim { label, service: service.name, matcher, scheme, priority, action });
        }
        for &scheme in schemes {
            let matcher = Rc::clone(&matcher);
            let action = action.clone();
            findings.add(Claim { label, service: service.name, matcher, scheme, priority, action });
        }
    }
    for (name, reason) in IGNORED {
        variables
            .get(name)
            .into_iter()
            .for_each(|variable| findings.warnings.ignore(*variable, reason));
    }
    for label in service.labels().filter(|label| label.name.starts_with(LABEL_PREFIX)) {
        findings.warnings.ignore(label, "it is an nginx setting");
    }
}

/// Checks that the service does not move its hosts to other ports, or make them require certificates of clients.
fn check_host_access<'a>(
    service: Service<'a>,
    variables: &Variables<'a>,
) -> Result<(), Unsupported<'a>> {
    let usual = [("EXTERNAL_HTTP_PORT", "80"), ("EXTERNAL_HTTPS_PORT", "443")];
    let mut unusual =
        usual.iter().filter_map(|(name, usual)| variables.get(name).filter(|v| v.value != *usual));
    let verifies_clients = |label: &Label<'_>| {
        label.name.strip_prefix(LABEL_PREFIX) == Some("ssl_verify_client") && label.value != "off"
    };
    match unusual.next().copied().or_else(|| service.labels().find(verifies_clients)) {
        Some(label) => {
            Err(label.unsupported("it may restrict access, and routes are open to everyone"))
        }
        None => Ok(()),
    }
}

fn path<'a>(variables: &Variables<'a>) -> Result<PathMatch, Unsupported<'a>> {
    let Some(path) = variables.get("VIRTUAL_PATH") else { return Ok(PathMatch::default()) };
    values::check_path(path.value).map_err(|_| path.unsupported("it is not a plain path"))?;
    Ok(values::normalise_path(PathMatch::Prefix(path.value.to_owned())))
}

/// The route for each of the service's hosts.
fn route<'a>(
    service: Service<'a>,
    variables: &Variables<'a>,
    path: &PathMatch,
    warnings: &mut Warnings<'a>,
) -> Result<HttpRoute, Unsupported<'a>> {
    if let Some(access) =
        variables.get("NETWORK_ACCESS").filter(|access| access.value != "external")
    {
        return Err(access.unsupported("it may restrict access, and routes are open to everyone"));
    }
    let hosts = variables["VIRTUAL_HOST"];
    let mut route =
        HttpRoute { source: Some(ThirdPartyProxy::NginxProxy), ..HttpRoute::new(None, 80) };
    if let Some(dest) = variables.get("VIRTUAL_DEST").filter(|dest| dest.value != path.as_str()) {
        values::check_path(dest.value).map_err(|_| dest.unsupported("it is not a plain path"))?;
        route.strip = values::prefix_to_strip(path.as_str());
        route.filters.add_prefix = values::prefix_to_strip(dest.value);
    }
    if let Some(protocol) = variables.get("VIRTUAL_PROTO") {
        route.protocol = match protocol.value {
            "http" => BackendProtocol::Http,
            "https" => BackendProtocol::Https,
            "grpc" => BackendProtocol::H2c,
            other => {
                return Err(
                    protocol.unsupported(format!("Fizz's proxy does not support `{other}`"))
                );
            }
        };
    }
    if let Some(hsts) = variables.get("HSTS").filter(|hsts| hsts.value != "off") {
        let name = "strict-transport-security";
        values::check_header(name, Some(hsts.value))
            .map_err(|_| hsts.unsupported("it is not a valid header value"))?;
        route.response_headers.insert(name.to_owned(), Some(hsts.value.to_owned()));
    }
    let declared: Vec<u16> = values::container_ports(service.node).into_iter().collect();
    match (variables.get("VIRTUAL_PORT"), &declared[..]) {
        (Some(port), _) => route.port = port.port()?,
        (None, [port]) => route.port = *port,
        (None, []) => warnings.guess_port(hosts, route.port, "VIRTUAL_PORT"),
        (None, _) => {}
    }
    Ok(route)
}

/// The schemes by which a host's requests are forwarded. nginx-proxy serves HTTPS if it has a certificate.
fn schemes(variables: &Variables<'_>, is_certified: bool) -> &'static [Scheme] {
    match variables.get("HTTPS_METHOD").map(|method| method.value) {
        Some("nohttps") => &[Scheme::Http],
        Some("noredirect") => &[Scheme::Https, Scheme::Http],
        None if !is_certified && !variables.contains_key("CERT_NAME") => &[Scheme::Http],
        Some(_) | None => &[Scheme::Https],
    }
}

//! Finds the service that the address of a forward authentication names. Fizz's proxy resolves no names, so it can ask
//! only a service.

use fizz_model::spec::ForwardAuth;

use super::label::Service;
use crate::{tree::Node, x_fizz::http::values};

/// The forward authentication at `http://HOST[:PORT][/PATH]`. The error completes a sentence about the setting.
pub(super) fn at_url(url: &str, services: &[Service<'_>]) -> Result<ForwardAuth, String> {
    parse_url(url, services).ok_or_else(|| {
        "its address is not `http://SERVICE:PORT/PATH` with a service of this project".to_owned()
    })
}

fn parse_url(url: &str, services: &[Service<'_>]) -> Option<ForwardAuth> {
    let rest = url.strip_prefix("http://")?;
    let (authority, path) = rest.find('/').map_or((rest, "/"), |index| rest.split_at(index));
    let (host, port) = authority.split_once(':').unwrap_or((authority, "80"));
    let named: Vec<_> =
        services.iter().filter(|service| service.is_active && has_name(**service, host)).collect();
    let [service] = named[..] else { return None };
    Some(ForwardAuth {
        service: service.name.to_owned(),
        port: port.parse().ok().filter(|port| *port != 0)?,
        path: values::request_target(path)?,
        ..ForwardAuth::default()
    })
}

/// Whether other containers reach a service by a name.
fn has_name(service: Service<'_>, name: &str) -> bool {
    let networks = service.node.get("networks").and_then(Node::as_map).into_iter().flatten();
    let aliases =
        networks.filter_map(|(_, network)| network.node.get("aliases")?.as_list()).flatten();
    let own = ["container_name", "hostname"].into_iter().filter_map(|key| service.node.get(key));
    let mut names = own.chain(aliases).filter_map(Node::as_text).chain([service.name]);
    names.any(|other| other.eq_ignore_ascii_case(name))
}

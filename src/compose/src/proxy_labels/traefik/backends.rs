//! Reads Traefik's services, which are called backends here: the Compose service and the port that a router leads to.

use std::collections::BTreeMap;

use fizz_model::spec::{BackendProtocol, HttpRoute, StickyCookie};

use super::objects::{self, Options};
use crate::{
    proxy_labels::label::{Label, Service, Unsupported, Warnings},
    x_fizz::http::{
        filters::SAME_SITE,
        values::{self, PROTOCOLS},
    },
};

/// Prefixes of the options that only tune the balancing.
const HARMLESS: [&str; 6] = [
    "loadbalancer.healthcheck",
    "loadbalancer.passhostheader",
    "loadbalancer.responseforwarding",
    "loadbalancer.server.weight",
    "loadbalancer.serverstransport",
    "loadbalancer.strategy",
];

/// A backend, and the Compose service whose labels define it.
pub(super) struct Backend<'a> {
    pub(super) service: Service<'a>,
    options: Options<'a>,
}

/// The backends of a project: by name, and then by Compose service.
pub(super) struct Backends<'a> {
    by_name: BTreeMap<String, BTreeMap<&'a str, Backend<'a>>>,
    /// The name of the backend of each Compose service that has only one.
    defaults: BTreeMap<&'a str, String>,
}

impl<'a> Backends<'a> {
    pub(super) fn of(project: &str, services: &[Service<'a>]) -> Self {
        let mut backends = Self { by_name: BTreeMap::new(), defaults: BTreeMap::new() };
        for &service in services.iter().filter(|service| service.is_active) {
            let mut defined = objects::objects(service, "services");
            if defined.is_empty() {
                let name = format!("{}-{project}", service.name).replace(['_', '.'], "-");
                defined.insert(name.to_ascii_lowercase(), Options::new());
            }
            if defined.len() == 1
                && let Some(name) = defined.keys().next()
            {
                backends.defaults.insert(service.name, name.clone());
            }
            for (name, options) in defined {
                backends
                    .by_name
                    .entry(name)
                    .or_default()
                    .insert(service.name, Backend { service, options });
            }
        }
        backends
    }

    /// The backend of the router with this rule.
    pub(super) fn find(
        &self,
        router: &Options<'a>,
        rule: Label<'a>,
    ) -> Result<&Backend<'a>, Unsupported<'a>> {
        let reference = router.get("service").filter(|label| !label.value.is_empty());
        let name = match reference {
            Some(label) => Some(objects::resolve(label.value, *label)),
            None => self.defaults.get(rule.service).cloned(),
        };
        let definitions = name.and_then(|name| self.by_name.get(&name));
        let backend = definitions
            .and_then(|by_service| by_service.get(rule.service).or(by_service.values().next()));
        backend.ok_or_else(|| match reference {
            Some(label) => label.unsupported(format!(
                "`{}` is not defined in the labels of this project",
                label.value
            )),
            None => rule.unsupported(
                "the labels define several services, and the router does not select one",
            ),
        })
    }
}

impl<'a> Backend<'a> {
    /// Sets a route's port, protocol and affinity. `rule` is the label that is warned about if the port is a guess.
    pub(super) fn configure(
        &self,
        route: &mut HttpRoute,
        rule: Label<'a>,
        warnings: &mut Warnings<'a>,
    ) -> Result<(), Unsupported<'a>> {
        let mut port = None;
        let mut protocol = BackendProtocol::default();
        for (option, label) in &self.options {
            match option.as_str() {
                "loadbalancer.server.port" => port = Some(label.port()?),
                "loadbalancer.server.scheme" => {
                    let known =
                        PROTOCOLS.iter().find(|(name, _)| label.value.eq_ignore_ascii_case(name));
                    protocol = known
                        .ok_or_else(|| label.unsupported("it is not `http`, `https` or `h2c`"))?
                        .1;
                }
                "loadbalancer.passhostheader" if label.is_true() => {}
                "loadbalancer.sticky" | "loadbalancer.sticky.cookie" if !label.is_true() => {}
                _ if option.starts_with("loadbalancer.sticky") => {
                    set_cookie_option(
                        route.filters.sticky.get_or_insert_default(),
                        option,
                        *label,
                        warnings,
                    );
                }
                _ if HARMLESS.iter().any(|prefix| option.starts_with(prefix)) => {
                    warnings
                        .ignore(*label, "Fizz uses its own load balancing across healthy replicas");
                }
                _ => {
                    return Err(label
                        .unsupported("a route targets one port of the service's own containers"));
                }
            }
        }
        let port = port.unwrap_or_else(|| {
            // Traefik takes the lowest port.
            let declared = values::container_ports(self.service.node);
            let lowest = declared.first().copied().unwrap_or(80);
            if declared.len() != 1 {
                warnings.guess_port(
                    rule,
                    lowest,
                    "traefik.http.services.NAME.loadbalancer.server.port",
                );
            }
            lowest
        });
        route.port = port;
        route.protocol = protocol;
        Ok(())
    }
}

fn set_cookie_option<'a>(
    cookie: &mut StickyCookie,
    option: &str,
    label: Label<'a>,
    warnings: &mut Warnings<'a>,
) {
    if apply_cookie_option(cookie, option, label.value).is_none() {
        warnings.ignore(label, "the route's cookie does not support this option or value");
    }
}

/// Returns `None` if the option or its value is not supported.
fn apply_cookie_option(cookie: &mut StickyCookie, option: &str, value: &str) -> Option<()> {
    match option.strip_prefix("loadbalancer.sticky.cookie.") {
        None | Some("httponly" | "secure") => {}
        Some("name") => cookie.name = values::token(value)?,
        Some("maxage") => {
            let seconds: u32 = value.parse().ok()?;
            cookie.max_age_seconds = (seconds != 0).then_some(seconds.into());
        }
        Some("samesite") => {
            let (_, same_site) =
                SAME_SITE.iter().find(|(name, _)| value.eq_ignore_ascii_case(name))?;
            cookie.same_site = (*same_site).to_owned();
        }
        Some(_) => return None,
    }
    Some(())
}

//! Reads the labels for Traefik 2 and 3, of its Docker and Swarm providers, and Traefik's configuration files into
//! [`Claim`]s, which become routes of Fizz's own HTTP proxy.
//!
//! Where Traefik may restrict access in a way that Fizz cannot, the claim denies the requests. A *listener* is an entry
//! point with a scheme, a *backend* is a Traefik service, and a *pipeline* is the combined effect of a router's
//! middlewares.

mod access;
mod backends;
mod documents;
mod entrypoints;
mod file_provider;
mod headers;
mod middlewares;
mod mounts;
mod objects;
mod redirect_only;
mod rule;
mod settings;
mod tls_options;

use std::rc::Rc;

use super::{
    claim::{Action, Claim, Findings, Scheme},
    label::{Label, Service, Unsupported, Warnings},
};
use backends::{Backend, Backends};
use entrypoints::{Listener, StaticConfig};
use file_provider::Kind;
use middlewares::{Middlewares, Pipeline};
pub(crate) use mounts::ProjectFiles;
use objects::{Definitions, Options};
use rule::Rule;
pub(super) use settings::Instance;

/// Whether a service has labels for Traefik, and does not turn them off.
pub(super) fn has_labels(service: Service<'_>) -> bool {
    is_enabled(service).unwrap_or_else(|| objects::labels(service).next().is_some())
}

/// The value of `traefik.enable`.
fn is_enabled(service: Service<'_>) -> Option<bool> {
    objects::labels(service)
        .filter(|(name, _)| name == "enable")
        .last()
        .map(|(_, label)| label.is_true())
}

/// Reads the routers of the active services, and those of Traefik's own service and files.
pub(super) fn read<'a>(
    project: &str,
    services: &[Service<'a>],
    proxies: &'a [Instance<'a>],
    findings: &mut Findings<'a>,
) {
    let is_proxy =
        |service: Service<'a>| proxies.iter().any(|proxy| proxy.service.name == service.name);
    let is_read = |service: &&Service<'a>| {
        has_labels(**service) && (service.is_active || is_proxy(**service))
    };
    let in_files = |kind| {
        proxies.iter().flat_map(move |proxy| proxy.file_provider.objects(kind, proxy.service.name))
    };
    let labelled: Vec<Service<'a>> = services.iter().filter(is_read).copied().collect();
    let reader = Reader {
        config: StaticConfig::of(proxies),
        routers: objects::definitions(labelled.iter(), "routers"),
        middlewares: Middlewares::of(services, objects::merge(in_files(Kind::Middleware))),
        tls_options: objects::merge(in_files(Kind::TlsOptions)),
        backends: Backends::of(project, services),
        proxies,
    };
    for &service in &labelled {
        let is_exposed = reader.is_exposed(service);
        let checked = check_labels(service, &mut findings.warnings);
        checked.clone().unwrap_or_else(|unsupported| findings.warnings.refuse(unsupported));
        for (name, options) in objects::objects(service, "routers") {
            let first = findings.claims.len();
            reader.read_router(&options, findings);
            for claim in &mut findings.claims[first..] {
                if !is_exposed {
                    let reason = "Traefik exposes only services with `traefik.enable=true`";
                    claim.action = Action::Deny(claim.label.unsupported(reason));
                    claim.priority = i64::MIN;
                } else if let Err(unsupported) = &checked {
                    claim.action = Action::Deny(unsupported.clone());
                } else if reader.routers.get(&name).is_some_and(Option::is_none) {
                    let reason =
                        "another service defines this router differently, so Traefik uses neither";
                    claim.action = Action::Deny(claim.label.unsupported(reason));
                }
                if let (Action::Deny(unsupported), false) =
                    (&claim.action, service.is_active || is_dashboard(&options))
                {
                    findings.proxy_warnings.refuse(unsupported.clone());
                }
            }
        }
    }
    let file_routers = objects::merge(in_files(Kind::Router));
    for (name, options) in in_files(Kind::Router) {
        let first = findings.claims.len();
        reader.read_router(&options, findings);
        if file_routers.get(&name).is_some_and(Option::is_none) {
            for claim in &mut findings.claims[first..] {
                claim.action = Action::Deny(
                    claim.label.unsupported("another file defines this router differently"),
                );
            }
        }
    }
    redirect_only::assign_service(&labelled, findings);
    proxies.iter().for_each(|proxy| proxy.check_overridden(&mut findings.proxy_warnings));
}

/// Whether a router is for Traefik's own dashboard, health check or metrics, which go away with Traefik.
fn is_dashboard(router: &Options<'_>) -> bool {
    router
        .get("service")
        .is_some_and(|label| label.value.ends_with("@internal") && label.value != "noop@internal")
}

/// Warns about the labels that belong to no router, service or middleware for HTTP.
fn check_labels<'a>(
    service: Service<'a>,
    warnings: &mut Warnings<'a>,
) -> Result<(), Unsupported<'a>> {
    let mut defines_more_than_backends = false;
    for (name, label) in objects::labels(service) {
        match name.splitn(4, '.').collect::<Vec<_>>()[..] {
            ["enable"] | ["docker" | "swarm", "network" | "lbswarm"] | ["http", "services", _, _] => continue,
            ["http", "routers" | "middlewares", _, _] => {}
            // It may be a misspelt middleware. Traefik skips the whole container, too.
            ["http", ..] => return Err(label.unsupported("it is not a router, service or middleware label")),
            ["tcp" | "udp", ..] => warnings.add(label, "is ignored: routes are for HTTP; publish the port under `ports`"),
            ["frontend", ..] | [_, "frontend", ..] => warnings.add(
                label,
                "is ignored: Fizz reads Traefik 2 and 3 labels, not Traefik 1; define the routes in `x-fizz.http`",
            ),
            _ => {
                warnings.ignore(label, "Fizz does not recognize this label");
                continue;
            }
        }
        defines_more_than_backends = true;
    }
    if !defines_more_than_backends && let Some((_, label)) = objects::labels(service).next() {
        return Err(label.unsupported("the service has no router with a `rule`"));
    }
    Ok(())
}

/// What all routers of a project refer to.
struct Reader<'a> {
    config: StaticConfig,
    routers: Definitions<'a>,
    middlewares: Middlewares<'a>,
    tls_options: Definitions<'a>,
    backends: Backends<'a>,
    proxies: &'a [Instance<'a>],
}

/// A router with a rule.
struct Router<'a, 'b> {
    options: &'b Options<'a>,
    /// The label with the rule.
    label: Label<'a>,
    rule: Rule,
    backend: Result<&'b Backend<'a>, Unsupported<'a>>,
}

impl<'a> Reader<'a> {
    fn read_router(&self, options: &Options<'a>, findings: &mut Findings<'a>) {
        let Some(&label) = options.get("rule") else {
            let first = options.values().next();
            first.into_iter().for_each(|label| {
                findings.warnings.refuse(label.unsupported("the router has no `rule`"))
            });
            return;
        };
        if findings.has_overflowed() {
            return;
        }
        let router = Router {
            options,
            label,
            rule: rule::parse(label.value),
            backend: self.backends.find(options, label),
        };
        if let Some(reason) = &router.rule.unsupported {
            findings.warnings.refuse(label.unsupported(reason));
        }
        let (listeners, other_entry_points) = self.config.listeners(options);
        let entry_points = options.get("entrypoints").copied().unwrap_or(label);
        let names = other_entry_points.join("`, `");
        if listeners.is_empty() {
            let names = if names.is_empty() { names } else { format!(" (`{names}`)") };
            let are_undefined =
                !names.is_empty() && other_entry_points.iter().all(|name| self.config.lacks(name));
            let reason = if are_undefined {
                format!("its entry points{names} are not in Traefik's configuration file")
            } else {
                format!(
                    "its entry points{names} may be private, and routes are public on ports 80 and 443"
                )
            };
            let claim = router.claim(Scheme::Https, Action::Deny(entry_points.unsupported(reason)));
            // A router with the same rule on a public entry point is meant to be public, so it has the higher priority.
            findings.add(Claim { priority: claim.priority.saturating_sub(1), ..claim });
        } else if !names.is_empty() {
            findings.warnings.add(
                entry_points,
                format!("`{names}` is ignored: routes are on ports 80 and 443; remove it"),
            );
        }
        for listener in &listeners {
            let action = self.action(&router, listener, &mut findings.warnings);
            if listener.scheme == Scheme::Http
                && matches!(action, Action::Forward(_))
                && self.config.hides_schemes(options)
            {
                let message = "is served over plain HTTP, although Traefik may redirect it to HTTPS in a configuration file \
                               that Fizz can't read; set the router's `tls=true` for HTTPS, or its `entrypoints`";
                findings.warnings.add(label, message);
            }
            let mut claim = router.claim(listener.scheme, action);
            if listener.is_assumed && !matches!(claim.action, Action::Deny(_)) {
                // It must not take requests from the routers that Traefik really has for this scheme.
                claim.priority =
                    claim.priority.clamp(i32::MIN.into(), i32::MAX.into()) + i64::MIN / 2;
            }
            findings.add(claim);
        }
    }

    /// What a router does with the requests that arrive by one listener.
    fn action(
        &self,
        router: &Router<'a, '_>,
        listener: &Listener,
        warnings: &mut Warnings<'a>,
    ) -> Action<'a> {
        let pipeline = self.pipeline(router, listener, warnings);
        let redirects =
            listener.redirects || pipeline.as_ref().is_ok_and(|pipeline| pipeline.redirects);
        if redirects && listener.scheme == Scheme::Http {
            return Action::Redirect;
        }
        let forwarding = pipeline.and_then(|Pipeline { mut forwarding, .. }| {
            if !forwarding.route.filters.redirects.is_empty() && self.has_no_application(router) {
                let sealed = redirect_only::seal(forwarding, &router.rule.matcher);
                return sealed.map_err(|reason| router.label.unsupported(reason));
            }
            let backend = router.backend.clone()?;
            if !self.is_exposed(backend.service) {
                return Err(router
                    .label
                    .unsupported("its target service is not enabled for Traefik"));
            }
            backend.configure(&mut forwarding.route, router.label, warnings)?;
            forwarding.route.filters.raw_path = listener.keeps_raw_paths;
            Ok(forwarding)
        });
        forwarding.map_or_else(Action::Deny, |forwarding| Action::Forward(Rc::new(forwarding)))
    }

    /// Whether Traefik knows a service's containers.
    fn is_exposed(&self, service: Service<'_>) -> bool {
        is_enabled(service).unwrap_or(self.config.exposes_by_default)
    }

    /// Whether a router can only redirect.
    fn has_no_application(&self, router: &Router<'a, '_>) -> bool {
        let is_on_proxy = !router.label.is_in_file()
            && self.proxies.iter().any(|proxy| proxy.service.name == router.label.service);
        router.backend.is_err()
            && redirect_only::has_placeholder_backend(router.options, is_on_proxy)
    }

    /// What happens to requests before they are forwarded. An error means that access may be restricted.
    fn pipeline(
        &self,
        router: &Router<'a, '_>,
        listener: &Listener,
        warnings: &mut Warnings<'a>,
    ) -> Result<Pipeline, Unsupported<'a>> {
        for (option, label) in router.options {
            match option.as_str() {
                "entrypoints" | "middlewares" | "priority" | "rule" | "rulesyntax" | "service"
                | "tls" | "tls.certresolver" | "tls.options" => {}
                _ if option.starts_with("tls.domains") => {
                    warnings.ignore(*label, "each host gets its own certificate")
                }
                _ if option.starts_with("observability.") => {
                    warnings.ignore(*label, "all routes have logs and metrics")
                }
                _ => {
                    return Err(label.unsupported(
                        "this option may restrict access, and routes do not support it",
                    ));
                }
            }
        }
        if listener.scheme == Scheme::Https {
            self.check_tls_options(router, listener, warnings)?;
        }
        let label = router.options.get("middlewares").copied();
        let of_entry_point = listener.middlewares.iter().map(String::as_str);
        let references = of_entry_point.chain(label.iter().flat_map(|label| label.list()));
        let names = references.map(|reference| objects::resolve(reference, router.label));
        let pipeline = self.middlewares.pipeline(names.collect(), warnings);
        pipeline.map_err(|reason| label.unwrap_or(router.label).unsupported(reason))
    }

    /// Checks all TLS options that Traefik may apply to a router. Which ones it does depends on the host's other routers.
    fn check_tls_options(
        &self,
        router: &Router<'a, '_>,
        listener: &Listener,
        warnings: &mut Warnings<'a>,
    ) -> Result<(), Unsupported<'a>> {
        let own = router.options.get("tls.options").map(|label| (*label, label.value, "its"));
        let of_entry_point =
            listener.tls_options.as_deref().map(|name| (router.label, name, "its entry point's"));
        let default = (router.label, tls_options::DEFAULT, "Traefik's");
        for (label, reference, whose) in own.into_iter().chain(of_entry_point).chain([default]) {
            let name = match reference {
                tls_options::DEFAULT => reference.to_owned(),
                _ => objects::resolve(reference, label),
            };
            tls_options::check(&name, &self.tls_options, warnings).map_err(|reason| {
                label.unsupported(format!("{whose} TLS options `{reference}` {reason}"))
            })?;
        }
        Ok(())
    }
}

impl<'a> Router<'a, '_> {
    fn claim(&self, scheme: Scheme, action: Action<'a>) -> Claim<'a> {
        let priority = self.options.get("priority").and_then(|label| label.value.parse().ok());
        // By default, the longer rule has the higher priority.
        let rule_length = i64::try_from(self.label.value.len()).unwrap_or(i64::MAX);
        Claim {
            label: self.label,
            service: self
                .backend
                .as_ref()
                .map_or(self.label.service, |backend| backend.service.name),
            matcher: Rc::clone(&self.rule.matcher),
            scheme,
            priority: priority.filter(|priority| *priority != 0).unwrap_or(rule_length),
            action,
        }
    }
}

//! Reads the labels for Traefik 2 and 3, of its Docker and Swarm providers, into [`Claim`]s: what Traefik would do with
//! which requests. These become routes of Fizz's own HTTP proxy.
//!
//! Where Traefik may restrict access in a way that Fizz cannot, a claim keeps routes from taking the requests to one
//! service ([`Action::Protect`]) or to any ([`Action::Deny`]). A *listener* is an entry point with a scheme, a
//! *backend* is a Traefik service, and a *pipeline* is the combined effect of a router's middlewares.

mod backends;
mod entrypoints;
mod headers;
mod middlewares;
mod objects;
mod redirects;
mod rule;

use fizz_model::spec::HttpRoute;

use super::{
    claim::{Action, Claim, Findings, Requests, Scheme},
    label::{Label, Service, Unsupported, Warnings},
};
use backends::{Backend, Backends};
use entrypoints::{Listener, StaticConfig};
use middlewares::{Middlewares, Pipeline};
use objects::Options;
use rule::Rule;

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

/// Reads the routers of the `labelled` services.
pub(super) fn read<'a>(
    project: &str,
    services: &[Service<'a>],
    labelled: &[Service<'a>],
    findings: &mut Findings<'a>,
) {
    let reader = Reader {
        config: StaticConfig::of(services),
        middlewares: Middlewares::of(services),
        backends: Backends::of(project, services),
    };
    for &service in labelled {
        if !is_enabled(service).unwrap_or(reader.config.exposes_by_default) {
            continue;
        }
        if let Err(unsupported) = check_labels(service, &mut findings.warnings) {
            findings.warnings.refuse(unsupported);
            continue;
        }
        for options in objects::objects(service, "routers").values() {
            reader.read_router(options, findings);
        }
    }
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
    match objects::labels(service).next().filter(|_| !defines_more_than_backends) {
        Some((_, label)) => Err(label.unsupported("the service has no router with a `rule`")),
        None => Ok(()),
    }
}

/// What all routers of a project refer to.
struct Reader<'a> {
    config: StaticConfig,
    middlewares: Middlewares<'a>,
    backends: Backends<'a>,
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
        if let Some(reason) =
            router.rule.unsupported.as_ref().filter(|_| router.rule.alternatives.is_empty())
        {
            findings.warnings.refuse(label.unsupported(reason));
        }
        let (listeners, other_entry_points) = self.config.listeners(options);
        let entry_points = options.get("entrypoints").copied().unwrap_or(label);
        let names = other_entry_points.join("`, `");
        if listeners.is_empty() {
            let reason = format!(
                "its entry points (`{names}`) may be private, and routes are public on ports 80 and 443"
            );
            findings.warnings.refuse(entry_points.unsupported(reason));
            // A router with the same rule on a public entry point is meant to be public, so it has the higher priority.
            for requests in &router.rule.alternatives {
                let claim = router.claim(requests, Scheme::Https, Action::Protect);
                findings.add(Claim { priority: claim.priority.saturating_sub(1), ..claim });
            }
        } else if !names.is_empty() {
            findings.warnings.add(
                entry_points,
                format!("`{names}` is ignored: routes are on ports 80 and 443; remove it"),
            );
        }
        for listener in &listeners {
            self.read_listener(&router, listener, findings);
        }
    }

    /// Adds the claims of a router for the requests that arrive by one listener.
    fn read_listener(
        &self,
        router: &Router<'a, '_>,
        listener: &Listener,
        findings: &mut Findings<'a>,
    ) {
        let pipeline = self.pipeline(router, listener, &mut findings.warnings);
        let redirects =
            listener.redirects || pipeline.as_ref().is_ok_and(|pipeline| pipeline.redirects);
        for requests in &router.rule.alternatives {
            let action = if redirects && listener.scheme == Scheme::Http {
                router.rule.unsupported.is_none().then_some(Action::Redirect)
            } else {
                router.action(&pipeline, requests, &mut findings.warnings)
            };
            action
                .into_iter()
                .for_each(|action| findings.add(router.claim(requests, listener.scheme, action)));
        }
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
                | "tls" | "tls.certresolver" => {}
                "tls.options" if label.value == "default" => {}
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
        let label = router.options.get("middlewares").copied();
        let of_entry_point = listener.middlewares.iter().map(String::as_str);
        let mut references: Vec<&str> = of_entry_point.collect();
        references.extend(label.iter().flat_map(|label| label.list()));
        let pipeline = self.middlewares.pipeline(&references, warnings);
        pipeline.map_err(|reason| label.unwrap_or(router.label).unsupported(reason))
    }
}

impl<'a> Router<'a, '_> {
    /// What becomes of requests that are not redirected. `None`: they get no route, and wider routes may have them.
    fn action(
        &self,
        pipeline: &Result<Pipeline, Unsupported<'a>>,
        requests: &Requests,
        warnings: &mut Warnings<'a>,
    ) -> Option<Action> {
        let pipeline = pipeline.as_ref().map_err(Clone::clone).and_then(|pipeline| {
            let checked = pipeline.check_redirects(requests);
            checked.map(|()| pipeline).map_err(|reason| self.label.unsupported(reason))
        });
        let route = pipeline.clone().and_then(|pipeline| self.route(pipeline, requests, warnings));
        match route {
            Ok(route) => return Some(Action::Forward(Box::new(route))),
            Err(unsupported) => warnings.refuse(unsupported),
        }
        let restricts =
            self.rule.matches_clients || !pipeline.is_ok_and(|p| p.route.basic_auth.is_empty());
        match (&self.backend, self.options.get("service").map(|label| label.value)) {
            (_, Some("noop@internal")) => Some(Action::Deny),
            (Ok(_), _) | (_, None | Some("api@internal")) => restricts.then_some(Action::Protect),
            // A backend that is defined elsewhere can lead to any service.
            (Err(_), Some(_)) => restricts.then_some(Action::Deny),
        }
    }

    fn route(
        &self,
        pipeline: &Pipeline,
        requests: &Requests,
        warnings: &mut Warnings<'a>,
    ) -> Result<HttpRoute, Unsupported<'a>> {
        if let Some(reason) = &self.rule.unsupported {
            return Err(self.label.unsupported(reason));
        }
        let strip =
            pipeline.strip(&requests.path).map_err(|reason| self.label.unsupported(reason))?;
        let (port, protocol) = self.backend.clone()?.endpoint(self.label, warnings)?;
        Ok(HttpRoute { port, protocol, strip, ..pipeline.route.clone() })
    }

    fn claim(&self, requests: &Requests, scheme: Scheme, action: Action) -> Claim<'a> {
        let priority = self.options.get("priority").and_then(|label| label.value.parse().ok());
        // By default, the longer rule has the higher priority.
        let rule_length = i64::try_from(self.label.value.len()).unwrap_or(i64::MAX);
        Claim {
            label: self.label,
            service: self
                .backend
                .as_ref()
                .map_or(self.label.service, |backend| backend.service.name),
            requests: requests.clone(),
            scheme,
            priority: priority.filter(|priority| *priority != 0).unwrap_or(rule_length),
            action,
        }
    }
}

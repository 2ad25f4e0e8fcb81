//! Reads Traefik's middlewares into the settings of a route of Fizz's own HTTP proxy. All services of a project share
//! them.

use std::collections::{BTreeMap, btree_map};

use fizz_model::{
    HostName,
    spec::{HttpRoute, PathMatch, ThirdPartyProxy},
};

use super::{
    headers,
    objects::{self, Options},
    redirects::RegexRedirect,
};
use crate::{
    proxy_labels::{
        claim::Requests,
        label::{Label, Service, Warnings},
    },
    x_fizz::http::values,
};

/// The maximum number of middlewares of a router, with those in chains. This also ends a chain that contains itself.
const MIDDLEWARES_MAX: usize = 64;

/// The kinds of middlewares that neither restrict access nor change which resource a request is for.
const HARMLESS: [&str; 5] = ["circuitbreaker", "compress", "contenttype", "errors", "retry"];

/// What the middlewares of a router do together.
pub(super) struct Pipeline {
    /// The users and the header changes, in a route that has no port yet.
    pub(super) route: HttpRoute,
    /// Whether requests by HTTP are redirected to HTTPS.
    pub(super) redirects: bool,
    /// The first of these prefixes that a path has is removed.
    prefixes: Vec<String>,
    /// The redirects that routes leave out.
    regex_redirects: Vec<RegexRedirect>,
}

impl Pipeline {
    /// Checks that these requests can do without the pipeline's `redirectregex`.
    pub(super) fn check_redirects(&self, requests: &Requests) -> Result<(), String> {
        let strip = self.strip(&requests.path).ok().flatten();
        if self
            .regex_redirects
            .iter()
            .any(|redirect| redirect.may_restrict(requests, strip.as_deref()))
        {
            let host = requests.host.as_ref().map_or("*", HostName::as_str);
            let path = requests.path.as_str();
            return Err(format!("its `redirectregex` may restrict access to `{host}{path}`"));
        }
        Ok(())
    }

    /// The prefix that is removed from these paths. It is an error if that is not the same one for all of them.
    pub(super) fn strip(&self, paths: &PathMatch) -> Result<Option<String>, String> {
        let path = paths.as_str();
        let mut prefixes = self
            .prefixes
            .iter()
            .filter(|prefix| path.starts_with(*prefix) || paths.matches(prefix));
        match (prefixes.next(), prefixes.next()) {
            (Some(prefix), _) if path.starts_with(prefix) => Ok(values::prefix_to_strip(prefix)),
            (prefix, None) => Ok(prefix.cloned()),
            (_, Some(_)) => {
                Err("its middleware strips several prefixes; a route strips only one".to_owned())
            }
        }
    }
}

/// The middlewares of a project by name. `None`: services define it differently, and Traefik uses none of these.
pub(super) struct Middlewares<'a>(BTreeMap<String, Option<Options<'a>>>);

impl<'a> Middlewares<'a> {
    /// The definitions of active services replace those of the others.
    pub(super) fn of(services: &[Service<'a>]) -> Self {
        let mut middlewares = definitions(services.iter().filter(|service| !service.is_active));
        middlewares.append(&mut definitions(services.iter().filter(|service| service.is_active)));
        Self(middlewares)
    }

    /// Combines middlewares in their order. The error says which one is not supported.
    pub(super) fn pipeline(
        &self,
        references: &[&str],
        warnings: &mut Warnings<'a>,
    ) -> Result<Pipeline, String> {
        let route = HttpRoute { source: Some(ThirdPartyProxy::Traefik), ..HttpRoute::new(None, 0) };
        let mut pipeline =
            Pipeline { route, redirects: false, prefixes: Vec::new(), regex_redirects: Vec::new() };
        let mut pending: Vec<&str> = references.iter().rev().copied().collect();
        for _ in 0..=MIDDLEWARES_MAX {
            let Some(reference) = pending.pop() else { return Ok(pipeline) };
            let result = match self.0.get(&objects::local_name(reference)) {
                None => Err("is not defined in the labels of this project".to_owned()),
                Some(None) => Err("has several different definitions".to_owned()),
                Some(Some(options)) => {
                    match options.get("chain.middlewares").filter(|_| options.len() == 1) {
                        Some(chain) => {
                            pending.extend(chain.list().collect::<Vec<_>>().into_iter().rev());
                            Ok(())
                        }
                        None => apply(options, &mut pipeline, warnings),
                    }
                }
            };
            result.map_err(|reason| {
                format!("middleware `{reference}` may restrict access, and {reason}")
            })?;
        }
        Err(format!(
            "it has more than {MIDDLEWARES_MAX} middlewares, or a chain that contains itself"
        ))
    }
}

fn definitions<'a: 'b, 'b>(
    services: impl Iterator<Item = &'b Service<'a>>,
) -> BTreeMap<String, Option<Options<'a>>> {
    let values = |options: &Options<'a>| -> Vec<(String, &str)> {
        options.iter().map(|(option, label)| (option.clone(), label.value)).collect()
    };
    let mut definitions = BTreeMap::new();
    for (name, options) in services.flat_map(|service| objects::objects(*service, "middlewares")) {
        match definitions.entry(name) {
            btree_map::Entry::Vacant(entry) => drop(entry.insert(Some(options))),
            btree_map::Entry::Occupied(mut entry) => {
                entry.get_mut().take_if(|earlier| values(earlier) != values(&options));
            }
        }
    }
    definitions
}

/// Adds a middleware to a pipeline. The error says what is not supported.
fn apply<'a>(
    options: &Options<'a>,
    pipeline: &mut Pipeline,
    warnings: &mut Warnings<'a>,
) -> Result<(), String> {
    let mut kinds = options.keys().filter_map(|option| option.split('.').next());
    let kind = kinds.next().unwrap_or_default();
    if kinds.any(|other| other != kind) {
        return Err("combines several middleware types".to_owned());
    }
    match kind {
        "basicauth" => basic_auth(options, &mut pipeline.route, warnings),
        "headers" => {
            pipeline.redirects |=
                options.get("headers.sslredirect").is_some_and(|label| label.is_true());
            headers::apply(options, &mut pipeline.route, warnings)
        }
        "redirectregex" => redirect_regex(options, pipeline, warnings),
        "redirectscheme" => {
            let value = |option| options.get(option).map(|label: &Label<'_>| label.value);
            pipeline.redirects = true;
            match (value("redirectscheme.scheme"), value("redirectscheme.port")) {
                (Some("https"), None | Some("443")) => Ok(()),
                _ => Err("redirects to something other than HTTPS on port 443".to_owned()),
            }
        }
        "stripprefix" | "stripprefixregex" => strip_prefix(options, pipeline),
        _ if HARMLESS.contains(&kind) => {
            options.values().for_each(|label| {
                warnings.ignore(*label, format!("Fizz's proxy does not support `{kind}`"))
            });
            Ok(())
        }
        _ => Err(format!("Fizz's proxy does not support `{kind}`")),
    }
}

fn basic_auth<'a>(
    options: &Options<'a>,
    route: &mut HttpRoute,
    warnings: &mut Warnings<'a>,
) -> Result<(), String> {
    if !route.basic_auth.is_empty() {
        return Err("is the router's second `basicauth`".to_owned());
    }
    for (option, label) in options {
        match option.as_str() {
            "basicauth.users" => {
                let users = label.list().map(values::parse_user).collect::<Result<_, _>>();
                route.basic_auth = users.map_err(|rule| format!("has an invalid user ({rule})"))?;
            }
            "basicauth.removeheader" => {
                route
                    .request_headers
                    .extend(label.is_true().then(|| ("authorization".to_owned(), None)));
            }
            "basicauth.realm" => warnings.ignore(*label, "routes can't set a realm"),
            _ => return Err(format!("has the unsupported option `{option}`")),
        }
    }
    if route.basic_auth.is_empty() { Err("has no users".to_owned()) } else { Ok(()) }
}

fn redirect_regex<'a>(
    options: &Options<'a>,
    pipeline: &mut Pipeline,
    warnings: &mut Warnings<'a>,
) -> Result<(), String> {
    let is_known = |option: &str| {
        matches!(option.strip_prefix("redirectregex."), Some("regex" | "replacement" | "permanent"))
    };
    if let Some(option) = options.keys().find(|option| !is_known(option)) {
        return Err(format!("has `{option}`, which is not `regex`, `replacement` or `permanent`"));
    }
    let unsupported = || "Fizz's proxy does not support `redirectregex`".to_owned();
    let regex = options.get("redirectregex.regex").ok_or_else(unsupported)?;
    let replacement = options.get("redirectregex.replacement").map_or("", |label| label.value);
    let redirect = RegexRedirect::parse(regex.value, replacement).ok_or_else(unsupported)?;
    pipeline.regex_redirects.push(redirect);
    warnings.ignore(*regex, "routes redirect only from HTTP to HTTPS");
    Ok(())
}

fn strip_prefix(options: &Options<'_>, pipeline: &mut Pipeline) -> Result<(), String> {
    if !pipeline.prefixes.is_empty() {
        return Err("is the router's second `stripprefix`".to_owned());
    }
    let list = |option| options.get(option).copied().into_iter().flat_map(Label::list);
    let is_literal = |regex: &str| {
        regex.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/-_".contains(&byte))
    };
    if let Some(regex) = list("stripprefixregex.regex").find(|regex| !is_literal(regex)) {
        return Err(format!("strips `{regex}`, which is not a plain path"));
    }
    for prefix in list("stripprefix.prefixes").chain(list("stripprefixregex.regex")) {
        values::check_path(prefix)
            .map_err(|_| format!("strips `{prefix}`, which is not a plain path"))?;
        pipeline.prefixes.push(prefix.to_owned());
    }
    Ok(())
}

//! A route in the form that requests use: parsed, and linked to its backends and counters.

use std::{borrow::Cow, collections::BTreeMap, net::IpAddr, sync::Arc, time::Duration};

use fizz_model::spec::{BackendProtocol, PathMatch, RouteTls};

use super::{
    auth::Ranges, balancer::Balancer, error::Error, headers::Edits, path, telemetry::Counters,
};
use crate::{config, limits::RESPONSE_TIMEOUT};

/// [`config::Route`] explains the fields.
#[derive(Debug)]
pub(super) struct Route {
    pub(super) host: Option<String>,
    pub(super) path: PathMatch,
    pub(super) tls: RouteTls,
    pub(super) protocol: BackendProtocol,
    pub(super) timeout: Duration,
    pub(super) basic_auth: BTreeMap<String, String>,
    pub(super) request_headers: Edits,
    pub(super) response_headers: Edits,
    pub(super) affinity: bool,
    pub(super) balancer: Balancer,
    pub(super) counters: Arc<Counters>,
    /// Without a final slash.
    strip: Option<String>,
    /// `None`: all clients are allowed.
    allow: Option<Ranges>,
}

impl Route {
    pub(super) fn new(route: config::Route, balancer: Balancer, counters: Arc<Counters>) -> Self {
        let normalize =
            |path: &str| path::normalize(path).unwrap_or(Cow::Borrowed(path)).into_owned();
        let strip = route.strip.map(|prefix| normalize(&prefix).trim_end_matches('/').to_owned());
        Self {
            host: route.host,
            path: match &route.path {
                PathMatch::Segments(path) => PathMatch::Segments(normalize(path)),
                PathMatch::Prefix(path) => PathMatch::Prefix(normalize(path)),
                PathMatch::Exact(path) => PathMatch::Exact(normalize(path)),
            },
            tls: route.tls,
            protocol: route.protocol,
            timeout: route.timeout_ms.map_or(RESPONSE_TIMEOUT, Duration::from_millis),
            basic_auth: route.basic_auth,
            request_headers: Edits::parse(&route.request_headers),
            response_headers: Edits::parse(&route.response_headers),
            affinity: route.affinity,
            balancer,
            counters,
            strip: strip.filter(|prefix| !prefix.is_empty()),
            allow: (!route.allow.is_empty()).then(|| Ranges::parse(&route.allow)),
        }
    }

    pub(super) fn allows(&self, client: IpAddr) -> bool {
        self.allow.as_ref().is_none_or(|ranges| ranges.contains(client))
    }

    /// Whether some clients are refused.
    pub(super) fn is_restricted(&self) -> bool {
        self.allow.is_some() || !self.basic_auth.is_empty()
    }

    /// Whether a request that was prepared for this route can go to the backends of the other.
    pub(super) fn is_continued_by(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.counters, &other.counters)
            && (&self.path, self.tls, self.protocol) == (&other.path, other.tls, other.protocol)
    }

    /// Splits a normalized path into the prefix that is removed, and the path for the backend. The prefix ends within a
    /// segment only if the route's path can.
    pub(super) fn strip<'a>(&self, path: &'a str) -> Result<Option<(&str, Cow<'a, str>)>, Error> {
        let Some(prefix) = self.strip.as_deref() else { return Ok(None) };
        let rest = match path.strip_prefix(prefix) {
            Some("") => Cow::Borrowed("/"),
            Some(rest) if rest.starts_with('/') => Cow::Borrowed(rest),
            Some(rest) if matches!(self.path, PathMatch::Prefix(_)) => {
                let rest = format!("/{rest}");
                // `/app../secret` must not become `/../secret`.
                if path::normalize(&rest)? != rest {
                    return Err(Error::AmbiguousPath);
                }
                path::lenient_reading(&rest)?;
                Cow::Owned(rest)
            }
            Some(_) | None => return Ok(None),
        };
        Ok(Some((prefix, rest)))
    }
}

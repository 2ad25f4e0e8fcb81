//! The HTTP proxy: whether it listens, and whether its hosts have certificates.

use fizz_model::counted;

use super::{Check, FactResult, Finding};

const NAME: &str = "http";

/// The HTTP proxy of this node.
#[derive(Clone, Debug, Default)]
pub struct HttpFacts {
    /// Whether the configuration lets this node serve HTTP routes, which send the requests for a host and path to a
    /// service.
    pub is_enabled: bool,
    /// The number of routes in the cluster.
    pub routes: usize,
    /// Why the proxy could not be started or configured.
    pub error: Option<String>,
    /// Why the proxy does not listen, for each such address.
    pub unbound: Vec<String>,
    /// The services with routes that run only on other nodes, in networks that this node cannot reach.
    pub unreachable_services: Vec<String>,
    /// The certificates with a problem that the user must fix.
    pub certificates: Vec<CertificateProblem>,
}

/// A host whose certificate has a problem that the user must fix.
#[derive(Clone, Debug)]
pub struct CertificateProblem {
    /// The host.
    pub host: String,
    /// Whether clients still get a valid certificate.
    pub is_valid: bool,
    /// The message of the certificate authority, if it has refused to issue the certificate.
    pub detail: Option<String>,
    /// What is wrong, and what to do.
    pub advice: String,
}

pub(super) fn check(facts: &FactResult<HttpFacts>) -> Check {
    let facts = match facts {
        Ok(facts) if facts.routes == 0 => return Check::new(NAME, "no service has routes", vec![]),
        Ok(facts) if !facts.is_enabled => return Check::new(NAME, "`http.enabled` is off", vec![]),
        Ok(facts) => facts,
        Err(reason) => return Check::unchecked(NAME, reason),
    };
    let failed = facts.error.iter().map(|error| {
        Finding::failed("the HTTP proxy is not working")
            .seen(error)
            .why("requests to this node get no response, or use outdated routes")
            .fix("check the daemon's log: `journalctl -u fizz`")
    });
    let unbound = facts.unbound.iter().map(|reason| {
        Finding::warning(format!("the HTTP proxy does not listen on {reason}"))
            .why("requests to that port do not reach Fizz's routes")
            .fix("remove the other proxy, or choose other ports with `http.listen` and `http.listen_tls`")
            .fix("to keep the other proxy, set `http.enabled: false`")
    });
    let unreachable = facts.unreachable_services.iter().map(|service| {
        let project = service.split('/').next().unwrap_or_default();
        Finding::warning(format!("this node responds with 503 to requests for {service}"))
            .why("the service runs only on other nodes and outside the mesh, as it does if it was deployed before the cluster existed")
            .fix(format!("run `fizz network migrate {project}`, or deploy the project again"))
            .fix("if it uses `network_mode`, send its requests only to the nodes that run it")
    });
    let findings = failed
        .chain(unbound)
        .chain(unreachable)
        .chain(facts.certificates.iter().map(certificate_finding));
    let routes = counted(facts.routes, "route");
    let summary = format!("the proxy is listening and serves {routes}");
    Check::new(NAME, summary, findings.collect())
}

fn certificate_finding(problem: &CertificateProblem) -> Finding {
    let host = &problem.host;
    let finding = if problem.is_valid {
        Finding::warning(format!("the certificate for {host} has not been renewed"))
            .why("clients will refuse to connect once it expires")
    } else {
        Finding::failed(format!("{host} has no valid certificate")).why("clients refuse to connect")
    };
    finding.seen(problem.detail.clone().unwrap_or_default()).fix(&problem.advice)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Severity;

    fn result(facts: HttpFacts) -> (Severity, String) {
        let Check { severity, summary, .. } =
            check(&Ok(HttpFacts { is_enabled: true, routes: 2, ..facts }));
        (severity, summary)
    }

    #[test]
    fn a_certificate_fails_the_check_only_once_clients_refuse_it() {
        let with_certificate = |is_valid| {
            let host = "shop.example.com".to_owned();
            let advice = "open port 80".to_owned();
            let certificates = vec![CertificateProblem { host, is_valid, detail: None, advice }];
            result(HttpFacts { certificates, ..HttpFacts::default() })
        };
        assert_eq!(result(HttpFacts::default()).0, Severity::Ok);
        assert_eq!(with_certificate(true).0, Severity::Warning);
        assert_eq!(
            with_certificate(false),
            (Severity::Failed, "shop.example.com has no valid certificate".into())
        );
    }

    #[test]
    fn a_node_that_serves_no_routes_has_no_findings() {
        let unbound = vec!["[::]:80: the port is in use by nginx".to_owned()];
        for (is_enabled, routes) in [(true, 0), (false, 2)] {
            let facts =
                HttpFacts { is_enabled, routes, unbound: unbound.clone(), ..HttpFacts::default() };
            assert_eq!(check(&Ok(facts)).severity, Severity::Ok);
        }
    }
}

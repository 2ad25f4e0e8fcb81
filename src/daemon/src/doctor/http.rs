//! Collects the facts about this node's HTTP proxy that `fizz doctor` evaluates.

use fizz_api::{self as api, Http};
use fizz_cluster::topology::deployed_routes;
use fizz_doctor::{CertificateProblem, HttpFacts};
use fizz_model::WallTime;
use fizz_node::NodeView;
use fizz_wire::{Certificate, HttpListenerState};

use crate::http::HttpController;

pub(super) async fn facts(http: &HttpController, view: &NodeView, now: WallTime) -> HttpFacts {
    let status = http.status().await;
    let (listening, unbound): (Vec<_>, Vec<_>) = status
        .listeners
        .iter()
        .partition(|listener| listener.state == HttpListenerState::Listening);
    // If another proxy has all ports, it has the certificates, too.
    let certificates = if listening.is_empty() { Vec::new() } else { api::certificates(view, now) };
    let in_use = certificates.into_iter().filter(|certificate| !certificate.services.is_empty());
    HttpFacts {
        is_enabled: status.enabled,
        routes: deployed_routes(&view.projects)
            .iter()
            .filter(|deployed| deployed.route.forwards())
            .count()
            + usize::from(view.state.console().is_some()),
        unreachable_services: status.unreachable_services.clone(),
        error: status.error.clone(),
        unbound: unbound.iter().map(|listener| listener.summary()).collect(),
        certificates: in_use.filter_map(|it| certificate_problem(it, now)).collect(),
    }
}

fn certificate_problem(certificate: Certificate, now: WallTime) -> Option<CertificateProblem> {
    Some(CertificateProblem {
        host: certificate.name,
        is_valid: certificate.not_after_ms.is_some_and(|end| now.0 < end),
        detail: certificate.detail,
        advice: certificate.advice?,
    })
}

//! Credentials near their end. The pipelines and the monitoring that use one stop without another warning.

use fizz_model::WallTime;
use fizz_node::NodeView;
use fizz_wire::{AddedAlertKind, AlertKind};

use crate::{
    Condition, SubjectPrefix,
    expiry::{ExpiringCredential, Expiry, is_near_its_end},
};

pub(super) fn problems(view: &NodeView, now: WallTime) -> impl Iterator<Item = Condition> {
    let grants = view.state.grants().iter();
    let ending =
        grants.filter(move |(_, grant)| is_near_its_end(grant.created, grant.expires, now));
    ending.map(move |(name, grant)| {
        let title = format!("the access token {name} {}", describe_end(grant.expires, now));
        let hint = format!(
            "replace it with a token from `fizz access create`, and then run `fizz access revoke {name}`"
        );
        let subject = SubjectPrefix::Token.subject(name);
        Condition::new(AddedAlertKind::TokenExpiring, subject, "expiry", title)
            .because("programs that use the token are refused from that time on", hint)
    })
}

/// The problem of a credential that this node has read.
pub(super) fn problem(view: &NodeView, expiry: &Expiry, now: WallTime) -> Condition {
    let end = describe_end(expiry.end, now);
    match expiry.credential {
        ExpiringCredential::JoinToken(id) => {
            let hint = format!(
                "replace it with a token from `fizz token create`, and then run `fizz token revoke {id}`"
            );
            let subject = SubjectPrefix::Token.subject(id);
            Condition::new(
                AddedAlertKind::TokenExpiring,
                subject,
                "expiry",
                format!("the join token {id} {end}"),
            )
            .because("no machine can join with it from that time on", hint)
        }
        ExpiringCredential::ApiCertificate => {
            let name = view.name_of(view.me);
            let title = format!("node {name}: the certificate of its API {end}");
            Condition::new(AlertKind::CertificateFailing, SubjectPrefix::Node.subject(name), "API certificate", title)
                .critical_if(expiry.end <= now)
                .because(
                    "remote clients refuse the node from that time on",
                    "replace the files of `api.certificate` and `api.key`; the daemon reads them again within an hour",
                )
        }
    }
}

fn describe_end(end: WallTime, now: WallTime) -> String {
    format!("{} at {}", if now < end { "expires" } else { "has expired" }, end.utc())
}

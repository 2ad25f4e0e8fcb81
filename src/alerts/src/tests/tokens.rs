//! When the end of a credential is a problem.

use std::sync::Arc;

use fizz_cluster::state::{Change, GrantRecord};
use fizz_model::{AccessRole, Millis, NodeId, TokenId};

use super::outside_stops::{START, view_with};
use crate::{Evidence, ExpiringCredential, Expiry, LocalFacts, assess, conditions};

fn hours(count: u64) -> Millis {
    Millis::from_secs(count * 3_600)
}

fn title_after(lifetime_days: u64, passed: Millis) -> Option<String> {
    let grant = GrantRecord {
        token: TokenId(7),
        verifier: [9; 32],
        role: AccessRole::Deploy,
        projects: "shop".parse().unwrap(),
        trusted: false,
        created: START,
        created_by: NodeId(1),
        expires: START + hours(lifetime_days * 24),
    };
    let mut view = view_with(1, |_| {});
    let change = Change::Grant("ci".parse().unwrap(), Some(Arc::new(grant)));
    drop(Arc::make_mut(&mut view.state).write_changes(vec![change], START));
    let problems = conditions(&view, &[], &LocalFacts::default(), START + passed);
    let mut alerts = problems.into_iter().map(|problem| problem.alert);
    alerts.find(|alert| alert.subject == "token:ci").map(|alert| alert.title)
}

#[test]
fn a_token_is_a_problem_from_a_week_before_its_end_until_a_week_after_it() {
    assert_eq!(title_after(90, hours(83 * 24 - 1)), None);
    let before = title_after(90, hours(83 * 24)).unwrap();
    assert!(before.starts_with("the access token ci expires at "), "{before}");
    let after = title_after(90, hours(90 * 24)).unwrap();
    assert!(after.starts_with("the access token ci has expired at "), "{after}");
    assert_eq!(title_after(90, hours(97 * 24)), None);
}

#[test]
fn a_token_for_two_weeks_ends_without_a_problem() {
    assert_eq!(title_after(14, hours(13 * 24)), None);
    assert_eq!(title_after(14, hours(15 * 24)), None);
}

#[test]
fn the_certificate_of_the_api_stays_a_problem_after_its_end() {
    let end = START + hours(90 * 24);
    let expiry = Expiry { credential: ExpiringCredential::ApiCertificate, start: START, end };
    let days = [82, 83, 200].map(|days| expiry.is_problem(START + hours(days * 24)));
    assert_eq!(days, [false, true, true]);
    let mut evidence = Evidence::default();
    evidence.record_expiries(vec![expiry]);
    let mut assessment = assess(&view_with(1, |_| {}), &[], &LocalFacts::default(), &evidence, end);
    let titles: Vec<_> =
        assessment.take_conditions().into_iter().map(|it| it.alert.title).collect();
    assert!(
        titles.iter().any(|it| it.contains("the certificate of its API has expired at")),
        "{titles:?}"
    );
}

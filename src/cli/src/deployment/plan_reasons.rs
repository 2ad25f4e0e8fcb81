//! The text of a plan's reasons for replacing containers.

use fizz_model::ClusterImage;
use fizz_wire::{ReplaceCause, ReplaceReason, ServicePlan};

/// The number of digits by which Docker abbreviates an image's id.
const SHORT_ID_DIGITS: usize = 12;

/// The reasons that a service's changed fields do not show, each as a subject and a text.
pub(crate) fn rows(service: &ServicePlan) -> impl Iterator<Item = (String, String)> {
    let has_new_name = service.changes.iter().any(|change| change.path == "image");
    let reasons = service.reasons.iter();
    reasons
        .filter(move |reason| !(has_new_name && reason.cause == ReplaceCause::Image))
        .filter_map(row)
}

fn row(reason: &ReplaceReason) -> Option<(String, String)> {
    let name = reason.name.as_deref().unwrap_or_default();
    let target = reason.target.as_deref().unwrap_or_default();
    let (subject, text) = match &reason.cause {
        ReplaceCause::Definition => return None,
        ReplaceCause::Image => {
            let before = reason.before.as_deref();
            let after = reason.after.as_deref();
            ("image".into(), format!("{} -> {}", short_id(before), short_id(after)))
        }
        ReplaceCause::Config => (format!("file {target}"), "its contents changed".into()),
        ReplaceCause::Secret => (format!("secret {name}"), "its value changed".into()),
        ReplaceCause::Network => ("networks".into(), "they now span all nodes".into()),
        ReplaceCause::Dependent => ("job".into(), format!("it runs before each version of {name}")),
        ReplaceCause::Forced => ("containers".into(), "the command asks to recreate them".into()),
        ReplaceCause::Outdated => {
            ("containers".into(), "they were created from an earlier definition".into())
        }
        ReplaceCause::Other(cause) => (cause.clone(), "changed".into()),
    };
    Some((subject, text))
}

/// The first digits of an image's digest or id. An image that is yet to be built or shared has none.
fn short_id(image: Option<&str>) -> String {
    match image.filter(|image| *image != ClusterImage::default().to_string()) {
        Some(image) => {
            let digits = image.rsplit_once("sha256:").map_or(image, |(_, digits)| digits);
            digits.chars().take(SHORT_ID_DIGITS).collect()
        }
        None => "a new image".into(),
    }
}

/// The warning for a service that changes to a version that was rolled back.
#[must_use]
pub(crate) fn rollback_warning(service: &ServicePlan) -> Option<String> {
    let rolled_back = service.rolled_back.as_ref()?;
    let has_other_image = service.reasons.iter().any(|reason| reason.cause == ReplaceCause::Image);
    let subject = if has_other_image { "image" } else { "configuration" };
    let outcome = match &rolled_back.failure {
        Some(failure) => format!("failed and was rolled back: {failure}"),
        None => "was rolled back".into(),
    };
    Some(format!("this is the {subject} of version {}, which {outcome}", rolled_back.version))
}

#[cfg(test)]
mod tests {
    use fizz_wire::Plan;
    use serde_json::json;

    use super::super::plan::text;

    #[test]
    fn a_plan_names_each_reason_and_warns_of_a_version_that_was_rolled_back() {
        let old = "a".repeat(64);
        let new = "b".repeat(64);
        let web = serde_json::from_value(json!({
            "service": "web", "action": "replace", "replicas_before": 1, "replicas_after": 1, "changes": [],
            "reasons": [
                {"cause": "image", "before": format!("web@sha256:{old}"), "after": format!("sha256:{new}")},
                {"cause": "config", "name": "app.conf", "target": "/app.conf"},
                {"cause": "secret", "name": "token", "target": "/run/secrets/token"},
            ],
            "rolled_back": {"version": 2, "failure": "shop-web-1: ended with status 1"},
        }));
        let mut plan = Plan {
            project: "shop".into(),
            version: 3,
            services: vec![web.unwrap()],
            ..Plan::default()
        };
        let expected = "\
Plan for shop, now at version 3:
  ~ service web: replaced
      image           aaaaaaaaaaaa -> bbbbbbbbbbbb
      file /app.conf  its contents changed
      secret token    its value changed
      ! this is the image of version 2, which failed and was rolled back: shop-web-1: ended with status 1";
        assert_eq!(text(&plan, false), expected);
        fizz_client::deploy::forget_images(&mut plan, |service| service == "web");
        let text = text(&plan, false);
        assert!(text.contains("aaaaaaaaaaaa -> a new image") && !text.contains('!'), "{text}");
    }
}

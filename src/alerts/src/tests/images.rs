//! A replica that runs another image than the pinned one.

use fizz_model::ContainerId;
use fizz_wire::{AddedAlertKind, Alert, AlertKind};

use super::outside_stops::{START, view_with};
use crate::{Evidence, ImageMismatch, LocalFacts, assess};

fn alert_with(mismatch: Option<ImageMismatch>) -> Option<Alert> {
    let mut evidence = Evidence::default();
    evidence.record_image_mismatch(ContainerId(1_002), mismatch);
    let mut assessment =
        assess(&view_with(2, |_| {}), &[], &LocalFacts::default(), &evidence, START);
    let mut alerts = assessment.take_conditions().into_iter().map(|problem| problem.alert);
    alerts.find(|alert| alert.kind == AlertKind::from(AddedAlertKind::ImageMismatch))
}

#[test]
fn the_problem_names_the_replica_and_the_next_step() {
    assert_eq!(alert_with(None), None);
    let missing = alert_with(Some(ImageMismatch::PinnedImageMissing("push it".into()))).unwrap();
    assert!(missing.cause.starts_with("shop-db-2 on a "), "{missing:?}");
    assert_eq!(missing.hint, "push it");
    let present = alert_with(Some(ImageMismatch::PinnedImagePresent)).unwrap();
    assert!(
        present.hint.contains("`fizz -p shop up --wait --force-recreate --no-deps db`"),
        "{present:?}"
    );
}

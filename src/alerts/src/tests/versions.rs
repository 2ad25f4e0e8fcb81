//! The problems of a version that keeps crashing, and when they end.

use std::sync::Arc;

use fizz_cluster::state::{Change, CrashLoop, ServiceRecord, WatchRecord};
use fizz_model::{ContainerState, ImageId, Millis, MonotonicTime, Now};
use fizz_node::NodeView;
use fizz_wire::{AddedAlertKind, Alert, AlertKind};

use super::outside_stops::{START, view_with};
use crate::{LocalFacts, Tracker, conditions};

fn write(view: &mut NodeView, change: Change) {
    drop(Arc::make_mut(&mut view.state).write_changes(vec![change], START));
}

/// A view whose only version was marked at [`START`], and whose replica has been in this state since.
fn marked_view(state: ContainerState) -> NodeView {
    let mut view = view_with(1, |container| container.state = state);
    let (key, _) = view.state.revisions().iter().next().unwrap();
    let crash_loop = CrashLoop { at: START, reason: "shop-db-1 crashed 3 times".to_owned() };
    let crash_loops = [("db".parse().unwrap(), crash_loop)].into();
    let watch =
        WatchRecord { rollout_ended: START, is_complete: true, is_abandoned: false, crash_loops };
    let change = Change::Watch(key.clone(), Some(Arc::new(watch)));
    write(&mut view, change);
    view
}

fn version_alert(view: &NodeView, seconds: u64) -> Option<Alert> {
    let problems =
        conditions(view, &[], &LocalFacts::default(), START + Millis::from_secs(seconds));
    let mut alerts = problems.into_iter().map(|condition| condition.alert);
    alerts.find(|alert| alert.kind == AddedAlertKind::VersionCrashing.into())
}

fn rebuild_image(view: &mut NodeView) {
    let (key, service) = view.state.services().iter().next().unwrap();
    let mut service = ServiceRecord::clone(service);
    service.template.image = Some(ImageId("sha256:2".into()));
    let change = Change::Service(key.clone(), Some(Arc::new(service)));
    write(view, change);
}

#[test]
fn a_marked_version_is_a_problem_until_it_recovers_or_is_replaced() {
    let recovered = marked_view(ContainerState::Running);
    let alert = version_alert(&recovered, 600).unwrap();
    assert_eq!(alert.id, "shop/db version 1");
    assert_eq!(alert.title, "shop/db keeps crashing since version 1");
    assert_eq!(alert.hint, "see `fizz history shop --logs 1`, and deploy a fix");
    assert_eq!(version_alert(&recovered, 601), None);

    let mut failing = marked_view(ContainerState::Failed);
    assert!(version_alert(&failing, 601).is_some());
    rebuild_image(&mut failing);
    assert_eq!(version_alert(&failing, 1), None);
}

#[test]
fn the_warning_about_restarts_ends_when_only_the_image_is_replaced() {
    let mut view = view_with(1, |container| container.state = ContainerState::Failed);
    let failing = conditions(&view, &[], &LocalFacts::default(), START);
    let at = |seconds: u64| Now {
        monotonic: MonotonicTime(seconds * 1_000),
        wall: START + Millis::from_secs(seconds),
    };
    let mut tracker = Tracker::default();
    for crash in 0..3 {
        tracker.observe(failing.clone(), &view.state, at(crash * 30));
        tracker.observe(vec![], &view.state, at(crash * 30 + 10));
    }
    let kinds: Vec<_> = tracker.alerts(&view.state, at(70)).into_iter().map(|it| it.kind).collect();
    assert_eq!(kinds, [AlertKind::ServiceRestarting]);
    rebuild_image(&mut view);
    tracker.observe(vec![], &view.state, at(75));
    assert_eq!(tracker.alerts(&view.state, at(75)), []);
}

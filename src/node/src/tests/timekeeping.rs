//! A wrong clock deletes nothing, and nothing of its error remains once it is right again.

use fizz_cluster::state::{GrantRecord, SilenceRecord};
use fizz_model::{AccessRole, Millis, NodeId, ProjectSelector, TokenId, WallTime};
use serde_json::json;

use super::harness::Harness;
use crate::{Event, RecordRequest, Request};

const HOUR: u64 = 3_600_000;
const YEAR: u64 = 365 * 24 * HOUR;
/// What the harness's clock shows at its start.
const START: u64 = 1_000_000;

fn silence(harness: &mut Harness, subject: &str, expires: u64) {
    let silence = SilenceRecord { expires: WallTime(expires), comment: String::new() };
    let request = RecordRequest::silence(subject.to_owned(), Some(silence));
    harness.request(Request::Record(Box::new(request))).unwrap();
}

/// Lets the node check its clock twice, as it distrusts the first check after a jump.
fn let_clock_settle(harness: &mut Harness) {
    for _ in 0..2 {
        harness.advance(40_000);
        harness.deliver(Event::Tick);
    }
}

#[test]
fn a_jump_ahead_ages_nothing_until_it_is_confirmed() {
    let mut harness = Harness::new();
    harness.set_clock(WallTime(START + YEAR));
    let_clock_settle(&mut harness);
    let now = harness.now();
    assert!(harness.view().deletion_time(now) < WallTime(START + HOUR));
    harness.deliver(Event::ClockConfirmed(now));
    assert_eq!(harness.view().deletion_time(now), now.wall);
}

#[test]
fn the_times_of_a_clock_that_was_ahead_are_set_back() {
    let mut harness = Harness::new();
    harness.set_clock(WallTime(START + YEAR));
    harness.up(json!({"web": {"image": "web"}}));
    silence(&mut harness, "shop", START + YEAR + HOUR);
    let grant = GrantRecord {
        token: TokenId(1),
        verifier: [0; 32],
        role: AccessRole::Read,
        projects: ProjectSelector::default(),
        trusted: false,
        created: WallTime(START + YEAR),
        created_by: NodeId(1),
        expires: WallTime(START + YEAR + HOUR),
    };
    harness.request(Request::CreateGrant("ci".parse().unwrap(), Box::new(grant))).unwrap();
    harness.set_clock(WallTime(START));
    let_clock_settle(&mut harness);
    let now = harness.now().wall;
    let state = harness.view().base.state;
    assert!(harness.record("shop-web-1").state_since <= now);
    assert!(state.silences().iter().all(|(_, silence)| silence.expires <= now));
    let (_, grant) = state.grants().iter().next().unwrap();
    assert!(grant.created <= now);
    assert_eq!(grant.expires, grant.created + Millis(HOUR));
}

#[test]
fn a_clock_that_is_behind_changes_no_time() {
    let mut harness = Harness::new();
    harness.set_clock(WallTime(START + YEAR));
    harness.deliver(Event::ClockConfirmed(harness.now()));
    // As after a restart, the records are later than the proven time.
    harness.set_clock(WallTime(START + YEAR + HOUR / 2));
    harness.up(json!({"web": {"image": "web"}}));
    silence(&mut harness, "shop", START + YEAR + HOUR);
    let_clock_settle(&mut harness);
    let before = harness.replicated_state();
    harness.set_clock(WallTime(START));
    let_clock_settle(&mut harness);
    assert_eq!(harness.replicated_state(), before);
}

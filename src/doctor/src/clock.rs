//! Clock skew between the members, and whether NTP synchronises this machine's clock.

use fizz_model::CLOCK_ERROR_MAX;

use super::{Check, FactResult, Finding, Peer};

const NAME: &str = "clock";

/// The offset from which a clock is reported, in milliseconds. Beyond [`CLOCK_ERROR_MAX`] a node refuses to write to
/// the cluster's state, as timestamps order the writes.
const WARNING_MS: u64 = 100;

/// The clock of this machine.
#[derive(Clone, Debug)]
pub struct ClockFacts {
    /// Whether it is synchronised, according to adjtimex(2).
    pub is_synchronized: FactResult<bool>,
    /// How far it is ahead of the median of the other members' clocks, in milliseconds, if the daemon knows.
    pub ahead_ms: Option<i64>,
}

pub(super) fn check(facts: &ClockFacts, peers: &FactResult<Vec<Peer>>) -> Check {
    let no_peers = vec![];
    let peers = peers.as_ref().unwrap_or(&no_peers);
    let mut findings = vec![];
    let ahead_ms = facts.ahead_ms.unwrap_or(0);
    findings.extend(own_clock_finding(ahead_ms));
    findings.extend(
        peers
            .iter()
            .filter_map(|peer| peer_clock_finding(peer, ahead_ms, facts.ahead_ms.is_some())),
    );
    match &facts.is_synchronized {
        Ok(true) => {}
        Ok(false) => findings.push(add_ntp_cure(
            Finding::warning("this machine's clock is not synchronized")
                .seen("the kernel reports no NTP synchronization (adjtimex(2): STA_UNSYNC)")
                .why("clocks drift by seconds within weeks; a node refuses changes if its clock is off by half a second, and can't join if it is off by ten seconds"),
        )),
        Err(error) => findings.push(Finding::unchecked(format!("can't check NTP synchronization: {error}"))),
    }
    let summary = match facts.ahead_ms {
        Some(ahead_ms) => {
            format!("synchronized by NTP; {} ms from other nodes", ahead_ms.unsigned_abs())
        }
        None => "synchronized by NTP".to_owned(),
    };
    Check::new(NAME, summary, findings)
}

fn add_ntp_cure(finding: Finding) -> Finding {
    finding.fix("run `timedatectl set-ntp true`, or install chrony (`apt-get install chrony`, `dnf install chrony`, `pacman -S chrony`) and run `systemctl enable --now chrony` (`chronyd` on Fedora and Arch)")
}

/// An offset for users, such as `2.3 s behind`.
fn offset_text(ahead_ms: i64) -> String {
    let direction = if ahead_ms < 0 { "behind" } else { "ahead of" };
    format!("{:.1} s {direction}", ahead_ms.unsigned_abs() as f64 / 1000.0)
}

fn own_clock_finding(ahead_ms: i64) -> Option<Finding> {
    let fault = format!("this node's clock is {} other nodes", offset_text(ahead_ms));
    let offset_ms = ahead_ms.unsigned_abs();
    let finding = if offset_ms <= WARNING_MS {
        return None;
    } else if offset_ms <= CLOCK_ERROR_MAX.0 {
        Finding::warning(fault)
            .why(format!("this node refuses changes above {} ms", CLOCK_ERROR_MAX.0))
    } else {
        Finding::failed(fault).why("this node refuses changes, because its writes could lose to older ones or overwrite newer ones")
    };
    let finding = finding
        .seen(format!("offset of {ahead_ms} ms from the median of the nodes that respond"))
        .fix("set the clock: `chronyc makestep` or `systemctl restart systemd-timesyncd`");
    Some(add_ntp_cure(finding))
}

/// The finding about another node's clock. `own_ahead_ms`: the offset of this node's clock. If it `is_known`, the peer's
/// clock is compared with the median of all members. Otherwise the two clocks do not show which one is wrong.
fn peer_clock_finding(peer: &Peer, own_ahead_ms: i64, is_known: bool) -> Option<Finding> {
    let report = peer.report.as_ref().ok()?;
    let ahead_ms = report.ahead_ms.saturating_add(own_ahead_ms);
    let accuracy_ms = report.round_trip.0 / 2;
    let name = &peer.name;
    if ahead_ms.unsigned_abs() <= CLOCK_ERROR_MAX.0 + accuracy_ms {
        return None;
    }
    let (fault, place) = if is_known {
        (format!("{name}'s clock is {} other nodes", offset_text(ahead_ms)), format!("on {name}"))
    } else {
        let fault = format!("{name}'s clock is {} this node's", offset_text(ahead_ms));
        (
            fault,
            format!(
                "on {name} or here (two clocks can't show which is wrong; check both with `date -u`)"
            ),
        )
    };
    let finding = Finding::failed(fault)
        .seen(format!(
            "offset of {} ms, measured with a round trip of {} ms",
            report.ahead_ms, report.round_trip.0
        ))
        .why("when two changes conflict, the later one wins, so a wrong clock can pick the wrong one")
        .fix(format!(
            "set the clock {place}: `chronyc makestep` or `systemctl restart systemd-timesyncd`"
        ));
    Some(add_ntp_cure(finding))
}

#[cfg(test)]
mod tests {
    use fizz_model::Millis;

    use super::*;
    use crate::{Severity, peer::healthy_peer};

    fn run_check(is_synchronized: bool, ahead_ms: Option<i64>, peers_ahead_ms: &[i64]) -> Check {
        let peer = |peer_ahead_ms: &i64| {
            let mut peer = healthy_peer("b");
            peer.report.as_mut().unwrap().ahead_ms = *peer_ahead_ms;
            peer
        };
        let facts = ClockFacts { is_synchronized: Ok(is_synchronized), ahead_ms };
        check(&facts, &Ok(peers_ahead_ms.iter().map(peer).collect()))
    }

    #[test]
    fn an_offset_of_the_own_clock_warns_from_100_ms_and_fails_from_500_ms() {
        for (ahead_ms, severity) in [
            (0, Severity::Ok),
            (100, Severity::Ok),
            (-101, Severity::Warning),
            (500, Severity::Warning),
            (-501, Severity::Failed),
            (i64::MIN, Severity::Failed),
        ] {
            assert_eq!(run_check(true, Some(ahead_ms), &[]).severity, severity, "{ahead_ms}");
        }
        let behind = run_check(true, Some(-2_340), &[]);
        assert_eq!(behind.summary, "this node's clock is 2.3 s behind other nodes");
    }

    #[test]
    fn a_peers_clock_is_measured_with_an_accuracy_of_half_the_round_trip() {
        assert_eq!(
            run_check(true, None, &[502]).severity,
            Severity::Ok,
            "the round trip took 4 ms"
        );
        assert_eq!(run_check(true, None, &[503]).severity, Severity::Failed);
        let unknown = run_check(true, None, &[9_000]);
        assert_eq!(unknown.summary, "b's clock is 9.0 s ahead of this node's");
        assert!(unknown.findings[0].cure[0].contains("two clocks can't show which is wrong"));
        let known = run_check(true, Some(20), &[9_000]);
        assert_eq!(known.summary, "b's clock is 9.0 s ahead of other nodes");
        // This node's clock is a minute ahead, so the correct clocks of the others seem to be behind.
        let own_wrong = run_check(true, Some(60_000), &[-60_000, -60_002]);
        assert_eq!((own_wrong.findings.len(), own_wrong.severity), (1, Severity::Failed));
        let mut slow = healthy_peer("b");
        let report = slow.report.as_mut().unwrap();
        report.ahead_ms = 900;
        report.round_trip = Millis(1_000);
        let facts = ClockFacts { is_synchronized: Ok(true), ahead_ms: None };
        assert_eq!(check(&facts, &Ok(vec![slow])).severity, Severity::Ok);
    }

    #[test]
    fn an_unsynchronised_clock_is_a_warning_and_an_unreadable_one_is_unchecked() {
        assert_eq!(run_check(false, None, &[]).summary, "this machine's clock is not synchronized");
        assert_eq!(run_check(false, None, &[]).severity, Severity::Warning);
        let facts = ClockFacts { is_synchronized: Err("no".to_owned()), ahead_ms: None };
        assert_eq!(check(&facts, &Err("alone".to_owned())).severity, Severity::Unchecked);
    }
}

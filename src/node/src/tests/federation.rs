//! The records of neighbours.

use fizz_cluster::state::{InvitationRecord, LinkSide, NeighbourRecord, Pairing};
use fizz_model::{LinkId, NodeId, WallTime, federation::Roster};

use super::harness::Harness;
use crate::{FederationRequest, Request};

fn send(harness: &mut Harness, request: FederationRequest) -> bool {
    harness.request(Request::Federation(Box::new(request))).is_ok()
}

fn invite(name: &str, link: u128, expires: u64) -> FederationRequest {
    let invitation = InvitationRecord {
        host_key: [0; 32],
        guest: NodeId(0),
        expires: WallTime(expires),
        advertises: true,
    };
    let record = NeighbourRecord {
        link: LinkId(link),
        created: WallTime(0),
        side: LinkSide::Host(invitation),
    };
    FederationRequest::Add(name.parse().unwrap(), record, None)
}

fn roster(epoch: u32, node: u128) -> Roster {
    Roster { epoch, changed_ms: 5, nodes: [NodeId(node)].into(), ..Roster::default() }
}

fn trusted(harness: &Harness) -> Option<Roster> {
    match harness.view().state.pairing(&"paris".parse().unwrap()) {
        Pairing::Paired(_, roster) => Some(roster.clone()),
        Pairing::Unpaired | Pairing::Ambiguous => None,
    }
}

#[test]
fn only_the_first_acceptance_of_the_current_unexpired_invitation_counts() {
    let mut harness = Harness::new();
    let accept = |link, node| FederationRequest::Accepted(LinkId(link), roster(1, node));
    for request in [invite("paris", 1, 0), accept(1, 7), invite("paris", 2, u64::MAX), accept(1, 7)]
    {
        assert!(send(&mut harness, request));
        assert_eq!(trusted(&harness), None);
    }
    let older = [roster(0, 9), Roster { changed_ms: 4, ..roster(1, 9) }]
        .map(|it| FederationRequest::Roster(LinkId(2), it));
    for request in [accept(2, 8), accept(2, 9)].into_iter().chain(older) {
        assert!(send(&mut harness, request));
        assert_eq!(trusted(&harness), Some(roster(1, 8)));
    }
    assert!(!send(&mut harness, invite("paris", 3, u64::MAX)));
}

#[test]
fn a_late_report_of_a_gateway_does_not_bring_back_a_removed_neighbour() {
    let mut harness = Harness::new();
    let accept = FederationRequest::Accepted(LinkId(1), roster(1, 7));
    let update = FederationRequest::Roster(LinkId(1), roster(2, 8));
    let remove = FederationRequest::Remove("paris".parse().unwrap());
    for request in [
        invite("paris", 1, u64::MAX),
        accept.clone(),
        remove,
        invite("paris", 2, u64::MAX),
        accept,
        update,
    ] {
        assert!(send(&mut harness, request));
    }
    assert_eq!(trusted(&harness), None);
}

#[test]
fn a_cluster_has_at_most_sixteen_neighbours_and_none_is_called_here() {
    let mut harness = Harness::new();
    assert!(!send(&mut harness, invite("here", 99, 0)));
    let accepted =
        (0..20).filter(|index| send(&mut harness, invite(&format!("n{index}"), *index, 0)));
    assert_eq!(accepted.count(), 16);
}

//! The links to other clusters, and this node as a gateway to them.

use super::{Check, FactResult, Finding, finding::join_names};

const NAME: &str = "federation";

/// The links of this node's cluster.
#[derive(Clone, Debug, Default)]
pub struct FederationFacts {
    /// The neighbours.
    pub links: Vec<LinkFacts>,
    /// Why this node's relay does not run or listen, if the node is a gateway.
    pub relay_error: Option<String>,
}

/// The link to a neighbour.
#[derive(Clone, Debug)]
pub struct LinkFacts {
    /// The neighbour's name.
    pub neighbour: String,
    /// What is wrong with the link.
    pub problem: Option<LinkProblem>,
    /// The last error of this node on the link.
    pub error: Option<String>,
}

/// What is wrong with a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkProblem {
    /// Its invitation has expired unused.
    Expired,
    /// Its invitation was used by several clusters.
    UsedTwice,
    /// No gateway is connected.
    Down,
    /// This node is a gateway and is not connected, but others are.
    DownHere,
}

pub(super) fn check(facts: &FactResult<FederationFacts>) -> Check {
    let facts = match facts {
        Ok(facts) if facts.links.is_empty() => {
            return Check::new(NAME, "the cluster has no neighbours", vec![]);
        }
        Ok(facts) => facts,
        Err(reason) => return Check::unchecked(NAME, reason),
    };
    let relay = facts.relay_error.iter().map(|error| {
        Finding::failed("the relay of this gateway is not working")
            .seen(error)
            .why("connections between clusters can't pass through this node")
            .fix("if another program has the port, stop it, or change `federation.listen` on all nodes and pair again")
            .fix("check the daemon's log: `journalctl -u fizz`")
    });
    let names: Vec<&str> = facts.links.iter().map(|link| link.neighbour.as_str()).collect();
    let findings = relay.chain(facts.links.iter().filter_map(link_finding)).collect();
    Check::new(NAME, format!("no problems with {}", join_names(&names)), findings)
}

fn link_finding(LinkFacts { neighbour, problem, error }: &LinkFacts) -> Option<Finding> {
    let open_port = "allow TCP port 7783, or that of `federation.listen`, to all gateways of the inviting cluster";
    let finding = match (*problem)? {
        LinkProblem::Expired => Finding::warning(format!("the invitation for {neighbour} has expired"))
            .why("the gateways keep a port open for it")
            .fix(format!("run `fizz federation invite {neighbour}` again, or `fizz federation rm {neighbour}`")),
        LinkProblem::UsedTwice => Finding::failed(format!("several clusters have used the invitation for {neighbour}"))
            .why("the token may have been stolen, so none of them is trusted")
            .fix(format!("run `fizz federation rm {neighbour}`, and invite it again")),
        LinkProblem::Down => Finding::failed(format!("the link to {neighbour} is down"))
            .why("no service is shared with it")
            .fix(open_port)
            .fix("if the other cluster has removed this one or was restored from a backup, pair them again"),
        LinkProblem::DownHere => Finding::warning(format!("this gateway is not connected to {neighbour}"))
            .why("the link depends on the other gateways")
            .fix(open_port)
            .fix("give the label `gateway=true` only to the nodes that the other cluster can reach"),
    };
    Some(finding.seen(error.clone().unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Severity;

    #[test]
    fn a_link_fails_only_if_no_gateway_carries_it() {
        let severity = |problem| {
            let links = vec![LinkFacts { neighbour: "rome".to_owned(), problem, error: None }];
            check(&Ok(FederationFacts { links, relay_error: None })).severity
        };
        let problems = [None, Some(LinkProblem::DownHere), Some(LinkProblem::Down)];
        assert_eq!(problems.map(severity), [Severity::Ok, Severity::Warning, Severity::Failed]);
    }
}

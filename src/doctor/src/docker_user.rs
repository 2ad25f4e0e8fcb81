//! Rules in the iptables chain `DOCKER-USER`, with which administrators restrict the ports that Docker publishes. In a
//! mesh, Fizz publishes ports itself, and their packets do not pass these rules.

use super::{FactResult, Finding};

/// The targets with which a rule lets a packet pass, or leaves the decision to other rules.
const HARMLESS_TARGETS: [&str; 4] = ["ACCEPT", "RETURN", "LOG", "NFLOG"];

/// The rules of `DOCKER-USER` that may block a packet. `printed` is the output of `iptables -S`.
pub fn restricting_rules(printed: &str) -> impl Iterator<Item = &str> {
    printed.lines().filter(|rule| rule.starts_with("-A DOCKER-USER ") && may_block(rule))
}

fn may_block(rule: &str) -> bool {
    // The target comes after the matches, of which a comment may contain anything.
    let target = [" -j ", " -g "].into_iter().filter_map(|option| rule.rfind(option)).max();
    let target = target.and_then(|index| rule[index..].split_whitespace().nth(1));
    target.is_some_and(|target| !HARMLESS_TARGETS.contains(&target))
}

pub(super) fn finding(rules: &FactResult<Vec<String>>, has_mesh: bool) -> Option<Finding> {
    let rules = match rules {
        Ok(rules) => Some(rules).filter(|rules| !rules.is_empty())?,
        Err(error) => return Some(Finding::unchecked(format!("can't read DOCKER-USER: {error}"))),
    };
    let fault = if has_mesh {
        "rules in DOCKER-USER do not apply to the ports that Fizz publishes"
    } else {
        "rules in DOCKER-USER will not apply to published ports once this node is in a cluster"
    };
    let finding = Finding::warning(fault)
        .seen(rules.join("; "))
        .why("a port that these rules restrict, such as that of a database, is open to everyone who can reach a node")
        .fix("list the allowed addresses in the service's `x-fizz.ingress.allow`, or remove its `ports`")
        .fix("then remove the rules, unless containers that Fizz does not manage need them");
    Some(finding)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_rules_that_may_block_are_reported() {
        let blocking = [
            "-A DOCKER-USER ! -s 192.0.2.0/24 -p tcp -m tcp --dport 5432 -j DROP",
            "-A DOCKER-USER -m comment --comment \"not -j ACCEPT\" -j REJECT --reject-with tcp-reset",
            "-A DOCKER-USER -g ufw-user-forward",
        ];
        let printed = format!(
            "-N DOCKER-USER\n-A FORWARD -j DROP\n-A DOCKER-USER -o fz+ -j ACCEPT\n{}\n-A DOCKER-USER -j RETURN\n",
            blocking.join("\n")
        );
        assert_eq!(restricting_rules(&printed).collect::<Vec<_>>(), blocking);
    }
}

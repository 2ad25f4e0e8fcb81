//! Decides what a person from the identity provider may do.

use std::collections::BTreeMap;

use fizz_model::{AccessRole, Identity, Principal, ProjectRights, ProjectSelector};

use crate::state::{ClusterState, Edition, MappingRecord};

/// What the mappings give to a person.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MappedAccess {
    /// The role.
    pub role: AccessRole,
    /// The projects, with the rights in them.
    pub projects: ProjectSelector,
    /// The mappings that they come from.
    pub mappings: BTreeMap<Principal, Edition>,
}

/// What a person gets at a console that accepts roles up to `role_max`. `None` if no mapping matches.
///
/// A login has one role and one set of rights for all of its projects. So only the most powerful of the matching mappings
/// count, and their projects add up. Adding the projects of the others would give more than any mapping does.
#[must_use]
pub fn mapped_access(
    state: &ClusterState,
    person: &Identity,
    role_max: AccessRole,
) -> Option<MappedAccess> {
    let matching: Vec<_> = state.mappings().iter().filter(|(whom, _)| person.is(whom)).collect();
    let powers = matching.iter().map(|(_, mapping)| power(mapping, role_max));
    let (role, rights) = powers.max_by_key(|(role, rights)| (*role, rights.build, rights.data))?;
    let mut patterns = vec![];
    let mut mappings = BTreeMap::new();
    for (whom, mapping) in matching {
        if power(mapping, role_max) == (role, rights) {
            patterns.extend(mapping.projects.patterns().cloned());
            mappings.insert(whom.clone(), mapping.edition);
        }
    }
    let projects = ProjectSelector::from_iter(patterns).with_rights(rights);
    Some(MappedAccess { role, projects, mappings })
}

/// A mapping above the console's limit has the highest role that is accepted, and no rights.
fn power(mapping: &MappingRecord, role_max: AccessRole) -> (AccessRole, ProjectRights) {
    if mapping.role <= role_max {
        (mapping.role, mapping.projects.rights())
    } else {
        (role_max, ProjectRights::NONE)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use fizz_model::{
        AccessRole::{Deploy, Read},
        WallTime,
    };

    use super::*;
    use crate::state::{Change, WriterId};

    /// The role, the projects, the rights and the number of mappings that a member of these groups gets.
    fn access(groups: &[&str], role_max: AccessRole) -> Option<String> {
        let mut state = ClusterState::new(WriterId(1));
        for (group, role, projects, rights) in [
            ("staff", Read, "*", ""),
            ("shop", Deploy, "shop", ""),
            ("blog", Deploy, "blog", ""),
            ("builders", Deploy, "app", "build"),
            ("keepers", Deploy, "db", "data"),
        ] {
            let rights = ProjectRights::from_names(rights.split_terminator(',')).unwrap();
            let projects = projects.parse::<ProjectSelector>().unwrap().with_rights(rights);
            let mapping = Arc::new(MappingRecord { edition: Edition(1), role, projects });
            let change = Change::Mapping(Principal::Group(group.to_owned()), Some(mapping));
            drop(state.write_change(change, WallTime(1)));
        }
        let groups = groups.iter().map(|name| (*name).to_owned()).collect();
        let person = Identity { address: "ada@shop.test".parse().unwrap(), groups };
        let MappedAccess { role, projects, mappings } = mapped_access(&state, &person, role_max)?;
        Some(format!("{role} {projects} [{}] {}", projects.rights(), mappings.len()))
    }

    #[test]
    fn somebody_without_a_mapping_gets_nothing() {
        assert_eq!(access(&[], Deploy), None);
        assert_eq!(access(&["guests"], Deploy), None);
    }

    #[test]
    fn equal_mappings_add_up_and_weaker_ones_add_nothing() {
        assert_eq!(access(&["shop", "blog"], Deploy).unwrap(), "deploy blog,shop [] 2");
        assert_eq!(access(&["shop", "staff"], Deploy).unwrap(), "deploy shop [] 1");
        let all = ["shop", "builders", "keepers"];
        assert_eq!(access(&all, Deploy).unwrap(), "deploy app [build] 1");
    }

    #[test]
    fn the_limit_of_the_console_lowers_the_role_and_takes_the_rights() {
        assert_eq!(access(&["shop", "builders"], Read).unwrap(), "read app,shop [] 2");
    }
}

//! The names that services can refer to.

use std::collections::{BTreeMap, BTreeSet};

use super::super::{suggest, tree::Node};

/// The names that services can refer to.
pub(super) struct ProjectNames<'a> {
    pub(super) services: BTreeMap<&'a str, &'a Node>,
    /// The services that the profiles enable.
    pub(super) active_services: &'a BTreeSet<String>,
    /// The names of the resources in each top-level section, such as `networks`.
    pub(super) resources: BTreeMap<&'static str, BTreeSet<&'a str>>,
}

impl ProjectNames<'_> {
    /// The end of an error message about an unknown service: a similar name, if there is one.
    pub(super) fn did_you_mean(&self, unknown: &str) -> String {
        suggest::did_you_mean(unknown, self.services.keys().copied())
    }
}

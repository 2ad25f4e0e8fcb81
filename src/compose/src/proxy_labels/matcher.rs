//! Which requests a rule of the original proxy matches.
//!
//! The hosts and paths that the rules of a project name divide all requests into *cells*. A request belongs to the cell
//! of the most specific named host and the longest named path that it matches. A rule of hosts and paths matches either
//! all requests of a cell or none, so it can be evaluated without knowing the requests.

use std::{collections::BTreeSet, rc::Rc};

use fizz_model::{HostName, spec::PathMatch};
use regex_lite::Regex;

/// The requests for a host and a path, without those of more specific cells.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Cell {
    /// `None`: any host.
    pub(super) host: Option<HostName>,
    pub(super) path: PathMatch,
}

/// Whether a rule matches the requests of a cell. The order makes `min` the conjunction and `max` the disjunction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Match {
    No,
    /// It may match some of them.
    Maybe,
    Yes,
}

impl From<bool> for Match {
    fn from(matches: bool) -> Self {
        if matches { Self::Yes } else { Self::No }
    }
}

/// A rule.
#[derive(Clone, Debug)]
pub(super) enum Matcher {
    /// A name, or a wildcard for one label.
    Host(HostName),
    /// The hosts that match a regular expression. `name` is the name or wildcard that it stands for, if there is one.
    HostPattern {
        regex: Rc<Regex>,
        name: Option<HostName>,
        is_wider_than_name: bool,
    },
    Path(PathMatch),
    /// A condition that routes cannot express, such as one about headers.
    Unknown,
    Not(Box<Self>),
    All(Vec<Self>),
    Any(Vec<Self>),
}

impl Matcher {
    /// The rule for a host and a path.
    pub(super) fn of(host: Option<HostName>, path: PathMatch) -> Self {
        Self::All(host.map(Self::Host).into_iter().chain([Self::Path(path)]).collect())
    }

    /// Evaluates the rule for a cell. Without a path, the result is for all cells of the host together.
    pub(super) fn matches(&self, host: Option<&HostName>, path: Option<&PathMatch>) -> Match {
        match self {
            Self::Host(name) => host.is_some_and(|host| name.covers(host.as_str())).into(),
            Self::HostPattern { regex, name, is_wider_than_name } => match (host, name) {
                (Some(host), None) if host.wildcard_domain().is_some() => Match::Maybe,
                (Some(host), _) => regex.is_match(&host.as_str().replace('*', "any")).into(),
                (None, _) if *is_wider_than_name => Match::Maybe,
                (None, _) => Match::No,
            },
            Self::Path(own) => path.map_or(Match::Maybe, |path| contains_path(own, path).into()),
            Self::Unknown => Match::Maybe,
            Self::Not(inner) => match inner.matches(host, path) {
                Match::No => Match::Yes,
                Match::Maybe => Match::Maybe,
                Match::Yes => Match::No,
            },
            Self::All(parts) => {
                parts.iter().map(|part| part.matches(host, path)).min().unwrap_or(Match::Yes)
            }
            Self::Any(parts) => {
                parts.iter().map(|part| part.matches(host, path)).max().unwrap_or(Match::No)
            }
        }
    }

    /// The hosts and paths that it names.
    pub(super) fn names(&self) -> Names {
        let mut names = Names::default();
        let mut pending = vec![self];
        while let Some(matcher) = pending.pop() {
            match matcher {
                Self::Host(name) => drop(names.hosts.insert(name.clone())),
                Self::HostPattern { name, .. } => names.hosts.extend(name.clone()),
                Self::Path(path) => drop(names.paths.insert(path.clone())),
                Self::Unknown => {}
                Self::Not(inner) => pending.push(inner),
                Self::All(parts) | Self::Any(parts) => pending.extend(parts),
            }
        }
        names
    }
}

/// The hosts and paths in a rule.
#[derive(Clone, Debug, Default)]
pub(super) struct Names {
    pub(super) hosts: BTreeSet<HostName>,
    pub(super) paths: BTreeSet<PathMatch>,
}

impl Names {
    /// Whether the rule spells out a cell, instead of only matching it.
    pub(super) fn has(&self, cell: &Cell) -> bool {
        let has_host = cell.host.as_ref().is_none_or(|host| self.hosts.contains(host));
        has_host && (cell.path == PathMatch::default() || self.paths.contains(&cell.path))
    }
}

/// Labels have no [`PathMatch::Segments`] other than `/`, so it can be treated as a prefix.
pub(super) fn contains_path(wide: &PathMatch, narrow: &PathMatch) -> bool {
    match wide {
        PathMatch::Exact(_) => wide == narrow,
        PathMatch::Segments(_) | PathMatch::Prefix(_) => wide.matches(narrow.as_str()),
    }
}

/// How specific a host is: a name ranks above a wildcard, and that above any host.
pub(super) fn host_rank(host: Option<&HostName>) -> u8 {
    host.map_or(0, |host| if host.wildcard_domain().is_some() { 1 } else { 2 })
}

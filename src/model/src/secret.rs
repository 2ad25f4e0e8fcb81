//! The scopes of secrets.

use std::{fmt, str::FromStr};

use super::{InvalidName, ProjectName, ServiceKey};

/// The services that may mount a secret.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SecretScope {
    /// All services of the cluster.
    Cluster,
    /// The services of one project.
    Project(ProjectName),
    /// One service.
    Service(ServiceKey),
}

impl SecretScope {
    /// Whether a service may mount it.
    #[must_use]
    pub fn allows(&self, service: &ServiceKey) -> bool {
        match self {
            Self::Cluster => true,
            Self::Project(project) => *project == service.project,
            Self::Service(allowed) => allowed == service,
        }
    }

    /// Whether any service of a project may mount it.
    #[must_use]
    pub fn is_available_in(&self, project: &ProjectName) -> bool {
        self.project().is_none_or(|allowed| allowed == project)
    }

    /// The only project whose services may mount it. `None`: there is no such limit.
    #[must_use]
    pub fn project(&self) -> Option<&ProjectName> {
        match self {
            Self::Cluster => None,
            Self::Project(project) => Some(project),
            Self::Service(service) => Some(&service.project),
        }
    }

    /// Whether both scopes are available in one project. A project's Compose files refer to a secret by its name alone.
    #[must_use]
    pub fn overlaps(&self, other: &Self) -> bool {
        self.project().is_none_or(|project| other.is_available_in(project))
    }
}

impl fmt::Display for SecretScope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster => f.write_str("*"),
            Self::Project(project) => project.fmt(f),
            Self::Service(service) => service.fmt(f),
        }
    }
}

impl FromStr for SecretScope {
    type Err = InvalidName;

    /// Parses `*`, `shop` or `shop/db`.
    fn from_str(text: &str) -> Result<Self, InvalidName> {
        Ok(match text.split_once('/') {
            _ if text == "*" => Self::Cluster,
            None => Self::Project(text.parse()?),
            Some((project, service)) => {
                Self::Service(ServiceKey { project: project.parse()?, service: service.parse()? })
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scope(text: &str) -> SecretScope {
        text.parse().unwrap()
    }

    #[test]
    fn a_scope_allows_the_services_in_it() {
        let web = ServiceKey { project: "shop".parse().unwrap(), service: "web".parse().unwrap() };
        let scopes = ["*", "shop", "shop/web", "shop/db", "blog", "blog/web"];
        let allowing = scopes.into_iter().filter(|text| scope(text).allows(&web));
        assert_eq!(allowing.collect::<Vec<_>>(), ["*", "shop", "shop/web"]);
        assert!(
            scope("shop/db").is_available_in(&web.project)
                && !scope("blog").is_available_in(&web.project)
        );
    }

    #[test]
    fn scopes_overlap_if_both_are_available_in_one_project() {
        let all = ["*", "shop", "shop/web", "shop/db", "blog"];
        for (text, expected) in [
            ("*", &all[..]),
            ("shop", &["*", "shop", "shop/web", "shop/db"]),
            ("shop/web", &["*", "shop", "shop/web", "shop/db"]),
            ("blog", &["*", "blog"]),
        ] {
            let overlapping = all.into_iter().filter(|other| scope(text).overlaps(&scope(other)));
            assert_eq!(overlapping.collect::<Vec<_>>(), expected, "{text}");
        }
    }

    #[test]
    fn a_scope_round_trips() {
        for text in ["*", "shop", "shop/web"] {
            assert_eq!(scope(text).to_string(), text);
        }
        for invalid in ["", "Shop", "shop/", "/web", "a/b/c"] {
            assert!(invalid.parse::<SecretScope>().is_err(), "{invalid}");
        }
    }
}

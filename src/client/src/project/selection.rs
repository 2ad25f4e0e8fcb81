//! Which deployed services an operation acts on. As in Docker Compose, these are the active services of the Compose
//! files, or all services if no file is read.

use super::outline::Outline;

/// The project of an operation, and what its Compose files declare.
#[derive(Clone, Debug)]
pub struct Selection {
    /// The name of the project.
    pub project: String,
    /// `None` if the project is selected by its name alone.
    pub outline: Option<Outline>,
}

/// How the Compose files regard a deployed service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// The operation acts on it.
    Active,
    /// Its profiles are inactive.
    Inactive,
    /// The files do not have it.
    Orphan,
}

impl Selection {
    /// The whole project, regardless of its files.
    pub fn whole(project: String) -> Self {
        Self { project, outline: None }
    }

    /// How the Compose files regard a deployed service.
    pub fn standing(&self, service: &str) -> Standing {
        match &self.outline {
            Some(outline) if outline.services.contains_key(service) => Standing::Active,
            Some(outline) if outline.inactive.iter().any(|name| name == service) => {
                Standing::Inactive
            }
            Some(_) => Standing::Orphan,
            None => Standing::Active,
        }
    }
}

//! The names that services can refer to.

use std::collections::{BTreeMap, BTreeSet};

use fizz_model::{ProjectName, ServiceName};

use super::{super::tree_query, cursor::Cursor, image};

/// How strictly a project is decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecodeMode {
    /// A complete project: all errors are reported.
    Complete,
    /// A project with errors in other places. Images and references may be missing because of those.
    Partial,
    /// A stored deployment: references to removed services are allowed, and nothing is refused that was accepted once.
    Stored,
}

/// The names that services can refer to.
pub(crate) struct DeclaredNames<'a> {
    pub(super) project: &'a ProjectName,
    mode: DecodeMode,
    services: BTreeSet<&'a str>,
    /// The names in each other section of the top level.
    resources: BTreeMap<&'static str, BTreeSet<&'a str>>,
}

impl<'a> DeclaredNames<'a> {
    pub(super) fn of(root: &Cursor<'a>, project: &'a ProjectName, mode: DecodeMode) -> Self {
        let keys = |section| {
            let section =
                root.node().into_iter().flat_map(|node| tree_query::section(node, section));
            section.map(|(key, _)| key).collect::<BTreeSet<_>>()
        };
        Self {
            project,
            mode,
            services: keys("services"),
            resources: ["networks", "volumes", "configs", "secrets"]
                .map(|section| (section, keys(section)))
                .into(),
        }
    }

    /// Whether values can be missing because of errors that are already reported.
    pub(crate) fn is_partial(&self) -> bool {
        self.mode == DecodeMode::Partial
    }

    /// Parses a reference to a service of this project. An unknown service is an error.
    pub(crate) fn service(&self, name: &str, cursor: &Cursor<'_>) -> Option<ServiceName> {
        if self.mode == DecodeMode::Complete && !self.services.contains(name) {
            cursor.error(format!(
                "there is no service `{name}` in this project; declare it under `services`, or \
                 enable its profile"
            ));
            return None;
        }
        parse_service(name, cursor)
    }

    /// Adds an error if a text is not a valid image name. `context` is inserted into the message after the name.
    pub(crate) fn check_image(&self, text: &str, context: &str, cursor: &Cursor<'_>) {
        if self.mode == DecodeMode::Stored {
            return;
        }
        if let Err(message) = image::check(text) {
            cursor.error(format!("`{text}`{context} is not a valid image name: {message}"));
        }
    }

    /// Adds an error if a backup names a secret that is not declared. A stored deployment can have the volume of an
    /// earlier version without its secrets.
    pub(crate) fn check_backup_secret(&self, name: &str, cursor: &Cursor<'_>) {
        if self.mode != DecodeMode::Stored {
            self.check_declared("secrets", name, cursor);
        }
    }

    /// Adds an error if a volume is derived from one that is not declared. A stored deployment can have the volume of an
    /// earlier version without its origin.
    pub(crate) fn check_origin_volume(&self, name: &str, cursor: &Cursor<'_>) {
        if self.mode != DecodeMode::Stored {
            self.check_declared("volumes", name, cursor);
        }
    }

    /// Whether a service has this name, in any case, as DNS ignores that. A stored deployment may still have a service
    /// that its files no longer have.
    pub(crate) fn is_name_of_service(&self, name: &str) -> bool {
        self.mode != DecodeMode::Stored
            && self.services.iter().any(|it| it.eq_ignore_ascii_case(name))
    }

    /// Whether the top-level `section` declares a name.
    pub(crate) fn is_declared(&self, section: &'static str, name: &str) -> bool {
        self.resources.get(section).is_some_and(|names| names.contains(name))
    }

    /// Adds an error if the top-level `section` does not declare a name.
    pub(crate) fn check_declared(&self, section: &'static str, name: &str, cursor: &Cursor<'_>) {
        if !self.is_declared(section, name) && !self.is_partial() {
            cursor.error(format!("`{name}` is not declared under the top-level `{section}`"));
        }
    }
}

pub(crate) fn parse_service(name: &str, cursor: &Cursor<'_>) -> Option<ServiceName> {
    name.parse().map_err(|error: fizz_model::InvalidName| cursor.error(error.to_string())).ok()
}

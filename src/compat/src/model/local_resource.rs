//! `LocalResource`, in which a network of the container engine is a device.

use std::fmt;

use fizz_model::LocalResource as Inner;

/// One of the strings that a node advertises, without the prefix that says its kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LocalResource<'a> {
    Volume(&'a str),
    Path(&'a str),
    Image(&'a str),
    Device(&'a str),
    Generic(&'a str),
    TakenName(&'a str),
    TakenPort(&'a str),
    FullDisk,
}

impl<'a> LocalResource<'a> {
    #[must_use]
    pub fn parse(text: &'a str) -> Self {
        match Inner::parse(text) {
            Inner::Volume(name) => Self::Volume(name),
            Inner::Path(path) => Self::Path(path),
            Inner::Image(digits) => Self::Image(digits),
            Inner::Device(names) => Self::Device(names),
            Inner::EngineNetwork(_) => Self::Device(text.strip_prefix("device/").unwrap_or(text)),
            Inner::Generic(amount) => Self::Generic(amount),
            Inner::TakenName(name) => Self::TakenName(name),
            Inner::TakenPort(port) => Self::TakenPort(port),
            Inner::FullDisk => Self::FullDisk,
        }
    }

    #[must_use]
    pub fn is_data(self) -> bool {
        self.to_inner().is_data()
    }

    fn to_inner(self) -> Inner<'a> {
        match self {
            Self::Volume(name) => Inner::Volume(name),
            Self::Path(path) => Inner::Path(path),
            Self::Image(digits) => Inner::Image(digits),
            Self::Device(names) => Inner::Device(names),
            Self::Generic(amount) => Inner::Generic(amount),
            Self::TakenName(name) => Inner::TakenName(name),
            Self::TakenPort(port) => Inner::TakenPort(port),
            Self::FullDisk => Inner::FullDisk,
        }
    }
}

impl fmt::Display for LocalResource<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_inner().fmt(f)
    }
}

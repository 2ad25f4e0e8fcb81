//! The labels and variables with which services configure other proxies (Traefik, Caddy, nginx-proxy), with their
//! positions, and the warnings about them. Fizz derives its own HTTP routes from them.

use std::{collections::BTreeMap, fmt::Display};

use fizz_model::registry::image_name;

use crate::{
    decode::text,
    tree::{Node, Path, Position, Value},
    x_fizz::http::values,
};

/// A service of the project.
#[derive(Clone, Copy)]
pub(super) struct Service<'a> {
    pub(super) name: &'a str,
    pub(super) node: &'a Node,
    /// Whether it has an active profile. Other services get no routes, but what they define can be used.
    pub(super) is_active: bool,
}

impl<'a> Service<'a> {
    /// Its `labels`, then its `deploy.labels`.
    pub(super) fn labels(self) -> impl Iterator<Item = Label<'a>> {
        self.entries(&["labels"]).chain(self.entries(&["deploy", "labels"]))
    }

    /// Its environment variables.
    pub(super) fn variables(self) -> impl Iterator<Item = Label<'a>> {
        self.entries(&["environment"])
    }

    fn entries(self, section: &'static [&'static str]) -> impl Iterator<Item = Label<'a>> {
        let map = section.iter().try_fold(self.node, |node, key| node.get(key));
        map.and_then(Node::as_map).into_iter().flatten().map(move |(name, entry)| Label {
            position: entry.key_position,
            service: self.name,
            section: Some(section),
            name,
            value: entry.node.as_text().unwrap_or_default().trim(),
        })
    }

    /// One of its own keys, for a warning about the whole value.
    pub(super) fn key(self, name: &'static str) -> Option<Label<'a>> {
        self.entries(&[]).find(|label| label.name == name)
    }

    /// The items of one of its lists.
    pub(super) fn items(self, key: &str) -> &'a [Node] {
        self.node.get(key).and_then(Node::as_list).unwrap_or_default()
    }

    /// The name of its image, without the registry, the owner and the tag.
    pub(super) fn image_name(self) -> &'a str {
        image_name(self.node.get("image").and_then(Node::as_text).unwrap_or_default())
    }

    /// Whether the TCP ports that it publishes include this port of the node.
    pub(super) fn publishes(self, port: u16) -> bool {
        let ports = self.items("ports").iter().filter(|item| values::is_tcp(item));
        let mut ranges = ports.filter_map(|item| text::ports(item.get("published")?.as_text()?));
        ranges.any(|(first, last)| (first..=last).contains(&port))
    }

    /// Whether its routes come from its labels: it is active, and has no `x-fizz.http`.
    pub(super) fn takes_derived_routes(self) -> bool {
        let is_unset = |node: &Node| node.value == Value::Null;
        let lacks_routes = |fizz_settings: &Node| {
            fizz_settings.as_map().is_some() && fizz_settings.get("http").is_none_or(is_unset)
        };
        self.is_active
            && self.node.get("x-fizz").is_none_or(|node| is_unset(node) || lacks_routes(node))
    }
}

/// A label, an environment variable, or a setting in a file of the service's proxy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Label<'a> {
    pub(super) position: Position,
    pub(super) service: &'a str,
    /// The keys from the service to the mapping that has it. `None` for a setting in a file.
    section: Option<&'static [&'static str]>,
    pub(super) name: &'a str,
    pub(super) value: &'a str,
}

impl<'a> Label<'a> {
    /// A setting in a configuration file of the proxy that `service` runs.
    pub(super) fn in_file(
        position: Position,
        service: &'a str,
        name: &'a str,
        value: &'a str,
    ) -> Self {
        Self { position, service, section: None, name, value }
    }

    pub(super) fn is_in_file(self) -> bool {
        self.section.is_none()
    }

    pub(super) fn path(self) -> Path {
        let Some(section) = self.section else { return Path::default().key(self.name) };
        let keys = ["services", self.service].into_iter().chain(section.iter().copied());
        keys.fold(Path::default(), |path, key| path.key(key)).key(self.name)
    }

    /// The items of a value with commas between them.
    pub(super) fn list(self) -> impl Iterator<Item = &'a str> {
        self.value.split(',').map(str::trim).filter(|item| !item.is_empty())
    }

    /// Whether the value is true for Go's `strconv.ParseBool`.
    pub(super) fn is_true(self) -> bool {
        ["1", "t", "true"].iter().any(|text| self.value.eq_ignore_ascii_case(text))
    }

    pub(super) fn unsupported(self, reason: impl Into<String>) -> Unsupported<'a> {
        Unsupported { label: self, reason: reason.into() }
    }

    /// The value as a port.
    pub(super) fn port(self) -> Result<u16, Unsupported<'a>> {
        let port = self.value.parse().ok().filter(|port| *port != 0);
        port.ok_or_else(|| self.unsupported(format!("`{}` is not a port", self.value)))
    }
}

/// A label because of which there is no route.
#[derive(Clone, Debug)]
pub(super) struct Unsupported<'a> {
    pub(super) label: Label<'a>,
    pub(super) reason: String,
}

/// The warnings about labels. A label has at most one, and one about a missing route replaces others.
#[derive(Default)]
pub(super) struct Warnings<'a>(BTreeMap<Label<'a>, String>);

impl<'a> Warnings<'a> {
    pub(super) fn add(&mut self, label: Label<'a>, message: impl Into<String>) {
        self.0.entry(label).or_insert_with(|| message.into());
    }

    /// Warns about a label without which the routes still work.
    pub(super) fn ignore(&mut self, label: Label<'a>, reason: impl Display) {
        self.add(label, format!("is ignored: {reason}; remove it"));
    }

    /// Warns that a label gives no route.
    pub(super) fn refuse(&mut self, Unsupported { label, reason }: Unsupported<'a>) {
        let message = format!(
            "creates no route: {reason}; change that, or define the service's routes in `x-fizz.http`"
        );
        self.0.insert(label, message);
    }

    /// Like [`Self::refuse`], unless the label has a warning already.
    pub(super) fn refuse_unless_warned(&mut self, unsupported: Unsupported<'a>) {
        if !self.0.contains_key(&unsupported.label) {
            self.refuse(unsupported);
        }
    }

    /// Warns that the port of a route is a guess. The proxies can read the ports of an image; loading cannot.
    pub(super) fn guess_port(&mut self, label: Label<'a>, port: u16, setting: &str) {
        let message = format!(
            "specifies no port, and the service does not have exactly one under `expose` and `ports`, so requests go to \
             port {port}; set `{setting}` to the container's port"
        );
        self.add(label, message);
    }

    pub(super) fn into_messages(self) -> impl Iterator<Item = (Label<'a>, String)> {
        self.0.into_iter()
    }
}

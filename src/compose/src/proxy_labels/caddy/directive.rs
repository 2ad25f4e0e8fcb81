//! The Caddyfile that caddy-docker-proxy makes of labels: each part of a label's name is a directive inside the one before.

use std::collections::BTreeMap;

use crate::proxy_labels::label::{Label, Service};

/// The maximum depth of directives. The rest of a longer name is one unknown directive.
const DEPTH_MAX: usize = 8;

/// A site, a directive or a matcher.
pub(super) struct Directive<'a> {
    /// Its name, without the numbers that order and separate directives: `route` for `1_route_2`.
    pub(super) name: &'a str,
    /// Its own label, or else the first one inside it.
    pub(super) label: Label<'a>,
    /// Its arguments as one text.
    pub(super) value: &'a str,
    children: BTreeMap<&'a str, Directive<'a>>,
}

impl<'a> Directive<'a> {
    /// The top-level blocks in the labels of a service: `caddy`, `caddy_0` and so on.
    pub(super) fn blocks(service: Service<'a>) -> Vec<Self> {
        let mut blocks = BTreeMap::new();
        for label in service.labels().filter(|label| is_caddy_label(label.name)) {
            let mut siblings: &mut BTreeMap<&str, Self> = &mut blocks;
            let mut parts = label.name.splitn(DEPTH_MAX, '.').peekable();
            while let Some(part) = parts.next() {
                let directive = siblings.entry(part).or_insert_with(|| Self {
                    name: without_numbers(part),
                    label,
                    value: "",
                    children: BTreeMap::new(),
                });
                if parts.peek().is_none() {
                    directive.label = label;
                    directive.value = label.value;
                }
                siblings = &mut directive.children;
            }
        }
        blocks.into_values().collect()
    }

    /// The directives in its block.
    pub(super) fn children(&self) -> impl Iterator<Item = &Self> {
        self.children.values()
    }

    /// The directive with this name in its block. `None` if there are several.
    pub(super) fn only_child(&self, name: &str) -> Option<&Self> {
        let mut named = self.children().filter(|child| child.name == name);
        let first = named.next();
        if named.next().is_some() { None } else { first }
    }

    /// Its first argument if that is a matcher, and the other arguments.
    pub(super) fn split_matcher(&self) -> (Option<&'a str>, &'a str) {
        let (first, rest) = first_word(self.value);
        match first {
            "*" => (None, rest),
            _ if first.starts_with(['/', '@']) => (Some(first), rest),
            _ => (None, self.value),
        }
    }
}

pub(super) fn is_caddy_label(name: &str) -> bool {
    name.split('.').next().map(without_numbers) == Some("caddy")
}

/// The first word of a text, and the rest.
pub(super) fn first_word(text: &str) -> (&str, &str) {
    text.split_once(char::is_whitespace)
        .map_or((text, ""), |(word, rest)| (word, rest.trim_start()))
}

fn without_numbers(part: &str) -> &str {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let name =
        part.split_once('_').filter(|(order, _)| is_number(order)).map_or(part, |(_, name)| name);
    name.rsplit_once('_').filter(|(_, index)| is_number(index)).map_or(name, |(name, _)| name)
}

//! Removes duplicates from lists whose items have a key. Of two items with the same key, the later one replaces the
//! earlier one.
//!
//! The keys follow the Compose specification's chapter on merging.

use std::{borrow::Cow, collections::BTreeMap};

use super::volumes;
use crate::{
    tree::{Node, Value},
    tree_query,
};

type KeyOf = fn(&Node) -> Option<Cow<'_, str>>;

const KEYED_LISTS: &[(&str, KeyOf)] = &[
    ("networks.*.labels", name_key),
    ("services.*.annotations", name_key),
    ("services.*.build.additional_contexts", name_key),
    ("services.*.build.args", name_key),
    ("services.*.build.labels", name_key),
    ("services.*.build.tags", text_key),
    ("services.*.cap_add", text_key),
    ("services.*.cap_drop", text_key),
    ("services.*.configs", config_key),
    ("services.*.deploy.labels", name_key),
    ("services.*.devices", device_key),
    ("services.*.dns", text_key),
    ("services.*.dns_opt", name_key),
    ("services.*.dns_search", text_key),
    ("services.*.env_file", env_file_key),
    ("services.*.expose", text_key),
    ("services.*.labels", name_key),
    ("services.*.links", text_key),
    ("services.*.networks.*.aliases", text_key),
    ("services.*.networks.*.link_local_ips", text_key),
    ("services.*.ports", port_key),
    ("services.*.profiles", text_key),
    ("services.*.secrets", secret_key),
    ("services.*.environment", name_key),
    ("services.*.sysctls", name_key),
    ("services.*.tmpfs", name_key),
    ("services.*.volumes", mount_key),
];

/// Removes earlier items with the same key as a later one.
pub fn drop_duplicates(root: &mut Node) {
    for (pattern, key_of) in KEYED_LISTS {
        tree_query::visit_each(root, pattern, &mut |node, _| drop_earlier_items(node, *key_of));
    }
}

/// Whether a list has an item more than once.
pub(crate) fn has_duplicates<T: Ord>(mut items: Vec<T>) -> bool {
    items.sort();
    items.windows(2).any(|pair| pair[0] == pair[1])
}

fn drop_earlier_items(node: &mut Node, key_of: KeyOf) {
    let Value::List(list) = &mut node.value else { return };
    if !has_duplicates(list.iter().filter_map(key_of).collect()) {
        return;
    }
    let mut indices: BTreeMap<String, usize> = BTreeMap::new();
    let mut unique_items: Vec<Node> = Vec::with_capacity(list.len());
    for item in std::mem::take(list) {
        let Some(key) = key_of(&item) else {
            unique_items.push(item);
            continue;
        };
        match indices.get(key.as_ref()) {
            Some(index) => unique_items[*index] = item,
            None => {
                indices.insert(key.into_owned(), unique_items.len());
                unique_items.push(item);
            }
        }
    }
    *list = unique_items;
}

fn text<'a>(node: &'a Node, key: &str) -> Option<Cow<'a, str>> {
    Some(node.get(key)?.as_text()?.into())
}

fn text_key(item: &Node) -> Option<Cow<'_, str>> {
    Some(item.as_text()?.into())
}

fn name_key(item: &Node) -> Option<Cow<'_, str>> {
    let text = item.as_text()?;
    Some(text.split_once('=').map_or(text, |(name, _)| name).into())
}

fn env_file_key(item: &Node) -> Option<Cow<'_, str>> {
    text_key(item).or_else(|| text(item, "path"))
}

fn secret_key(item: &Node) -> Option<Cow<'_, str>> {
    file_reference_key(item, "/run/secrets")
}

fn config_key(item: &Node) -> Option<Cow<'_, str>> {
    file_reference_key(item, "")
}

fn file_reference_key<'a>(item: &'a Node, folder: &str) -> Option<Cow<'a, str>> {
    let source = || text_key(item).or_else(|| text(item, "source"));
    text(item, "target").or_else(|| Some(format!("{folder}/{}", source()?).into()))
}

fn device_key(item: &Node) -> Option<Cow<'_, str>> {
    let Some(short_syntax) = item.as_text() else { return text(item, "target") };
    let mut fields = short_syntax.split(':');
    let source = fields.next()?;
    Some(fields.next().unwrap_or(source).into())
}

fn mount_key(item: &Node) -> Option<Cow<'_, str>> {
    match item.as_text() {
        Some(short_syntax) => volumes::parse(short_syntax).ok().map(|mount| mount.target.into()),
        None => text(item, "target"),
    }
}

fn port_key(item: &Node) -> Option<Cow<'_, str>> {
    if item.as_text().is_some() {
        return text_key(item);
    }
    let text_or = |key, default| text(item, key).unwrap_or(Cow::Borrowed(default));
    let ip = text_or("host_ip", "0.0.0.0");
    let published = text_or("published", "");
    Some(
        format!("{ip}:{published}:{}/{}", text(item, "target")?, text_or("protocol", "tcp")).into(),
    )
}

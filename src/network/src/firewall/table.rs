//! The content of the table `fizz`, and the commands of nft(8) that load or update it.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write,
};

/// Deletes the table. Creating it first avoids an error if it does not exist.
pub(super) const DELETION: &str = "table inet fizz\ndelete table inet fizz\n";

/// The content of this node's table.
#[derive(Debug, PartialEq, Eq)]
#[doc(hidden)]
pub struct Table {
    /// Everything except `sets`.
    body: String,
    /// The sets and maps that change with each container, by their names.
    sets: BTreeMap<String, Set>,
}

#[derive(Debug, PartialEq, Eq)]
struct Set {
    element_type: String,
    elements: BTreeSet<String>,
}

impl Table {
    pub(super) fn new(body: String) -> Self {
        Self { body, sets: BTreeMap::new() }
    }

    /// Adds a set, or a map if the type and the elements have the form `KEY : VALUE`.
    pub(super) fn add_set(
        &mut self,
        name: String,
        element_type: String,
        elements: impl Iterator<Item = String>,
    ) {
        self.sets.insert(name, Set { element_type, elements: elements.collect() });
    }

    /// The commands that replace the table as a whole.
    pub(super) fn replacement(&self) -> String {
        let mut text = format!("{DELETION}table inet fizz {{\n");
        for (name, set) in &self.sets {
            let kind = if set.element_type.contains(" : ") { "map" } else { "set" };
            let elements = elements(set.elements.iter().cloned());
            let _ = writeln!(text, "  {kind} {name} {{ type {}; {elements} }}", set.element_type);
        }
        text + &self.body + "}\n"
    }

    /// The commands that turn the `current` table into this one, if only elements differ.
    pub(super) fn update_from(&self, current: &Self) -> Option<String> {
        if self.body != current.body || !self.sets.keys().eq(current.sets.keys()) {
            return None;
        }
        let mut text = String::new();
        for ((name, new), old) in self.sets.iter().zip(current.sets.values()) {
            let removed = old.elements.difference(&new.elements);
            let removed = removed.filter_map(|element| element.split(" : ").next()).collect();
            let added = new.elements.difference(&old.elements).map(String::as_str).collect();
            let commands: [(_, Vec<&str>); 2] = [("delete", removed), ("add", added)];
            for (verb, items) in commands.iter().filter(|(_, items)| !items.is_empty()) {
                let _ =
                    writeln!(text, "{verb} element inet fizz {name} {{ {} }}", items.join(", "));
            }
        }
        Some(text)
    }
}

/// The elements in a set's declaration; empty sets have no `elements`.
pub(super) fn elements(items: impl Iterator<Item = String>) -> String {
    let items: Vec<String> = items.collect();
    if items.is_empty() {
        return String::new();
    }
    format!("elements = {{ {} }};", items.join(", "))
}

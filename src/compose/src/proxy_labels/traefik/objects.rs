//! Groups the labels `traefik.http.KIND.NAME.OPTION` into routers, services and middlewares.

use std::collections::{BTreeMap, btree_map};

use crate::proxy_labels::label::{Label, Service};

/// The labels of a router, service or middleware, by the names of their options in lower case.
pub(super) type Options<'a> = BTreeMap<String, Label<'a>>;

/// The objects of one kind by name. `None`: it has several different definitions.
pub(super) type Definitions<'a> = BTreeMap<String, Option<Options<'a>>>;

/// The labels of a service for Traefik, with their names in lower case and without `traefik.`.
pub(super) fn labels(service: Service<'_>) -> impl Iterator<Item = (String, Label<'_>)> {
    service.labels().filter_map(|label| {
        let (prefix, name) = label.name.split_once('.')?;
        prefix.eq_ignore_ascii_case("traefik").then(|| (name.to_ascii_lowercase(), label))
    })
}

/// The objects of one kind that a service defines, by their names in lower case.
pub(super) fn objects<'a>(service: Service<'a>, kind: &str) -> BTreeMap<String, Options<'a>> {
    let mut objects: BTreeMap<String, Options<'a>> = BTreeMap::new();
    for (name, label) in labels(service) {
        if let ["http", label_kind, name, option] = name.splitn(4, '.').collect::<Vec<_>>()[..]
            && label_kind == kind
        {
            objects.entry(name.to_owned()).or_default().insert(option.to_owned(), label);
        }
    }
    objects
}

/// The objects of one kind that several services define.
pub(super) fn definitions<'a: 'b, 'b>(
    services: impl Iterator<Item = &'b Service<'a>>,
    kind: &str,
) -> Definitions<'a> {
    merge(services.flat_map(|service| objects(*service, kind)))
}

/// Collects objects of which several may have the same name.
pub(super) fn merge<'a>(objects: impl Iterator<Item = (String, Options<'a>)>) -> Definitions<'a> {
    let values = |options: &Options<'a>| -> Vec<(String, &str)> {
        options.iter().map(|(option, label)| (option.clone(), label.value)).collect()
    };
    let mut definitions = BTreeMap::new();
    for (name, options) in objects {
        match definitions.entry(name) {
            btree_map::Entry::Vacant(entry) => drop(entry.insert(Some(options))),
            btree_map::Entry::Occupied(mut entry) => {
                entry.get_mut().take_if(|earlier| values(earlier) != values(&options));
            }
        }
    }
    definitions
}

/// The name of an object of the file provider. Unlike the names in labels, it is case-sensitive.
pub(super) fn file_name(name: &str) -> String {
    format!("{name}@file")
}

/// The name of the object that a reference means. Without `@`, the object has the same provider as `referrer`. Objects in
/// labels have no provider in their names.
pub(super) fn resolve(reference: &str, referrer: Label<'_>) -> String {
    if reference.ends_with("@file") {
        return reference.to_owned();
    } else if referrer.is_in_file() && !reference.contains('@') {
        return file_name(reference);
    }
    let name = reference.to_ascii_lowercase();
    name.strip_suffix("@docker").or_else(|| name.strip_suffix("@swarm")).unwrap_or(&name).to_owned()
}

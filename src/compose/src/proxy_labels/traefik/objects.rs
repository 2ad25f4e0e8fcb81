//! Groups the labels `traefik.http.KIND.NAME.OPTION` into routers, services and middlewares.

use std::collections::BTreeMap;

use crate::proxy_labels::label::{Label, Service};

/// The labels of a router, service or middleware, by the names of their options in lower case.
pub(super) type Options<'a> = BTreeMap<String, Label<'a>>;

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

/// The name that a reference has in labels. One with another provider, such as `@file`, keeps it, and matches no label.
pub(super) fn local_name(reference: &str) -> String {
    let name = reference.to_ascii_lowercase();
    name.strip_suffix("@docker").or_else(|| name.strip_suffix("@swarm")).unwrap_or(&name).to_owned()
}

//! Which services of a project have clients, as far as their file tells.

use std::collections::BTreeSet;

use fizz_model::{
    ServiceName,
    spec::{CommandLine, ContainerSpec, HealthTest, NetworkMode, ProjectSpec, ServiceSpec},
};

/// The words in the name of a variable whose value is a host.
const HOST_WORDS: [&str; 3] = ["HOST", "ADDR", "SERVER"];

/// The services that something connects to.
pub(super) fn services_with_clients(project: &ProjectSpec) -> BTreeSet<ServiceName> {
    let mut served = BTreeSet::new();
    let mut hosts = BTreeSet::new();
    for spec in project.services.values() {
        served.extend(spec.depends_on.keys().cloned());
        served.extend(spec.container.links.iter().map(|(service, _)| service.clone()));
        let own_names = names_of(spec);
        hosts.extend(hosts_in(&spec.container).filter(|host| !own_names.contains(host)));
    }

    for spec in project.services.values() {
        // The ports of a shared network namespace are in the definition of its owner.
        let owner = if let NetworkMode::Service(owner) = &spec.container.network {
            project.services.get(owner)
        } else {
            None
        };
        let settings = &spec.x_fizz;
        if declares_port(spec)
            || owner.is_some_and(|owner| declares_port(owner))
            || settings.export.is_some()
            || settings.primary.is_some()
            || settings.group.is_some()
            || names_of(spec).iter().any(|name| hosts.contains(name))
        {
            served.insert(spec.name.clone());
        }
    }
    served
}

/// Whether its file names a port on which it serves.
pub(crate) fn declares_port(spec: &ServiceSpec) -> bool {
    let test = spec.container.health.as_ref().and_then(|health| health.test.as_ref());
    !spec.container.ports.is_empty()
        || !spec.container.expose.is_empty()
        || spec.x_fizz.is_routed()
        || matches!(test, Some(HealthTest::Http(_) | HealthTest::Tcp(_)))
}

/// The names under which other containers find a service.
fn names_of(spec: &ServiceSpec) -> Vec<&str> {
    let mut names = vec![spec.name.as_str()];
    names.extend(spec.container_name.as_ref().map(|name| name.as_str()));
    for (_, attachment) in spec.container.attachments() {
        names.extend(attachment.aliases.iter().map(String::as_str));
    }
    names
}

/// The hosts that a container's variables and its command line name. A bare word is none, or `celery worker` would make a
/// client of the service `worker`.
fn hosts_in(container: &ContainerSpec) -> impl Iterator<Item = &str> {
    let mut hosts = vec![];
    for (name, value) in &container.environment {
        let Some(value) = value else { continue };
        if HOST_WORDS.iter().any(|word| name.contains(word)) {
            hosts.push(value.as_str());
        }
        hosts.extend(hosts_in_addresses(value));
    }
    for line in [&container.entrypoint, &container.command] {
        if let CommandLine::Words(words) = line {
            hosts.extend(words.iter().flat_map(|word| hosts_in_addresses(word)));
        }
    }
    hosts.into_iter()
}

/// The hosts of the addresses in a text: `redis://cache`, `user@db` or `api:8080`.
fn hosts_in_addresses(text: &str) -> Vec<&str> {
    let is_separator = |letter: char| !letter.is_ascii_alphanumeric() && !"._-".contains(letter);
    let mut hosts = vec![];
    let mut rest = text;
    while let Some(start) = rest.find(|letter| !is_separator(letter)) {
        let (before, word_and_more) = rest.split_at(start);
        let length = word_and_more.find(is_separator).unwrap_or(word_and_more.len());
        let (word, after) = word_and_more.split_at(length);

        let after_colon = after.strip_prefix(':');
        let has_port = after_colon.is_some_and(|it| it.starts_with(|it: char| it.is_ascii_digit()));
        let is_user = after.starts_with('@') || (after_colon.is_some() && !has_port);
        if has_port || (!is_user && (before.ends_with("://") || before.ends_with('@'))) {
            hosts.push(word);
        }
        rest = after;
    }
    hosts
}

#[cfg(test)]
mod tests {
    use super::hosts_in_addresses;

    #[test]
    fn only_the_hosts_of_addresses_count() {
        let cases: [(&str, &[&str]); 6] = [
            ("redis://cache/0", &["cache"]),
            ("postgres://worker:secret@db/shop", &["db"]),
            ("amqp://worker@queue", &["queue"]),
            ("--peers=one:2379,two:2379", &["one", "two"]),
            ("celery -A shop worker", &[]),
            ("größe: ü", &[]),
        ];
        for (text, hosts) in cases {
            assert_eq!(hosts_in_addresses(text), hosts, "{text}");
        }
    }
}

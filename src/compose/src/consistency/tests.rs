//! Tests of inconsistent and consistent projects.

use super::*;
use crate::{
    normalise,
    select::ServiceSelection,
    test_util::{canonical, file_with_service, problem_lines},
};

fn check_messages(text: &str) -> Vec<String> {
    let mut root = canonical(text);
    normalise::normalise(&mut root, "p", Some(&BTreeMap::new()));
    let mut problems = Problems::default();
    check(&root, &ServiceSelection::default().by_profile(&root), &mut problems);
    problem_lines(&problems)
}

#[test]
fn an_inconsistent_service_is_refused() {
    for (lines, expected) in [
        ("image: ''", "neither an `image` nor a `build`"),
        ("build: {dockerfile: a, dockerfile_inline: b}", "are mutually exclusive"),
        ("build: {additional_contexts: [a=service:gone]}", "no service \"gone\""),
        ("build: {additional_contexts: [a=service:db]}", "has no `build`"),
        ("platform: a\nbuild: {platforms: [b]}", "platform \"a\""),
        ("network_mode: host\nnetworks: [n]", "`network_mode` and `networks`"),
        ("network_mode: service:gone", "gone"),
        ("networks: [gone]", "network \"gone\""),
        ("volumes: ['gone:/a']", "volume \"gone\""),
        ("configs: [gone]", "config \"gone\""),
        ("secrets: [gone]", "secret \"gone\""),
        ("build: {secrets: [gone]}", "secret \"gone\""),
        ("models: [gone]", "model \"gone\""),
        ("depends_on: [gone]", "no such service"),
        ("depends_on: [off]", "enable one of its profiles: debug"),
        ("healthcheck: {test: [curl, x]}", "CMD-SHELL"),
        ("scale: 1\ndeploy: {replicas: 2}", "different values"),
        ("scale: -1", "at least 0"),
        ("deploy: {replicas: -1}", "deploy.replicas"),
        ("scale: 2\ncontainer_name: one", "container_name"),
        ("container_name: dbname", "already the container_name of \"db\""),
        ("cpus: 1\ndeploy: {resources: {limits: {cpus: 2}}}", "deploy.resources.limits.cpus"),
        ("mem_limit: 1g\ndeploy: {resources: {limits: {memory: 2g}}}", "limits.memory"),
        ("mem_limit: 1g\ndeploy: {resources: {limits: {cpus: 2}}}", "limits.memory"),
        (
            "mem_reservation: 1g\ndeploy: {resources: {reservations: {memory: 2g}}}",
            "reservations.memory",
        ),
        ("pids_limit: 1\ndeploy: {resources: {limits: {pids: 2}}}", "limits.pids"),
        ("develop: {watch: [{path: a, action: sync}]}", "needs a `target`"),
        ("develop: {watch: [{path: '', action: rebuild}]}", "blank"),
        ("tmpfs: [/a]\nvolumes: [/a]", "already mounted by services.web.tmpfs[0]"),
        ("gpus: [{count: 1, device_ids: [a]}]", "`count` and `device_ids`"),
        (
            "deploy: {resources: {reservations: {devices: [{capabilities: [gpu], count: 1, device_ids: [a]}]}}}",
            "reservations.devices[0]",
        ),
        ("ports: [{published: 80}]", "needs a non-zero `target`"),
        ("ports: [{target: 80, host_ip: here}]", "not an IP address"),
        ("volumes: [{type: tmpfs}]", "missing `target`"),
    ] {
        let text = format!(
            "{}  db: {{image: i, container_name: dbname}}\n  off: {{image: i, profiles: [debug]}}\nnetworks: {{n: }}\n",
            file_with_service(lines).replace("    image: i\n    image", "    image")
        );
        let messages = check_messages(&text);
        assert_eq!(messages.len(), 1, "{lines}: {messages:?}");
        assert!(messages[0].contains(expected), "{lines}: {messages:?}");
    }
}

#[test]
fn consistent_services_are_accepted() {
    for lines in [
        "depends_on: {off: {condition: service_started, required: false}}",
        "depends_on: {db: {condition: service_healthy}}",
        "volumes: ['v:/a', /anonymous, './b:/c']",
        "scale: 2\ndeploy: {replicas: 2}",
        "cpus: 2\ndeploy: {resources: {limits: {cpus: '2'}}}",
        "mem_limit: 1g\ndeploy: {resources: {limits: {memory: 1024m}}}",
        "mem_limit: 1g\ndeploy: {replicas: 1}",
        "platform: a\nbuild: {platforms: [a, b]}",
        "develop: {watch: [{path: a, action: restart}]}",
        "network_mode: service:db",
        "networks: [default, n]",
        "healthcheck: {test: NONE}",
    ] {
        let text = format!(
            "{}  db: {{image: i}}\n  off: {{image: i, profiles: [debug]}}\nnetworks: {{n: }}\nvolumes: {{v: , vv: }}\n",
            file_with_service(&lines.replace("'v:/a'", "'vv:/a'"))
        );
        assert_eq!(check_messages(&text), Vec::<String>::new(), "{lines}");
    }
}

#[test]
fn inconsistent_resources_are_refused() {
    for (text, expected) in [
        ("volumes: {v: {external: true, driver: d}}", ["volumes.v", "driver"]),
        ("volumes: {v: {external: true, driver_opts: {a: b}}}", ["volumes.v", "driver_opts"]),
        ("volumes: {v: {external: true, labels: [a]}}", ["volumes.v", "labels"]),
        ("secrets: {s: {labels: [a]}}", ["secrets.s", "file, environment"]),
        ("secrets: {s: {driver: a}}", ["secrets.s", "file, environment"]),
        ("secrets: {s: {file: a, environment: b}}", ["secrets.s", "are mutually exclusive"]),
        ("configs: {c: {labels: [a]}}", ["configs.c", "content"]),
        ("configs: {c: {file: a, content: b}}", ["configs.c", "file and content"]),
    ] {
        let messages = check_messages(text);
        assert_eq!(messages.len(), 1, "{text}: {messages:?}");
        assert!(expected.iter().all(|text| messages[0].contains(text)), "{text}: {messages:?}");
    }
    assert!(check_messages("volumes: {v: {external: true, name: n, x-a: 1}}").is_empty());
    assert!(
        check_messages("secrets: {s: {external: true}}\nconfigs: {c: {content: ''}}").is_empty()
    );
}

#[test]
fn a_dependency_cycle_is_reported_once_with_its_services() {
    let text = "services:\n  a: {image: i, depends_on: [b]}\n  b: {image: i, depends_on: [c]}\n  \
                c: {image: i, depends_on: [a]}\n  d: {image: i, depends_on: [a]}\n";
    let messages = check_messages(text);
    assert_eq!(messages.len(), 1, "{messages:?}");
    assert!(messages[0].contains("dependency cycle: a -> b -> c -> a"), "{messages:?}");
    let messages =
        check_messages("services: {a: {image: i, depends_on: [a]}, b: {image: i, links: [b]}}");
    assert!(messages[0].contains("a -> a") && messages[1].contains("b -> b"), "{messages:?}");
}

#[test]
fn all_problems_are_reported_at_once() {
    let messages = check_messages(&file_with_service(
        "networks: [a]\nvolumes: ['bb:/b']\nsecrets: [c]\ndepends_on: [d]",
    ));
    assert_eq!(messages.len(), 4, "{messages:?}");
}

#[test]
fn a_long_chain_of_dependencies_is_accepted() {
    let chain: String = (0..3000)
        .map(|index| format!("  s{index:05}: {{image: i, depends_on: [s{:05}]}}\n", index + 1))
        .collect();
    let text = format!("services:\n{chain}  s03000: {{image: i}}\n");
    assert_eq!(check_messages(&text), Vec::<String>::new());
}

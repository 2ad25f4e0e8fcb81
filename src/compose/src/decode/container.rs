//! Decodes the settings of the containers of a service.

use fizz_model::spec::{
    CommandLine, ContainerSpec, HookSpec, LoggingSpec, NamespaceMode, Security,
};

use super::{
    cursor::Cursor,
    declared_names::DeclaredNames,
    health, limits, mount,
    network::{self, expose, extra_hosts},
    text,
};

pub(super) fn decode(cursor: &Cursor<'_>, names: &DeclaredNames<'_>) -> ContainerSpec {
    let parse_signal = |text: &str| text::is_signal(text).then(|| text.to_owned());
    ContainerSpec {
        image: cursor.key("image").string().unwrap_or_default(),
        platform: cursor.key("platform").string(),
        command: command_line(&cursor.key("command")),
        entrypoint: command_line(&cursor.key("entrypoint")),
        environment: cursor.key("environment").variables(),
        working_dir: cursor.key("working_dir").string(),
        user: cursor.key("user").string(),
        group_add: cursor.key("group_add").strings(),
        hostname: cursor.key("hostname").string(),
        domain_name: cursor.key("domainname").string(),
        labels: cursor.key("labels").pairs(),
        annotations: cursor.key("annotations").pairs(),
        stdin_open: cursor.key("stdin_open").flag().unwrap_or(false),
        tty: cursor.key("tty").flag().unwrap_or(false),
        init: cursor.key("init").flag(),
        oci_runtime: cursor.key("runtime").string(),
        stop_signal: cursor
            .key("stop_signal")
            .parse("a signal; use a name such as `SIGTERM` or a number from 1 to 64", parse_signal),
        stop_grace: cursor
            .key("stop_grace_period")
            .parse("a duration such as `30s`", text::duration),
        health: health::decode(cursor),
        network: network::mode(cursor, names),
        ports: network::ports(&cursor.key("ports")),
        expose: expose(&cursor.key("expose")),
        dns: network::dns_servers(&cursor.key("dns")),
        dns_options: cursor.key("dns_opt").strings(),
        dns_search: cursor.key("dns_search").strings(),
        extra_hosts: extra_hosts(&cursor.key("extra_hosts")),
        links: network::links(&cursor.key("links"), names),
        external_links: network::external_links(&cursor.key("external_links")),
        mac_address: network::mac_address(&cursor.key("mac_address")),
        mounts: mount::mounts(&cursor.key("volumes"), names),
        tmpfs: mount::tmpfs(&cursor.key("tmpfs")),
        volumes_from: mount::volumes_from(&cursor.key("volumes_from"), names),
        configs: mount::configs(&cursor.key("configs"), names),
        secrets: mount::secrets(&cursor.key("secrets"), names),
        security: security(cursor, names),
        resources: limits::decode(cursor),
        logging: logging(&cursor.key("logging")),
        storage_options: cursor.key("storage_opt").pairs(),
        post_start: hooks(&cursor.key("post_start")),
        pre_stop: hooks(&cursor.key("pre_stop")),
    }
}

fn command_line(cursor: &Cursor<'_>) -> CommandLine {
    if cursor.is_set() { CommandLine::Words(cursor.strings()) } else { CommandLine::Image }
}

fn security(cursor: &Cursor<'_>, names: &DeclaredNames<'_>) -> Security {
    Security {
        privileged: cursor.key("privileged").flag().unwrap_or(false),
        read_only: cursor.key("read_only").flag().unwrap_or(false),
        cap_add: cursor.key("cap_add").strings(),
        cap_drop: cursor.key("cap_drop").strings(),
        options: cursor.key("security_opt").strings(),
        ipc: namespace(&cursor.key("ipc"), names, &["private", "shareable", "none"]),
        pid: namespace(&cursor.key("pid"), names, &["private"]),
        uts_host: cursor.key("uts").keyword(&[("host", true), ("private", false)]).unwrap_or(false),
        userns: cursor.key("userns_mode").string(),
        cgroup: cursor
            .key("cgroup")
            .keyword(&[("host", "host"), ("private", "private")])
            .map(str::to_owned),
        cgroup_parent: cursor.key("cgroup_parent").string(),
        sysctls: cursor.key("sysctls").pairs(),
        isolation: cursor.key("isolation").string(),
    }
}

fn namespace(
    cursor: &Cursor<'_>,
    names: &DeclaredNames<'_>,
    modes: &[&str],
) -> Option<NamespaceMode> {
    let mode = cursor.string()?;
    if mode == "host" {
        return Some(NamespaceMode::Host);
    }
    if let Some(service) = mode.strip_prefix("service:") {
        return names.service(service, cursor).map(NamespaceMode::Service);
    }
    if let Some(container) = mode.strip_prefix("container:").filter(|name| !name.is_empty()) {
        return Some(NamespaceMode::Container(container.to_owned()));
    }
    if modes.contains(&mode.as_str()) {
        return Some(NamespaceMode::Other(mode));
    }
    cursor.error(format!(
        "`{mode}` is not a valid value; use `host`, `service:NAME`, `container:NAME`, `{}`",
        modes.join("`, `")
    ));
    None
}

fn logging(cursor: &Cursor<'_>) -> Option<LoggingSpec> {
    cursor.is_set().then(|| LoggingSpec {
        driver: cursor.key("driver").string(),
        options: cursor.key("options").pairs(),
    })
}

fn hooks(cursor: &Cursor<'_>) -> Vec<HookSpec> {
    cursor.items().iter().map(hook).collect()
}

fn hook(cursor: &Cursor<'_>) -> HookSpec {
    let command = cursor.key("command").strings();
    if command.is_empty() {
        cursor.key("command").error("a hook needs a command");
    }
    HookSpec {
        command,
        user: cursor.key("user").string(),
        privileged: cursor.key("privileged").flag().unwrap_or(false),
        working_dir: cursor.key("working_dir").string(),
        environment: cursor.key("environment").variables(),
    }
}

//! NFS and CIFS volumes: whether their servers answer, and whether this machine can mount them.

use std::collections::BTreeMap;

use fizz_model::spec::FileServer;

use super::{Check, FactResult, Finding, finding::join_names};

const NAME: &str = "volumes";

/// A server of deployed volumes, as this node sees it.
#[derive(Clone, Debug)]
pub struct FileServerFacts {
    /// The server.
    pub server: FileServer,
    /// The names of its volumes.
    pub volumes: Vec<String>,
    /// Whether a container of this node mounts one of them.
    pub is_used_here: bool,
    /// Why it does not answer, if it does not.
    pub error: Option<String>,
    /// Whether the kernel has its file system, or a module for it.
    pub has_file_system: FactResult<bool>,
    /// Whether the runtime needs a mount(8) helper for it, such as `mount.nfs`, and that is not installed.
    pub lacks_mount_helper: bool,
}

pub(super) fn check(facts: &FactResult<Vec<FileServerFacts>>) -> Check {
    let servers = match facts {
        Ok(servers) => servers,
        Err(reason) => return Check::unchecked(NAME, reason),
    };
    // One server stands for each file system: one that this node uses, if there is one.
    let mut by_file_system = BTreeMap::new();
    for facts in servers.iter().chain(servers.iter().filter(|facts| facts.is_used_here)) {
        by_file_system.insert(facts.server.protocol.file_system(), facts);
    }
    let findings = servers.iter().filter_map(server_finding);
    let findings = findings.chain(by_file_system.into_values().filter_map(mount_finding));
    let names: Vec<String> = servers.iter().map(|facts| facts.server.to_string()).collect();
    let summary = match names.len() {
        0 => "no service has an NFS or CIFS volume".to_owned(),
        1 => format!("{} responds", join_names(&names)),
        _ => format!("{} respond", join_names(&names)),
    };
    Check::new(NAME, summary, findings.collect())
}

/// A failure if a container of this node is affected. Otherwise a warning, as one may be placed here later.
fn finding(facts: &FileServerFacts, fault: String) -> Finding {
    if facts.is_used_here { Finding::failed(fault) } else { Finding::warning(fault) }
}

fn server_finding(facts: &FileServerFacts) -> Option<Finding> {
    let volumes = join_names(&facts.volumes);
    let finding = finding(facts, format!("{} does not respond", facts.server))
        .seen(facts.error.as_ref()?)
        .why(format!("containers that use {volumes} can't start here, and running ones may hang"))
        .fix("start the server, and make sure that this node can reach its TCP port")
        .fix("check `addr`, `port` and `device` in the volume's `driver_opts`");
    Some(finding)
}

fn mount_finding(facts: &FileServerFacts) -> Option<Finding> {
    let name = facts.server.protocol.file_system();
    let impact = format!("containers with {} volumes fail here", facts.server.protocol.name());
    let package = if name == "nfs" { "nfs-common (nfs-utils)" } else { "cifs-utils" };
    match &facts.has_file_system {
        Ok(false) => Some(
            finding(facts, format!("the kernel does not support the `{name}` file system"))
                .seen("it is not in /proc/filesystems, and the kernel has no module for it")
                .why(impact)
                .fix("install the kernel's modules, or the distribution's standard kernel"),
        ),
        _ if facts.lacks_mount_helper => Some(
            finding(facts, format!("`mount.{name}` is not installed"))
                .why(format!("Podman and containerd need it to mount volumes: {impact}"))
                .fix(format!("install the package {package}")),
        ),
        Ok(true) => None,
        Err(reason) => Some(
            Finding::unchecked(format!("the `{name}` module is not loaded, and may be missing"))
                .seen(reason)
                .fix(format!("try `modprobe {name}`")),
        ),
    }
}

#[cfg(test)]
mod tests {
    use fizz_model::spec::FileProtocol;

    use super::*;
    use crate::Severity;

    fn result(change: impl Fn(&mut FileServerFacts)) -> (Severity, String) {
        let mut facts = FileServerFacts {
            server: FileServer { protocol: FileProtocol::Nfs4, host: "nas".into(), port: None },
            volumes: vec!["shop_media".into()],
            is_used_here: true,
            error: None,
            has_file_system: Ok(true),
            lacks_mount_helper: false,
        };
        change(&mut facts);
        let Check { severity, summary, .. } = check(&Ok(vec![facts]));
        (severity, summary)
    }

    #[test]
    fn a_server_that_is_away_fails_only_nodes_that_use_it() {
        assert_eq!(result(|_| {}), (Severity::Ok, "NFS server nas responds".into()));
        let away = |is_used_here| {
            result(|facts| {
                facts.error = Some("no".into());
                facts.is_used_here = is_used_here;
            })
        };
        assert_eq!(away(true), (Severity::Failed, "NFS server nas does not respond".into()));
        assert_eq!(away(false).0, Severity::Warning);
    }

    #[test]
    fn a_machine_needs_the_file_system_and_its_helper() {
        assert_eq!(
            result(|facts| facts.has_file_system = Ok(false)),
            (Severity::Failed, "the kernel does not support the `nfs` file system".into())
        );
        assert_eq!(
            result(|facts| facts.lacks_mount_helper = true),
            (Severity::Failed, "`mount.nfs` is not installed".into())
        );
        assert_eq!(result(|facts| facts.has_file_system = Err("no".into())).0, Severity::Unchecked);
    }
}

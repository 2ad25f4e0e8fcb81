//! The process of a container: command line, environment, user, capabilities and limits.

use std::{collections::BTreeMap, path::Path};

use fizz_model::spec::{CommandLine, ContainerSpec, DEFAULT_CAPABILITIES, Ulimit};
use serde_json::{Value, json};

use super::super::{errors::unsupported, oci::ContainerDefaults, users::User};
use crate::RuntimeError;

/// The default value of `PATH` in containers.
const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// All capabilities, in the order of their numbers (capabilities(7)).
const ALL_CAPABILITIES: [&str; 41] = [
    "CHOWN",
    "DAC_OVERRIDE",
    "DAC_READ_SEARCH",
    "FOWNER",
    "FSETID",
    "KILL",
    "SETGID",
    "SETUID",
    "SETPCAP",
    "LINUX_IMMUTABLE",
    "NET_BIND_SERVICE",
    "NET_BROADCAST",
    "NET_ADMIN",
    "NET_RAW",
    "IPC_LOCK",
    "IPC_OWNER",
    "SYS_MODULE",
    "SYS_RAWIO",
    "SYS_CHROOT",
    "SYS_PTRACE",
    "SYS_PACCT",
    "SYS_ADMIN",
    "SYS_BOOT",
    "SYS_NICE",
    "SYS_RESOURCE",
    "SYS_TIME",
    "SYS_TTY_CONFIG",
    "MKNOD",
    "LEASE",
    "AUDIT_WRITE",
    "AUDIT_CONTROL",
    "SETFCAP",
    "MAC_OVERRIDE",
    "MAC_ADMIN",
    "SYSLOG",
    "WAKE_ALARM",
    "BLOCK_SUSPEND",
    "AUDIT_READ",
    "PERFMON",
    "BPF",
    "CHECKPOINT_RESTORE",
];

/// Init programs, which only reap processes and forward signals, and their arguments.
const INIT_PROGRAMS: [(&str, &[&str]); 3] = [
    ("/usr/bin/catatonit", &["--"]),
    ("/usr/libexec/catatonit/catatonit", &["--"]),
    ("/usr/bin/tini", &["--"]),
];

/// The path of the init process in a container.
pub(in super::super) const INIT_TARGET: &str = "/sbin/fizz-init";

/// The init program of this node, and its arguments.
pub(in super::super) fn init_program() -> Option<(&'static str, &'static [&'static str])> {
    INIT_PROGRAMS.into_iter().find(|(path, _)| Path::new(path).exists())
}

/// The command line of a container. Entrypoint and command are those of the image unless the service sets them. If it
/// sets only the entrypoint, the image's command is not used, as in Docker.
pub(in super::super) fn command_line(
    spec: &ContainerSpec,
    image: &ContainerDefaults,
) -> Vec<String> {
    let image_words = |words: &Option<Vec<String>>| words.clone().unwrap_or_default();
    let (entrypoint, is_entrypoint_replaced) = match &spec.entrypoint {
        CommandLine::Image => (image_words(&image.entrypoint), false),
        CommandLine::Words(words) => (words.clone(), true),
    };
    let command = match &spec.command {
        CommandLine::Image if is_entrypoint_replaced => Vec::new(),
        CommandLine::Image => image_words(&image.cmd),
        CommandLine::Words(words) => words.clone(),
    };
    entrypoint.into_iter().chain(command).collect()
}

/// The field `process` of a container's spec.
pub(in super::super) fn process(
    spec: &ContainerSpec,
    image: &ContainerDefaults,
    user: &User,
    hostname: &str,
    bounding_set: u64,
) -> Result<Value, RuntimeError> {
    let mut args = command_line(spec, image);
    if spec.init == Some(true)
        && let Some((_, init_arguments)) = init_program()
    {
        let init_words = std::iter::once(INIT_TARGET).chain(init_arguments.iter().copied());
        args = init_words.map(str::to_owned).chain(args).collect();
    }
    let working_dir = spec.working_dir.as_deref().or(image.working_dir.as_deref());
    let cwd = working_dir.filter(|text| !text.is_empty()).unwrap_or("/");
    let security = &spec.security;
    let capabilities = if security.privileged {
        all_capabilities(bounding_set)
    } else {
        capabilities(&security.cap_add, &security.cap_drop, bounding_set)?
    };
    let mut process = json!({
        "terminal": spec.tty,
        "user": { "uid": user.uid, "gid": user.gid, "additionalGids": user.groups },
        "args": args,
        "env": environment(spec, image, hostname),
        "cwd": cwd,
        "capabilities": {
            "bounding": capabilities, "effective": capabilities, "permitted": capabilities,
        },
        "rlimits": rlimits(&spec.resources.ulimits),
        "noNewPrivileges": false,
    });
    // Without a value, the process would inherit containerd's protection from the OOM killer.
    process["oomScoreAdj"] = json!(spec.resources.oom_score_adj.unwrap_or(0));
    apply_security_options(&mut process, &security.options)?;
    Ok(process)
}

/// Applies those options of `security_opt` that concern the process. The others are applied in `security` and
/// `seccomp`.
fn apply_security_options(process: &mut Value, options: &[String]) -> Result<(), RuntimeError> {
    for option in options {
        let (name, value) = option.split_once(['=', ':']).unwrap_or((option, ""));
        match (name, value) {
            ("no-new-privileges", "" | "true") => process["noNewPrivileges"] = json!(true),
            ("no-new-privileges", "false") | ("seccomp" | "systempaths", _) => {}
            ("apparmor", "unconfined") | ("label", "disable") => {}
            ("apparmor", profile) => process["apparmorProfile"] = json!(profile),
            _ => {
                return Err(unsupported(
                    format!("`security_opt: {option}`"),
                    "use `no-new-privileges`, `seccomp`, `apparmor` or `systempaths`",
                ));
            }
        }
    }
    Ok(())
}

/// The variables of the image, replaced by those of the service. One without a value removes the image's.
fn environment(spec: &ContainerSpec, image: &ContainerDefaults, hostname: &str) -> Vec<String> {
    let mut variables: BTreeMap<&str, &str> =
        [("PATH", DEFAULT_PATH), ("HOSTNAME", hostname)].into();
    if spec.tty {
        variables.insert("TERM", "xterm");
    }
    let image_variables = image.env.iter().flatten();
    variables.extend(image_variables.filter_map(|text| text.split_once('=')));
    for (name, value) in &spec.environment {
        match value {
            Some(value) => variables.insert(name, value),
            None => variables.remove(name.as_str()),
        };
    }
    variables.into_iter().map(|(name, value)| format!("{name}={value}")).collect()
}

fn rlimits(limits: &BTreeMap<String, Ulimit>) -> Vec<Value> {
    // -1 means no limit. For the kernel, that is the largest number.
    let number = |number: i64| u64::try_from(number).unwrap_or(u64::MAX);
    let limits = limits.iter().map(|(name, ulimit)| {
        let kind = format!("RLIMIT_{}", name.to_uppercase());
        json!({ "type": kind, "soft": number(ulimit.soft), "hard": number(ulimit.hard) })
    });
    limits.collect()
}

fn capabilities(
    add: &[String],
    drop: &[String],
    bounding_set: u64,
) -> Result<Vec<String>, RuntimeError> {
    let add = parse_capabilities(add)?;
    let drop = parse_capabilities(drop)?;
    let mut granted: Vec<&str> = match &add {
        None => capabilities_in(bounding_set).collect(),
        Some(_) => DEFAULT_CAPABILITIES.to_vec(),
    };
    match &drop {
        None => granted.clear(),
        Some(drop) => granted.retain(|text| !drop.contains(text)),
    }
    // A capability that is added by name is granted, even if it is also dropped.
    granted.extend(add.unwrap_or_default());
    granted.sort_unstable();
    granted.dedup();
    Ok(granted.into_iter().map(|text| format!("CAP_{text}")).collect())
}

/// Parses the names of capabilities, with or without `CAP_`. `None` stands for all capabilities.
fn parse_capabilities(names: &[String]) -> Result<Option<Vec<&'static str>>, RuntimeError> {
    let mut capabilities = Vec::new();
    for name in names {
        let upper = name.to_uppercase();
        let short = upper.strip_prefix("CAP_").unwrap_or(&upper);
        if short == "ALL" {
            return Ok(None);
        }
        let capability = ALL_CAPABILITIES.iter().find(|capability| **capability == short);
        capabilities.push(*capability.ok_or_else(|| {
            unsupported(format!("capability `{name}`"), "use one of capabilities(7), or `ALL`")
        })?);
    }
    Ok(Some(capabilities))
}

/// All capabilities that containerd can grant, from the bit mask of its bounding set (capabilities(7)).
pub(in super::super) fn all_capabilities(bounding_set: u64) -> Vec<String> {
    capabilities_in(bounding_set).map(|text| format!("CAP_{text}")).collect()
}

/// The names of the capabilities in a bit mask.
fn capabilities_in(bounding_set: u64) -> impl Iterator<Item = &'static str> {
    let numbered = ALL_CAPABILITIES.into_iter().enumerate();
    numbered.filter(move |(number, _)| bounding_set >> number & 1 == 1).map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn granted(add: &[&str], drop: &[&str]) -> Vec<String> {
        let owned = |list: &[&str]| list.iter().map(|text| (*text).to_owned()).collect::<Vec<_>>();
        capabilities(&owned(add), &owned(drop), u64::MAX).unwrap()
    }

    #[test]
    fn capabilities_are_added_and_dropped_by_name_or_all_at_once() {
        assert_eq!(granted(&[], &[]).len(), 14);
        assert_eq!(granted(&["net_admin"], &["ALL"]), ["CAP_NET_ADMIN"]);
        assert!(!granted(&["ALL"], &["CAP_CHOWN"]).contains(&"CAP_CHOWN".to_owned()));
        assert!(capabilities(&["FLY".to_owned()], &[], u64::MAX).is_err());
        assert_eq!(all_capabilities(0b101), ["CAP_CHOWN", "CAP_DAC_READ_SEARCH"]);
    }

    #[test]
    fn a_new_entrypoint_disables_the_images_command() {
        let owned_words =
            |list: &[&str]| Some(list.iter().map(|text| (*text).to_owned()).collect());
        let image = ContainerDefaults {
            entrypoint: owned_words(&["/e"]),
            cmd: owned_words(&["c"]),
            ..ContainerDefaults::default()
        };
        let mut spec = ContainerSpec::default();
        assert_eq!(command_line(&spec, &image), ["/e", "c"]);
        spec.entrypoint = CommandLine::Words(vec!["/x".to_owned()]);
        assert_eq!(command_line(&spec, &image), ["/x"]);
        spec.entrypoint = CommandLine::Image;
        spec.command = CommandLine::Words(Vec::new());
        assert_eq!(command_line(&spec, &image), ["/e"]);
    }
}

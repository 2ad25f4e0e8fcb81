//! Converts seccomp profiles, which restrict a container's system calls, from Docker's format to that of the OCI
//! runtime specification.

use std::fs;

use fizz_model::spec::Security;
use serde::Deserialize;
use serde_json::{Value, json};

use super::default_seccomp;
use crate::RuntimeError;

/// A profile in Docker's format, in which rules can have conditions.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Profile {
    default_action: String,
    default_errno_ret: Option<u32>,
    #[serde(default)]
    architectures: Vec<String>,
    #[serde(default)]
    arch_map: Vec<Architecture>,
    #[serde(default)]
    syscalls: Vec<Rule>,
}

/// An architecture, and others whose programs it can run.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Architecture {
    architecture: String,
    #[serde(default)]
    sub_architectures: Option<Vec<String>>,
}

/// A rule and its conditions.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Rule {
    #[serde(default)]
    names: Vec<String>,
    /// The older form, with a single name.
    name: Option<String>,
    action: String,
    errno_ret: Option<u32>,
    #[serde(default)]
    args: Option<Vec<Value>>,
    #[serde(default)]
    includes: Condition,
    #[serde(default)]
    excludes: Condition,
}

/// A condition of a rule: capabilities of the container, or architectures of the machine.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Condition {
    caps: Option<Vec<String>>,
    arches: Option<Vec<String>>,
}

/// The field `linux.seccomp`, if the container has a profile. `capabilities` are those of its process: `CAP_CHOWN`.
pub(super) fn profile(
    security: &Security,
    capabilities: &[&str],
) -> Result<Option<Value>, RuntimeError> {
    let option_value = security.options.iter().rev().find_map(|option| {
        let (name, value) = option.split_once(['=', ':'])?;
        (name == "seccomp").then_some(value)
    });
    let path = match option_value {
        _ if security.privileged => return Ok(None),
        Some("unconfined") => return Ok(None),
        None | Some("builtin") => return Ok(Some(default_seccomp::profile(capabilities))),
        Some(path) => path,
    };
    let failed = |why: String| RuntimeError::Failed {
        operation: format!("read seccomp profile {path}"),
        why: format!("{why}; specify a JSON file on this node, or `unconfined`"),
    };
    let text = if path.starts_with('{') {
        path.to_owned()
    } else {
        fs::read_to_string(path).map_err(|error| failed(error.to_string()))?
    };
    let profile: Profile =
        serde_json::from_str(&text).map_err(|error| failed(error.to_string()))?;
    Ok(Some(convert(profile, capabilities)))
}

/// Converts a profile for a container. Rules whose conditions are not met are left out.
fn convert(profile: Profile, capabilities: &[&str]) -> Value {
    let current =
        if cfg!(target_arch = "aarch64") { "SCMP_ARCH_AARCH64" } else { "SCMP_ARCH_X86_64" };
    let mut architectures = profile.architectures;
    for architecture in
        profile.arch_map.into_iter().filter(|architecture| architecture.architecture == current)
    {
        architectures.push(architecture.architecture);
        architectures.extend(architecture.sub_architectures.into_iter().flatten());
    }
    let rules =
        profile.syscalls.into_iter().filter(|rule| applies(rule, capabilities)).map(|syscall| {
            let mut rule = json!({
                "names": syscall.names.into_iter().chain(syscall.name).collect::<Vec<_>>(),
                "action": syscall.action,
            });
            if let Some(args) = syscall.args.filter(|values| !values.is_empty()) {
                rule["args"] = json!(args);
            }
            if let Some(number) = syscall.errno_ret {
                rule["errnoRet"] = json!(number);
            }
            rule
        });
    let mut seccomp = json!({
        "defaultAction": profile.default_action,
        "architectures": architectures,
        "syscalls": rules.collect::<Vec<_>>(),
    });
    if let Some(number) = profile.default_errno_ret {
        seccomp["defaultErrnoRet"] = json!(number);
    }
    seccomp
}

/// Whether the conditions of a rule are met.
fn applies(rule: &Rule, capabilities: &[&str]) -> bool {
    let has_capability = |capability: &String| capabilities.contains(&capability.as_str());
    let is_current = |text: &String| match text.as_str() {
        "amd64" | "x86_64" => cfg!(target_arch = "x86_64"),
        "arm64" | "aarch64" => cfg!(target_arch = "aarch64"),
        _ => false,
    };
    let non_empty = |list: &Option<Vec<String>>| list.clone().filter(|list| !list.is_empty());
    let includes = non_empty(&rule.includes.caps)
        .is_none_or(|caps| caps.iter().all(has_capability))
        && non_empty(&rule.includes.arches).is_none_or(|arches| arches.iter().any(is_current));
    let excludes = non_empty(&rule.excludes.caps)
        .is_some_and(|caps| caps.iter().any(has_capability))
        || non_empty(&rule.excludes.arches).is_some_and(|arches| arches.iter().any(is_current));
    includes && !excludes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_applies_only_with_the_capabilities_in_its_condition() {
        let text = r#"{ "defaultAction": "SCMP_ACT_ERRNO", "syscalls": [
            { "names": ["read"], "action": "SCMP_ACT_ALLOW" },
            { "names": ["bpf"], "action": "SCMP_ACT_ALLOW", "includes": { "caps": ["CAP_BPF"] } } ] }"#;
        let security = Security { options: vec![format!("seccomp={text}")], ..Security::default() };
        for (capability, count) in [("CAP_BPF", 2), ("CAP_CHOWN", 1)] {
            let seccomp = profile(&security, &[capability]).unwrap().unwrap();
            assert_eq!(seccomp["syscalls"].as_array().unwrap().len(), count, "{capability}");
        }
    }
}

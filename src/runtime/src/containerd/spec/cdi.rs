//! Applies the `containerEdits` of CDI (Container Device Interface) specs to an OCI spec. containerd does that only for
//! Kubernetes.

use serde::Deserialize;
use serde_json::{Value, json};

use super::{mounts::sort_mounts, resources::DeviceNode};
use crate::RuntimeError;

/// The stages of hooks in the runtime specification.
const HOOK_NAMES: [&str; 6] =
    ["prestart", "createRuntime", "createContainer", "startContainer", "poststart", "poststop"];

/// The edits that Fizz applies. Others are refused by name.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct ContainerEdits {
    env: Vec<String>,
    device_nodes: Vec<DeviceEdit>,
    mounts: Vec<MountEdit>,
    hooks: Vec<HookEdit>,
    additional_gids: Vec<u32>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct DeviceEdit {
    path: String,
    host_path: Option<String>,
    #[serde(rename = "type")]
    kind: Option<char>,
    major: Option<u64>,
    minor: Option<u64>,
    file_mode: Option<u32>,
    permissions: Option<String>,
    uid: Option<u32>,
    gid: Option<u32>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct MountEdit {
    host_path: String,
    container_path: String,
    #[serde(rename = "type")]
    kind: Option<String>,
    #[serde(default)]
    options: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct HookEdit {
    hook_name: String,
    /// The path, the arguments, the environment and the timeout, as in the runtime specification.
    #[serde(flatten)]
    hook: serde_json::Map<String, Value>,
}

/// Applies one set of edits.
pub(in super::super) fn apply_edits(spec: &mut Value, edits: &Value) -> Result<(), RuntimeError> {
    let invalid =
        |why: String| RuntimeError::Failed { operation: "apply a CDI spec".to_owned(), why };
    let edits = ContainerEdits::deserialize(edits).map_err(|error| invalid(error.to_string()))?;
    for variable in edits.env {
        let name = variable.split('=').next();
        let has_name =
            |other: &Value| other.as_str().and_then(|text| text.split('=').next()) == name;
        replace(&mut spec["process"]["env"], has_name, json!(variable));
    }
    for edit in &edits.device_nodes {
        add_device(spec, edit)?;
    }
    let mut mounts = spec["mounts"].as_array().cloned().unwrap_or_default();
    mounts.extend(edits.mounts.into_iter().map(|mount| {
        json!({
            "source": mount.host_path, "destination": mount.container_path,
            "type": mount.kind.unwrap_or_default(), "options": mount.options,
        })
    }));
    spec["mounts"] = sort_mounts(mounts).into();
    for HookEdit { hook_name, hook } in edits.hooks {
        if !HOOK_NAMES.contains(&hook_name.as_str()) {
            return Err(invalid(format!("`{hook_name}` is not a valid `hookName`")));
        }
        replace(&mut spec["hooks"][hook_name], |_| false, hook.into());
    }
    for gid in edits.additional_gids.into_iter().filter(|gid| *gid != 0) {
        replace(&mut spec["process"]["user"]["additionalGids"], |other| *other == gid, json!(gid));
    }
    Ok(())
}

/// Adds a device file, and the rule that allows it. The node's device file supplies missing fields.
fn add_device(spec: &mut Value, edit: &DeviceEdit) -> Result<(), RuntimeError> {
    let on_node = DeviceNode::at(edit.host_path.as_ref().unwrap_or(&edit.path));
    let (kind, major, minor, mode) = match (edit.kind, edit.major) {
        (Some(kind), Some(major)) => {
            (kind, major, edit.minor.unwrap_or(0), on_node.map_or(0o666, |node| node.mode))
        }
        (None, _) | (_, None) => {
            on_node.map(|node| (node.kind, node.major, node.minor, node.mode))?
        }
    };
    // The container's user owns the file, unless the edit names another.
    let user_id =
        |key: &str| spec["process"]["user"][key].as_u64().and_then(|id| id.try_into().ok());
    let uid = edit.uid.or_else(|| user_id("uid")).unwrap_or(0);
    let gid = edit.gid.or_else(|| user_id("gid")).unwrap_or(0);
    let node = DeviceNode { kind, major, minor, mode: edit.file_mode.unwrap_or(mode), uid, gid };
    let has_path = |other: &Value| other["path"] == edit.path;
    replace(&mut spec["linux"]["devices"], has_path, node.as_device(&edit.path));
    let access = edit.permissions.as_deref().filter(|text| !text.is_empty()).unwrap_or("rwm");
    if access != "none" {
        replace(&mut spec["linux"]["resources"]["devices"], |_| false, node.as_rule(access));
    }
    Ok(())
}

/// Appends an item to a list that may be missing, and removes the items that it replaces.
fn replace(list: &mut Value, is_replaced: impl Fn(&Value) -> bool, item: Value) {
    let others = list.as_array().into_iter().flatten().filter(|other| !is_replaced(other));
    *list = others.cloned().chain([item]).collect();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn edits_replace_variables_and_devices_and_keep_other_hooks() {
        let mut spec = json!({
            "process": {"env": ["A=1", "AB=1"], "user": {"uid": 33, "gid": 34}},
            "linux": {"devices": [{"path": "/dev/gpu"}], "resources": {"devices": []}},
            "hooks": {"createRuntime": [{"path": "/log"}]},
        });
        let edits = json!({
            "env": ["A=2"],
            "deviceNodes": [{"path": "/dev/gpu", "hostPath": "/dev/zero", "permissions": "r"}],
            "hooks": [{"hookName": "createRuntime", "path": "/hook", "args": ["hook", "a"]}],
            "additionalGids": [0, 44],
        });
        apply_edits(&mut spec, &edits).unwrap();
        assert_eq!(spec["process"]["env"], json!(["AB=1", "A=2"]));
        assert_eq!(spec["process"]["user"]["additionalGids"], json!([44]));
        let device = json!({"path": "/dev/gpu", "type": "c", "major": 1, "minor": 5, "fileMode": 0o666, "uid": 33, "gid": 34});
        assert_eq!(spec["linux"]["devices"], json!([device]));
        assert_eq!(spec["linux"]["resources"]["devices"][0]["access"], "r");
        let hooks = json!([{"path": "/log"}, {"path": "/hook", "args": ["hook", "a"]}]);
        assert_eq!(spec["hooks"]["createRuntime"], hooks);
    }

    #[test]
    fn unknown_edits_and_missing_devices_are_named() {
        for (edits, expected) in [
            (json!({"intelRdt": {}}), "intelRdt"),
            (json!({"deviceNodes": [{"path": "/dev/no-such"}]}), "/dev/no-such"),
            (json!({"hooks": [{"hookName": "later", "path": "/hook"}]}), "`later`"),
        ] {
            let error = apply_edits(&mut json!({}), &edits).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}

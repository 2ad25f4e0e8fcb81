//! Reads specs of the Container Device Interface (CDI, by the CNCF): files in which vendors say what a container needs
//! to use a device.
//!
//! Specs are read again for every use. They change with the driver, and those below `/var/run` at every boot.

use std::{
    collections::BTreeMap,
    fs,
    io::Read,
    path::{Path, PathBuf},
};

use fizz_compose::{json, problem::Problems, yaml};
use fizz_model::{ALL_DEVICES, Device, spec::ResourceLimits};
use serde_json::Value;
use tracing::debug;

use super::RuntimeError;

/// The directory of specs that are generated while the machine runs.
pub(super) const DYNAMIC_DIR: &str = "/var/run/cdi";

/// The prefix of the names of the specs that Fizz writes for Podman.
pub(super) const OWN_FILE_PREFIX: &str = "fizz-podman-";

/// The name of the spec that Fizz writes for the OCI hook.
pub(super) const OCI_HOOK_FILE: &str = "fizz-mesh.json";

/// The largest spec, and the most specs of a directory.
const SPEC_BYTES_MAX: u64 = 1 << 20;
const SPECS_MAX: usize = 256;

/// Fails if a container still requests devices by capability, such as `gpu`. The daemon has replaced each request that
/// the specs satisfy by CDI names.
fn refuse_requests(resources: &ResourceLimits) -> Result<(), RuntimeError> {
    let Some(request) = resources.device_requests.first() else { return Ok(()) };
    let why = if request.options.is_empty() {
        "this node's specs have too few devices; `fizz nodes` lists them, and `nvidia-ctk cdi generate` creates a \
             spec for NVIDIA GPUs"
    } else {
        "these do not support `options`; remove them"
    };
    Err(RuntimeError::Unsupported(format!(
        "Podman and containerd get `gpus` and devices by capability from CDI specs, and {why}"
    )))
}

/// The directories with specs. A device in a later one overrides that of the same name in an earlier one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CdiDirs(pub Vec<PathBuf>);

impl Default for CdiDirs {
    fn default() -> Self {
        Self(vec!["/etc/cdi".into(), DYNAMIC_DIR.into()])
    }
}

/// One spec file.
#[derive(Debug)]
pub(super) struct CdiSpec {
    pub(super) version: String,
    pub(super) kind: String,
    /// The edits (CDI's `containerEdits`: changes to the OCI spec) for a container with any of the devices.
    pub(super) edits: Value,
    /// The edits for each device, by its name.
    pub(super) devices: BTreeMap<String, Value>,
}

/// The specs of this machine. No device is in two of them.
#[derive(Debug, Default)]
pub struct CdiSpecs {
    pub(super) specs: Vec<CdiSpec>,
    /// The files that could not be read, each with the reason.
    problems: Vec<String>,
}

impl CdiDirs {
    /// Fails unless the specs have all devices of a container.
    pub(super) fn check(&self, resources: &ResourceLimits) -> Result<(), RuntimeError> {
        refuse_requests(resources)?;
        match resources.cdi_names().next() {
            Some(_) => self.read().edits(resources.cdi_names()).map(drop),
            None => Ok(()),
        }
    }

    /// Reads all specs. An invalid one is left out.
    #[must_use]
    pub fn read(&self) -> CdiSpecs {
        let mut all = CdiSpecs::default();
        for path in self.0.iter().flat_map(|dir| spec_files(dir)) {
            match read_spec(&path) {
                Ok(spec) => {
                    for earlier in all.specs.iter_mut().filter(|other| other.kind == spec.kind) {
                        earlier.devices.retain(|name, _| !spec.devices.contains_key(name));
                    }
                    all.specs.push(spec);
                }
                Err(why) => {
                    debug!(path = %path.display(), why, "skipped a CDI spec");
                    all.problems.push(format!("{} is invalid: {why}", path.display()));
                }
            }
        }
        all.specs.retain(|spec| !spec.devices.is_empty());
        all
    }
}

impl CdiSpecs {
    /// The files that are left out, each with the reason.
    #[must_use]
    pub fn problems(&self) -> &[String] {
        &self.problems
    }

    /// The devices. Names with equal edits are one device, and the name `all` is left out if there are others.
    #[must_use]
    pub fn devices(&self) -> Vec<Device> {
        let mut named: Vec<(&String, &String, &Value)> = Vec::new();
        for spec in &self.specs {
            let is_device = |name: &&String| *name != ALL_DEVICES || spec.devices.len() == 1;
            let devices = spec.devices.iter().filter(|(name, _)| is_device(name));
            named.extend(devices.map(|(name, edits)| (&spec.kind, name, edits)));
        }
        // The shortest name is the main one, and 2 comes before 10.
        named.sort_by_key(|(kind, name, _)| (*kind, name.len(), *name));
        let mut devices: Vec<(Device, &Value)> = Vec::new();
        for (kind, name, edits) in named {
            match devices.iter_mut().find(|(device, other)| device.kind == *kind && *other == edits)
            {
                Some((device, _)) => device.aliases.push(name.clone()),
                None => {
                    let device = Device { kind: kind.clone(), name: name.clone(), aliases: vec![] };
                    devices.push((device, edits));
                }
            }
        }
        devices.into_iter().map(|(device, _)| device).collect()
    }

    /// The edits for devices by their qualified names, in order. Those of a spec come once, before its first device.
    pub(super) fn edits<'a>(
        &self,
        names: impl IntoIterator<Item = &'a str>,
    ) -> Result<Vec<&Value>, RuntimeError> {
        let mut all: Vec<&Value> = Vec::new();
        for qualified_name in names {
            let (kind, name) = qualified_name.split_once('=').unwrap_or_default();
            let mut specs = self.specs.iter().filter(|spec| spec.kind == kind);
            let found = specs.find_map(|spec| Some([&spec.edits, spec.devices.get(name)?]));
            for edits in found.ok_or_else(|| self.missing(qualified_name))? {
                if !edits.is_null() && !all.contains(&edits) {
                    all.push(edits);
                }
            }
        }
        Ok(all)
    }

    fn missing(&self, name: &str) -> RuntimeError {
        let advice = "not in any CDI spec on this node; generate a spec with the vendor's tool";
        let problems = self.problems.iter().map(String::as_str);
        let why = [advice].into_iter().chain(problems).collect::<Vec<_>>().join("; ");
        RuntimeError::Failed { operation: format!("find device {name}"), why }
    }
}

fn spec_files(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let others = entries.filter(|entry| {
        let name = entry.file_name();
        name != OCI_HOOK_FILE && !name.to_string_lossy().starts_with(OWN_FILE_PREFIX)
    });
    let mut paths: Vec<PathBuf> =
        others.map(|entry| entry.path()).filter(|path| is_spec_file(path)).collect();
    paths.sort();
    paths.truncate(SPECS_MAX);
    paths
}

fn is_spec_file(path: &Path) -> bool {
    path.extension().is_some_and(|suffix| suffix == "json" || suffix == "yaml") && path.is_file()
}

fn read_spec(path: &Path) -> Result<CdiSpec, String> {
    let mut bytes = Vec::new();
    let read =
        fs::File::open(path).and_then(|file| file.take(SPEC_BYTES_MAX + 1).read_to_end(&mut bytes));
    if read.map_err(|error| error.to_string())? as u64 > SPEC_BYTES_MAX {
        return Err(format!("it is larger than {SPEC_BYTES_MAX} bytes"));
    }
    parse_spec(&bytes)
}

fn parse_spec(bytes: &[u8]) -> Result<CdiSpec, String> {
    let root: Value = serde_json::from_slice(bytes).or_else(|_| {
        let mut problems = Problems::default();
        let source = problems.add_source("spec");
        let documents = yaml::parse(bytes, source, &mut problems).unwrap_or_default();
        documents.first().map(json::from_tree).ok_or("it is neither JSON nor YAML")
    })?;
    let devices = root["devices"].as_array().ok_or("it has no list of `devices`")?;
    Ok(CdiSpec {
        version: root["cdiVersion"].as_str().ok_or("it has no `cdiVersion`")?.to_owned(),
        kind: root["kind"]
            .as_str()
            .filter(|kind| is_valid_kind(kind))
            .ok_or("its `kind` is not VENDOR/CLASS")?
            .to_owned(),
        edits: root["containerEdits"].clone(),
        devices: devices.iter().map(parse_device).collect::<Result<_, String>>()?,
    })
}

/// Whether the text has the form `VENDOR/CLASS`.
fn is_valid_kind(kind: &str) -> bool {
    kind.split_once('/')
        .is_some_and(|(vendor, class)| is_valid_name(vendor) && is_valid_name(class))
}

fn is_valid_name(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "_-.:".contains(c))
}

/// The name and the edits of an entry of `devices`.
fn parse_device(device: &Value) -> Result<(String, Value), String> {
    let name = &device["name"];
    let name = name.as_str().map(str::to_owned).or_else(|| Some(name.as_u64()?.to_string()));
    let name = name.filter(|name| is_valid_name(name)).ok_or("a device has no valid `name`")?;
    Ok((name, device["containerEdits"].clone()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A spec in the form that `nvidia-ctk cdi generate` writes.
    const NVIDIA: &str = r#"---
cdiVersion: 0.5.0
kind: nvidia.com/gpu
containerEdits: {deviceNodes: [{path: /dev/nvidiactl}]}
devices:
- {name: "0", containerEdits: {deviceNodes: [{path: /dev/nvidia0}]}}
- {name: 1, containerEdits: {deviceNodes: [{path: /dev/nvidia1}]}}
- {name: GPU-aa, containerEdits: {deviceNodes: [{path: /dev/nvidia0}]}}
- {name: GPU-bb, containerEdits: {deviceNodes: [{path: /dev/nvidia1}]}}
- {name: all, containerEdits: {deviceNodes: [{path: /dev/nvidia0}, {path: /dev/nvidia1}]}}
"#;

    #[test]
    fn a_gpu_with_several_names_counts_once() {
        let specs =
            CdiSpecs { specs: vec![parse_spec(NVIDIA.as_bytes()).unwrap()], problems: vec![] };
        let names = |device: Device| format!("{} {}", device.name, device.aliases.join(" "));
        assert_eq!(
            specs.devices().into_iter().map(names).collect::<Vec<_>>(),
            ["0 GPU-aa", "1 GPU-bb"]
        );
        let edits = specs.edits(["nvidia.com/gpu=0", "nvidia.com/gpu=GPU-bb"]).unwrap();
        let paths: Vec<_> =
            edits.iter().map(|edits| edits["deviceNodes"][0]["path"].as_str().unwrap()).collect();
        assert_eq!(paths, ["/dev/nvidiactl", "/dev/nvidia0", "/dev/nvidia1"]);
    }

    #[test]
    fn a_later_directory_overrides_and_an_invalid_spec_is_named() {
        let root = std::env::temp_dir().join(format!("fizz-cdi-{}", std::process::id()));
        let dirs = CdiDirs(vec![root.join("a"), root.join("b"), root.join("missing")]);
        dirs.0[..2].iter().for_each(|dir| fs::create_dir_all(dir).unwrap());
        fs::write(root.join("a/nvidia.yaml"), NVIDIA).unwrap();
        fs::write(root.join("b/nvidia.yaml"), NVIDIA.replace("nvidia0", "new")).unwrap();
        fs::write(root.join("b/broken.json"), "[1, 2]").unwrap();
        let specs = dirs.read();
        fs::remove_dir_all(&root).unwrap();
        assert_eq!(specs.devices().len(), 2);
        assert_eq!(
            specs.edits(["nvidia.com/gpu=0"]).unwrap()[1]["deviceNodes"][0]["path"],
            "/dev/new"
        );
        let error = specs.edits(["nvidia.com/gpu=2"]).unwrap_err().to_string();
        assert!(error.contains("broken.json is invalid: it has no list of `devices`"), "{error}");
    }
}

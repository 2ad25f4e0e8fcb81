//! CDI (Container Device Interface) devices for Podman.
//!
//! Podman applies CDI specs, but Podman 4 takes no CDI name through Docker's API: it joins a device's three fields with
//! colons, and looks the result up. Names of CDI may have colons. So Fizz writes copies of the specs in which the device
//! `NAME` is called `NAME:fizz:rwm`.

use std::{
    collections::BTreeMap,
    fs,
    io::{self, Write},
    os::unix::fs::PermissionsExt,
    path::Path,
    sync::Mutex,
};

use bollard::models::DeviceMapping;
use fizz_io::{atomic_file, lock};
use serde_json::{Value, json};
use tracing::warn;

use crate::cdi::{CdiSpec, CdiSpecs, DYNAMIC_DIR, OWN_FILE_PREFIX};

/// The second and the third part of each name.
const SUFFIXES: [&str; 2] = ["fizz", "rwm"];

/// Held while the copies are written.
static WRITE_LOCK: Mutex<()> = Mutex::new(());

/// The fields that select a device by its qualified name.
pub(super) fn device(name: &str) -> DeviceMapping {
    let [path_in_container, cgroup_permissions] = SUFFIXES.map(|suffix| Some(suffix.to_owned()));
    DeviceMapping { path_on_host: Some(name.to_owned()), path_in_container, cgroup_permissions }
}

/// Makes the copies match the specs. Podman reads them whenever it starts a container, and refuses one whose device
/// is missing.
pub(super) fn write_copies(specs: &CdiSpecs) {
    let files = specs
        .specs
        .iter()
        .enumerate()
        .map(|(index, spec)| (format!("{OWN_FILE_PREFIX}{index}.json"), copy(spec).to_string()))
        .collect();
    let _lock = lock(&WRITE_LOCK);
    if let Err(error) = write_files(Path::new(DYNAMIC_DIR), &files) {
        warn!(%error, directory = DYNAMIC_DIR, "can't write the CDI specs for Podman");
    }
}

fn copy(spec: &CdiSpec) -> Value {
    let mut devices = Vec::new();
    for (name, edits) in &spec.devices {
        let name = format!("{name}:{}", SUFFIXES.join(":"));
        devices.push(json!({"name": name, "containerEdits": edits}));
    }
    json!({"cdiVersion": spec.version, "kind": spec.kind, "containerEdits": spec.edits, "devices": devices})
}

fn write_files(dir: &Path, files: &BTreeMap<String, String>) -> io::Result<()> {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with(OWN_FILE_PREFIX) && !files.contains_key(&name) {
            fs::remove_file(entry.path())?;
        }
    }
    for (name, text) in files {
        let path = dir.join(name);
        if fs::read_to_string(&path).ok().as_ref() != Some(text) {
            // The daemon's umask would hide the directory from other users of CDI.
            if !dir.exists() {
                fs::create_dir_all(dir)?;
                fs::set_permissions(dir, fs::Permissions::from_mode(0o755))?;
            }
            atomic_file::replace(&path, 0o644, |file| {
                file.write_all(text.as_bytes())?;
                file.set_permissions(fs::Permissions::from_mode(0o644))
            })?;
        }
    }
    Ok(())
}

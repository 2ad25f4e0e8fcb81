//! Finds the devices of this machine that its container runtime can give to containers.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::Mutex,
};

use fizz_io::lock;
use fizz_model::{Device, NVIDIA_GPU};
use fizz_runtime::{Runtime, RuntimeError, RuntimeInfo};
use fizz_scheduler::NodeDevices;
use tracing::warn;

use crate::{config::DeviceSettings, tasks};

/// The most devices that a node publishes.
const DEVICES_MAX: usize = 256;

/// The first version of Docker that applies specs of the Container Device Interface (CDI).
const DOCKER_WITH_CDI: u32 = 25;

/// Finds devices.
pub(crate) struct DeviceDiscovery {
    settings: DeviceSettings,
    /// The invalid specs that were logged last.
    logged_problems: Mutex<Vec<String>>,
}

impl DeviceDiscovery {
    pub(crate) fn new(settings: DeviceSettings) -> Self {
        Self { settings, logged_problems: Mutex::default() }
    }

    /// The devices that are there now, and the configured generic resources (countable ones, as in Docker Swarm).
    pub(crate) async fn discover(
        &self,
        runtime: &dyn Runtime,
    ) -> Result<NodeDevices, RuntimeError> {
        let settings = self.settings.clone();
        let (specs, gpus) =
            tasks::blocking(move || (settings.cdi_dirs.read(), nvidia_gpus(&settings.nvidia_dir)))
                .await
                .unwrap_or_default();
        self.log_new_problems(specs.problems());
        let mut devices = specs.devices();
        if !devices.is_empty() || !gpus.is_empty() {
            devices = usable_devices(&runtime.info().await?, devices, gpus);
        }
        devices.truncate(DEVICES_MAX);
        let generic = self.settings.generic_resources.clone();
        Ok(NodeDevices { devices, generic, ..NodeDevices::default() })
    }

    fn log_new_problems(&self, problems: &[String]) {
        let mut logged = lock(&self.logged_problems);
        for problem in problems.iter().filter(|problem| !logged.contains(problem)) {
            warn!(problem, "ignoring the devices of a CDI spec");
        }
        *logged = problems.to_vec();
    }
}

/// Podman and containerd use only CDI. Docker has a driver of its own for NVIDIA's GPUs.
fn usable_devices(runtime: &RuntimeInfo, mut cdi: Vec<Device>, gpus: Vec<Device>) -> Vec<Device> {
    match runtime.name {
        "docker" => {}
        "podman" | "containerd" => return cdi,
        _ => return Vec::new(),
    }
    let major = runtime.version.split('.').next().and_then(|text| text.parse::<u32>().ok());
    let has_cdi = major.is_none_or(|major| major >= DOCKER_WITH_CDI);
    cdi.retain(|device| has_cdi || device.kind == NVIDIA_GPU);
    if !cdi.iter().any(|device| device.kind == NVIDIA_GPU) {
        cdi.extend(gpus);
    }
    cdi
}

/// The GPUs that NVIDIA's driver lists. They are numbered by their PCI addresses, as by `nvidia-smi`.
fn nvidia_gpus(dir: &Path) -> Vec<Device> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.path().join("information")).collect();
    paths.sort();
    let field = |text: &str, name: &str| {
        text.lines().find_map(|line| Some(line.strip_prefix(name)?.trim().to_owned()))
    };
    let texts = paths.iter().filter_map(|path| fs::read_to_string(path).ok());
    let usable =
        texts.filter(|text| field(text, "GPU Excluded:").is_none_or(|value| value != "Yes"));
    let mut gpus = Vec::new();
    for (index, text) in usable.enumerate() {
        // The driver prints question marks until the GPU was used once.
        let uuid = field(&text, "GPU UUID:")
            .filter(|uuid| uuid.chars().all(|c| c.is_ascii_alphanumeric() || c == '-'));
        let aliases = uuid.into_iter().collect();
        gpus.push(Device { kind: NVIDIA_GPU.to_owned(), name: index.to_string(), aliases });
    }
    gpus
}

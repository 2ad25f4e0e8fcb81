//! Measures the file systems to which this node's containers write: those of their volumes and bind mounts.
//!
//! Any of them may hang, as a network file system does without its server. So each mount is measured by a thread of its
//! own, outside the pool that database commits need, and gets no second thread until the first has ended.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::Mutex,
    thread,
    time::Duration,
};

use fizz_doctor::{DiskUse, FactResult, FileSystem};
use fizz_io::lock;
use fizz_model::spec::{MountKind, ProjectSpec, ServiceSpec};
use fizz_node::NodeView;
use fizz_runtime::{KeyedLocks, VolumeInfo};
use futures_util::future::join_all;
use tokio::{sync::oneshot, time::timeout};

use super::data_paths;
use crate::host::file_systems::{FileSystems, read_file_system};

/// How long a file system may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// File systems by their device numbers.
type Measured = BTreeMap<u64, FileSystem>;

/// Measures the file systems with the data of services.
#[derive(Default)]
pub(crate) struct DataDisks {
    /// The directory of each volume in the runtime's last list.
    volume_paths: Mutex<BTreeMap<String, String>>,
    /// The device and the path of each file system that has been writable since the daemon started.
    once_writable: Mutex<BTreeSet<(u64, String)>>,
    /// By mount point. The thread that measures a mount holds its lock.
    locks: KeyedLocks<PathBuf>,
}

impl DataDisks {
    /// Remembers where the runtime's volumes are.
    pub(super) fn record_volumes(&self, volumes: &[VolumeInfo]) {
        let paths = volumes.iter().map(|volume| (volume.name.clone(), volume.mountpoint.clone()));
        *lock(&self.volume_paths) = paths.collect();
    }

    /// The file systems of the daemon and the runtime, followed by the other ones that have data.
    pub(crate) async fn add_to(
        &self,
        own: FileSystems,
        view: &NodeView,
    ) -> Vec<FactResult<FileSystem>> {
        self.add_paths(own, self.written_paths(view)).await
    }

    /// The directories of this node's recorded volumes, and all that its containers may write to.
    fn written_paths(&self, view: &NodeView) -> BTreeSet<String> {
        let containers = view.state.containers_on(view.me);
        let services: BTreeSet<_> = containers.map(|container| &container.service).collect();
        // Only the records know of anonymous volumes.
        let records =
            view.state.all_data().filter(|(key, it)| key.node == view.me && it.is_needed());
        let mut volumes: BTreeSet<&String> = records.map(|(key, _)| &key.name).collect();
        let mut paths = BTreeSet::new();
        for key in services {
            let Some(project) = view.projects.get(&key.project) else { continue };
            let Some(service) = project.services.get(&key.service) else { continue };
            let mounts = fizz_scheduler::data_mounts(service, project);
            paths.extend(mounts.filter(|(_, is_written)| *is_written).map(|(path, _)| path));
            volumes.extend(written_volumes(service, project));
        }
        let volume_paths = lock(&self.volume_paths);
        let directories = volumes.into_iter().filter_map(|name| volume_paths.get(name));
        paths.extend(directories.filter(|path| Path::new(path).is_absolute()).cloned());
        paths
    }

    async fn add_paths(
        &self,
        mut all: FileSystems,
        paths: BTreeSet<String>,
    ) -> Vec<FactResult<FileSystem>> {
        if paths.is_empty() {
            return all.measured;
        }
        let mounts = data_paths::by_mount_point(paths).await.unwrap_or_else(|error| {
            all.measured.push(Err(format!("can't list this node's mounts: {error}")));
            BTreeMap::new()
        });
        let measurements =
            mounts.into_iter().map(|(mount, paths)| self.measure_mount(mount, paths));
        for result in join_all(measurements).await {
            match result {
                Ok(measured) => {
                    for (device, file_system) in measured {
                        if self.is_written(device, &file_system) && !all.devices.contains(&device) {
                            all.devices.push(device);
                            all.measured.push(Ok(file_system));
                        }
                    }
                }
                Err(why) => all.measured.push(Err(why)),
            }
        }
        all.measured
    }

    /// Whether services may write to a file system, or could until it turned read-only. Compose files mount many
    /// directories of read-only file systems without `ro`.
    fn is_written(&self, device: u64, file_system: &FileSystem) -> bool {
        let mut once_writable = lock(&self.once_writable);
        let key = (device, file_system.path.clone());
        if file_system.is_read_only {
            return once_writable.contains(&key);
        }
        once_writable.insert(key);
        true
    }

    async fn measure_mount(
        &self,
        mount_point: PathBuf,
        paths: Vec<String>,
    ) -> FactResult<Measured> {
        let measurement = async {
            let guard = self.locks.lock(mount_point.clone()).await;
            let (sender, receiver) = oneshot::channel();
            let thread = thread::Builder::new().name("data disk".to_owned()).spawn(move || {
                let _guard = guard;
                // Nobody receives a late answer.
                drop(sender.send(measure(&paths)));
            });
            thread.map_err(|error| error.to_string())?;
            receiver.await.map_err(|error| error.to_string())
        };
        let result = timeout(ANSWER_TIMEOUT, measurement).await;
        let result = result.unwrap_or_else(|_| Err("it does not respond".to_owned()));
        result.map_err(|why| format!("can't measure the disk at {}: {why}", mount_point.display()))
    }
}

/// The runtime's names of the volumes that a service may write to, except those that bind a path.
fn written_volumes<'a>(
    service: &'a ServiceSpec,
    project: &'a ProjectSpec,
) -> impl Iterator<Item = &'a String> {
    let written = service.container.mounts.iter().filter(|mount| !mount.read_only);
    let volumes = written.filter_map(|mount| match &mount.kind {
        MountKind::Volume { name, .. } => project.volumes.get(name.as_ref()?),
        MountKind::Bind(_) | MountKind::Tmpfs { .. } | MountKind::Image { .. } => None,
    });
    volumes.filter(|volume| volume.bind_source().is_none()).map(|volume| &volume.name)
}

/// The file systems of paths, which differ if there are symbolic links. A missing path has an alert of its own.
fn measure(paths: &[String]) -> Measured {
    let mut measured = Measured::new();
    for path in paths.iter().map(Path::new) {
        if let Ok(metadata) = fs::metadata(path)
            && !measured.contains_key(&metadata.dev())
            && let Ok(file_system) =
                read_file_system(DiskUse::Services, "a service's data", path, None)
        {
            measured.insert(metadata.dev(), file_system);
        }
    }
    measured
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::persistence::disk::tests::{Scratch, SmallDisk};

    fn text(path: &Path) -> String {
        path.display().to_string()
    }

    /// The problem of each file system, or why it was not measured.
    async fn problems(disks: &DataDisks, own: FileSystems, paths: &[&Path]) -> Vec<String> {
        let all = disks.add_paths(own, paths.iter().copied().map(text).collect()).await;
        let problems = all.into_iter().filter_map(|result| match result {
            Ok(file_system) => Some(file_system.problem()?.fault),
            Err(why) => Some(why),
        });
        problems.collect()
    }

    #[tokio::test]
    async fn a_full_disk_is_reported_once_with_the_path_of_its_data() {
        let disk = SmallDisk::new();
        let directory = disk.0.0.join("db");
        fs::create_dir(&directory).unwrap();
        let elsewhere = Scratch::new();
        let link = elsewhere.0.join("link");
        std::os::unix::fs::symlink(&directory, &link).unwrap();
        let disks = DataDisks::default();
        let own = FileSystems::default;
        assert_eq!(problems(&disks, own(), &[&directory]).await, [""; 0]);

        disk.fill();
        let full = |path| format!("the disk with a service's data is full ({})", text(path));
        let missing = disk.0.0.join("absent");
        assert_eq!(problems(&disks, own(), &[&missing, &directory]).await, [full(&directory)]);
        assert_eq!(problems(&disks, own(), &[&link]).await, [full(&link)]);
        assert_eq!(problems(&disks, own(), &[&link, &directory]).await.len(), 1);

        let devices = vec![fs::metadata(&directory).unwrap().dev()];
        let with_runtime = FileSystems { measured: vec![], devices };
        assert_eq!(problems(&disks, with_runtime, &[&directory]).await, [""; 0]);
        disk.set_read_only(true);
        assert_eq!(problems(&disks, own(), &[&directory]).await.len(), 1);
        assert_eq!(problems(&DataDisks::default(), own(), &[&directory]).await, [""; 0]);
    }

    #[tokio::test]
    async fn a_mount_that_hangs_does_not_hide_the_others() {
        let hanging = SmallDisk::new();
        let full = SmallDisk::new();
        full.fill();
        let disks = DataDisks::default();
        // This is what the thread of an earlier measurement holds while it hangs.
        let _guard = disks.locks.lock(hanging.0.0.clone()).await;
        let mut found = problems(&disks, FileSystems::default(), &[&hanging.0.0, &full.0.0]).await;
        found.sort();
        let expected = [
            format!("can't measure the disk at {}: it does not respond", text(&hanging.0.0)),
            format!("the disk with a service's data is full ({})", text(&full.0.0)),
        ];
        assert_eq!(found, expected);
    }
}

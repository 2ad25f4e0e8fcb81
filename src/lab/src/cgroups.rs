//! The control groups (cgroups(7)) of a node in a lab. In every hierarchy the node's group is `fizz-lab/NAME/NODE`, and
//! the node sees it as the root. So all groups that the node's runtime creates are below it, and are removed with it.
//!
//! Machines have cgroup version 2, version 1, or both. Each mounted hierarchy is handled separately.

use std::{
    fs, io,
    path::{Path, PathBuf},
    thread::sleep,
    time::Duration,
};

use fizz_client::Error;
use nix::{
    mount::{MsFlags, mount},
    sched::{CloneFlags, unshare},
};

use super::model::{LabName, LabNode};

/// The parent group of all labs.
const LABS_GROUP: &str = "fizz-lab";

/// In version 2, the child group for a node's own processes. A group that
/// delegates controllers to its children cannot have processes itself.
const PROCESSES_GROUP: &str = "machine";

/// How often the removal of a group is tried, [`POLL_INTERVAL`] apart: 5 s in
/// all. Processes that have ended may still be in their group for a moment.
const ATTEMPTS_MAX: u32 = 200;
const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// A mounted cgroup hierarchy.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Hierarchy {
    mount_point: PathBuf,
    /// Whether it is version 2.
    is_unified: bool,
}

impl Hierarchy {
    /// Creates a group, and its parents, so that processes can be moved into it. Returns its path.
    fn create_group(&self, group: &Path) -> io::Result<PathBuf> {
        let mut path = self.mount_point.clone();
        for name in group {
            self.delegate_controllers(&path)?;
            path.push(name);
            match fs::create_dir(&path) {
                Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
                Ok(()) | Err(_) => {}
            }
            self.inherit_cpuset(&path)?;
        }
        Ok(path)
    }

    /// Enables all controllers for a group's children. In version 2, a
    /// group has only the controllers that its parent delegates.
    fn delegate_controllers(&self, group: &Path) -> io::Result<()> {
        if !self.is_unified {
            return Ok(());
        }
        for controller in fs::read_to_string(group.join("cgroup.controllers"))?.split_whitespace() {
            // Some controllers cannot be delegated everywhere; a program that needs one reports it.
            drop(fs::write(group.join("cgroup.subtree_control"), format!("+{controller}")));
        }
        Ok(())
    }

    /// Copies the CPUs and memory nodes of a group's parent. In version
    /// 1, a group accepts processes only after they are set.
    fn inherit_cpuset(&self, group: &Path) -> io::Result<()> {
        for file in ["cpuset.cpus", "cpuset.mems"] {
            let path = group.join(file);
            if self.is_unified || !path.exists() || !fs::read_to_string(&path)?.trim().is_empty() {
                continue;
            }
            let parent_path = group.parent().unwrap_or(group).join(file);
            fs::write(path, fs::read_to_string(parent_path)?.trim())?;
        }
        Ok(())
    }
}

/// Creates a node's groups and moves this process into them. It and its children then see these groups as the root of
/// each hierarchy. The process must be in its own mount namespace already.
pub(crate) fn create_and_enter(lab: &LabName, node: LabNode) -> Result<(), Error> {
    let group = lab_group(lab).join(node.to_string());
    let failed = |path: &Path| Error::io(format!("can't use control groups at {}", path.display()));
    let hierarchies = hierarchies()?;
    let mut groups = Vec::new();
    for hierarchy in &hierarchies {
        let path = hierarchy.create_group(&group).map_err(failed(&hierarchy.mount_point))?;
        fs::write(path.join("cgroup.procs"), "0").map_err(failed(&path))?;
        groups.push(path);
    }
    unshare(CloneFlags::CLONE_NEWCGROUP)
        .map_err(|error| Error::io("can't create a control group namespace")(error.into()))?;
    for (hierarchy, path) in hierarchies.iter().zip(&groups) {
        if hierarchy.is_unified {
            let processes_group = path.join(PROCESSES_GROUP);
            let moved = fs::create_dir_all(&processes_group)
                .and_then(|()| fs::write(processes_group.join("cgroup.procs"), "0"))
                .and_then(|()| hierarchy.delegate_controllers(path));
            moved.map_err(failed(path))?;
        }
        mount(Some(path), &hierarchy.mount_point, None::<&str>, MsFlags::MS_BIND, None::<&str>)
            .map_err(|error| failed(&hierarchy.mount_point)(error.into()))?;
    }
    Ok(())
}

/// Moves this process into a node's groups. Programs that are attached to the
/// node's cgroup, such as the eBPF programs for sockets, then apply to it.
pub fn join(lab: &LabName, node: LabNode) -> Result<(), Error> {
    let group = lab_group(lab).join(node.to_string());
    for hierarchy in hierarchies()? {
        let mut path = hierarchy.mount_point.join(&group);
        if hierarchy.is_unified {
            path.push(PROCESSES_GROUP);
        }
        let failed = Error::io(format!("can't use control groups at {}", path.display()));
        fs::write(path.join("cgroup.procs"), "0").map_err(failed)?;
    }
    Ok(())
}

/// Thaws the paused containers of a lab, or of one of its nodes. Under cgroup version 1, a frozen process does not end
/// even by SIGKILL.
pub(crate) fn thaw(lab: &LabName, node: Option<LabNode>) {
    let mut group = lab_group(lab);
    group.extend(node.map(|node| node.to_string()));
    for hierarchy in hierarchies().unwrap_or_default() {
        thaw_tree(&hierarchy.mount_point.join(&group));
    }
}

fn thaw_tree(path: &Path) {
    let state = path.join("freezer.state");
    if !state.exists() {
        return;
    }
    // The group may have been removed meanwhile.
    drop(fs::write(state, "THAWED"));
    let entries = fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path());
    entries.filter(|path| path.is_dir()).for_each(|path| thaw_tree(&path));
}

/// Removes a node's groups. All its processes must have been killed.
pub(crate) fn remove_node(lab: &LabName, node: LabNode) -> Result<(), Error> {
    remove(&lab_group(lab).join(node.to_string()))
}

/// Removes all of a lab's groups.
pub fn remove_lab(lab: &LabName) -> Result<(), Error> {
    remove(&lab_group(lab))?;
    for hierarchy in hierarchies()? {
        // The kernel refuses this while other labs have groups there.
        drop(fs::remove_dir(hierarchy.mount_point.join(LABS_GROUP)));
    }
    Ok(())
}

fn lab_group(lab: &LabName) -> PathBuf {
    Path::new(LABS_GROUP).join(lab.as_str())
}

fn remove(group: &Path) -> Result<(), Error> {
    for hierarchy in hierarchies()? {
        let path = hierarchy.mount_point.join(group);
        let mut attempts = 0;
        while let Err(error) = remove_tree(&path) {
            attempts += 1;
            if attempts == ATTEMPTS_MAX {
                let message = format!(
                    "can't remove the control group {}; stop its processes and try again",
                    path.display()
                );
                return Err(Error::io(message)(error));
            }
            sleep(POLL_INTERVAL);
        }
    }
    Ok(())
}

/// Removes a group and its children. The kernel removes a group's files with it, but only after its children are gone.
fn remove_tree(path: &Path) -> io::Result<()> {
    let ignore_not_found = |error: io::Error| {
        if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) }
    };
    let entries = match fs::read_dir(path) {
        Ok(entries) => entries,
        Err(error) => return ignore_not_found(error),
    };
    for entry in entries.flatten() {
        if entry.file_type()?.is_dir() {
            remove_tree(&entry.path())?;
        }
    }
    fs::remove_dir(path).or_else(ignore_not_found)
}

fn hierarchies() -> Result<Vec<Hierarchy>, Error> {
    let text = fs::read_to_string("/proc/self/mountinfo");
    Ok(parse_mountinfo(&text.map_err(Error::io("can't read /proc/self/mountinfo"))?))
}

/// Returns the cgroup hierarchies of a proc_pid_mountinfo(5) file. Of several
/// at one mount point only the last counts, as it hides the others.
fn parse_mountinfo(mountinfo: &str) -> Vec<Hierarchy> {
    let mut hierarchies: Vec<Hierarchy> = Vec::new();
    for line in mountinfo.lines() {
        let Some((mount, kind)) = line.split_once(" - ") else { continue };
        let is_unified = match kind.split(' ').next() {
            Some("cgroup2") => true,
            Some("cgroup") => false,
            Some(_) | None => continue,
        };
        let Some(mount_point) = mount.split(' ').nth(4) else { continue };
        hierarchies.retain(|hierarchy| hierarchy.mount_point != Path::new(mount_point));
        hierarchies.push(Hierarchy { mount_point: mount_point.into(), is_unified });
    }
    hierarchies
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_versions_are_found_where_they_are_mounted() {
        let text = "\
22 1 0:20 / /proc rw - proc proc rw
29 1 0:26 / /sys/fs/cgroup rw,nosuid - tmpfs tmpfs rw
30 29 0:27 / /sys/fs/cgroup/unified rw shared:9 - cgroup2 cgroup2 rw
31 29 0:28 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory
99 31 0:28 /fizz-lab/x/a /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory
";
        let hierarchy = |path: &str, is_unified| Hierarchy { mount_point: path.into(), is_unified };
        let expected =
            [hierarchy("/sys/fs/cgroup/unified", true), hierarchy("/sys/fs/cgroup/memory", false)];
        assert_eq!(parse_mountinfo(text), expected);
    }
}

//! Which of the origin's volumes and paths a preview gets, and under which names.

use std::collections::BTreeMap;

use fizz_cluster::state::{DataKind, DataOrigin};
use fizz_compose::{host_paths::is_below, lexical, preview::own_name};
use fizz_model::{
    ProjectName, Slot,
    git::default_folder,
    spec::{ExtendedProject, Mask, VolumeSpec, replica_volume_name},
};
use fizz_scheduler::MountedData;

use super::{CopyObstacle, awaited_origin, writers::writers_of};
use crate::{NodeView, data::users::data_of, describe_data};

/// What a preview gets of its origin's data.
pub(super) struct Selection {
    pub(super) origin: ExtendedProject,
    pub(super) data: Vec<Selected>,
    /// A sentence about each piece of data that it does not get.
    pub(super) left_out: Vec<String>,
}

/// A volume or path of the origin.
pub(super) struct Selected {
    /// Its name or path. A volume of which each replica has its own has no replica's number here.
    pub(super) name: String,
    /// The name or path of its copy.
    pub(super) target: String,
    /// Its key and its spec, unless it is a path.
    pub(super) volume: Option<(String, VolumeSpec)>,
}

impl Selected {
    /// Whether this is its name, or that of one replica's volume.
    pub(super) fn has_name(&self, name: &str) -> bool {
        self.name == name || self.replica_of(name).is_some()
    }

    pub(super) fn replica_of(&self, name: &str) -> Option<Slot> {
        self.volume.as_ref()?.1.replica_of(name)
    }
}

impl NodeView {
    /// A sentence about each piece of the origin's data that a preview does not get.
    #[must_use]
    pub fn data_left_out(&self, preview: &ProjectName) -> Vec<String> {
        self.select_data(preview).map(|selection| selection.left_out).unwrap_or_default()
    }

    pub(super) fn select_data(&self, preview: &ProjectName) -> Result<Selection, CopyObstacle> {
        let changed =
            || CopyObstacle::Temporary(format!("`{preview}` has changed in the meantime"));
        let DataOrigin { project, includes_unmasked } =
            awaited_origin(&self.state, preview).ok_or_else(changed)?;
        let deployment = self.state.deployments().get(project).filter(|it| it.removal.is_none());
        let (Some(deployment), Some(origin)) = (deployment, self.extended_project(project)) else {
            return Err(CopyObstacle::Temporary(format!(
                "`{project}`, whose data the preview is to get, is not deployed"
            )));
        };
        let folder = lexical::clean(&deployment.working_dir);
        let (mut data, mut left_out) = (vec![], self.data_without_names(&origin));
        let mut unmasked = vec![];
        for written in written_data(&origin).into_values() {
            let subject = describe_data(&written.name, &written.kind);
            let Some(selected) = select(written, &origin, &folder, preview) else {
                left_out.push(format!("{subject} is not copied, as it is not below {folder}"));
                continue;
            };
            match self.why_unmasked(&origin, &selected.name).filter(|_| !includes_unmasked) {
                Some(why) => unmasked.push(format!("{subject} is not copied, as {why}")),
                None => data.push(selected),
            }
        }
        if let Some(first) = unmasked.first().filter(|_| data.is_empty()) {
            return Err(CopyObstacle::Permanent(format!(
                "the preview could get none of the data of `{project}`: {first}\n  \
                 hint: deploy `{project}` with masks, or run `fizz git add` with `--unmasked-previews`"
            )));
        }
        left_out.append(&mut unmasked);
        Ok(Selection { origin, data: without_inner_paths(data), left_out })
    }

    /// Data counts as masked only if each service that writes to it, or to a path inside it, is one of the origin with
    /// `x-fizz.mask`. Otherwise the `mask: none` of a web server would release a database whose volume it also mounts.
    fn why_unmasked(&self, origin: &ExtendedProject, name: &str) -> Option<String> {
        let is_within = |data: &str| is_below(data, name);
        let others = self.projects.values().filter(|project| project.name != origin.name);
        for project in others {
            if !writers_of(project, is_within).is_empty() {
                return Some(format!("the project `{}` also writes to it", project.name));
            }
        }
        writers_of(origin, is_within).into_iter().find_map(|writer| {
            let service = &writer.service.name;
            match origin.extension.of(service).mask {
                None => Some(format!("`{service}` writes to it and has no `x-fizz.mask`")),
                Some(Mask::Job(_)) if writer.is_indirect => Some(format!(
                    "`{service}` gets it through `volumes_from`, which its mask can't use; list it under `volumes`"
                )),
                Some(Mask::Job(_) | Mask::NotNeeded) => None,
            }
        })
    }

    /// Whether the origin of a preview runs a migration, of which a copy would have only a part.
    pub(super) fn is_migrating(&self, origin: &ProjectName) -> bool {
        let first = self.state.services_of(origin).next();
        first.is_some_and(|(key, _)| self.is_migration_running(key))
    }

    /// The sentences about the data that has no name on a node's own disks.
    fn data_without_names(&self, origin: &ExtendedProject) -> Vec<String> {
        let mut sentences = vec![];
        for (key, data) in self.state.all_data() {
            if data.project == origin.name
                && data.is_needed()
                && let Some(service) = data.service()
            {
                let subject = describe_data(&key.name, &data.kind);
                sentences.push(format!("the {subject} of {} is not copied", service.service));
            }
        }
        for volume in origin.volumes.values() {
            if !volume.driver_options.is_empty() && volume.bind_source().is_none() {
                sentences
                    .push(format!("volume {} is not copied, as it has `driver_opts`", volume.name));
            }
        }
        sentences.sort();
        sentences.dedup();
        sentences
    }
}

/// The data that a project's services write to, without scratch data and without what is derived from other data.
fn written_data(project: &ExtendedProject) -> BTreeMap<String, MountedData> {
    let mut all = BTreeMap::new();
    for service in project.services.values() {
        for data in data_of(service, project).filter(|data| data.is_written && data.is_recorded()) {
            if project.volume_named(&data.name).is_none_or(|it| it.x_fizz.derived_from.is_none()) {
                all.entry(data.name.clone()).or_insert(data);
            }
        }
    }
    all
}

/// `None` for a path outside the origin's folder, which has no counterpart in the preview.
fn select(
    MountedData { name, kind, .. }: MountedData,
    origin: &ExtendedProject,
    folder: &str,
    preview: &ProjectName,
) -> Option<Selected> {
    if kind == DataKind::Path {
        let relative = name.strip_prefix(folder).filter(|rest| rest.starts_with('/'))?;
        let target = format!("{}{relative}", default_folder(preview.as_str()));
        return Some(Selected { name, target, volume: None });
    }
    let (key, spec) = origin.volumes.iter().find(|(_, spec)| spec.name == name)?;
    let mut target = own_name(preview.as_str(), key);
    if spec.is_per_replica() {
        target = replica_volume_name(&target, Slot(1));
    }
    Some(Selected { name, target, volume: Some((key.clone(), spec.clone())) })
}

/// A path inside another one is copied with that.
fn without_inner_paths(sorted: Vec<Selected>) -> Vec<Selected> {
    let mut outer: Vec<Selected> = vec![];
    for data in sorted {
        if outer.iter().all(|other| !is_below(&data.name, &other.name)) {
            outer.push(data);
        }
    }
    outer
}

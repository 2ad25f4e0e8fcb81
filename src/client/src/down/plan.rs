//! Decides what `fizz down` removes, and what stays.
//!
//! With `--volumes`, a named volume is deleted if a selected service mounts it and no other service does. Its standby
//! copies and its earlier data go with it.

use std::collections::BTreeSet;

use fizz_wire::{Data, DataChange, DataEffect, DataKind, DataState, Volume};

use super::options::DownOptions;
use crate::{
    data::{
        change,
        deletions::{self, Role, origin},
        users,
    },
    project::{Selection, Standing},
};

/// What a project has in the cluster.
#[derive(Debug, Default)]
pub(super) struct Inventory {
    pub(super) is_deployed: bool,
    /// The deployed services, without init containers.
    pub(super) services: Vec<String>,
    /// The volumes that the nodes list, and those of which there is only a record.
    pub(super) volumes: Vec<Volume>,
    /// Whether all nodes that are alive have listed their volumes.
    pub(super) has_all_volumes: bool,
    pub(super) recorded: Vec<Data>,
}

/// What `down` does.
#[derive(Debug, Default)]
pub(super) struct DownPlan {
    /// The selected services that are deployed.
    pub(super) services: Vec<String>,
    /// The orphans that are removed. As in Docker Compose, their volumes stay.
    pub(super) orphans: Vec<String>,
    /// Whether no service is left, so that the project itself is removed.
    pub(super) removes_project: bool,
    /// Whether one request removes the project with all that `--volumes` deletes, so that the nodes do all the work.
    pub(super) is_one_request: bool,
    /// The named volumes to delete.
    pub(super) volumes: Vec<Volume>,
    /// What a user may have expected to go, each with the reason why it stays.
    pub(super) kept: Vec<(String, String)>,
    pub(super) data: Vec<DataChange>,
}

/// Plans `down`.
pub(super) fn plan(
    selection: &Selection,
    inventory: &Inventory,
    options: &DownOptions,
) -> DownPlan {
    let mut planner = Planner { selection, inventory, options, plan: DownPlan::default() };
    planner.select_services();
    planner.note_anonymous_volumes();
    if options.volumes {
        planner.select_volumes()
    } else {
        planner.plan.is_one_request = planner.plan.removes_project;
    }
    planner.note_lost_protection();
    planner.plan
}

struct Planner<'a> {
    selection: &'a Selection,
    inventory: &'a Inventory,
    options: &'a DownOptions,
    plan: DownPlan,
}

impl<'a> Planner<'a> {
    fn select_services(&mut self) {
        let named = &self.options.services;
        for service in &self.inventory.services {
            let reason = match self.selection.standing(service) {
                _ if named.contains(service) => None,
                Standing::Orphan if self.options.remove_orphans => {
                    self.plan.orphans.push(service.clone());
                    continue;
                }
                _ if !named.is_empty() => continue,
                Standing::Active => None,
                Standing::Inactive => Some("its profile is not active; select it with --profile"),
                Standing::Orphan => Some("it is not in the Compose file; use --remove-orphans"),
            };
            match reason {
                Some(reason) => self.plan.kept.push((format!("service {service}"), reason.into())),
                None => self.plan.services.push(service.clone()),
            }
        }
        self.plan.removes_project = self.inventory.is_deployed
            && self.inventory.services.iter().all(|service| self.is_removed(service));
    }

    /// `--volumes` deletes the anonymous volumes of the selected services. Otherwise they are left behind.
    fn note_anonymous_volumes(&mut self) {
        let anonymous = self.inventory.recorded.iter().filter(|data| {
            data.kind == DataKind::AnonymousVolume
                && data.used
                && matches!(data.state, DataState::Available | DataState::Unreachable)
        });
        for data in anonymous {
            let Some(service) = data.services.iter().find(|name| self.is_removed(name)) else {
                continue;
            };
            let users = users(data);
            let node = &data.node_name;
            let (effect, message) = if self.options.volumes && self.plan.services.contains(service)
            {
                (DataEffect::Deleted, format!("of {users} will be deleted from {node}"))
            } else {
                (
                    DataEffect::LeftBehind,
                    format!("of {users} stays on {node}, and the next `up` starts without it"),
                )
            };
            self.plan.data.push(change(data, effect, message));
        }
    }

    fn select_volumes(&mut self) {
        let is_unrestricted = self.selection.outline.is_none() && self.options.services.is_empty();
        self.plan.is_one_request = self.plan.removes_project
            && self.plan.orphans.is_empty()
            && (self.inventory.has_all_volumes || is_unrestricted)
            && self.named_volumes().all(|volume| self.reason_to_keep(volume).is_none());
        for volume in self.named_volumes() {
            let name = origin(volume);
            let reason = self.reason_to_keep(volume).or_else(|| self.reason_to_postpone(volume));
            match reason {
                None => self.plan.volumes.push(volume.clone()),
                // It is no surprise that the volumes of other services than the named ones stay.
                Some(_) if !self.options.services.is_empty() && !self.is_selected(name) => {}
                // It has a line under `Data:` instead.
                Some(_)
                    if Role::of(volume) == Role::StandbyCopy(name)
                        && self.loses_all_users(name) => {}
                Some(reason) => {
                    let subject = format!("volume {} on {}", volume.name, volume.node_name);
                    self.plan.kept.push((subject, reason));
                }
            }
        }
        // A copy that is deleted first would be made again.
        self.plan.volumes.sort_by_key(|volume| Role::of(volume) != Role::Data);
        let deleted = self.plan.volumes.iter();
        let lines = deleted.map(|volume| deletions::deleted(volume, &self.inventory.recorded));
        self.plan.data.extend(lines);
        if !self.options.services.is_empty() {
            return;
        }
        let left_behind = self.inventory.volumes.iter().filter(|volume| is_anonymous(volume));
        for volume in left_behind {
            let reason = "a container has left it behind; remove it with `fizz volume rm`";
            let subject = format!("volume {} on {}", volume.name, volume.node_name);
            self.plan.kept.push((subject, reason.into()));
        }
    }

    /// Data that stays without a service keeps its standby copies, but gets no more backups.
    fn note_lost_protection(&mut self) {
        // A copy has a line of its own, unless its node could not be asked.
        for volume in self.named_volumes().filter(|volume| Role::of(volume) == Role::Data) {
            if !self.is_deleted(&volume.name) {
                continue;
            }
            for line in deletions::given_up_copies(volume) {
                if !self.plan.data.contains(&line) {
                    self.plan.data.push(line);
                }
            }
        }

        let backed_up = self.inventory.recorded.iter().filter(|data| data.last_backup_ms.is_some());
        for data in backed_up {
            if self.loses_all_users(&data.name) && !self.is_deleted(&data.name) {
                let message = "gets no backups until its services are deployed again".to_owned();
                self.plan.data.push(change(data, DataEffect::ProtectionChanged, message));
            }
        }
    }

    /// Why `--volumes` does not delete a volume. A copy stays with its original, and also if a service mounts it.
    fn reason_to_keep(&self, volume: &Volume) -> Option<String> {
        let name = origin(volume);
        let users = &self.users(name) | &self.users(&volume.name);
        let staying = users.into_iter().filter(|user| !self.is_removed(user));
        let staying = Vec::from_iter(staying).join(", ");
        if !staying.is_empty() {
            Some(format!("it is used by {staying}"))
        } else if self.is_selected(name) {
            None
        } else {
            Some("no selected service of the Compose file mounts it".to_owned())
        }
    }

    /// Why a volume can't be deleted now. Only the removal of a whole project gives up the volumes of a dead node.
    fn reason_to_postpone(&self, volume: &Volume) -> Option<String> {
        let name = origin(volume);
        let dead = self.inventory.recorded.iter().find(|data| {
            data.name == name
                && data.state == DataState::Unreachable
                && (data.node == volume.node || Role::of(volume) != Role::Data)
        });
        if self.plan.is_one_request {
            return None;
        }
        let node = &dead?.node_name;
        Some(format!("{node} is dead; remove it with `fizz volume rm` when that node is back"))
    }

    /// Whether the removal is about the volumes of a name.
    fn is_selected(&self, name: &str) -> bool {
        let named = &self.options.services;
        match &self.selection.outline {
            Some(outline) => outline.services.iter().any(|(service, volumes)| {
                volumes.iter().any(|declared| outline.is_volume(declared, name))
                    && (named.is_empty() || named.contains(service))
            }),
            None => named.is_empty() || self.mounting(name).any(|user| self.is_removed(user)),
        }
    }

    /// The deployed services that mount a volume. Those of other projects have the form `PROJECT/SERVICE`.
    fn mounting(&self, name: &str) -> impl Iterator<Item = &'a str> {
        let volumes = self.inventory.volumes.iter().filter(move |volume| volume.name == name);
        let project = self.selection.project.as_str();
        volumes.flat_map(|volume| &volume.used_by).map(move |user| match user.split_once('/') {
            Some((own, service)) if own == project => service,
            Some(_) | None => user.as_str(),
        })
    }

    /// The same, together with the deployed services in the data's records. Only these are known for a path, for a volume
    /// that no node lists, and to a daemon of version 0.3.
    fn users(&self, name: &str) -> BTreeSet<&'a str> {
        let records = self.inventory.recorded.iter().filter(|data| data.name == name);
        let recorded = records.flat_map(|data| &data.services);
        let deployed = recorded.filter(|service| self.inventory.services.contains(service));
        self.mounting(name).chain(deployed.map(String::as_str)).collect()
    }

    fn loses_all_users(&self, name: &str) -> bool {
        let users = self.users(name);
        !users.is_empty() && users.iter().all(|user| self.is_removed(user))
    }

    fn is_removed(&self, service: &str) -> bool {
        self.plan.services.iter().chain(&self.plan.orphans).any(|removed| removed == service)
    }

    fn is_deleted(&self, name: &str) -> bool {
        self.plan.volumes.iter().any(|volume| volume.name == name)
    }

    fn named_volumes(&self) -> impl Iterator<Item = &'a Volume> + use<'a> {
        self.inventory.volumes.iter().filter(|volume| !is_anonymous(volume))
    }
}

fn is_anonymous(volume: &Volume) -> bool {
    volume.data.as_ref().is_some_and(|data| data.kind == DataKind::AnonymousVolume)
}

#[cfg(test)]
mod tests {
    use fizz_wire::Standby;

    use super::*;
    use crate::project::Outline;

    /// The services of the project `p`, each with its profile and its volumes.
    const SERVICES: [(&str, &str, &[&str]); 4] = [
        ("api", "", &["apiv"]),
        ("db", "data", &["rows", "both"]),
        ("debug", "debug", &["dbg"]),
        ("web", "", &["own", "both"]),
    ];

    fn volume(name: &str) -> Volume {
        let users = SERVICES.iter().filter(|(.., volumes)| volumes.contains(&name));
        Volume {
            name: name.to_owned(),
            node_name: "a".into(),
            driver: "local".into(),
            used_by: users.map(|(service, ..)| format!("p/{service}")).collect(),
            ..Volume::default()
        }
    }

    fn deployed() -> Inventory {
        Inventory {
            is_deployed: true,
            services: SERVICES.map(|(name, ..)| name.to_owned()).into(),
            volumes: ["apiv", "both", "dbg", "own", "rows"].map(volume).into(),
            has_all_volumes: true,
            recorded: vec![],
        }
    }

    /// A file with these services, or all, and with these active profiles.
    fn file(only: &[&str], profiles: &[&str]) -> Selection {
        let mut outline = Outline::default();
        for (name, profile, volumes) in SERVICES {
            if !only.is_empty() && !only.contains(&name) {
                continue;
            }
            if profile.is_empty() || profiles.contains(&profile) {
                outline.services.insert(name.into(), volumes.iter().map(|&it| it.into()).collect());
            } else {
                outline.inactive.push(name.into());
            }
        }
        Selection { project: "p".into(), outline: Some(outline) }
    }

    fn all_profiles() -> Selection {
        file(&[], &["data", "debug"])
    }

    fn with_volumes(services: &[&str], remove_orphans: bool) -> DownOptions {
        let services = services.iter().map(|&name| name.into()).collect();
        DownOptions { services, volumes: true, remove_orphans, ..DownOptions::default() }
    }

    /// The services and the volumes that are left.
    fn left(inventory: &Inventory, plan: &DownPlan) -> String {
        let services = inventory.services.iter();
        let services =
            services.filter(|it| !plan.services.contains(it) && !plan.orphans.contains(it));
        let names = inventory.volumes.iter().map(|volume| &volume.name);
        let volumes = names.filter(|name| !plan.volumes.iter().any(|it| it.name == **name));
        let [services, volumes] = [services.cloned().collect(), Vec::from_iter(volumes.cloned())];
        format!("{} | {}", services.join(" "), volumes.join(" "))
    }

    fn data_lines(plan: &DownPlan) -> Vec<String> {
        plan.data.iter().map(|change| format!("{} {}", change.subject, change.message)).collect()
    }

    /// The expected results are those of Docker Compose 5.
    #[test]
    fn down_removes_what_docker_compose_removes() {
        let by_name = || Selection::whole("p".into());
        for (selection, named, remove_orphans, expected) in [
            (file(&[], &[]), &[][..], false, "db debug | both dbg rows"),
            (file(&[], &[]), &[], true, "db debug | both dbg rows"),
            (file(&[], &["debug"]), &[], false, "db | both rows"),
            (all_profiles(), &[], false, " | "),
            (file(&["api"], &[]), &[], false, "db debug web | both dbg own rows"),
            (file(&["api"], &[]), &[], true, " | both dbg own rows"),
            (all_profiles(), &["web"], false, "api db debug | apiv both dbg rows"),
            (all_profiles(), &["db"], false, "api debug web | apiv both dbg own"),
            (all_profiles(), &["db", "web"], false, "api debug | apiv dbg"),
            (by_name(), &[], false, " | "),
            (by_name(), &["web"], false, "api db debug | apiv both dbg rows"),
        ] {
            let plan = plan(&selection, &deployed(), &with_volumes(named, remove_orphans));
            assert_eq!(left(&deployed(), &plan), expected, "{selection:?} {named:?}");
            assert_eq!(plan.is_one_request, expected == " | ", "{selection:?} {named:?}");
            assert_eq!(plan.data.len(), plan.volumes.len(), "each deletion has a line");
            let left = expected.split_whitespace().count() - 1;
            assert!(!named.is_empty() || plan.kept.len() == left, "{:?}", plan.kept);
        }
    }

    #[test]
    fn the_volumes_of_inactive_profiles_stay_when_the_project_is_down_already() {
        let mut inventory = Inventory { is_deployed: false, services: vec![], ..deployed() };
        for volume in &mut inventory.volumes {
            volume.used_by.clear();
        }
        let plan = plan(&file(&[], &[]), &inventory, &with_volumes(&[], false));
        assert_eq!(left(&inventory, &plan), " | dbg rows");
    }

    #[test]
    fn the_nodes_delete_all_volumes_only_if_all_are_known_and_unused() {
        let options = with_volumes(&[], false);
        let incomplete = Inventory { has_all_volumes: false, ..deployed() };
        assert!(!plan(&all_profiles(), &incomplete, &options).is_one_request);
        let mut shared = deployed();
        shared.volumes[4].used_by.push("blog/db".into());
        let plan = plan(&Selection::whole("p".into()), &shared, &options);
        assert!(plan.removes_project && !plan.is_one_request);
        assert_eq!(plan.kept, [("volume rows on a".into(), "it is used by blog/db".into())]);
    }

    fn with_copies(state: DataState) -> Inventory {
        let mut inventory = deployed();
        let copies_ms = [("b".to_owned(), 1)].into();
        inventory.volumes[4].standby = Some(Standby { copies_ms, ..Standby::default() });
        let copy = Volume { node_name: "b".into(), ..volume("rows.fizz-copy") };
        inventory.volumes.extend([volume("rows.before-20260102T132300Z"), copy]);
        let data = Data { name: "rows".into(), node_name: "a".into(), state, ..Data::default() };
        inventory.recorded.push(data);
        inventory
    }

    #[test]
    fn copies_follow_their_volume_and_each_has_a_line() {
        let inventory = with_copies(DataState::Available);
        let kept = plan(&file(&[], &[]), &inventory, &with_volumes(&[], false));
        assert!(
            left(&inventory, &kept).ends_with("rows rows.before-20260102T132300Z rows.fizz-copy")
        );
        let deleted = plan(&all_profiles(), &inventory, &with_volumes(&["db"], false));
        let expected = [
            "volume rows will be deleted from a",
            "volume rows.before-20260102T132300Z will be deleted from a; it has earlier data of rows",
            "volume rows.fizz-copy will be deleted from b; it is a standby copy of rows",
        ];
        assert_eq!(data_lines(&deleted), expected);
        let plain = plan(&all_profiles(), &inventory, &DownOptions::default());
        assert_eq!(data_lines(&plain), [""; 0]);
        assert_eq!(
            data_lines(&plan(&file(&[], &[]), &inventory, &DownOptions::default())),
            [""; 0]
        );
    }

    #[test]
    fn a_copy_that_another_project_mounts_stays() {
        let mut inventory = with_copies(DataState::Available);
        inventory.volumes[5].used_by = vec!["rescue/db".into()];
        let plan = plan(&all_profiles(), &inventory, &with_volumes(&[], false));
        assert!(!plan.is_one_request);
        assert_eq!(left(&inventory, &plan), " | rows.before-20260102T132300Z");
    }

    #[test]
    fn a_volume_that_stays_on_a_dead_node_keeps_its_copies() {
        let inventory = with_copies(DataState::Unreachable);
        let plan = plan(&all_profiles(), &inventory, &with_volumes(&["db"], false));
        assert!(plan.volumes.is_empty(), "{:?}", plan.volumes);
        assert!(plan.kept.iter().any(|(_, reason)| reason.starts_with("a is dead")));
    }
}
